"""One hostile pod keeps no other tenant from starting containers with their limits and registering processes."""

from pathlib import Path

import pytest

from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.node.manifests import Share
from vgpu_testkit.containerd import hostile_pod
from vgpu_testkit.containerd.hostile_pod import ATTACKS
from vgpu_testkit.containerd.vgpu_node import VgpuNode

EXECUTED = True  # a fork would start with the memory of all services
LIVES = 3
MOST_KIB = {"dra-plugin": 160 << 10, "nri-plugin": 130 << 10, "registry": 100 << 10}


@pytest.fixture(scope="session")
def hostile_image(containerd_process: Containerd, native: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    containerd_process.start()
    hostile_pod.import_image(containerd_process, native, tmp_path_factory.mktemp("hostile") / "image.tar")


@pytest.mark.usefixtures("hostile_image")
@pytest.mark.parametrize("attack", ATTACKS)
async def test_neighbours_of_a_hostile_pod_start_with_their_limits_and_register(node: VgpuNode, attack: str) -> None:
    hostile = await node.prepare(Share(request="gpu", device="vgpu-5"), name="hostile")
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"), name="neighbour")
    pids = [daemon.pid for daemon in node.stack.daemons]

    async with ATTACKS[attack](node, hostile):
        for _ in range(LIVES):
            await hostile_pod.live(node, claim)

    assert [daemon.pid for daemon in node.stack.daemons if not daemon.has_ended] == pids
    most = {daemon.name: _most_memory_kib(daemon.pid) for daemon in node.stack.daemons}
    assert {name: kib for name, kib in most.items() if kib > MOST_KIB[name]} == {}


def _most_memory_kib(pid: int) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:"))
