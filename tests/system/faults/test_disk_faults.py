"""When a disk call fails, only its operation fails. It names path and errno, leaves nothing half done, and works later."""

import errno
from collections.abc import Callable
from dataclasses import replace

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Consumer, PodManifest
from vgpu_testkit.dra.bench import DraBench, half_a_gpu
from vgpu_testkit.dra.calls import REMOVED, STOPPED
from vgpu_testkit.dra.eager_operations import EAGER_OPERATIONS
from vgpu_testkit.dra.operations import CLAIM, OPERATIONS, TRAIN, Operation, Scene
from vgpu_testkit.dra.resize_operations import RESIZE_OPERATIONS
from vgpu_testkit.faults import trees
from vgpu_testkit.faults.crash_control import CrashControl

NEIGHBOUR = PodManifest(name="neighbour", containers=(Consumer(uses={"bystander": ()}),))
BYSTANDER = replace(
    half_a_gpu("bystander", device="vgpu-7", uid="77777777-0f8a-4f57-9d0e-6a6d1b2c7e10"), reserved_for=(NEIGHBOUR,)
)
LEAVES_NO_TRACE = (
    "prepare",
    "ensure",
    "record pids",
    "release stopped",
    "prepare without NRI",
    "ensure on what was made at Prepare",
    "record pids of one that has registered",
    "release stopped, directory made at Prepare",
    "ensure with two claims",
)

PREPARES = ("prepare", "prepare without NRI", "restore a directory made at Prepare")

Fault = Callable[[CrashControl, int], None]


def disk_stays_full(control: CrashControl, number: int) -> None:
    control.fail_from(number, errno.ENOSPC)


def one_call_is_an_io_error(control: CrashControl, number: int) -> None:
    control.fail(number, errno.EIO)


@pytest.mark.parametrize("fault", [disk_stays_full, one_call_is_an_io_error], ids=lambda f: f.__name__)
@pytest.mark.parametrize("operation", [*OPERATIONS, *EAGER_OPERATIONS, *RESIZE_OPERATIONS], ids=lambda o: o.name)
async def test_failed_file_system_call_fails_only_its_operation(
    bench: DraBench, control: CrashControl, operation: Operation[Scene], fault: Fault
) -> None:
    for manifest in (BYSTANDER, NEIGHBOUR):
        manifest.write(bench.claims)
    scene = operation.scene(bench)
    await bench.start()
    bystander = await bench.prepare(BYSTANDER)
    await operation.arrange(scene)
    control.count()
    await operation.act(scene)
    await bench.until_trash_is_empty()
    calls = control.disarm()
    clean = bench.picture()

    for number, call in enumerate(calls, start=1):
        if fault is disk_stays_full and call.name.startswith(("unlink", "rmdir")) and "/.trash/" in call.path:
            continue  # emptying the trash needs no room; the other fault fails these calls
        where = f"{operation.name}, call {number} of {len(calls)}: {call.name} {call.path}"
        print(where)  # for failures in the steps of the scene
        await operation.arrange(scene)
        before = bench.picture()
        fault(control, number)
        rejection = await _rejection(operation, scene)
        assert trees.halves(*bench.roots) == [], where
        scene.check_interrupted()
        assert await bench.prepare(BYSTANDER) == bystander, where
        if operation.name in PREPARES and fault is disk_stays_full:
            await bench.until_trash_is_empty()  # the disk needs the room now
        control.disarm()
        if fault is disk_stays_full:
            await bench.prepare(BYSTANDER)  # now there is room to rewrite the shared CDI spec
        await _empty_trash(bench)
        if rejection is not None:
            assert ("ENOSPC" if fault is disk_stays_full else "EIO") in rejection, where
            assert str(bench.node.root) in rejection, where
            if operation.name in LEAVES_NO_TRACE:
                assert bench.picture() == before, where
        await (operation.retry or operation.act)(scene)
        await _empty_trash(bench)
        assert bench.picture() == clean, where
    assert bench.dra.process is not None
    assert bench.dra.process.poll() is None


async def test_read_only_disk_fails_every_change_and_existing_state_keeps_working(bench: DraBench, control: CrashControl) -> None:
    for manifest in (CLAIM, BYSTANDER):
        manifest.write(bench.claims)
    await bench.start()
    devices = await bench.prepare(BYSTANDER)
    await bench.ensure(BYSTANDER, TRAIN)
    bench.run(TRAIN)
    await bench.record_start(TRAIN)
    before = trees.stamps(*bench.roots)
    control.fail_all(errno.EROFS)

    with pytest.raises(KubeletRefusal, match=rf"{bench.claim_dir(CLAIM)}: EROFS \(Read-only file system\)"):
        await bench.prepare(CLAIM)
    with pytest.raises(GRPCError, match=r"pids.config: EROFS \(Read-only file system\)"):
        await bench.record_pids(BYSTANDER, TRAIN, 7)
    with pytest.raises(GRPCError, match=r"binding.json: EROFS \(Read-only file system\)"):
        await bench.calls.release(TRAIN.runtime_id, STOPPED)
    bench.end(TRAIN)
    with pytest.raises(KubeletRefusal, match=rf"{bench.node.cdi_dir}/\S+: EROFS \(Read-only file system\)"):
        await bench.unprepare(BYSTANDER)
    assert await bench.prepare(BYSTANDER) == devices

    assert trees.stamps(*bench.roots) == before
    control.disarm()
    await bench.prepare(CLAIM)
    await bench.unprepare(CLAIM, BYSTANDER)


async def _rejection(operation: Operation[Scene], scene: Scene) -> str | None:
    """Returns the operation's error, or None if it succeeded. A fault while the trash is emptied fails nothing."""
    try:
        await operation.act(scene)
    except KubeletRefusal as exc:
        return exc.reason
    except GRPCError as exc:
        return exc.message or "" if exc.status is Status.INTERNAL else f"{exc.status}: {exc.message}"
    return None


async def _empty_trash(bench: DraBench) -> None:
    """Empties the trash by another removal, which also deletes what a fault has left there."""
    await bench.calls.release("f" * 64, REMOVED)
    await bench.until_trash_is_empty()
