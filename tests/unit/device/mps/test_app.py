"""The process of the container `mps`, in a mount namespace of its own as in a container."""

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest

from vgpu_device.mps.daemons import MpsDaemons
from vgpu_device.settings.values import GPU
from vgpu_simulator.polling import until
from vgpu_testkit.device.mps import MpsNode, device, shared

pytestmark = pytest.mark.privileged

Start = Callable[[], subprocess.Popen[str]]


@pytest.fixture
def start(mps: MpsNode) -> Iterator[Start]:
    # The processes share a user namespace, as in one container. Otherwise they could not identify each other's daemons.
    owner = ["unshare", "--map-root-user", "sh", "-c", "echo; exec cat"]
    processes = [subprocess.Popen(owner, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)]
    assert processes[0].stdout.readline() == "\n"

    def begin() -> subprocess.Popen[str]:
        command = [sys.executable, "-m", "vgpu_mps", f"--mps-dir={mps.root}", f"--driver-root={mps.node.driver_root}"]
        namespace = ["nsenter", f"--target={processes[0].pid}", "--user", "--preserve-credentials", "unshare", "--mount"]
        processes.append(subprocess.Popen([*namespace, *command], stdout=subprocess.PIPE, text=True))
        return processes[-1]

    yield begin
    for process in processes:
        process.kill()
        process.communicate()


@pytest.fixture
def daemons(mps: MpsNode) -> MpsDaemons:
    daemons = MpsDaemons(mps.root, mps.program)
    daemons.ensure([shared(device(0), device(1))])
    return daemons


async def ready(daemons: MpsDaemons) -> None:
    async def serves() -> bool:
        return daemons.fault(GPU) is None

    await until(serves)


async def test_a_daemon_outlives_a_killed_process_and_the_next_one_ends_it(
    mps: MpsNode, daemons: MpsDaemons, start: Start
) -> None:
    killed = start()
    await ready(daemons)
    daemon = mps.pid()

    with mps.client():
        killed.kill()
        killed.wait()
        successor = start()
        assert successor.stdout
        assert '"event": "serving"' in successor.stdout.readline()
        await ready(daemons)
        assert mps.pid() == daemon

    successor.send_signal(signal.SIGTERM)
    assert successor.wait() == 0
    assert (mps.pid(), mps.has_marker(), mps.exclusive_gpus()) == (None, False, [])


async def test_a_second_process_waits_for_the_first(mps: MpsNode, daemons: MpsDaemons, start: Start) -> None:
    first = start()
    await ready(daemons)
    second = start()
    assert second.stdout
    assert '"event": "waiting for the lock"' in second.stdout.readline()

    first.send_signal(signal.SIGTERM)
    first.wait()
    await ready(daemons)

    assert mps.exclusive_gpus() == [0, 1]
