"""The real probe over the mock libcuda and the enforcement library, and the checks that its log leads to."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from vgpu_kubectl.commands.selftest.policy.attach_manifests import _WAIT
from vgpu_kubectl.commands.selftest.policy.check import Check
from vgpu_kubectl.commands.selftest.policy.cuda_checks import validate_log
from vgpu_simulator.node.folders import Node
from vgpu_testkit.node.faulty_library import with_faults
from vgpu_testkit.node.probe_container import ProbeContainer

_LIMIT = 2 << 30
_PROBE = [sys.executable, "-m", "vgpu_selftest", str(_LIMIT)]
# Sends SIGTERM at the worst moment: after Python has looked for signals, and before a call that waits without a timeout.
_LATE_SIGTERM = """
int kill(int, int), getpid(void);
void *dlsym(void *, const char *);
int CALL(long a, long b, long c, long d) {
  kill(getpid(), 15);
  return ((int (*)(long, long, long, long))dlsym((void *)-1, "CALL"))(a, b, c, d);
}
"""


@pytest.fixture
def library(container: ProbeContainer) -> str:
    """The built-in library, with a limit of 2 GiB on the T4."""
    return container.install_library()


@pytest.fixture
def t4(container: ProbeContainer) -> Node:
    return container.node


@contextmanager
def _probe(node: Node, *, until: str = "end", **environment: str) -> Iterator[dict[str, Check]]:
    """The checks by name, while the probe still runs."""
    env = {**os.environ, "LD_LIBRARY_PATH": str(node.nvml_library.parent), **environment}
    with subprocess.Popen(
        _PROBE, cwd=node.root, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, process_group=0
    ) as probe:
        assert probe.stdout
        try:
            log = ""
            while f'"step": "{until}"' not in log and (line := probe.stdout.readline()):
                log += line
            yield {check.name: check for check in validate_log(log, _LIMIT)}
            probe.terminate()
            assert os.waitid(os.P_PID, probe.pid, os.WEXITED | os.WNOWAIT).si_status == 0  # type: ignore[union-attr]
        finally:
            os.killpg(probe.pid, signal.SIGKILL)


def _failures(checks: dict[str, Check]) -> dict[str, str]:
    return {name: check.message for name, check in checks.items() if check.result == "fail"}


@pytest.mark.parametrize(("context_mib", "rejected_mib"), [(100, 1692), (300, 1492), (864, 928)])
def test_all_checks_pass_whatever_a_context_takes(t4: Node, library: str, context_mib: int, rejected_mib: int) -> None:
    with _probe(t4, LD_PRELOAD=library, VGPU_MOCK_CONTEXT_MIB=str(context_mib)) as checks:
        assert _failures(checks) == {}
        assert checks["second-process"].message == f"with 320 MiB in two processes, another {rejected_mib} MiB was rejected"


@pytest.mark.parametrize(("context_mib", "name"), [(866, "second-process"), (1900, "below-limit")])
def test_contexts_that_fill_the_share_call_for_a_larger_one(t4: Node, library: str, context_mib: int, name: str) -> None:
    with _probe(t4, LD_PRELOAD=library, VGPU_MOCK_CONTEXT_MIB=str(context_mib)) as checks:
        assert list(_failures(checks)) == [name]
        assert checks[name].message.startswith(f"share too small: the test needs {2 * context_mib + 320} MiB")
        assert "larger --memory" in checks[name].remedy


def test_three_checks_fail_without_enforcement(t4: Node) -> None:
    with _probe(t4) as checks:
        assert _failures(checks) == {
            "memory-shown": "cuMemGetInfo reports 15000 MiB, expected 2048 MiB",
            "above-limit": "with 256 MiB allocated, another 1794 MiB was allowed, which exceeds the limit",
            "second-process": "with 320 MiB in two processes, another 1792 MiB was allowed, which exceeds the limit",
        }


def test_memory_above_the_limit_is_freed_at_once(t4: Node) -> None:
    """The first probe keeps 920 MiB, and the context of the second takes 300 MiB."""
    t4.update_nvml(lambda state: state["gpus"][0].update(used_mib=12000))

    with _probe(t4) as first, _probe(t4) as second:
        assert list(_failures(first)) == ["memory-shown", "above-limit", "second-process"]
        assert second["second-process"].message == "with 320 MiB in two processes, another 1524 MiB was rejected"


def test_a_library_that_shows_the_limit_but_counts_nothing_fails(t4: Node, container: ProbeContainer) -> None:
    library = container.install_library(with_faults("unlimited-without-process-list"))
    t4.fail("nvmlDeviceGetComputeRunningProcesses_v3", 3)

    with _probe(t4, LD_PRELOAD=library) as checks:
        assert list(_failures(checks)) == ["above-limit", "second-process"]
        assert "does not count all memory" in checks["above-limit"].remedy


@pytest.mark.parametrize(
    ("function", "code", "name", "remedy"),
    [
        ("cuInit", 100, "CUDA_ERROR_NO_DEVICE", "cannot open its GPU"),
        ("cuInit", 802, "CUDA_ERROR_SYSTEM_NOT_READY", "nvidia-fabricmanager"),
        ("cuInit", 803, "CUDA_ERROR_SYSTEM_DRIVER_MISMATCH", "reload the driver"),
        ("cuInit", 999, "CUDA_ERROR_UNKNOWN", "/dev/nvidia-uvm"),
        ("cuDevicePrimaryCtxRetain", 46, "CUDA_ERROR_DEVICE_UNAVAILABLE", "--compute-mode=DEFAULT"),
        ("cuMemGetInfo_v2", 77, "an unknown error", "kernel log"),
    ],
)
def test_a_cuda_error_is_named_with_its_remedy(t4: Node, function: str, code: int, name: str, remedy: str) -> None:
    t4.fail(function, code)

    with _probe(t4) as checks:
        assert _failures(checks) == {"cuda": f"{function} returned {name} ({code})"}
        assert remedy in checks["cuda"].remedy


@pytest.mark.parametrize(("file", "reason"), [("", "too short"), ("libnvidia-ml.so.1", "undefined symbol: cuInit")])
def test_an_unusable_libcuda_points_to_the_driver_root(t4: Node, native: Path, file: str, reason: str) -> None:
    t4.nvml_library.with_name("libcuda.so.1").write_bytes((native / file).read_bytes() if file else b"text")

    with _probe(t4) as checks:
        assert reason in _failures(checks)["cuda"]
        assert "driver root" in checks["cuda"].remedy


def test_a_library_that_stops_the_process_is_quoted(t4: Node, container: ProbeContainer) -> None:
    library = container.install_library(with_faults())
    t4.fail("nvmlInitWithFlags", 9)

    with _probe(t4, LD_PRELOAD=library, VGPU_CONTROL_SAY="1") as checks:
        assert _failures(checks)["cuda"].startswith("the CUDA process exited with code 1; last output: vgpu-control:")


def test_a_call_that_hangs_fails_its_own_check(t4: Node, library: str) -> None:
    t4.hang("cuMemAlloc_v2")

    with _probe(t4, until="start", LD_PRELOAD=library) as checks:
        assert _failures(checks) == {"below-limit": "the probe stopped responding"}


@pytest.mark.parametrize(
    ("command", "calls", "hangs"),
    [
        (_PROBE, ["pause"], False),
        (_PROBE, ["poll", "ppoll"], True),  # Python 3.15 calls the latter
        ([sys.executable, *_WAIT[1:]], ["sigwait"], False),
    ],
    ids=["after-the-last-step", "while-a-worker-hangs", "companion"],
)
def test_sigterm_just_before_a_wait_is_not_lost(t4: Node, command: list[str], calls: list[str], hangs: bool) -> None:
    sender = t4.root / "late-sigterm.so"
    source = "".join(_LATE_SIGTERM.replace("CALL", call) for call in calls)
    subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-o", sender, "-"], input=source, text=True, check=True)
    if hangs:
        t4.hang("cuInit")
    env = {**os.environ, "LD_LIBRARY_PATH": str(t4.nvml_library.parent), "LD_PRELOAD": str(sender)}

    with subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL, process_group=0) as process:
        try:
            ended = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        finally:
            os.killpg(process.pid, signal.SIGKILL)

    assert ended
    assert (ended.si_code, ended.si_status) == (os.CLD_EXITED, 0)
