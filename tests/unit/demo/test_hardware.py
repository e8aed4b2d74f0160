"""`vgpu-demo --hardware`, as a user runs it, over the mock driver."""

import hashlib
import os
import re
import socket
from pathlib import Path

import pytest

from vgpu_dra.library.builtin_files import built_folder
from vgpu_hardware_check.report import anonymize
from vgpu_simulator.node.folders import Node, build_node
from vgpu_simulator.node.gpu_models import NAMES, read_model
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node import external_library
from vgpu_testkit.node.faulty_library import UPSTREAM_GAPS
from vgpu_testkit.node.hardware_check import gpus_of, run, run_with_library, start, write_external
from vgpu_testkit.node.nvml_scenario import hear_once

_GPU_CHECKS = "inventory shares health events idle cuda device kernel processes utilization driver-files"
_INVENTORY = """
    import pathlib
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_gpus.nvml.reader import NvmlReader
    look = NvmlReader(NvmlLibrary(pathlib.Path(sys.argv[1]).parents[3])).poll()
    tell(repr((look.inventory, look.readings)))
"""


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path, fixture="h100-80gb", native=native)


def load_module(node: Node, version: str, taint: str) -> None:
    """The taint P marks the proprietary kernel modules."""
    (module := node.root / "sys/module/nvidia").mkdir(parents=True)
    (module / "version").write_text(f"{version}\n")
    (module / "taint").write_text(f"{taint}\n")


@pytest.mark.parametrize("name", NAMES)
def test_each_model_passes_and_its_report_loads_as_the_same_gpu(tmp_path: Path, native: Path, name: str) -> None:
    node = build_node(tmp_path / "first", fixture=name, native=native)

    outcome = run(node)

    assert outcome.code == 0, outcome.output
    assert (outcome.names, outcome.not_passed) == (_GPU_CHECKS.split(), {})
    assert outcome.last_line == "Passed (11 pass). No limit was tested."
    assert (
        "Not tested: the allocation routes, the compute limit, resize and borrowing, because of --skip-limits\n" in outcome.output
    )
    replayed = build_node(tmp_path / "second", fixture=str(outcome.file), native=native)
    assert hear_once(replayed, _INVENTORY) == hear_once(node, _INVENTORY)
    assert outcome.report["model"]["unsupported"] == read_model(name)["unsupported"]


@pytest.mark.parametrize("release", ["0.10.0", "0.11.0", "0.12.0"])
def test_report_of_a_release_loads_as_a_gpu(tmp_path: Path, native: Path, release: str) -> None:
    node = build_node(tmp_path, fixture=str(Path(__file__).with_name(f"hardware-report-{release}.json")), native=native)

    assert (gpus_of(node)[0]["name"], gpus_of(node)[0]["memory_mib"]) == ("Tesla T4", 15360)


def test_builtin_library_passes_beside_an_idle_x_server_and_leaves_no_trace(node: Node, native: Path) -> None:
    other = {"pid": 4_000_000, "used_mib": 4, "sm_percent": 0}
    node.update_nvml(lambda state: state["gpus"][1].update(processes=[other], sample_period_ms=250))

    outcome = run_with_library(node, native)

    assert (outcome.code, outcome.not_passed) == (0, {"runtime": "skip", "compute-shared": "skip"}), outcome.output
    assert sum(check["name"].startswith("route-") for check in outcome.report["checks"]) == 11
    assert (
        outcome.last_line
        == "Passed (47 pass, 2 skip). The memory limit held. The compute limit held. Not answered: runtime, compute-shared."
    )
    assert outcome.message("compute") == Mentions("cuLaunchKernel ran at", "% of the unlimited rate with cores: 30")
    assert outcome.message("samples") == "NVML takes a sample every 250 ms, and each names at most 1 of the 2 busy processes"
    assert re.sub(r"\d+\.\d", "N", outcome.message("overhead")) == (
        "the library changes the time per call: launch N to N µs, allocate and free N to N µs, async N to N µs, "
        "cuMemGetInfo N to N µs"
    )
    assert outcome.message("resize") == "a running process followed its memory limit from 2048 MiB to 4096 MiB to 2048 MiB"
    assert outcome.message("loan").startswith("a process with a share of 2048 MiB held 2348 MiB; ")
    assert re.sub(r"\d+\.\d+", "N", outcome.message("loan-return")) == (
        "NVML showed the memory as free N s after the borrower freed it, and N s after a kill"
    )
    digest = hashlib.sha256((built_folder() / "libvgpu-control.so").read_bytes()).hexdigest()
    assert (outcome.report["library"], outcome.report["library_digest"]) == ("builtin", f"sha256:{digest}")
    private = [
        str(node.root),
        f'"{socket.gethostname()}"',
        *(gpu[key][-12:] for gpu in gpus_of(node) for key in ("uuid", "serial")),
    ]
    assert [secret for secret in private if secret in outcome.file.read_text() + outcome.output] == []
    assert os.listdir(node.run_dir) == []


