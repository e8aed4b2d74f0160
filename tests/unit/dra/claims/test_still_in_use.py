"""A claim keeps its capacity until its containers have exited, however long that takes."""

import errno
import shutil
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon import run
from vgpu_dra.claims.policy.occupancy import DeviceInUse
from vgpu_dra.partitions.policy.assigner import THROUGH_NRI
from vgpu_gpus.health.taints import Taint, TaintEffect
from vgpu_gpus.use import ProcessUsage
from vgpu_kube.allocation import Allocation
from vgpu_state import durable
from vgpu_state.claims import ClaimRef, Consumed, PodRef, PreparedResult
from vgpu_state.errors import NotReady, PreconditionFailed, StorageFailed
from vgpu_state.ids import ClaimUid, DeviceName
from vgpu_testkit.dra.assigned import EAGER, assigned, consumer
from vgpu_testkit.dra.tree import DraTree, allocated
from vgpu_testkit.dra.values import (
    BINDING,
    CLAIM,
    CLAIM_UID,
    GIB,
    OTHER_ID,
    OTHER_POD,
    PARTITION,
    POD,
    RUNTIME_ID,
    SLICE,
    TRAINER,
    WHOLE,
)
from vgpu_testkit.logs.node_events import NodeEvents

NEXT = ClaimRef(namespace="serving", name="next", uid=ClaimUid("4a1d2f7e-8f0a-4f57-9d0e-6a6d1b2c7e10"))
SHARE = replace(TRAINER, consumed=Consumed(cores_percent=10, memory_bytes=45 * GIB))
RESULTS = {"share": SHARE, "eager share": SHARE, "whole": WHOLE, "mig": SLICE}
WITHOUT_NRI = assigned(EAGER, consumer("train", None))
HOUR_S = 3600.0


def prepare(node: DraTree, claim: ClaimRef, result: PreparedResult, *pods: PodRef, assignment=THROUGH_NRI) -> None:
    node.now_s += 1
    allocation = Allocation(claim=claim, results=(allocated(result),))
    node.claims.prepare(allocation, requested_at_s=node.now_s, assignment=assignment, pods=pods)


def start(node: DraTree, kind: str) -> None:
    """Prepares CLAIM, and runs a container of POD on it."""
    node.enter_mig_mode()
    prepare(node, CLAIM, RESULTS[kind], POD, assignment=WITHOUT_NRI if kind == "eager share" else THROUGH_NRI)
    if kind == "share":
        node.tree.make_partition(CLAIM_UID, PARTITION, limits=b"", binding=BINDING)
        node.ledger.bind(CLAIM_UID, PARTITION, BINDING, now_s=node.now_s)
    node.run_container(RUNTIME_ID, POD, [41, 42])


def rejection(node: DraTree) -> str:
    """Why Unprepare fails now, and still fails an hour later."""
    for _ in range(2):
        with pytest.raises(NotReady) as error:
            node.claims.unprepare(CLAIM_UID)
        node.now_s += HOUR_S
    return str(error.value)


def pod_list(node: DraTree) -> Path:
    return Path(node.agent.claim(CLAIM_UID), "pods.json")


@pytest.mark.parametrize("restarts", [False, True], ids=["same process", "after a restart"])
@pytest.mark.parametrize("kind", RESULTS)
def test_capacity_is_reserved_until_the_container_exits(node: DraTree, kind: str, restarts: bool) -> None:
    start(node, kind)
    if restarts:
        node.restart()

    assert "of pod research/two-workers-0 is still running (PID 41, 42)" in rejection(node)
    with pytest.raises(DeviceInUse):
        prepare(node, NEXT, RESULTS[kind])

    node.end_container(RUNTIME_ID, POD)
    assert node.claims.unprepare(CLAIM_UID) is False
    prepare(node, NEXT, RESULTS[kind])
    assert list(node.ledger.records) == [NEXT.uid]


