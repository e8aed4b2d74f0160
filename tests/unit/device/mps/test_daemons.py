"""What device-plugin learns of the daemons: a resource is ready only while its daemon answers."""

import os
import signal
from itertools import count

import pytest

from vgpu_device.mps.daemons import MpsDaemons
from vgpu_device.settings.values import GPU
from vgpu_gpus.mps import paths
from vgpu_gpus.mps.control_program import ControlProgram
from vgpu_mps.control_daemon import ControlDaemon
from vgpu_mps.supervisor import Supervisor
from vgpu_testkit.device.mps import MpsNode, device, shared

NOT_YET = "the MPS daemon of nvidia.com/gpu is not ready yet; see the log of the `mps` container"


@pytest.fixture
def daemons(mps: MpsNode) -> MpsDaemons:
    return MpsDaemons(mps.root, mps.program)


@pytest.fixture
def supervisor(mps: MpsNode) -> Supervisor:
    return Supervisor(mps.root, mps.program, mps.library, resource_daemon=ControlDaemon)


def test_a_resource_is_ready_while_its_daemon_answers(mps: MpsNode, daemons: MpsDaemons, supervisor: Supervisor) -> None:
    daemons.ensure([shared(device(0))])
    assert daemons.fault(GPU) == NOT_YET

    supervisor.poll()
    assert daemons.fault(GPU) is None

    pid = mps.pid()
    assert pid
    os.kill(pid, signal.SIGSTOP)
    impatient = MpsDaemons(mps.root, ControlProgram(mps.node.driver_root, answer_s=0.1))
    impatient.ensure([shared(device(0))])
    assert impatient.fault(GPU) == (
        "the MPS daemon of nvidia.com/gpu is not responding: nvidia-cuda-mps-control timed out after 0.1 s"
    )

    mps.kill()
    assert daemons.fault(GPU) == (
        "the MPS daemon of nvidia.com/gpu is not responding: nvidia-cuda-mps-control failed: Cannot find MPS control daemon "
        "process"
    )


def test_a_resource_with_new_limits_is_not_ready_with_the_old_ones(
    mps: MpsNode, daemons: MpsDaemons, supervisor: Supervisor
) -> None:
    daemons.ensure([shared(device(0), replicas=2)])
    supervisor.poll()

    daemons.ensure([shared(device(0), replicas=4)])

    assert daemons.fault(GPU) == NOT_YET


def test_the_same_resources_write_nothing(mps: MpsNode, daemons: MpsDaemons) -> None:
    daemons.ensure([shared(device(0))])
    before = paths.plans(mps.root).stat()

    MpsDaemons(mps.root, mps.program).ensure([shared(device(0))])

    after = paths.plans(mps.root).stat()
    assert (after.st_ino, after.st_mtime_ns, after.st_ctime_ns) == (before.st_ino, before.st_mtime_ns, before.st_ctime_ns)


def test_a_node_that_shares_nothing_needs_no_mps_root(mps: MpsNode) -> None:
    MpsDaemons(mps.root / "missing", mps.program).ensure([])

    assert not (mps.root / "missing").exists()


@pytest.mark.parametrize("known", [(0, 1), (0,)], ids=["lost", "lost before device-plugin started"])
def test_daemon_keeps_running_after_the_loss_of_a_gpu_and_restarts_without_it(mps: MpsNode, known: tuple[int, ...]) -> None:
    supervisor = Supervisor(mps.root, mps.program, mps.library, clock=count(step=3600).__next__, resource_daemon=ControlDaemon)
    daemons, resources, remaining = MpsDaemons(mps.root, mps.program), [shared(*map(device, known))], {device(0).gpu.uuid}
    daemons.ensure([shared(device(0), device(1))])
    supervisor.poll()
    first = mps.pid()
    mps.node.lose_gpu(device(1).gpu.uuid)

    def settle() -> None:
        for _ in range(2):
            daemons.ensure(resources, reachable=remaining)
            supervisor.poll()

    settle()
    assert (daemons.fault(GPU), mps.pid()) == (None, first)

    mps.kill()
    settle()
    assert (daemons.fault(GPU), mps.daemon().gpus) == (None, (device(0).gpu.uuid,))


def test_daemon_gives_up_a_reachable_gpu_that_is_no_longer_shared(
    mps: MpsNode, daemons: MpsDaemons, supervisor: Supervisor
) -> None:
    daemons.ensure([shared(device(0), device(1))])
    supervisor.poll()

    daemons.ensure([shared(device(0))], reachable={device(0).gpu.uuid, device(1).gpu.uuid})

    assert daemons.fault(GPU) == NOT_YET
