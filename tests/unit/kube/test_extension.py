"""The Extension configuration, as its author writes it, and the companion's command."""

import subprocess
from pathlib import Path
from typing import Any

import pytest

from vgpu_kube import extension
from vgpu_kube.allocation import parse_allocation
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import ClaimUid
from vgpu_testkit.dra import extensions

CLAIM = extensions.extension()


def test_built_entry_is_the_documented_one_and_names_its_target() -> None:
    entry = extension.config_entry(pod="two-workers-0", pod_uid=CLAIM.pod_uid, container="train")

    assert [entry] == CLAIM.document()["spec"]["devices"]["config"]
    assert str(extension.target_of_claim(CLAIM.document())) == "container train of pod research/two-workers-0"


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"apiVersion": "v2"}, "apiVersion is 'v2'; expected manager.nvidia.com/v1"),
        ({"namespace": "other"}, "namespace is not supported; create the claim in the namespace of the target pod"),
        ({"memory": "80Gi"}, "'memory' is unknown"),
        ({"pod": "a\nb"}, "pod name is"),
        ({"pod": 5}, "parameters.pod "),
        ({"podUID": None}, "podUID is missing"),
        ({"podUID": "../x"}, "pod uid is '../x'"),
        ({"container": "../x"}, "container name is '../x'"),
    ],
)
def test_invalid_parameter_is_rejected_by_name(change: dict[str, Any], message: str) -> None:
    document = CLAIM.document()
    for devices in (document["spec"]["devices"], document["status"]["allocation"]["devices"]):
        devices["config"][0]["opaque"]["parameters"] |= change

    with pytest.raises(MalformedInput, match=message):
        parse_allocation(document, expected_uid=ClaimUid(CLAIM.uid))
    assert extension.target_of_claim(document) is None


@pytest.mark.parametrize(("sources", "message"), [(["FromClass"], "from a DeviceClass"), (["FromClaim"] * 2, "second Extension")])
def test_only_the_claim_itself_names_one_target(sources: list[str], message: str) -> None:
    document = CLAIM.document()
    devices = document["status"]["allocation"]["devices"]
    devices["config"] = [devices["config"][0] | {"source": source} for source in sources]

    with pytest.raises(MalformedInput, match=message):
        parse_allocation(document, expected_uid=ClaimUid(CLAIM.uid))


@pytest.mark.parametrize(("meanwhile", "status"), [("rm active", 0), ("kill -TERM $$", 143)])
def test_companion_succeeds_only_when_it_is_dismissed(tmp_path: Path, meanwhile: str, status: int) -> None:
    (tmp_path / "active").touch()
    *shell, script = extension.COMPANION_COMMAND
    script = f"sleep() {{ {meanwhile}; }}; {script.replace('/run/vgpu-extension', '.')}"

    assert subprocess.run([*shell, script], cwd=tmp_path, check=False).returncode == status
