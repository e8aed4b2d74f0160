"""The checks of MPS and time slices by claim, with the real probe. tests/cluster/test_sharing.py runs them on a node."""

from pathlib import Path

import pytest

from vgpu_kubectl.commands.selftest.policy.kinds import Scope, plan_trials
from vgpu_kubectl.commands.selftest.policy.verdicts.device import validate_strategy
from vgpu_kubectl.commands.selftest.sharing import SharingRun
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.node.probe_container import ProbeContainer


def _line(container: ProbeContainer, strategy: str, **environment: str) -> str:
    log = container.run(plan_trials(Scope(kind="gpu", strategy=strategy), 3600), **environment)
    check = validate_strategy(log, strategy)
    return f"{check.result} {check.name}: {check.message}"


@pytest.mark.parametrize(
    ("limit", "line"),
    [
        ("0=2048M", "pass mps: allocated 1728 MiB of at most 2048 MiB; more was rejected"),
        ("", "fail mps: 7552 MiB was allowed, expected at most 2048 MiB"),
    ],
)
def test_mps_must_enforce_the_limit_of_the_claim(container: ProbeContainer, mps: dict[str, str], limit: str, line: str) -> None:
    assert _line(container, "mps", **mps, CUDA_MPS_PINNED_DEVICE_MEM_LIMIT=limit) == line


def test_mps_fails_without_a_pipe_or_a_daemon(container: ProbeContainer, short_dir: Path) -> None:
    lines = {_line(container, "mps"), _line(container, "mps", CUDA_MPS_PIPE_DIRECTORY=str(short_dir))}

    assert lines == {"fail mps: the claim configures MPS, but CUDA does not use it"}


@pytest.mark.parametrize(
    ("time_slice", "line"),
    [
        (3, "pass time-slice: nvidia-smi reports Long, as the claim requests"),
        (0, "fail time-slice: nvidia-smi reports Default, expected Long"),
    ],
)
def test_time_slice_must_be_that_of_the_claim(container: ProbeContainer, time_slice: int, line: str) -> None:
    node = container.node
    node.update_nvml(lambda state: state["gpus"][0].update(time_slice=time_slice))

    assert _line(container, "time-slice", PATH=str(node.smi.parent), VGPU_MOCK_NVML=str(node.nvml_state)) == line


@pytest.mark.parametrize(("has_program", "reason"), [(False, "No such file"), (True, "exited with code 6 and printed: ")])
def test_time_slice_that_cannot_be_read_is_skipped(container: ProbeContainer, has_program: bool, reason: str) -> None:
    """Outside a container, this nvidia-smi finds no GPU."""
    line = _line(container, "time-slice", PATH=str(container.node.smi.parent) if has_program else "/missing")

    assert line.startswith("skip time-slice: the node accepted the claim, but the pod cannot read the time slice: ")
    assert reason in line


@pytest.mark.parametrize("strategy", ["mps", "time-slice"])
def test_error_of_cuda_fails_the_strategy(container: ProbeContainer, strategy: str) -> None:
    container.node.unload_driver()

    assert _line(container, strategy).startswith(f"fail {strategy}: cuInit returned ")


@pytest.mark.parametrize(("strategy", "component"), [("mps", "mps"), ("time-slice", "gpu-setup")])
def test_strategy_is_skipped_on_a_node_without_its_component(terminal: Terminal, strategy: str, component: str) -> None:
    terminal.objects["pods"] = [our_pod("dra-plugin", node="node-a", port=9405), our_pod(component, node="node-b", port=9406)]
    scope = Scope(kind="gpu", strategy=strategy)

    with opened_api(terminal) as api:
        checks = list(SharingRun(api, node="node-a", limit_bytes=2 << 30, timeout_s=1, scope=scope).checks())

    message = f"requires components/{component}, which does not run on node-a"
    assert [(check.name, check.result, check.message) for check in checks] == [(strategy, "skip", message)]
