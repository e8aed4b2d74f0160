"""The processes on one GPU: a failing or hanging NVML is an error, never an empty list."""

from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator.node.folders import build_node
from vgpu_testkit.node.nvml_scenario import hear_once
from vgpu_testkit.nvidia.desktop import graphics_process

QUERY = """
    import os, pathlib
    from vgpu_gpus.nvml import use
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_state.errors import NotReady
    use._QUERY_TIMEOUT_S = {timeout_s}
    library = NvmlLibrary(pathlib.Path(sys.argv[1]).parents[4] / "driver")
    library.open()
    query, errors = use.ProcessQuery(library), []
    for _ in range(2):
        try:
            query.processes("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001")
        except NotReady as error:
            errors.append(str(error))
    tell(errors)
    os._exit(0)
"""


@pytest.mark.parametrize(
    ("fault", "timeout_s", "message"),
    [
        ({"error": 3}, None, "NVML does not list the processes on the GPU"),
        ({"error": 15}, None, "NVML error: GPU is lost"),
        ({"hang": True}, 0, "NVML has not responded for more than 0 s"),
    ],
)
def test_unknown_processes_are_an_error(
    tmp_path: Path, native: Path, fault: dict[str, Any], timeout_s: int | None, message: str
) -> None:
    node = build_node(tmp_path / "node", native=native)
    node.update_nvml(lambda state: state["faults"].append({"function": "nvmlDeviceGetComputeRunningProcesses_v3", **fault}))

    assert hear_once(node, QUERY.format(timeout_s=timeout_s)) == [message, message]


def test_process_that_computes_and_renders_counts_once(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path / "node", native=native)
    node.update_nvml(lambda state: state["gpus"][1].update(used_mib=1000))
    program = """
        import pathlib
        from vgpu_gpus.nvml import use
        from vgpu_gpus.nvml.library import NvmlLibrary
        library = NvmlLibrary(pathlib.Path(sys.argv[1]).parents[4] / "driver")
        library.open()
        memory = use.ProcessQuery(library).memory("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001")
        tell([memory.used_bytes >> 20, {pid: used >> 20 for pid, used in memory.bytes_by_pid.items()}])
    """

    with graphics_process(node, native, mib=5000, gpu=1, also_computes=True) as process:
        assert hear_once(node, program) == [6000, {str(process.pid): 5000}]
