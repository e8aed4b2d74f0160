"""`vgpu-demo --hardware` with a driver that fails, hangs or crashes, with signals, and beside other jobs."""

import os
import signal
from pathlib import Path

import pytest

from vgpu_hardware_check import worker_process
from vgpu_simulator.node.folders import GPU_IS_LOST, Node, build_node
from vgpu_simulator.polling import wait_until
from vgpu_state.files.selftest_trials import PLAN_VARIABLE
from vgpu_testkit.node.hardware_check import gpus_of, processes_of, run, run_with_library, start, write_external

_NOT_SUPPORTED = 3
_WITHOUT_LOAD = ["inventory", "shares", "health", "events"]
_JOB = {"pid": 4_000_000, "used_mib": 10_600, "sm_percent": 90}


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path, fixture="t4-16gb", native=native)


def set_usage(node: Node, gpu: int = 1, **fields: object) -> None:
    node.update_nvml(lambda state: state["gpus"][gpu].update(fields))


def assert_no_trace(node: Node) -> None:
    wait_until(lambda: not processes_of(node), "the check's processes have exited")
    assert os.listdir(node.run_dir) == []


@pytest.mark.parametrize(
    ("function", "error", "code", "named"),
    [
        ("nvmlInitWithFlags", 9, 2, "NVML_ERROR_DRIVER_NOT_LOADED"),
        ("nvmlDeviceGetMinorNumber", _NOT_SUPPORTED, 2, "NVML_ERROR_NOT_SUPPORTED"),
        ("nvmlDeviceGetUtilizationRates", GPU_IS_LOST, 1, "NVML_ERROR_GPU_IS_LOST"),
    ],
)
def test_failed_call_is_named_in_a_report(node: Node, function: str, error: int, code: int, named: str) -> None:
    node.fail(function, error)

    outcome = run(node)

    assert (outcome.code, outcome.not_passed, outcome.report["result"]) == (code, {"driver": "fail"}, "failed"), outcome.output
    assert f"{function}: " in outcome.message("driver")
    assert outcome.report["nvml_errors"][function] == named


def test_selected_gpu_that_is_lost_gets_a_report(node: Node) -> None:
    node.lose_gpu(gpus_of(node)[1]["uuid"])

    outcome = run(node)

    assert (outcome.code, outcome.not_passed) == (2, {"driver": "fail"}), outcome.output
    assert outcome.message("driver") == (
        "NVML cannot read the selected GPU: GPU at NVML index 1: nvmlDeviceGetHandleByIndex_v2: GPU is lost"
    )


def test_wsl_is_named_as_unsupported(node: Node) -> None:
    node.fail("nvmlDeviceGetMinorNumber", _NOT_SUPPORTED)
    (folder := node.root / "usr/lib/wsl/lib").parent.mkdir(parents=True)
    node.nvml_library.parent.rename(folder)

    outcome = run(node, LD_LIBRARY_PATH=str(folder))

    assert "nvmlDeviceGetMinorNumber: Not Supported" in outcome.message("driver")
    assert "\n→ WSL is not supported; run the check on a Linux machine" in outcome.output


@pytest.mark.parametrize(
    ("function", "code", "finished"), [("nvmlInitWithFlags", 2, []), ("nvmlDeviceGetUtilizationRates", 1, _WITHOUT_LOAD)]
)
def test_call_that_hangs_is_named_at_its_deadline(node: Node, function: str, code: int, finished: list[str]) -> None:
    node.hang(function)

    outcome = run(node, WATCHED_CALL=function, EXPIRING="_SILENCE_S")

    assert (outcome.code, outcome.names) == (code, [*finished, "driver"]), outcome.output
    assert outcome.message("driver") == f"{function} did not return within 0 s"
    assert_no_trace(node)


def test_call_that_kills_the_process_is_named(node: Node) -> None:
    node.update_nvml(lambda state: state["faults"].append({"function": "nvmlEventSetCreate", "kill": True}))

    outcome = run(node)

    assert (outcome.code, outcome.message("driver")) == (1, "nvmlEventSetCreate terminated the process (Killed)")


def test_machine_that_allows_no_more_processes_gets_a_report(node: Node) -> None:
    (node.root / "sitecustomize.py").write_text("import os\ndef fork(): raise OSError(11, os.strerror(11))\nos.fork = fork")

    outcome = run(node, PYTHONPATH=str(node.root))

    assert (outcome.code, outcome.message("driver")) == (2, "the check cannot start: [Errno 11] Resource temporarily unavailable")


def test_worker_that_never_stops_responding_has_a_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    def chatter(send: worker_process.Send) -> None:
        while True:
            send("busy")

    monkeypatch.setattr(worker_process, "_TOTAL_S", 0.01)

    with worker_process.run_worker(chatter) as messages, pytest.raises(worker_process.DeadlineExceeded):
        list(messages)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_signal_ends_a_call_that_hangs_and_keeps_the_finished_checks(node: Node, number: int) -> None:
    node.hang("nvmlEventSetCreate")

    with start(node, WATCHED_CALL="nvmlEventSetCreate") as running:
        running.read_until("PASS  health")
        running.read_until("called")
        running.process.send_signal(number)
        outcome = running.finish()

    assert (outcome.code, outcome.report["result"], outcome.report["passed"]) == (130, "interrupted", False), outcome.output
    assert outcome.message("driver") == "interrupted while waiting for nvmlEventSetCreate"
    assert outcome.last_line == "Interrupted (3 pass, 1 skip). No limit was tested."
    assert_no_trace(node)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_routes_are_reported_while_the_probe_runs_and_a_signal_stops_it(node: Node, native: Path, number: int) -> None:
    node.hang("cuMemAllocManaged")

    with start(node, has_limits=True) as running:
        running.read_until("PASS  route-pitch")
        assert len(processes_of(node)) >= 3  # the command, its worker and the probe
        running.process.send_signal(number)
        outcome = running.finish()

    assert (outcome.report["result"], outcome.names[-2:]) == ("interrupted", ["route-plain", "route-pitch"])
    assert outcome.report["summary"].endswith("The memory limit is not verified. The compute limit is not verified.")
    wait_until(lambda: not processes_of(node), "the check's processes have exited")