def test_gaps_of_upstreams_library_are_warnings_that_the_last_line_names(node: Node, native: Path) -> None:
    outcome = run_with_library(node, native, *write_external(node, *UPSTREAM_GAPS))

    assert (outcome.code, outcome.report["library"], "own-pid" in outcome.names) == (0, "external", False), outcome.output
    assert outcome.last_line == (
        "Passed (29 pass, 8 warn). The memory limit has gaps: route-host-managed, route-pool-reuse, route-array, route-array-2d, "
        "route-graph. The compute limit has gaps: compute, compute-ex, compute-graph."
    )


def test_failure_of_the_builtin_library_names_the_way_back(node: Node) -> None:
    node.fail("cuMemAllocPitch_v2", 999)

    with start(node, has_limits=True) as running:
        running.read_until("FAIL  route-pitch")
        running.process.terminate()
        outcome = running.finish()

    assert ("librarySet.image" in outcome.output, "kubectl" in outcome.output) == (True, False)


def test_denial_of_what_seems_to_fit_is_no_reason_to_replace_the_library(node: Node) -> None:
    node.fail("cuMemAllocPitch_v2", 2)

    with start(node, has_limits=True) as running:
        running.read_until("FAIL  route-pitch")
        running.process.terminate()
        outcome = running.finish()

    assert [line for line in outcome.output.splitlines() if line.startswith("→")] == [
        "→ no limit was exceeded, but memory that seemed to fit was rejected. The driver may need more for it than this test "
        "expects; please report this output. If one of your programs runs out of memory, give it a larger share"
    ]
    assert "The memory limit may be too strict: route-pitch." in outcome.last_line


def test_skip_managed_allocates_no_managed_memory_and_answers_the_questions(node: Node, native: Path) -> None:
    node.fail("cuMemAllocManaged", 999)

    outcome = run_with_library(node, native, "--skip-managed")

    skipped = ("route-managed", "route-host-managed", "runtime", "compute-shared")
    # `samples` uses no memory, and is skipped if a busy machine polls too late.
    not_passed = {name: result for name, result in outcome.not_passed.items() if name != "samples"}
    assert (outcome.code, not_passed) == (0, dict.fromkeys(skipped, "skip")), outcome.output
    assert outcome.message("route-managed") == "omitted on request"


def test_each_defect_fails_its_own_check(node: Node, native: Path) -> None:
    routes = ("pitch", "managed", "async", "pool", "vmm", "array")

    outcome = run_with_library(
        node, native, *write_external(node, "compute-ex-unlimited", *(f"{route}-unlimited" for route in routes))
    )

    failed = {name for name, result in outcome.not_passed.items() if result == "fail"}
    assert (outcome.code, outcome.report["passed"]) == (1, False)
    assert failed == {"compute-ex", *(f"route-{route}" for route in routes)}, outcome.output
    assert "kubectl" not in outcome.output


