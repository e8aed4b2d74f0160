"""Reads the mock NVML's samples in virtual time, so that a day takes a moment and each run has the same draws."""

import json
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import Any

from vgpu_simulator.node.folders import Node

EPOCH_S = 1_800_000_000

_PRELUDE = """
import ctypes, json, sys, time
import pynvml
from vgpu_gpus.nvml.samples import read_samples
from vgpu_gpus.nvml.use import read_processes
pynvml.nvmlLib = ctypes.CDLL(sys.argv[1])
pynvml.nvmlInit()
gpu = pynvml.nvmlDeviceGetHandleByIndex(0)
def wait(seconds):
    '''Returns the time before the wait, in microseconds.'''
    began_us = time.time_ns() // 1000
    time.sleep(seconds)
    return began_us
def tell(value):
    print(json.dumps(value))
time.sleep(0.01)  # virtual time: no query starts at the instant of a sample
"""


def set_load(node: Node, *percents: int, **settings: int) -> None:
    """Gives the first GPU one process for each percentage, with the PIDs 1, 2 and so on, and these further fields."""
    processes = [{"pid": pid, "used_mib": 1024, "sm_percent": percent} for pid, percent in enumerate(percents, start=1)]
    node.update_nvml(lambda state: state["gpus"][0].update(processes=processes, **settings))


def run_in_virtual_time(node: Node, native: Path, scenario: str) -> Any:
    """Returns the value that the scenario passes to `tell`. It has `gpu`, `wait`, `read_samples` and `read_processes`."""
    # NVML is instant here, because the time of each call would shift the polls against the samples.
    clock = [f"LD_PRELOAD={native}/libvirtual_time.so", f"VIRTUAL_EPOCH_S={EPOCH_S}", "VGPU_MOCK_NVML_SLOWDOWN=0"]
    command = ["env", *clock, sys.executable, "-c"]
    return json.loads(subprocess.check_output([*command, _PRELUDE + textwrap.dedent(scenario), node.nvml_library]))


def poll_percents(node: Node, native: Path, *, polls: int, poll_s: float) -> list[list[int]]:
    """Returns the utilization of each process in each of these consecutive polls, as the monitor's reader gets it."""
    scenario = f"tell([[usage.compute_percent for usage in read_processes(gpu, wait({poll_s}))[0]] for _ in range({polls})])"
    return list(run_in_virtual_time(node, native, scenario))