@pytest.mark.parametrize("kind", RESULTS)
def test_first_unprepare_succeeds_after_an_ordinary_termination(node: DraTree, kind: str) -> None:
    """CRI-O's monitor of a container is in the pod's cgroup, and exits later than the container."""
    start(node, kind)
    node.run_container(OTHER_ID, OTHER_POD, [51])
    node.run_container(f"crio-conmon-{RUNTIME_ID}.scope", POD, [40])
    node.end_container(RUNTIME_ID, POD)

    assert node.claims.unprepare(CLAIM_UID) is False
    assert node.files() == []


def test_container_that_never_exits_blocks_only_its_own_capacity(node: DraTree) -> None:
    start(node, "share")
    rejection(node)
    remainder = replace(SHARE, consumed=Consumed(cores_percent=90, memory_bytes=34 * GIB))

    for result in (remainder, replace(WHOLE, device=DeviceName("gpu-7"))):
        prepare(node, NEXT, result, OTHER_POD)
        assert list(node.ledger.records) == [CLAIM_UID, NEXT.uid]
        assert node.claims.unprepare(NEXT.uid) is False


def drop_driver(node: DraTree, *pids: int) -> None:
    for pid in pids:
        (node.proc / f"{pid}/mountinfo").write_text("10 1 8:1 / / rw - ext4 /dev/sda1 rw\n")


@pytest.mark.parametrize("kind", ["eager share", "whole", "mig"])
def test_container_that_never_had_the_gpu_does_not_hold_it(node: DraTree, kind: str) -> None:
    """kubelet kills a process that the runtime has lost only after Unprepare."""
    start(node, kind)
    node.run_container(OTHER_ID, POD, [51])
    drop_driver(node, 51)
    assert "(PID 41, 42)" in rejection(node)

    node.end_container(RUNTIME_ID, POD)

    assert node.claims.unprepare(CLAIM_UID) is False


@pytest.mark.parametrize("process", ["exiting", "on the GPU in a chroot"])
def test_process_that_shows_no_driver_may_still_hold_the_gpu(node: DraTree, process: str) -> None:
    """A process that blocks in the driver while it exits has no mount table any more."""
    start(node, "whole")
    drop_driver(node, 41, 42)
    if process == "exiting":
        (node.proc / "42/mountinfo").unlink()
    else:
        node.holders.users._gpu_processes = lambda _: [ProcessUsage(pid=42, memory_bytes=GIB, compute_percent=None)]

    assert "(PID 41, 42)" in rejection(node)


def become_runc_init(node: DraTree, *pids: int) -> None:
    for pid in pids:
        stat = node.proc / f"{pid}/stat"
        stat.write_text(stat.read_text().replace("(main)", "(runc:[2:INIT])"))


@pytest.mark.parametrize("kind", RESULTS)
def test_only_a_container_without_a_program_and_without_gpu_usage_has_never_started(node: DraTree, kind: str) -> None:
    start(node, kind)
    become_runc_init(node, 42)
    assert "(PID 41, 42)" in rejection(node)
    become_runc_init(node, 41)
    node.holders.users._gpu_processes = lambda _: [ProcessUsage(pid=42, memory_bytes=GIB, compute_percent=None)]
    assert "(PID 41, 42)" in rejection(node)

    node.holders.users._gpu_processes = lambda _: []

    assert node.claims.unprepare(CLAIM_UID) is False


def reserved(node: DraTree) -> set[str]:
    return set(node.claims.reservations.with_taints({}))


@pytest.mark.parametrize(("kind", "uuid"), [("whole", WHOLE.gpu_uuid), ("mig", SLICE.mig_uuid), ("share", SHARE.gpu_uuid)])
def test_device_is_tainted_from_the_rejection_to_the_release(node: DraTree, kind: str, uuid: str) -> None:
    start(node, kind)
    assert reserved(node) == set()

    rejection(node)
    assert reserved(node) == {uuid}

    node.end_container(RUNTIME_ID, POD)
    node.claims.unprepare(CLAIM_UID)
    assert reserved(node) == set()


UNPREPARED = ("VgpuClaimStillInUse", "Normal", f"claim {CLAIM} is no longer in use, and was unprepared")


