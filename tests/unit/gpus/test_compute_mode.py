"""Who may compute on a GPU."""

from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.messages import Mentions
from vgpu_testkit.node.nvml_scenario import hear_once

GPU0, GPU1 = (f"GPU-5e5a3bb1-7d0c-4d58-9c1a-00000000000{index}" for index in (0, 1))
NO_PERMISSION = 4

SET = """
    import pathlib
    from vgpu_gpus.nvml import compute_mode
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_state.errors import NotReady
    library = NvmlLibrary(pathlib.Path(sys.argv[1]).parents[4] / "driver")
    try:
        compute_mode.ACTION(library, GPUS)
        reason = None
    except NotReady as error:
        reason = str(error)
    try:
        n.nvmlDeviceGetCount()
        is_open = True
    except n.NVMLError:
        is_open = False
    n.nvmlInit()
    tell([reason, is_open, [n.nvmlDeviceGetComputeMode(n.nvmlDeviceGetHandleByIndex(index)) for index in (0, 1)]])
"""


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path / "node", native=native)


def act(node: Node, action: str, *gpus: str) -> object:
    """Why it failed, whether a session was left open, and the modes of the first two GPUs."""
    return hear_once(node, SET.replace("ACTION", action).replace("GPUS", repr(gpus)))


def test_the_mode_outlives_the_process_that_set_it(node: Node) -> None:
    assert act(node, "ensure_exclusive", GPU1) == [None, False, [0, 3]]
    assert act(node, "ensure_exclusive", GPU0) == [None, False, [3, 3]]
    assert act(node, "ensure_default", GPU0, GPU1) == [None, False, [0, 0]]


def test_a_missing_right_is_named(node: Node) -> None:
    node.fail("nvmlDeviceSetComputeMode", NO_PERMISSION)

    assert act(node, "ensure_exclusive", GPU0) == [
        f"cannot set the compute mode of GPU {GPU0}: NVML error: Insufficient Permissions; that needs root with CAP_SYS_ADMIN",
        False,
        [0, 0],
    ]


def test_a_gpu_that_is_gone_does_not_keep_the_others_from_their_usual_mode(node: Node) -> None:
    act(node, "ensure_exclusive", GPU0, GPU1)
    gone = GPU0.replace("5e5a3bb1", "00000000")

    assert act(node, "ensure_default", gone, GPU0) == [None, False, [0, 3]]
    assert act(node, "ensure_exclusive", gone) == [
        Mentions("compute mode", f"{gone}: NVML error: Not Found"),
        False,
        [0, 3],
    ]
