"""A confined client of the MPS control daemon, with the mounts that device-plugin gives it. The daemon is the stand-in."""

from collections.abc import Iterator
from pathlib import Path, PurePosixPath

import pytest

from vgpu_device.mps.daemons import MpsDaemons
from vgpu_device.settings.values import GPU
from vgpu_gpus.mps import paths
from vgpu_gpus.mps.control_program import ControlProgram
from vgpu_simulator.pods import ContainerSpec, Mount
from vgpu_testkit.containerd.vgpu_node import IMAGE, VgpuNode, until
from vgpu_testkit.device.mps import device, shared
from vgpu_testkit.vm import guest, services

pytestmark = pytest.mark.vm

ROOT = Path("/run/nvidia/mps")
CONTROL = "/usr/bin/nvidia-cuda-mps-control"
USE = f"echo get_default_active_thread_percentage | {CONTROL} && touch /dev/shm/of-client"


@pytest.fixture
def root() -> Iterator[None]:
    """The test mounts the shared memory, because the simulator has no bidirectional mount propagation."""
    paths.shared_memory(ROOT).mkdir(parents=True, exist_ok=True)
    guest.run("busybox", "mount", "-t", "tmpfs", "tmpfs", str(paths.shared_memory(ROOT)))
    yield
    guest.run("busybox", "umount", str(paths.shared_memory(ROOT)))
    guest.run("rm", "-r", str(ROOT))


@pytest.mark.usefixtures("root")
async def test_client_reaches_the_daemon_also_after_a_relabel(node: VgpuNode) -> None:
    MpsDaemons(ROOT, ControlProgram(Path("/"))).ensure([shared(device(7))])
    mounts = (Mount("/mps", ROOT), Mount("/driver-root/usr", "/usr"))  # the mock NVML writes the compute mode there
    spec = ContainerSpec(name="mps", privileged=True, mounts=mounts, env={"VGPU_DRIVER_ROOT": "/driver-root"})
    pod = await services.run_our_pod(node.cri, "mps", "components/mps/mps.yaml", privileged=True)
    daemon = await node.cri.run_container(pod, services.with_python(spec, "-m", "vgpu_mps"))
    await until(paths.marker(ROOT, GPU).exists, "the daemon serves")
    given = paths.client_paths(GPU, host_root=PurePosixPath(ROOT))
    mounts = (Mount(CONTROL, CONTROL, readonly=True), *(Mount(str(inside), str(host)) for inside, host in given.mounts))
    client = await node.cri.run_container(
        await services.run_pod(node.cri, "client", selinux_level="s0:c30,c31"),
        ContainerSpec(image=IMAGE, env=dict(given.env), mounts=mounts),
    )
    assert await node.cri.sh(client, USE) == "25.0\n"

    guest.run("chcon", "-R", "-t", "var_run_t", str(paths.pipes(ROOT, GPU)))

    async def is_served() -> bool:
        return (await node.cri.exec(client, "/bin/sh", "-c", USE)).stdout == "25.0\n"

    await until(is_served, "the labels are back")
    await node.cri.stop(daemon, grace_s=20)