def test_report_is_written_after_the_output_has_closed(node: Node) -> None:
    with start(node) as running:
        running.process.stdout.close()
        outcome = running.finish()

    assert (outcome.code, outcome.report["result"]) == (0, "passed")


@pytest.mark.parametrize(
    ("usage", "shown"),
    [
        ({"processes": [_JOB], "used_mib": 10_600, "gpu_percent": 90}, "10600 MiB, 90 % utilization, 1 visible process"),
        ({"used_mib": 12_500}, "12500 MiB, 0 % utilization, 0 visible processes"),  # in another container
        ({"gpu_percent": 60}, "0 MiB, 60 % utilization, 0 visible processes"),
    ],
)
def test_busy_gpu_is_not_loaded(node: Node, native: Path, usage: dict[str, object], shown: str) -> None:
    set_usage(node, **usage)

    outcome = run_with_library(node, native)

    assert (outcome.code, outcome.names) == (3, [*_WITHOUT_LOAD, "idle"]), outcome.output
    assert outcome.message("idle") == f"another job uses the GPU: {shown}"
    assert "--allow-busy loads a busy GPU" in outcome.output
    assert outcome.last_line.startswith("Inconclusive (4 pass, 1 warn).")


def test_job_on_another_gpu_does_not_matter(node: Node) -> None:
    set_usage(node, gpu=0, processes=[_JOB], used_mib=10_600, gpu_percent=90)

    assert run(node).report["result"] == "passed"


def test_gpu_whose_usage_is_unknown_is_not_loaded(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path, fixture="gb10x1", native=native)
    node.fail("nvmlDeviceGetComputeRunningProcesses_v3", _NOT_SUPPORTED)

    outcome = run(node, gpu=None)

    assert outcome.names == [*_WITHOUT_LOAD, "idle"]
    assert outcome.message("idle").startswith("cannot tell whether another job uses the GPU: ")


def test_library_is_not_blamed_on_a_busy_gpu(node: Node, native: Path) -> None:
    set_usage(node, processes=[{**_JOB, "used_mib": 12_500}], used_mib=12_500)

    outcome = run_with_library(node, native, "--allow-busy")

    assert (outcome.code, set(outcome.not_passed.values())) == (3, {"warn", "skip"}), outcome.output
    assert outcome.message("route-plain").startswith("inconclusive: ")
    assert "librarySet.image" not in outcome.output + outcome.file.read_text()
    assert "The memory limit is not verified. The compute limit is not verified." in outcome.last_line


def test_job_that_starts_during_the_check_stops_the_load(node: Node, native: Path) -> None:
    """The probe waits in its trial of managed memory. The job is small, so that trial gets as far whenever the job starts."""
    node.hang("cuMemAllocManaged")

    with start(node, *write_external(node, "pitch-unlimited")) as running:
        running.read_until("FAIL  route-pitch")
        set_usage(node, processes=[{**_JOB, "used_mib": 300}])
        outcome = running.finish()

    assert (outcome.code, outcome.not_passed) == (3, {"idle": "warn", "route-pitch": "skip"})
    assert outcome.message("idle").startswith("another job started on the GPU during the check: NVML lists a process")
    assert "Ignore these results, which the other job may have caused: route-pitch\n" in outcome.output
    assert_no_trace(node)


def test_invisible_job_that_starts_during_the_check_makes_it_inconclusive(node: Node) -> None:
    """The probe waits at a FIFO until the job has started."""
    os.mkfifo(fifo := node.root / "fifo")
    (node.root / "sitecustomize.py").write_text(f"import os\nif {PLAN_VARIABLE!r} in os.environ: open('fifo').read()")

    with start(node, PYTHONPATH=str(node.root)) as running:
        with fifo.open("w"):
            set_usage(node, used_mib=5000)
        outcome = running.finish()

    assert (outcome.code, outcome.not_passed) == (3, {"idle": "warn"}), outcome.output


def test_process_that_was_on_the_gpu_before_is_not_taken_for_the_probe(node: Node) -> None:
    """NVML reports the PIDs of another namespace, and no utilization that would identify the probe."""
    samples = ["nvmlDeviceGetProcessUtilization", "nvmlDeviceGetProcessesUtilizationInfo"]
    node.update_nvml(lambda state: state.update(unsupported=samples))
    set_usage(node, processes=[{"pid": 1, "used_mib": 4, "sm_percent": 0}])
    (node.root / "sitecustomize.py").write_text(
        "import pynvml\n"
        "def translate(gpu, read=pynvml.nvmlDeviceGetComputeRunningProcesses_v3):\n"
        "    for process in (processes := read(gpu)):\n"
        "        process.pid += 5_000_000\n"
        "    return processes\n"
        "pynvml.nvmlDeviceGetComputeRunningProcesses_v3 = translate\n"
    )

    outcome = run(node, PYTHONPATH=str(node.root))

    assert outcome.message("processes") == "NVML lists the probe by a PID of another namespace, with 302 MiB"