@asynccontextmanager
async def serving(node: DraTree, virtual_time):
    """Runs the reservations as a new process does. Yields the tainted devices after each change, and the Events."""
    reservations, published, events = node.claims.reservations, [], NodeEvents()
    reservations.recover()
    work = reservations.serve(
        events,
        taints=lambda: reservations.with_taints({}),
        on_change=lambda: published.append(reserved(node)),
    )
    async with run.background_tasks({"reservations": work}):
        await virtual_time.advance(1)
        yield published, events.recorded
        await virtual_time.advance(1)


async def test_reservation_is_published_at_once_survives_a_restart_and_its_end_is_reported_once(node: DraTree, virtual_time):
    start(node, "whole")
    async with serving(node, virtual_time) as first:
        rejection(node)

    node.restart()
    async with serving(node, virtual_time) as second:
        assert reserved(node) == {WHOLE.gpu_uuid}
        node.end_container(RUNTIME_ID, POD)
        node.claims.unprepare(CLAIM_UID)

    node.restart()
    async with serving(node, virtual_time) as third:
        assert reserved(node) == set()

    assert first == ([{WHOLE.gpu_uuid}], [])
    assert second == ([set()], [UNPREPARED])
    assert third == ([], [])


async def test_end_is_reported_if_the_claim_was_removed_just_before_a_crash(node: DraTree, virtual_time):
    start(node, "whole")
    rejection(node)
    shutil.rmtree(node.agent.claim(CLAIM_UID))
    node.restart()

    async with serving(node, virtual_time) as (_, events):
        assert events == [UNPREPARED]


async def test_taint_of_a_share_follows_the_idle_gpus_and_the_pods_that_it_blocks(node: DraTree, virtual_time):
    start(node, "share")
    rejection(node)
    async with serving(node, virtual_time) as (published, _):
        gpus = tuple(gpu for gpu in node.inventory.gpus if gpu.uuid == SHARE.gpu_uuid or gpu.is_mig)
        node.inventory = replace(node.inventory, gpus=gpus)
        await virtual_time.advance(5)
        assert published == [set()]

        with pytest.raises(DeviceInUse):
            prepare(node, NEXT, SHARE)

    assert published == [set(), {SHARE.gpu_uuid}]


def test_rest_of_the_only_gpu_stays_schedulable_until_the_reservation_blocks_a_pod(node: DraTree) -> None:
    start(node, "share")
    node.inventory = replace(node.inventory, gpus=tuple(gpu for gpu in node.inventory.gpus if gpu.uuid == SHARE.gpu_uuid))
    rejection(node)
    assert reserved(node) == set()

    with pytest.raises(DeviceInUse):
        prepare(node, NEXT, SHARE)

    assert reserved(node) == {SHARE.gpu_uuid}


def test_unhealthy_gpu_does_not_count_as_an_idle_one_for_new_pods(node: DraTree) -> None:
    start(node, "share")
    used = next(gpu for gpu in node.inventory.gpus if gpu.uuid == SHARE.gpu_uuid)
    other = next(gpu for gpu in node.inventory.gpus if gpu is not used and not gpu.is_mig)
    node.inventory = replace(node.inventory, gpus=(used, other))
    unhealthy = {other.uuid: (Taint(key="manager.nvidia.com/xid", value="79", effect=TaintEffect.NO_SCHEDULE),)}
    rejection(node)

    assert reserved(node) == {SHARE.gpu_uuid}
    assert node.claims.reservations.with_taints(unhealthy) == unhealthy


def test_gpu_of_a_quarantined_claim_is_tainted_once_it_blocks_a_pod(node: DraTree) -> None:
    start(node, "share")
    Path(node.agent.claim(CLAIM_UID), "claim.json").write_text("{")
    node.restart()
    assert reserved(node) == set()

    with pytest.raises(PreconditionFailed, match="quarantined"):
        prepare(node, NEXT, SHARE)

    assert reserved(node) == {SHARE.gpu_uuid}


