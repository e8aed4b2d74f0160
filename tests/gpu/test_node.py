"""A node without Kubernetes: containerd, dra-plugin, nri-plugin, registry and the monitor, with the GPU's driver."""

import asyncio
import json
import shutil
import tempfile
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.node.daemons import make_monitor
from vgpu_simulator.node.manifests import ExtensionManifest
from vgpu_state.usage import decode_usage
from vgpu_testkit.containerd.vgpu_node import open_node, until
from vgpu_testkit.gpu import host_image, programs, runtime
from vgpu_testkit.gpu.pods import Pods

pytestmark = pytest.mark.timeout(300)  # the first test also starts containerd and the services

_UNPRIVILEGED = {"run_as_user": 1000, "run_as_group": 1000, "drop_capabilities": ("ALL",), "no_new_privileges": True}
_LOADED = 'sorted({line.split()[-1] for line in open("/proc/self/maps") if "real-libcuda" in line or "vgpu-control" in line})'


@pytest.fixture(scope="module")
def parts(card):
    """The services, containerd and the image."""
    with ExitStack() as opened:
        root = Path(opened.enter_context(tempfile.TemporaryDirectory(prefix="vn")))  # short, for the sockets
        opened.enter_context(runtime.isolated())
        containerd = opened.enter_context(runtime.run_containerd(root / "c"))
        image = host_image.plan_image(root)
        asyncio.run(host_image.import_image(containerd, image, root), loop_factory=asyncio.new_event_loop)
        stack = runtime.make_services(card, containerd, root)
        opened.callback(stack.stop)
        yield stack, containerd, image


@pytest.fixture
async def pods(card, parts, tmp_path):
    stack, containerd, image = parts
    try:
        async with open_node(stack, containerd, stack.node.root.parent / "claims") as node:
            yield Pods(card=card, node=node, image=image, folder=tmp_path)
    finally:
        shutil.copytree(stack.dra.log.parent, tmp_path / "logs")


@pytest.fixture
async def monitor(pods):
    daemon = make_monitor(pods.node.stack.node, replace(pods.node.stack.dra, process=None), {})
    daemon.start()
    yield daemon
    daemon.stop()


@pytest.fixture
async def borrowing(pods):
    dra = pods.node.stack.dra
    dra.environment["VGPU_BORROWING"] = "true"
    await pods.node.restart(dra)
    yield
    del dra.environment["VGPU_BORROWING"]
    await pods.node.restart(dra)


async def start_cuda(pods, name, mib=4096, **container):
    pod = await pods.start(name, pods.share(mib), **container)
    await pod("start()")
    return pod


async def assert_fills(pods, pod, mib):
    """Asserts that the program is denied at its limit, by NVML on the machine. It then keeps the memory."""
    await pod(f"release(); fill({mib + 1024})")
    assert await pod("memory()[1]") == mib
    assert mib - 32 <= pods.card.read_processes()[pod.pid] <= mib


async def test_dra_plugin_accepts_the_library_for_this_driver(pods):
    def read_verdicts():
        return [entry["event"] for entry in pods.node.stack.dra.entries() if "validated against" in entry.get("event", "")]

    await until(read_verdicts, "dra-plugin has validated the library")

    assert read_verdicts()[-1] == "enforcement library validated against the driver"


@pytest.mark.parametrize("container", [{}, _UNPRIVILEGED], ids=["root", "unprivileged"])
async def test_container_is_registered_and_limited(pods, container):
    pod = await start_cuda(pods, "train", **container)

    await assert_fills(pods, pod, 4096)

    assert await pod.read_smi() == [4096, pods.card.read_processes()[pod.pid]]
    assert pod.pid in pods.node.recorded_pids(pod.claim, pod.pod)
    assert await pod(_LOADED) == ["/etc/vgpu-manager/driver/libvgpu-control.so", "/usr/lib64/real-libcuda.so.1"]


@pytest.mark.gpu
@pytest.mark.parametrize(("name", "result"), [("torch-fill", {"totals": [4096, 4096], "gib": [3, 3]}), ("triton", {"sum": 256})])
async def test_framework_works_in_a_container(pods, name, result):
    pod = await pods.start("train", pods.share(4096))

    output = await pod.run(pods.image.frameworks_python, "-P", programs.__file__, name)

    assert json.loads(output.splitlines()[-1]) == result


async def test_monitor_shows_what_nvml_shows(pods, monitor):
    pod = await start_cuda(pods, "train")
    await assert_fills(pods, pod, 4096)
    await monitor.ready()

    async def agrees():
        containers = decode_usage((await monitor.answer("/usage"))[1].encode()).containers
        shown = [(container.pod, (part.memory_used_bytes or 0) >> 20) for container in containers for part in container.parts]
        return shown == [("train", pods.card.read_processes()[pod.pid])]

    await until(agrees, "the monitor shows the pod's memory")


async def test_running_process_follows_a_resize(pods):
    pod = await start_cuda(pods, "train")
    shares = (pods.share(4096, request="more"),)
    extension = ExtensionManifest(name="more", shares=shares, pod="train", pod_uid=pod.pod.spec.uid, container="main")

    await pods.prepare(extension)
    await assert_fills(pods, pod, 8192)

    await pod("release()")
    await pods.node.unprepare(extension)
    await assert_fills(pods, pod, 4096)


async def test_full_share_takes_nothing_from_its_neighbor(pods):
    full, neighbor = await start_cuda(pods, "full"), await start_cuda(pods, "neighbor")
    before = await neighbor("fill(1024), memory()")

    await assert_fills(pods, full, 4096)

    assert await neighbor("fill(1024), memory()") == before
    assert await neighbor.read_smi() == [4096, pods.card.read_processes()[neighbor.pid]]
    await assert_fills(pods, neighbor, 4096)


@pytest.mark.parametrize("service", ["nri", "dra", "registry"])
async def test_limits_hold_while_a_service_is_down_and_after_its_restart(pods, service):
    pod, daemon = await start_cuda(pods, "before"), getattr(pods.node.stack, service)

    daemon.kill()
    await assert_fills(pods, pod, 4096)

    await pods.node.restart(daemon)
    await assert_fills(pods, await start_cuda(pods, "after", 2048), 2048)
    await assert_fills(pods, pod, 4096)


async def test_owner_gets_its_share_back_from_a_borrower(pods, borrowing):
    """The loan and the owner's share exceed the GPU together. On an H200 they are 61 and 89 GiB."""
    loan_mib, owned_mib = ((pods.card.machine.gpu.allocatable_bytes * percent // 100 >> 30) * 1024 for percent in (44, 64))
    borrower = await start_cuda(pods, "borrower", max_mib=loan_mib + 4096)

    async def has_borrowed():
        return await borrower(f"fill({loan_mib})") == loan_mib

    await until(has_borrowed, "dra-plugin has raised the borrower's limit")
    owner = await pods.start("owner", pods.share(owned_mib))
    assert (await owner.read_smi(), await borrower.read_exit_code()) == ([owned_mib, 0], None)

    await owner("start()")
    await assert_fills(pods, owner, owned_mib)
    await until(borrower.read_exit_code, "the borrower has exited")
    assert await borrower.read_exit_code() == 137


async def test_whole_gpu_has_no_library_and_no_limit(pods):
    pod = await pods.start("whole", pods.whole_gpu())

    assert await pod("start(); fill(12288)") == 12288
    assert await pod(_LOADED) == []
    assert (await pod.read_smi())[0] == pods.card.machine.gpu.memory_bytes >> 20