def test_library_that_keeps_its_first_limit_fails_the_resize_and_the_loan(node: Node, native: Path) -> None:
    library = node.root / "library.so"
    copied = (
        "config = mmap(NULL, sizeof *config, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd, 0); ((volatile char *)config)[2600] = 0;"
    )
    library.write_bytes(external_library.edited("config = mmap(NULL, sizeof *config, PROT_READ, MAP_PRIVATE, fd, 0);", copied))

    outcome = run(node, "--library", library, PROBE_PRELOAD=str(native / "libvirtual_time.so"))

    assert (outcome.code, outcome.not_passed) == (1, {"resize": "fail", "loan": "fail"}), outcome.output
    assert outcome.message("loan").startswith("below its raised limit, the borrower's allocation failed: ")
    assert outcome.message("resize") == "after growing, CUDA reports 2048 MiB, expected 4096 MiB"
    assert outcome.last_line.endswith("The memory limit does not hold: resize. The compute limit held.")


def test_faults_of_the_gpu_and_its_driver_are_reported(node: Node) -> None:
    samples = ["nvmlDeviceGetProcessUtilization", "nvmlDeviceGetProcessesUtilizationInfo"]
    node.update_nvml(lambda state: state.update(unsupported=["nvmlDeviceGetSupportedEventTypes", *samples]))
    node.update_nvml(lambda state: state["gpus"][1].update(recovery_action=1))
    (node.dev_root / "nvidia-uvm").unlink()

    outcome = run(node)

    assert outcome.not_passed == {"health": "fail", "events": "warn", "utilization": "warn", "driver-files": "fail"}
    assert (outcome.code, str(node.root) in outcome.file.read_text()) == (1, False)


def test_library_is_not_tested_if_cuda_fails(node: Node, native: Path) -> None:
    node.fail("cuInit", 802)

    outcome = run_with_library(node, native)

    assert (outcome.code, outcome.not_passed) == (1, {"cuda": "fail"})
    assert (
        "Not tested: the allocation routes, the compute limit, resize and borrowing, because CUDA does not work\n"
        in outcome.output
    )


def test_mig_mode_tests_a_mig_device_and_records_the_profiles(node: Node, native: Path) -> None:
    node.partition_gpu(gpus_of(node)[1]["uuid"], (19, 0))

    outcome, rejected = run(node, VGPU_MOCK_PRIVILEGED="1", has_limits=True), run(node, *write_external(node))

    assert (outcome.code, outcome.not_passed) == (0, {"shares": "skip", "utilization": "skip"}), outcome.output
    expected = [{**profile, "encoders": 0} for profile in read_model("h100-80gb")["mig_profiles"]]
    assert read_model(str(outcome.file))["mig_profiles"] == sorted(expected, key=lambda profile: profile["profile"])
    assert (rejected.code, "GPU 1 is in MIG mode, which has no shares; omit --library" in rejected.output) == (2, True)


def test_mig_mode_without_a_readable_device_fails_with_advice(node: Node) -> None:
    node.partition_gpu(gpus_of(node)[1]["uuid"], (19, 0))

    outcome = run(node, VGPU_MOCK_PRIVILEGED="0")

    assert outcome.code == 1, outcome.output
    assert outcome.message("cuda") == "the GPU is in MIG mode, and has no MIG device that this user can read"


@pytest.mark.parametrize(
    ("arguments", "gpu", "error"),
    [
        ((), None, "this machine has 2 GPUs, and the check tests one; select an idle one, such as with CUDA_VISIBLE_DEVICES=0"),
        ((), "7", "CUDA_VISIBLE_DEVICES selects no GPUs"),
        (("--library", "absent.so"), "0", "--library: cannot read absent.so: No such file or directory"),
        (("--library", "driver/usr/lib/x86_64-linux-gnu/libcuda.so.1"), "0", "--library: dra-plugin would reject driver/"),
        (("--report", "absent/report.json"), "0", "--report: cannot write absent/report.json: No such file or directory"),
    ],
)
def test_bad_input_is_an_error_without_a_report(node: Node, arguments: tuple[str, ...], gpu: str | None, error: str) -> None:
    outcome = run(node, *arguments, gpu=gpu)

    assert (outcome.code, outcome.file.exists()) == (2, False)
    assert outcome.output.startswith(f"vgpu-demo: error: {error}")


