"""Graphics processes on the simulated GPU."""

import os
import subprocess
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import build_node
from vgpu_testkit.node.nvml_scenario import hear_once
from vgpu_testkit.nvidia.desktop import graphics_process

LISTS = """
    import pathlib, pynvml
    from vgpu_gpus.nvml.library import NvmlLibrary
    NvmlLibrary(pathlib.Path(sys.argv[1]).parents[4] / "driver").open()
    gpu = pynvml.nvmlDeviceGetHandleByIndex(0)
    lists = pynvml.nvmlDeviceGetComputeRunningProcesses_v3(gpu), pynvml.nvmlDeviceGetGraphicsRunningProcesses_v3(gpu)
    used_mib = pynvml.nvmlDeviceGetMemoryInfo(gpu, pynvml.nvmlMemory_v2).used >> 20
    tell([used_mib, *(sorted([process.usedGpuMemory >> 20, process.pid] for process in processes) for processes in lists)])
"""


def test_nvml_lists_each_process_by_its_type_until_it_exits(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path / "node", fixture="rtx2070x1", native=native)
    node.update_nvml(lambda state: state["gpus"][0].update(used_mib=230, processes=[{"pid": 41, "used_mib": 230}]))

    with graphics_process(node, native, mib=176) as shell, graphics_process(node, native, mib=25, also_computes=True) as kwin:
        assert hear_once(node, LISTS) == [431, [[25, kwin.pid], [230, 41]], [[25, kwin.pid], [176, shell.pid]]]

    assert hear_once(node, LISTS) == [230, [[230, 41]], []]


def test_desktop_and_running_cuda_process_compete_for_memory(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path / "node", fixture="rtx2070x1", native=native)
    env = os.environ | {"LD_LIBRARY_PATH": str(node.nvml_library.parent), "VGPU_MOCK_CONTEXT_MIB": "100"}
    with (
        graphics_process(node, native, mib=200) as desktop,
        subprocess.Popen([native / "cuda-shell"], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as cuda,
    ):

        def allocate(mib: int) -> str:
            print("allocate", mib, file=cuda.stdin, flush=True)
            return cuda.stdout.readline().strip()

        assert allocate(7000) == "ok"
        desktop.use(mib=600)
        assert allocate(88) == "CUDA_ERROR_OUT_OF_MEMORY"
        desktop.use(mib=598)
        assert allocate(88) == "ok"
        with pytest.raises(MemoryError):
            desktop.use(mib=599)
