"""The NVLink groups of known machines, as the inventory reads them from the NVML mock, and what may change them."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from vgpu_gpus.topology import Nvlinks, nvlink_groups
from vgpu_simulator.node.folders import GPU_IS_LOST, Node, build_node
from vgpu_testkit.node import topologies
from vgpu_testkit.node.nvml_scenario import Program

NOT_SUPPORTED, FUNCTION_NOT_FOUND, UNKNOWN = 3, 13, 999
GPU0 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000"
PAIRS = [0, 0, 2, 2, 4, 4, 6, 6]
LINK_CALLS = [
    "nvmlDeviceGetHandleByUUID",
    "nvmlDeviceGetNvLinkState",
    "nvmlDeviceGetNvLinkRemoteDeviceType",
    "nvmlDeviceGetNvLinkRemotePciInfo_v2",
]
POLL = """
    import pathlib
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_gpus.nvml.reader import NvmlReader
    node = pathlib.Path(sys.argv[1]).parents[4]
    reader = NvmlReader(NvmlLibrary(node / "driver"), sys_root=node / "sys", proc_root=node / "proc")
    while sys.stdin.readline():
        tell([gpu.nvlink_group for gpu in reader.poll().inventory.gpus])
"""


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path / "node", native=native)


@pytest.fixture
def reader(node: Node) -> Iterator[Program]:
    program = Program(node, POLL)
    yield program
    program.end()


def poll(reader: Program, times: int = 1) -> Any:
    """The group of each GPU at the last poll."""
    for _ in range(times):
        reader.go_on()
        groups = reader.hear()
    return groups


@pytest.mark.parametrize(
    ("machine", "groups"),
    [
        (topologies.HGX_H100, [0] * 8),
        (topologies.BRIDGED_PAIRS, PAIRS),
        (topologies.BRIDGED_QUADS, [0, 0, 0, 0, 4, 4, 4, 4]),
        (topologies.DGX1_VOLTA, [0, 0, 0, 0, 4, 4, 4, 4]),
        (topologies.ASYMMETRIC, [0, None, 0, 3, 4, 3, 4, None]),
        (topologies.PCIE_TWO_SOCKETS, [None] * 8),
    ],
    ids=["NVSwitch", "pairs", "quads", "cube mesh", "chain", "PCIe"],
)
def test_every_two_gpus_of_a_group_are_linked(node: Node, reader: Program, machine: topologies.Machine, groups: Any) -> None:
    node.update_nvml(machine.connect)

    assert poll(reader) == groups


def test_a_cube_mesh_is_its_two_quads_in_any_order_of_minors() -> None:
    minors = [0, 2, 4, 6, 1, 3, 5, 7]
    direct: dict[int, dict[str, int]] = {index: {} for index in range(8)}
    for (gpu, other), count in topologies.DGX1_VOLTA.nvlinks.items():
        direct[gpu][f"bus {other}"] = count

    groups = nvlink_groups({minors[index]: Nvlinks(address=f"bus {index}", direct=direct[index]) for index in range(8)})

    assert groups == {0: 0, 2: 0, 4: 0, 6: 0, 1: 1, 3: 1, 5: 1, 7: 1}


@pytest.mark.parametrize(
    "links", [[[None, None]] * 8, [["cpu"]] * 8, [["0000:FE:00.0"]] * 8, [["switch"]] + [[None]] * 7], ids=str
)
def test_links_that_reach_no_other_gpu_of_the_node_make_no_group(node: Node, reader: Program, links: Any) -> None:
    def connect(state: dict[str, Any]) -> None:
        for gpu, own in zip(state["gpus"], links, strict=True):
            gpu["nvlinks"] = own

    node.update_nvml(connect)

    assert poll(reader) == [None] * 8


def test_one_active_link_to_a_switch_is_enough(node: Node, reader: Program) -> None:
    node.update_nvml(topologies.HGX_H100.connect)
    node.update_nvml(lambda state: state["gpus"][0].update(nvlinks=[None] * 18))
    node.update_nvml(lambda state: state["gpus"][1].update(nvlinks=[None] * 17 + ["switch"]))

    assert poll(reader) == [None, 0, 0, 0, 0, 0, 0, 0]


@pytest.mark.parametrize(
    ("machine", "groups"), [(topologies.HGX_H100, [None] + [0] * 7), (topologies.BRIDGED_PAIRS, [None, None, *PAIRS[2:]])]
)
def test_a_gpu_leaves_its_group_in_mig_mode(node: Node, reader: Program, machine: topologies.Machine, groups: Any) -> None:
    node.update_nvml(machine.connect)
    before = poll(reader)

    node.partition_gpu(GPU0, (19, 0))
    assert poll(reader) == groups
    node.unite_gpu(GPU0)
    assert poll(reader) == before


def test_links_are_read_again_at_every_twelfth_poll(node: Node, reader: Program) -> None:
    assert poll(reader) == [None] * 8

    node.update_nvml(topologies.HGX_H100.connect)
    assert (poll(reader, 11), poll(reader)) == ([None] * 8, [0] * 8)
    node.update_nvml(lambda state: state["gpus"][7].update(nvlinks=[None] * 18))
    assert poll(reader, 12) == [0] * 7 + [None]


def test_a_lost_gpu_does_not_change_the_groups_of_the_others(node: Node, reader: Program) -> None:
    node.update_nvml(topologies.BRIDGED_QUADS.connect)
    poll(reader)

    node.lose_gpu(GPU0)

    assert poll(reader) == [0, 0, 0, 4, 4, 4, 4]


@pytest.mark.parametrize("function", LINK_CALLS)
@pytest.mark.parametrize("error", [UNKNOWN, GPU_IS_LOST])
def test_an_error_keeps_the_known_groups(node: Node, reader: Program, function: str, error: int) -> None:
    node.update_nvml(topologies.BRIDGED_PAIRS.connect)
    poll(reader)

    node.fail(function, error)

    assert poll(reader, 12) == PAIRS


@pytest.mark.parametrize("error", [NOT_SUPPORTED, FUNCTION_NOT_FOUND])
def test_direct_links_need_no_device_type(node: Node, reader: Program, error: int) -> None:
    node.update_nvml(topologies.BRIDGED_PAIRS.connect)
    node.fail("nvmlDeviceGetNvLinkRemoteDeviceType", error)

    assert poll(reader) == PAIRS


def test_a_switch_needs_no_address(node: Node, reader: Program) -> None:
    node.update_nvml(topologies.HGX_H100.connect)
    node.fail("nvmlDeviceGetNvLinkRemotePciInfo_v2", NOT_SUPPORTED)

    assert poll(reader) == [0] * 8
