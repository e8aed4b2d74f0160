"""The files in `reported/`, as release 0.5.0 writes them. Never change these names or contents."""

import asyncio
from pathlib import Path

from vgpu_dra.events.documents import Reason
from vgpu_dra.events.recorder import NoRecorder
from vgpu_testkit.dra.overruns import OverrunNode
from vgpu_testkit.dra.tree import ALLOCATION, DraTree
from vgpu_testkit.dra.values import CLAIM_UID

GONE = "4a1d2f7e-8f0a-4f57-9d0e-6a6d1b2c7e10"
FILES = {
    "VgpuClaimStillInUse_3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10": "research/two-workers (3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10)",
    "VgpuStaleAllocation_3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10": "research/two-workers (3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10)",
}


class NodeEvents(NoRecorder):
    def __init__(self) -> None:
        self.recorded: asyncio.Queue[tuple[str, ...]] = asyncio.Queue()

    def node(self, *event: str) -> None:
        self.recorded.put_nowait(event)


def stored(node: DraTree) -> dict[str, str]:
    return {file.name: file.read_text() for file in Path(node.agent.root, "reported").iterdir()}


def store(node: DraTree, files: dict[str, str]) -> None:
    Path(node.agent.root, "reported").mkdir()
    for name, content in files.items():
        Path(node.agent.root, "reported", name).write_text(content)


def test_reservations_are_written_under_these_names(tmp_path: Path) -> None:
    node = DraTree(root=tmp_path)
    node.claims.prepare(ALLOCATION, requested_at_s=node.now_s)

    for reason in (Reason.STILL_IN_USE, Reason.STALE_ALLOCATION):
        node.claims.reservations.begin(reason, CLAIM_UID)

    assert stored(node) == FILES


async def test_stored_reservations_resume_and_that_of_a_removed_claim_ends(tmp_path: Path) -> None:
    """A claim can be gone after a crash, or after a rollback to a release that ignores the files."""
    node, events = DraTree(root=tmp_path), NodeEvents()
    node.claims.prepare(ALLOCATION, requested_at_s=node.now_s)
    store(node, FILES | {f"VgpuClaimStillInUse_{GONE}": f"serving/next ({GONE})"})
    node.restart()

    node.claims.reservations.recover()
    serving = asyncio.create_task(node.claims.reservations.serve(events, taints=dict, on_change=lambda: None))
    event = await events.recorded.get()
    serving.cancel()

    assert event == ("VgpuClaimStillInUse", f"claim serving/next ({GONE}) is no longer in use, and was unprepared", "Normal")
    assert (node.claims.is_lingering(CLAIM_UID), stored(node)) == (True, FILES)


async def test_overrun_is_written_under_this_name(tmp_path: Path) -> None:
    scene = OverrunNode(DraTree(root=tmp_path))
    scene.begin(stored=scene.tree.tree.reported)
    greedy = scene.start("greedy", "8Gi")
    scene.use(greedy, 20000)

    await scene.poll(2)

    assert stored(scene.tree) == {f"VgpuMemoryOverrun_{greedy.pod.uid}_GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005": ""}
