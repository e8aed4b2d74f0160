"""argv and environment as what dra-plugin is told; a value that is not of its form is one sentence naming the option."""

import socket
from pathlib import Path

import pytest

from vgpu_daemon.run import BadUsage
from vgpu_dra.config import parse_config
from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_gpus.xids import XidClass
from vgpu_state.claims import ComputePolicy, DeviceKind
from vgpu_testkit.messages import Mentions


def test_without_flags_the_standard_paths_of_a_node_are_used() -> None:
    config = parse_config(["--node-name=node-a"], {})

    assert (str(config.agent.root), str(config.settings.host.root)) == ("/etc/vgpu-manager", "/etc/vgpu-manager")
    assert (config.cdi_dir, config.claims_from) == (Path("/var/run/cdi"), "node-a")
    assert config.settings.runtime_handlers == ("", "nvidia*")
    assert config.settings.allows_privileged is False
    assert config.settings.private_paths == (
        "/etc/vgpu-manager",
        "/var/run/cdi",
        "/run/vgpu-manager",
        "/var/lib/kubelet/plugins",
        "/var/lib/kubelet/plugins_registry",
    )
    assert config.paths.host_driver_root == config.paths.driver_root == Path("/")


def test_private_paths_follow_the_directories_that_are_given() -> None:
    config = parse_config(
        ["--host-manager-dir=/m", "--cdi-dir=/c", "--kubelet-dir=/k"], {"VGPU_RUN_DIR": "/r", "VGPU_MANAGER_DIR": "/agent"}
    )

    assert config.settings.private_paths == ("/m", "/c", "/r", "/k/plugins", "/k/plugins_registry")
    assert str(config.agent.root) == "/agent"


def test_host_may_see_the_driver_elsewhere() -> None:
    config = parse_config(["--driver-root=/driver", "--host-driver-root=/run/nvidia/driver"], {})

    assert (config.paths.driver_root, config.paths.host_driver_root) == (Path("/driver"), Path("/run/nvidia/driver"))


def test_gpu_is_published_at_its_real_size_by_default() -> None:
    config = parse_config([], {})

    assert (config.offer, config.settings.ratios) == (PublishSettings(needs_nri=False), Ratios())
    assert config.offer.kind_without_counters is DeviceKind.VGPU


@pytest.mark.parametrize("option", ["--gpus", "--device-plugin-gpus"])
def test_operator_chooses_which_service_advertises_each_gpu(option: str) -> None:
    with pytest.raises(BadUsage, match=rf"^{option} is '0-3'; expected all"):
        parse_config([f"{option}=0-3"], {})


def test_ratios_and_the_kind_without_counters_are_the_operators() -> None:
    environment = {"VGPU_DEVICE_CORES_RATIO": "200", "VGPU_DEVICE_KIND_WITHOUT_COUNTERS": "gpu"}

    config = parse_config(["--device-memory-ratio=150"], environment)

    assert config.settings.ratios == Ratios(cores_percent=200, memory_percent=150)
    assert config.offer == PublishSettings(ratios=config.settings.ratios, kind_without_counters=DeviceKind.GPU, needs_nri=False)


def test_claims_have_a_compute_limit_unless_the_operator_allows_none() -> None:
    assert parse_config([], {}).settings.compute_policies == (ComputePolicy.FIXED, ComputePolicy.BALANCE)
    assert parse_config([], {"VGPU_COMPUTE_POLICIES": "none,fixed"}).settings.compute_policies == (
        ComputePolicy.FIXED,
        ComputePolicy.NONE,
    )


def test_operator_sets_the_poll_interval_and_the_xids_that_count() -> None:
    config = parse_config(["--gpu-poll=2.5", "--additional-xids-to-ignore=94, 95"], {"DP_DISABLE_HEALTHCHECKS": "79"})

    assert (config.gpu_poll_s, parse_config([], {}).gpu_poll_s) == (2.5, 10)
    assert [config.xid_rules.classify(code) for code in (94, 95, 79, 48)] == [
        XidClass.IGNORED,
        XidClass.IGNORED,
        XidClass.DISABLED,
        XidClass.MEMORY,
    ]


