"""The names of kubelet's two sockets: one pair for each pod, and which pairs predecessors may have left."""

from pathlib import Path

import pytest

from vgpu_daemon.run import BadUsage
from vgpu_dra.config import parse_config
from vgpu_dra.kubelet.paths import KubeletPaths
from vgpu_state.ids import PodUid
from vgpu_testkit.messages import Mentions

POD = PodUid("7f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")
HASHED = "f7bde163-72f5-ce63-c562-a1271c1e34d4"  # the start of its SHA-256


def _registration(kubelet_dir: str) -> str:
    return KubeletPaths.below(Path(kubelet_dir), pod_uid=POD).registration.name


def test_without_a_pod_both_have_the_plain_names() -> None:
    paths = parse_config(["--claims-from=/c"], {}).kubelet

    assert str(paths.service) == "/var/lib/kubelet/plugins/manager.nvidia.com/dra.sock"
    assert str(paths.registration) == "/var/lib/kubelet/plugins_registry/manager.nvidia.com-reg.sock"


def test_a_pod_has_sockets_of_its_own_whose_names_do_not_reveal_its_uid() -> None:
    paths = parse_config(["--claims-from=/c"], {"VGPU_POD_UID": POD}).kubelet

    assert str(paths.service) == f"/var/lib/kubelet/plugins/manager.nvidia.com/dra-{HASHED}.sock"
    assert str(paths.registration) == f"/var/lib/kubelet/plugins_registry/manager.nvidia.com-{HASHED}-reg.sock"


def test_registration_takes_the_first_of_three_names_that_fits_107_bytes() -> None:
    """Hashes: `printf %s "$uid" | sha256sum`, and with driver and NUL before it; base64url without padding."""
    assert _registration(f"/{'k' * 24}") == f"manager.nvidia.com-{HASHED}-reg.sock"  # 107 bytes in all
    assert _registration(f"/{'k' * 25}") == "manager.nvidia.com-iYOsYS4iz7w-reg.sock"


def test_too_long_service_socket_path_is_rejected_naming_the_option() -> None:
    with pytest.raises(BadUsage) as rejection:
        parse_config(["--claims-from=/c", f"--kubelet-dir=/{'k' * 43}", f"--pod-uid={POD}"], {})

    assert str(rejection.value) == Mentions(
        f"socket path /{'k' * 43}/plugins/manager.nvidia.com/{HASHED} has 108 bytes", "107", "--kubelet-dir"
    )


def test_too_long_private_socket_path_is_rejected_naming_the_option() -> None:
    with pytest.raises(BadUsage, match=r"/partitions/claims\.sock has 120 bytes; .*; choose a shorter --run-dir$"):
        parse_config(["--claims-from=/c", f"--run-dir=/{'r' * 96}"], {})


def test_invalid_pod_uid_is_rejected() -> None:
    with pytest.raises(BadUsage, match=r"^pod uid is '\.\./x'; expected a lower-case UUID .*\(--pod-uid\)$"):
        parse_config(["--claims-from=/c", "--pod-uid=../x"], {})


def test_predecessors_are_found_by_the_names_that_say_whose_they_are(short_dir: Path) -> None:
    service, registration = short_dir / "plugins/manager.nvidia.com", short_dir / "plugins_registry"
    service.mkdir(parents=True)
    registration.mkdir()
    other, third = "11111111-8f0a-4f57-9d0e-6a6d1b2c7e10", "33333333-8f0a-4f57-9d0e-6a6d1b2c7e10"
    for name in (f"dra-{HASHED}.sock", f"dra-{other}.sock", "dra-x.sock", "drama.sock", "checkpoint.json"):
        (service / name).touch()
    for name in (f"manager.nvidia.com-{third}-reg.sock", f"gpu.example.com-{other}-reg.sock", "manager.nvidia.com-x-reg.sock"):
        (registration / name).touch()

    found = [(p.service.name, p.registration.name) for p in KubeletPaths.below(short_dir, pod_uid=POD).predecessors()]

    assert ("dra.sock", "manager.nvidia.com-reg.sock") in found
    assert [registration for service, registration in found if service == f"dra-{other}.sock"] == [
        f"manager.nvidia.com-{other}-reg.sock",
        "manager.nvidia.com-PZqc-_ZK8Sw-reg.sock",
        "dra-PHhiYFSiEEU-036jJJ0Glw-reg.sock",
    ]
    assert {service for service, _ in found} == {"dra.sock", f"dra-{other}.sock", f"dra-{third}.sock"}


def test_pair_that_a_predecessor_has_left_open_keeps_its_names() -> None:
    paths = KubeletPaths.below(Path("/k"), pod_uid=POD)
    service = "/k/plugins/manager.nvidia.com/dra-11111111-8f0a-4f57-9d0e-6a6d1b2c7e10.sock"
    registration = "/k/plugins_registry/manager.nvidia.com-11111111-8f0a-4f57-9d0e-6a6d1b2c7e10-reg.sock"

    assert paths.inherited_from([registration, "/run/vgpu-manager/partitions/claims.sock", service]) == KubeletPaths(
        service=Path(service), registration=Path(registration)
    )
    assert paths.inherited_from([service]) is None


def test_sockets_fit_below_the_kubelet_directory_of_microk8s() -> None:
    paths = KubeletPaths.below(Path("/var/snap/microk8s/common/var/lib/kubelet"), pod_uid=POD)

    assert (paths.service.name, paths.registration.name) == (HASHED, "manager.nvidia.com-iYOsYS4iz7w-reg.sock")


def test_a_predecessor_with_short_names_is_found(short_dir: Path) -> None:
    kubelet_dir = Path(f"{short_dir}/".ljust(41, "k"))
    before = KubeletPaths.below(kubelet_dir, pod_uid=POD)
    before.service.parent.mkdir(parents=True)
    before.service.touch()

    assert before in KubeletPaths.below(kubelet_dir, pod_uid=None).predecessors()