@pytest.mark.parametrize(
    ("version", "taint", "code"),
    [("550.127.05", "OE", 1), ("535.183.01", "OE", 1), ("550.127.05", "POE", 0), ("570.148.08", "OE", 0)],
)
def test_driver_that_gets_no_shares_fails(node: Node, version: str, taint: str, code: int) -> None:
    load_module(node, version, taint)

    outcome = run(node)

    assert (outcome.code, outcome.not_passed) == (code, {"shares": "fail"} if code else {}), outcome.output
    assert ("570.148.08, 575.57.08, 580" in outcome.message("shares")) == bool(code)
    assert outcome.last_line.endswith("No limit holds: dra-plugin would allocate no shares of this GPU.") == bool(code)


def test_driver_that_reports_thread_ids_is_a_warning_only_for_an_external_library(node: Node) -> None:
    load_module(node, "570.144", "OE")
    node.fail("cuInit", 999)  # ends the check early

    assert run(node).not_passed == {"cuda": "fail"}
    outcome = run(node, *write_external(node))
    assert outcome.not_passed == {"shares": "warn", "cuda": "fail"}
    assert "570.148.08, 575.57.08, 580" in outcome.output


def test_report_has_the_expected_and_the_observed_pids(node: Node) -> None:
    load_module(node, "580.95.05", "POE")
    is_on_host = os.readlink("/proc/self/ns/pid") == "pid:[4026531836]"

    outcome = run(node)

    assert outcome.report["system"]["expected_process_view"] == "host PIDs"
    assert outcome.report["system"]["pid_namespace"] == ("host" if is_on_host else "container")
    assert outcome.message("processes").startswith("NVML lists the probe by its own PID")


@pytest.mark.parametrize(
    ("function", "error", "remedy"),
    [
        ("cuInit", 802, "nvidia-fabricmanager"),
        ("cuInit", 803, "reload the driver"),
        ("cuDevicePrimaryCtxRetain", 46, "--compute-mode=DEFAULT"),
        ("cuDevicePrimaryCtxRetain", 2, "check nvidia-smi"),  # the self-test's remedy has an option that this command lacks
    ],
)
def test_driver_error_gets_the_remedy_of_the_self_test(node: Node, function: str, error: int, remedy: str) -> None:
    node.fail(function, error)

    outcome = run(node)

    assert outcome.not_passed == {"cuda": "fail"}
    assert remedy in next(line for line in outcome.output.splitlines() if line.startswith("→"))


def test_gpu_that_gets_no_shares_fails_and_its_limits_are_not_tested(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path, fixture="gb10x1", native=native)

    outcome = run(node, gpu=None, has_limits=True)

    assert (outcome.code, outcome.not_passed["shares"]) == (1, "fail"), outcome.output
    assert "NVML reports no memory size, as for unified memory" in outcome.message("shares")
    assert "the compute limit, resize and borrowing, because dra-plugin would allocate no shares\n" in outcome.output


def test_driver_is_found_through_a_directory_of_links(node: Node) -> None:
    (links := node.root / "opengl-driver").mkdir()
    for file in node.nvml_library.parent.glob("*.so*"):
        (links / file.name).symlink_to(file)

    outcome = run(node, LD_LIBRARY_PATH=str(links))

    assert (outcome.code, outcome.not_passed) == (0, {}), outcome.output


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("cannot load libcuda: /home/a user/lib/libcuda.so.1: bad", "cannot load libcuda: .../libcuda.so.1: bad"),
        ("no device GPU-01234567-89ab-cdef-0123-456789abcdef\x1b[0m", "no device GPU-... [0m"),
        ("/dev/nvidia0 is missing: docs/operate/driver.md", "/dev/nvidia0 is missing: docs/operate/driver.md"),
    ],
)
def test_messages_lose_what_identifies_the_machine(message: str, expected: str) -> None:
    assert anonymize(message) == expected


def test_character_that_the_terminal_lacks_is_replaced(node: Node) -> None:
    outcome = run(node, "--report", "prüfung.json", PYTHONIOENCODING="ascii")

    assert (outcome.code, "pr?fung.json" in outcome.output) == (0, True)
