"""nvitop and NVIDIA's cuda-bindings run unmodified over the mock libraries."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.nvidia import parts

pytestmark = pytest.mark.nvidia

NVITOP = ("-m", "nvitop", "-1")


def run(node: Node, *arguments: str | Path, **environment: str) -> list[str]:
    """The lines that Python prints, with one space between words. nvitop logs a missing NVML function and continues."""
    environment |= {"LD_LIBRARY_PATH": str(node.nvml_library.parent), "LANG": "C.UTF-8", "COLUMNS": "120"}
    done = subprocess.run([parts.python(), *arguments], env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    return [" ".join(line.split()) for line in done.stdout.splitlines()]


def test_nvitop_shows_gpus_mig_devices_and_processes(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path, fixture="a100x4", native=native)
    process = {"pid": os.getpid(), "used_mib": 3072, "sm_percent": 30}
    readings = {"used_mib": 3072, "gpu_percent": 30, "temperature_c": 41, "power_mw": 95_000, "processes": [process]}
    node.update_nvml(lambda state: state["gpus"][0].update(readings))
    node.partition_gpu(json.loads(node.nvml_state.read_text())["gpus"][1]["uuid"], (9, 0))

    screen = "\n".join(run(node, *NVITOP))

    assert "│ 0 A100-SXM4-40GB On │ 00000000:07:00.0 Off │ Disabled 0 │" in screen
    assert "│ N/A 41C P0 95W / N/A │ 3072MiB / 40.00GiB │ 30% Default │" in screen
    assert "│ 1:0 3g.20gb @ GI/CI: 1/0 │ 0B / 19968MiB │ BAR1: 0B / 0% │" in screen
    assert f"│ 0 {os.getpid()} C root 3072MiB 30 " in screen
