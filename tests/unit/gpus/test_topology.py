"""The scores of pairs of GPUs, and what is read of them from NVML."""

from pathlib import Path
from typing import Any

import pytest

from vgpu_gpus.topology import PairScores, pair_score
from vgpu_simulator.node.folders import GPU_IS_LOST, Node, build_node
from vgpu_state.ids import GpuUuid
from vgpu_testkit.node.nvml_scenario import hear_once
from vgpu_testkit.node.topologies import DGX1_VOLTA

NOT_SUPPORTED, UNKNOWN = 3, 999
READ = """
    import pathlib
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_gpus.nvml.reader import NvmlReader
    from vgpu_gpus.nvml.topology import read_scores
    node = pathlib.Path(sys.argv[1]).parents[4]
    library = NvmlLibrary(node / "driver")
    gpus = NvmlReader(library, sys_root=node / "sys").poll().inventory.gpus
"""
READ_ALL = f"""{READ}
    scores = read_scores(library, gpus)
    tell([[scores.of(one.uuid, other.uuid) for other in gpus] for one in gpus])
"""
READ_CLOSED = f"""{READ}
    library.close()
    tell(len(read_scores(library, gpus).by_pair))
"""


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path / "node", native=native)


@pytest.mark.parametrize(
    ("level", "nvlinks", "score"),
    [
        *((0, 0, 60), (10, 0, 50), (20, 0, 40), (30, 0, 30), (40, 0, 20), (50, 0, 10), (None, 0, 0), (60, 0, 0)),
        *((50, 1, 110), (30, 2, 230), (None, 3, 300), (40, 18, 1820), (40, 36, 1820)),
    ],
)
def test_score_adds_the_way_over_pcie_and_the_links(level: int | None, nvlinks: int, score: int) -> None:
    assert pair_score(level, nvlinks=nvlinks) == score


def test_score_has_no_direction_and_is_0_where_nothing_is_known() -> None:
    a, b, c = GpuUuid("GPU-a"), GpuUuid("GPU-b"), GpuUuid("GPU-c")
    scores = PairScores(by_pair={frozenset((a, b)): 50})

    assert [scores.of(a, b), scores.of(b, a), scores.of(a, c), scores.of(a, a)] == [50, 50, 0, 0]


def test_scores_of_a_dgx1_are_read_from_nvml(node: Node) -> None:
    node.update_nvml(DGX1_VOLTA.connect)

    found = hear_once(node, READ_ALL)

    assert found[0] == [0, 150, 130, 230, 210, 10, 10, 10]
    assert found[6] == [10, 10, 110, 10, 130, 230, 0, 250]


def test_links_to_a_switch_and_links_that_are_down_do_not_count(node: Node) -> None:
    def connect(state: dict[str, Any]) -> None:
        for gpu in state["gpus"]:
            gpu.update(ancestors=[40] * 8, nvlinks=["switch", None])

    node.update_nvml(connect)

    assert hear_once(node, READ_ALL)[0] == [0, 20, 20, 20, 20, 20, 20, 20]


def test_one_end_is_enough_to_know_a_link(node: Node) -> None:
    def connect(state: dict[str, Any]) -> None:
        state["gpus"][1].update(ancestors=[50] * 8, nvlinks=[state["gpus"][0]["pci_bus_id"]] * 2)

    node.update_nvml(connect)

    assert hear_once(node, READ_ALL)[0] == [0, 200, 0, 0, 0, 0, 0, 0]


@pytest.mark.parametrize(
    ("function", "row"),
    [
        ("nvmlDeviceGetTopologyCommonAncestor", [0, 100, 100, 200, 200, 0, 0, 0]),
        ("nvmlDeviceGetNvLinkState", [0, 50, 30, 30, 10, 10, 10, 10]),
        ("nvmlDeviceGetNvLinkRemotePciInfo_v2", [0, 50, 30, 30, 10, 10, 10, 10]),
        ("nvmlDeviceGetHandleByUUID", [0] * 8),
    ],
)
@pytest.mark.parametrize("error", [NOT_SUPPORTED, UNKNOWN])
def test_what_nvml_does_not_tell_is_left_out(node: Node, function: str, row: list[int], error: int) -> None:
    node.update_nvml(DGX1_VOLTA.connect)
    node.fail(function, error)

    assert hear_once(node, READ_ALL)[0] == row


def test_a_gpu_that_is_lost_meanwhile_has_no_scores(node: Node) -> None:
    node.update_nvml(DGX1_VOLTA.connect)
    gpu = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000003"
    node.update_nvml(
        lambda state: state["faults"].append({"function": "nvmlDeviceGetHandleByUUID", "gpu": gpu, "error": GPU_IS_LOST})
    )

    found = hear_once(node, READ_ALL)

    assert found[3] == [0] * 8
    assert found[0] == [0, 150, 130, 0, 210, 10, 10, 10]


def test_without_a_session_nothing_is_known(node: Node) -> None:
    node.update_nvml(DGX1_VOLTA.connect)

    assert hear_once(node, READ_CLOSED) == 0
