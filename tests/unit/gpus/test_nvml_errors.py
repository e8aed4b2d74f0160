"""Injects each error of each NVML call into the mock, and compares what all readers then report with the table."""

import tempfile
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pynvml
import pytest

from vgpu_simulator.node.folders import build_node
from vgpu_testkit.node.nvml_scenario import Program
from vgpu_testkit.node.topologies import Machine
from vgpu_testkit.nvidia.nvml_errors import CALLS
from vgpu_testkit.nvidia.nvml_probe import Facts, differences

PROBE = """
    import pathlib, structlog
    from vgpu_testkit.nvidia.nvml_probe import Probe
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    library = pathlib.Path(sys.argv[1])
    probe = Probe(library.parents[4], library.with_name("libnvidia-ml.mock.json"))
    tell("ready")
    while sys.stdin.readline():
        try:
            tell(probe.read())
        except Exception as error:
            tell({"inventory": repr(error)})
"""
GPUS = [f"GPU-5e5a3bb1-7d0c-4d58-9c1a-{index:012}" for index in range(3)]
XID = 8
Read = Callable[..., Facts]


def equip(state: dict[str, Any]) -> None:
    del state["gpus"][3:]
    state["gpus"][0] |= {"reserved_mib": 512, "used_mib": 1024, "fabric_clique": 7, "retirements_pending": 1}
    state["gpus"][0]["processes"] = [{"pid": 4711, "used_mib": 1024, "sm_percent": 30}]
    Machine(numa_nodes=(0, 0, 1), levels=((0, 10, 50), (10, 0, 50), (50, 50, 0)), nvlinks={(0, 2): 1}).connect(state)


@pytest.fixture(scope="module")
def read(scratch_root: Path, native: Path) -> Iterator[Read]:
    """Returns the facts under the given faults. One process serves all cases, so each also shows recovery from the last."""
    node = build_node(Path(tempfile.mkdtemp(dir=scratch_root)) / "node", native=native)
    node.update_nvml(equip)
    node.partition_gpu(GPUS[1], (19, 0))
    program = Program(node, PROBE)
    assert program.hear() == "ready"
    event_ids = count(1)

    def under(*faults: dict[str, Any]) -> Any:
        events = [{"id": next(event_ids), "gpu": GPUS[2], "type": XID, "data": xid} for xid in (13, 79)]
        node.update_nvml(lambda state: state.update(faults=faults, events=events))
        program.go_on()
        return program.hear()

    yield under
    program.end()


def fault(function: str, error: str, gpu: int | None) -> dict[str, Any]:
    return {"function": function, "error": getattr(pynvml, f"NVML_ERROR_{error}")} | ({} if gpu is None else {"gpu": GPUS[gpu]})


def test_all_readers_succeed_without_libcuda(read: Read) -> None:
    facts = read(fault("nvmlSystemGetCudaDriverVersion_v2", "LIBRARY_NOT_FOUND", None))

    inventory = facts["inventory"]
    assert (inventory["cuda_version"], inventory["errors"], inventory["users"]) == ([12, 4], 0, [4711])
    assert (inventory["gpu0"]["memory_bytes"], inventory["gpu0"]["reserved_bytes"]) == (81559 << 20, 512 << 20)
    assert list(facts["usage"]) == ["gpu0", "gpu1", "gpu2"]
    assert (facts["events"]["xids"], facts["mps_start"], facts["mps_stop"]) == ([13, 79], "set", "set")


@pytest.mark.parametrize("function", CALLS)
def test_an_error_costs_only_what_the_table_lists(read: Read, function: str) -> None:
    row = CALLS[function]
    given = [fault(row.without, "FUNCTION_NOT_FOUND", row.gpu)] if row.without else []
    healthy = read()

    found = {error: set(differences(healthy, read(*given, fault(function, error, row.gpu)))) for error in row.outcomes}

    assert found == row.outcomes


def test_a_mig_gpu_stays_in_the_inventory_when_its_memory_needs_privileges(read: Read) -> None:
    denied = [fault(function, "NO_PERMISSION", 1) for function in ("nvmlDeviceGetMemoryInfo", "nvmlDeviceGetMemoryInfo_v2")]

    facts = read(*denied)

    gpu = facts["inventory"]["gpu1"]
    assert (gpu["is_mig"], gpu["mig_devices"], facts["inventory"]["errors"]) == (True, [], 1)
    assert facts["usage"]["gpu1"]["migs"] == ["MIG-5e5a3bb1-7d0c-4d58-9c1a-001900000001"]