@pytest.mark.parametrize(
    ("argument", "words"),
    [
        ("--device-cores-ratio=0", "--device-cores-ratio is '0'; expected an integer percentage from 1 to 1000"),
        ("--device-memory-ratio=1001", "--device-memory-ratio is '1001'; expected an integer percentage from 1 to 1000"),
        ("--device-memory-ratio=1.5", "--device-memory-ratio is '1.5'; expected an integer percentage from 1 to 1000"),
        ("--device-memory-ratio=", "--device-memory-ratio is ''; expected an integer percentage from 1 to 1000"),
        ("--device-kind-without-counters=mig", "--device-kind-without-counters is 'mig'; expected vgpu or gpu"),
        ("--usage-writes-per-minute=0", "--usage-writes-per-minute is '0'; expected a whole number from 1 to 600"),
        ("--usage-writes-per-minute=1.5", "--usage-writes-per-minute is '1.5'; expected a whole number from 1 to 600"),
        ("--gpu-poll=0", "--gpu-poll is '0'; expected 0.01 to 600 seconds"),
        ("--gpu-poll=often", "--gpu-poll is 'often'; expected 0.01 to 600 seconds"),
        ("--gpu-poll=nan", "--gpu-poll is 'nan'; expected 0.01 to 600 seconds"),
        ("--additional-xids-to-ignore=94,x", "--additional-xids-to-ignore is '94,x'; expected numbers separated by commas"),
        ("--additional-xids-to-ignore=all", "--additional-xids-to-ignore is 'all'; expected numbers separated by commas"),
        ("--manager-dir=m", "--manager-dir is 'm'; expected an absolute path"),
        ("--cdi-dir=", "--cdi-dir is ''; expected an absolute path"),
        ("--claims-from=manifests", "--claims-from is 'manifests'; expected an absolute path"),
        ("--allow-privileged=yes", "--allow-privileged is 'yes'; expected true or false"),
        ("--require-nri=1", "--require-nri is '1'; expected true or false"),
        (
            "--compute-policies=balance",
            "--compute-policies is 'balance'; expected fixed, and optionally balance or none, separated by commas",
        ),
        (
            "--compute-policies=fixed, none",
            "--compute-policies is 'fixed, none'; expected fixed, and optionally balance or none, separated by commas",
        ),
        (
            "--runtime-handlers=runc, nvidia",
            Mentions("--runtime-handlers is 'runc, nvidia'", "patterns"),
        ),
    ],
)
def test_value_of_another_form_is_one_sentence(argument: str, words: str) -> None:
    with pytest.raises(BadUsage) as rejection:
        parse_config([argument], {})

    assert str(rejection.value) == words


def test_the_startup_taint_cannot_be_removed_without_an_api_server() -> None:
    with pytest.raises(BadUsage, match="--remove-startup-taint needs an API server"):
        parse_config(["--remove-startup-taint=true", "--claims-from=/claims"], {})


def test_a_node_without_nri_cannot_require_it() -> None:
    assert not parse_config([], {}).requires_nri
    assert parse_config(["--require-nri=true"], {}).requires_nri
    with pytest.raises(BadUsage, match="--require-nri is true, but the feature gate NRISupport is disabled"):
        parse_config(["--require-nri=true", "--feature-gates=NRISupport=false"], {})


def test_claims_come_from_the_api_server_under_the_nodes_name() -> None:
    assert parse_config(["--node-name=node-a.example.com"], {}).claims_from == "node-a.example.com"
    assert parse_config([], {"VGPU_NODE_NAME": "node-b"}).claims_from == "node-b"


def test_a_node_without_a_given_name_is_the_host_in_lower_case(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: "Node-C")

    assert parse_config([], {}).claims_from == "node-c"


@pytest.mark.parametrize("name", ["Node-A", "a/b", "..", "a,spec.driver=x", "a b", "-a", "x" * 254])
def test_invalid_node_name_is_rejected(name: str) -> None:
    with pytest.raises(BadUsage, match=r"node name is .*\(--node-name\)"):
        parse_config([f"--node-name={name}"], {})


def test_a_directory_of_claims_needs_no_nodes_name() -> None:
    assert parse_config(["--claims-from=/claims", "--node-name=Not/One"], {}).claims_from == Path("/claims")