def test_admin_access_reserves_nothing(node: DraTree) -> None:
    prepare(node, CLAIM, replace(WHOLE, has_admin_access=True), POD)
    node.run_container(RUNTIME_ID, POD, [41])

    assert node.claims.unprepare(CLAIM_UID) is False


@pytest.mark.parametrize("kind", ["share", "whole"])
def test_pod_of_another_namespace_learns_the_cause_but_no_names(node: DraTree, kind: str) -> None:
    start(node, kind)
    rejection(node)

    with pytest.raises(DeviceInUse) as error:
        prepare(node, NEXT, RESULTS[kind])

    assert f"by a claim of another namespace ({CLAIM_UID}), whose pod was deleted but is still running" in str(error.value)
    assert [name for name in ("research", "two-workers") if name in str(error.value)] == []


@pytest.mark.parametrize(
    ("kind", "file"),
    [("share", "claim.json"), ("share", f"{PARTITION}/binding.json"), ("whole", "claim.json"), ("mig", "claim.json")],
)
def test_quarantined_claim_is_kept_until_the_container_exits(node: DraTree, kind: str, file: str) -> None:
    start(node, kind)
    Path(node.agent.claim(CLAIM_UID), file).write_text("{")
    node.restart()
    assert list(node.ledger.quarantined) == [CLAIM_UID]

    assert "is still running (PID 41, 42)" in rejection(node)

    node.end_container(RUNTIME_ID, POD)
    node.claims.unprepare(CLAIM_UID)
    assert node.ledger.quarantined == {}


def test_deleted_pod_is_remembered_while_it_runs(node: DraTree) -> None:
    start(node, "whole")

    node.claims.note_pods(CLAIM_UID, [OTHER_POD])
    assert node.holders.users.pods(CLAIM_UID) == (OTHER_POD, POD)

    node.end_container(RUNTIME_ID, POD)
    node.claims.note_pods(CLAIM_UID, [OTHER_POD])
    assert node.holders.users.pods(CLAIM_UID) == (OTHER_POD,)


def test_pod_list_has_a_stable_format(node: DraTree) -> None:
    start(node, "whole")

    assert pod_list(node).read_text() == (
        '{"schema": 1, "pods": [{"uid": "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11", "namespace": "research", '
        '"name": "two-workers-0"}]}'
    )


@pytest.mark.parametrize("content", ["", "[]", '{"schema": 1, "pods": [{"uid": "../x"}]}'])
def test_corrupt_pod_list_is_replaced(node: DraTree, content: str) -> None:
    start(node, "whole")
    pod_list(node).write_text(content)
    node.restart()
    assert node.holders.users.pods(CLAIM_UID) == ()

    prepare(node, CLAIM, WHOLE, POD)

    node.restart()
    assert node.holders.users.pods(CLAIM_UID) == (POD,)


def test_pod_list_is_written_when_the_disk_has_space_again(node: DraTree, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(path: Path, *_: object, **__: object) -> None:
        raise StorageFailed(action="write", path=str(path), error=OSError(errno.ENOSPC, "No space left on device"))

    start(node, "whole")
    with monkeypatch.context() as full_disk:
        full_disk.setattr(durable, "replace_file_unsynced", fail)
        node.claims.note_pods(CLAIM_UID, [OTHER_POD])

    assert node.claims.restore_spec(CLAIM_UID) is True
    node.restart()
    assert node.holders.users.pods(CLAIM_UID) == (OTHER_POD, POD)


@pytest.mark.parametrize("kind", RESULTS)
def test_unreadable_cgroups_delay_unprepare_by_a_minute(node: DraTree, kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise no GPU pod of such a node could ever terminate."""
    start(node, kind)
    shutil.rmtree(node.cgroups / "kubepods")
    monkeypatch.setattr("vgpu_daemon.kernel.cgroup_walk.walk", lambda *_: False)
    started_s = node.now_s

    for node.now_s in (started_s, started_s + 59):
        with pytest.raises(NotReady, match="may still be running: the node's cgroups cannot be read"):
            node.claims.unprepare(CLAIM_UID)

    node.now_s = started_s + 60
    assert node.claims.unprepare(CLAIM_UID) is True
