"""`vgpu-demo --hardware`, as a user runs it, over the mock driver."""

from __future__ import annotations

import hashlib
import json
import os
import socket
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from vgpu_demo.hardware.command import anonymize
from vgpu_simulator.node.folders import Node, build_node
from vgpu_simulator.node.gpu_models import NAMES, read_model
from vgpu_testkit.node import defects, stand_in
from vgpu_testkit.node.nvml_scenario import hear_once

_GPU_CHECKS = ("inventory", "health", "events", "cuda", "device", "kernel", "processes", "utilization", "driver-files")
# Only the probe has virtual time, in which the mock's wait for NVML events would never end.
_MAIN = """import os, sys, vgpu_demo.app
os.environ["LD_PRELOAD"] = os.environ.get("PROBE_PRELOAD", "")
sys.exit(vgpu_demo.app.main())
"""
_INVENTORY = """
    import pathlib
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_gpus.nvml.reader import NvmlReader
    look = NvmlReader(NvmlLibrary(pathlib.Path(sys.argv[1]).parents[3])).look()
    tell(repr((look.inventory, look.readings)))
"""


@dataclass(frozen=True)
class Outcome:
    code: int
    output: str
    file: Path

    @property
    def report(self) -> Any:
        return json.loads(self.file.read_text())

    @property
    def not_passed(self) -> dict[str, str]:
        return {check["name"]: check["result"] for check in self.report["checks"] if check["result"] != "pass"}

    def message(self, name: str) -> str:
        return next(check["message"] for check in self.report["checks"] if check["name"] == name)


def run(node: Node, *arguments: object, gpu: str | None = "1", **environment: str) -> Outcome:
    """Without a PATH, so without a compiler."""
    env = {"LD_LIBRARY_PATH": str(node.nvml_library.parent), "PATH": "", "TMPDIR": str(node.run_dir), **environment}
    env |= {} if gpu is None else {"CUDA_VISIBLE_DEVICES": gpu}
    command = [sys.executable, "-c", _MAIN, "--hardware", *map(str, arguments)]
    done = subprocess.run(command, env=env, cwd=node.root, capture_output=True, text=True, check=False)
    return Outcome(done.returncode, done.stdout + done.stderr, node.root / "vgpu-hardware.json")


def run_with_library(node: Node, native: Path, *names: str) -> Outcome:
    defects.write_library(native, library := node.root / "library.so", *names)
    return run(node, "--library", library, PROBE_PRELOAD=str(native / "libvirtual_time.so"))


def gpus_of(node: Node) -> list[dict[str, Any]]:
    return list(json.loads(node.nvml_state.read_text())["gpus"])


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path, fixture="h100-80gb", native=native)


@pytest.mark.parametrize("name", NAMES)
def test_each_model_passes_and_its_report_loads_as_the_same_gpu(tmp_path: Path, native: Path, name: str) -> None:
    node = build_node(tmp_path / "first", fixture=name, native=native)

    outcome = run(node)

    assert outcome.code == 0, outcome.output
    assert [(one["name"], one["result"]) for one in outcome.report["checks"]] == [(one, "pass") for one in _GPU_CHECKS]
    assert "Not tested: the allocation routes, the compute limit and resize; add --library FILE\n" in outcome.output
    replayed = build_node(tmp_path / "second", fixture=str(outcome.file), native=native)
    assert hear_once(replayed, _INVENTORY) == hear_once(node, _INVENTORY)
    assert outcome.report["model"]["unsupported"] == read_model(name)["unsupported"]


def test_correct_library_passes_beside_another_process_and_leaves_no_trace(node: Node, native: Path) -> None:
    other = {"pid": 4_000_000, "used_mib": 5000, "sm_percent": 0}
    node.update_nvml(lambda state: state["gpus"][1].update(processes=[other]))

    outcome = run_with_library(node, native)

    assert (outcome.code, outcome.not_passed) == (0, {}), outcome.output
    assert sum(one["name"].startswith("route-") for one in outcome.report["checks"]) == 11
    assert outcome.message("compute") == "cuLaunchKernel ran at 30 % of the unlimited rate with cores: 30"
    assert outcome.message("resize") == "a running process followed its memory limit from 2048 MiB to 4096 MiB to 2048 MiB"
    assert outcome.report["library_digest"] == f"sha256:{hashlib.sha256((node.root / 'library.so').read_bytes()).hexdigest()}"
    private = [
        str(node.root),
        f'"{socket.gethostname()}"',
        *(gpu[key][-12:] for gpu in gpus_of(node) for key in ("uuid", "serial")),
    ]
    assert [one for one in private if one in outcome.file.read_text() + outcome.output] == []
    assert os.listdir(node.run_dir) == []


def test_known_gaps_of_the_library_are_warnings(node: Node, native: Path) -> None:
    outcome = run_with_library(node, native, *defects.UPSTREAM_3D7F66D)

    routes = ("host-managed", "pool-reuse", "array", "array-2d", "graph")
    names = (*(f"route-{route}" for route in routes), "compute", "compute-ex", "compute-graph")
    assert (outcome.code, outcome.not_passed) == (0, dict.fromkeys(names, "warn")), outcome.output


def test_each_defect_fails_its_own_check(node: Node, native: Path) -> None:
    routes = ("pitch", "managed", "async", "pool", "vmm", "array")

    outcome = run_with_library(node, native, "compute-ex-unlimited", *(f"{route}-unlimited" for route in routes))

    failed = {name for name, result in outcome.not_passed.items() if result == "fail"}
    assert (outcome.code, outcome.report["passed"]) == (1, False)
    assert failed == {"compute-ex", *(f"route-{route}" for route in routes)}, outcome.output
    assert "kubectl" not in outcome.output


def test_library_that_keeps_its_first_limit_fails_the_resize(node: Node, native: Path) -> None:
    library = node.root / "library.so"
    copied = (
        "config = mmap(NULL, sizeof *config, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd, 0); ((volatile char *)config)[2600] = 0;"
    )
    library.write_bytes(stand_in.edited("config = mmap(NULL, sizeof *config, PROT_READ, MAP_PRIVATE, fd, 0);", copied))

    outcome = run(node, "--library", library, PROBE_PRELOAD=str(native / "libvirtual_time.so"))

    assert (outcome.code, outcome.not_passed) == (1, {"resize": "fail"}), outcome.output
    assert outcome.message("resize") == "after growing, CUDA reports 2048 MiB, expected 4096 MiB"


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
    assert "Not tested: the allocation routes, the compute limit and resize, because CUDA does not work\n" in outcome.output


def test_mig_mode_tests_a_mig_device_and_records_the_profiles(node: Node, native: Path) -> None:
    node.partition_gpu(gpus_of(node)[1]["uuid"], (19, 0))

    outcome, rejected = run(node, VGPU_MOCK_PRIVILEGED="1"), run_with_library(node, native)

    assert (outcome.code, outcome.not_passed) == (0, {"utilization": "skip"}), outcome.output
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


def test_driver_that_is_not_loaded_is_an_error(node: Node) -> None:
    node.unload_driver()

    outcome = run(node)

    assert outcome.code == 2
    assert outcome.output.startswith("vgpu-demo: error: the NVIDIA driver does not work: NVML error: Driver Not Loaded")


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
