"""The kernel's dmem controller holds a static program to its share, with components/driver-memory-limits, under runc and crun.

The kernel and its controller are real. The test module stands in for NVIDIA's driver, so this proves nothing about a real GPU.
"""

import os
import re
import signal
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from grpclib.exceptions import GRPCError

from vgpu_simulator.containerd.image import BASE_IMAGE
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.daemons import kept_by
from vgpu_simulator.node.manifests import GIB, Consumer, Manifest, PodManifest, Share
from vgpu_simulator.pods import ContainerSpec, Pod
from vgpu_testkit.containerd.vgpu_node import IMAGE, VgpuNode, until
from vgpu_testkit.dra.extensions import extend
from vgpu_testkit.vm import gpus, guest, services
from vgpu_testkit.vm.services import Service

pytestmark = pytest.mark.vm

REGIONS = {5: "nvidia/00000000:C3:00.0/vidmem", 6: "nvidia/00000000:D1:00.0/vidmem"}
EXACTLY = "refused granted refused"  # the answers to `probe`


@pytest.fixture
def specs(specs: dict[str, ContainerSpec], request: pytest.FixtureRequest) -> dict[str, ContainerSpec]:
    """The containers with the component. The parameter, if any, is another feature gate of dra-plugin."""
    specs = services.with_driver_memory_limits(specs)
    if gate := getattr(request, "param", None):
        dra = specs["dra-plugin"]
        specs["dra-plugin"] = replace(dra, env={"VGPU_FEATURE_GATES": f"{dra.env['VGPU_FEATURE_GATES']},{gate}"})
    return specs


def share(request: str = "gpu", *, gpu: int = 5, **fields: Any) -> Share:
    return Share(request=request, device=f"vgpu-{gpu}", **{"memory": "8Gi", "cores": "10", **fields})


def probe(free_bytes: int, *, gpu: int = 5) -> tuple[str, ...]:
    """Arguments of `allocate`: one byte too many, then all that should be free, then one more byte."""
    return (f"/dev/nvidia{gpu}", str(free_bytes + 1), str(free_bytes), "1")


def tenant(node: VgpuNode, claim: Manifest, *requests: str, **asked: Any) -> ContainerSpec:
    """A container with `allocate`. The default image has no dynamic loader, so nothing can load the enforcement library."""
    return node.spec(claim, *requests, **{"image": BASE_IMAGE, "mounts": (gpus.ALLOCATE,), **asked})


async def run_holder(node: VgpuNode, pod: Pod, spec: ContainerSpec, arguments: tuple[str, ...]) -> tuple[str, str]:
    """Starts a container whose first command allocates and keeps the memory. Returns its ID and the command's answers."""
    spec = replace(spec, command=("/bin/allocate", "--hold", *arguments))
    container = await node.cri.run_container(pod, spec)
    await until(lambda: node.cri.log_of(pod, spec).endswith("\n"), "the container has tried to allocate")
    return container, node.cri.log_of(pod, spec).strip().split(maxsplit=3)[3]


async def allocate(node: VgpuNode, container: str, arguments: tuple[str, ...]) -> str:
    """The answers to another process in the container, which frees its memory at once."""
    return (await node.cri.exec(container, "/bin/allocate", *arguments)).output_of("allocate").strip()


def cgroup(pod_uid: str, container: str = "") -> Path:
    return Path(f"/sys/fs/cgroup{services.pod_slice(pod_uid)}", container and f"cri-containerd-{container}.scope")


def value(file: Path, *, gpu: int = 5) -> int | None:
    """The GPU's bytes in a dmem file. None is no limit."""
    text = dict(line.split() for line in file.read_text().splitlines())[REGIONS[gpu]]
    return None if text == "max" else int(text)


async def test_each_container_of_a_pod_gets_its_own_share_and_cannot_raise_it(node: VgpuNode) -> None:
    claim = await node.prepare(share("big"), share("small", memory="2Gi"), name="two")
    pod = await services.run_pod(node.cri, "two")
    big = await node.cri.run_container(pod, tenant(node, claim, "big", name="big"))

    small, at_start = await run_holder(node, pod, tenant(node, claim, "small", name="small"), probe(2 * GIB))
    raised = await node.cri.exec(small, "/bin/sh", "-c", f"echo {REGIONS[5]} max >/sys/fs/cgroup/dmem.max")

    assert at_start == EXACTLY
    assert "Read-only file system" in raised.stderr
    assert await allocate(node, small, ("/dev/nvidia5", "1")) == "refused"
    assert await allocate(node, big, probe(8 * GIB)) == EXACTLY
    assert value(cgroup(pod.spec.uid) / "dmem.max") == 10 * GIB
    # CUDA reports the limit of the process's own cgroup, which under crun is below the container's.
    assert f"{REGIONS[5]} 2147483648\n" in await node.cri.sh(small, "cat /sys/fs/cgroup/dmem.max")


async def test_limit_follows_a_resize_and_survives_a_daemon_reload(node: VgpuNode) -> None:
    async def around_a_reload(arguments: tuple[str, ...]) -> list[str]:
        before = await allocate(node, container, arguments)
        guest.run("systemctl", "daemon-reload")
        return [before, await allocate(node, container, arguments)]

    claim = await node.prepare(share(), name="resized")
    pod = await services.run_pod(node.cri, "resized")
    container, at_start = await run_holder(node, pod, tenant(node, claim), probe(8 * GIB))
    usage = cgroup(pod.spec.uid, container) / "dmem.current"
    assert at_start == EXACTLY
    assert await around_a_reload(("/dev/nvidia5", "1")) == ["refused", "refused"]

    more = await extend(node, pod, memory="4Gi")
    assert await around_a_reload(probe(4 * GIB)) == [EXACTLY, EXACTLY]

    await node.cri.sh(container, f"allocate --hold /dev/nvidia5 {GIB} >/dev/null 2>&1 &")
    await until(lambda: value(usage) == 9 * GIB, "a second process uses part of the extension")
    with pytest.raises(KubeletRefusal, match=r"uses 9216Mi on GPU \S+, more than its new limit of 8192Mi"):
        await node.unprepare(more)
    assert await allocate(node, container, ("/dev/nvidia5", "1")) == "refused"

    os.kill((await node.cri.status(container)).pid, signal.SIGUSR1)
    await until(lambda: value(usage) == GIB, "the first process has freed its memory")
    await node.unprepare(more)
    assert await around_a_reload(probe(7 * GIB)) == [EXACTLY, EXACTLY]
    assert value(cgroup(pod.spec.uid) / "dmem.max") == 8 * GIB


async def test_limit_returns_after_a_gpu_reset_and_after_one_that_dra_plugin_missed(
    node: VgpuNode, running: list[Service]
) -> None:
    def is_limited() -> bool:
        return {value(path / "dmem.max", gpu=6) for path in (cgroup(pod.spec.uid), cgroup(pod.spec.uid, container))} == {8 * GIB}

    gpu = gpus.gpu(node.stack.node, 6)
    claim, late = [await node.prepare(share(gpu=6), name=name) for name in ("reset", "late")]
    pod = await services.run_pod(node.cri, "reset", has_host_users=False)
    container = await node.cri.run_container(pod, tenant(node, claim))

    gpu.unregister()
    try:
        with pytest.raises(GRPCError, match=r"is not in /sys/fs/cgroup/dmem\.capacity"):
            await node.cri.run_container(await services.run_pod(node.cri, "late"), tenant(node, late))
    finally:
        gpu.register()
    await until(is_limited, "dra-plugin has noticed the reset")
    assert await allocate(node, container, probe(8 * GIB, gpu=6)) == EXACTLY

    dra = kept_by(running[0].supervisor)
    os.kill(dra, signal.SIGSTOP)
    gpu.unregister()
    gpu.register()
    meanwhile = await allocate(node, container, ("/dev/nvidia6", str(9 * GIB)))
    os.kill(dra, signal.SIGKILL)  # the supervisor restarts it
    await until(is_limited, "the new dra-plugin has set the limits")
    assert meanwhile == "granted"
    assert await allocate(node, container, probe(8 * GIB, gpu=6)) == EXACTLY


async def test_memory_only_share_needs_a_host_memory_limit_and_has_no_library(node: VgpuNode) -> None:
    claim = await node.prepare(share(device_class="vgpu-memory-only"), name="memory-only")
    pod = await services.run_pod(node.cri, "memory-only")
    with pytest.raises(GRPCError, match=r"set resources\.limits\.memory"):
        await node.cri.run_container(pod, tenant(node, claim))
    guest.run("systemctl", "set-property", "--runtime", cgroup(pod.spec.uid).name, "MemoryMax=256M")  # as kubelet does

    container, at_start = await run_holder(node, pod, tenant(node, claim, attempt=1, run_as_user=1000), probe(8 * GIB))

    assert at_start == EXACTLY
    assert [path for path in await node.mount_points(container) if "preload" in path or "libvgpu" in path] == []


async def test_monitor_reports_the_limit_and_the_usage_that_the_kernel_has(
    node: VgpuNode, specs: dict[str, ContainerSpec]
) -> None:
    async def reported() -> dict[str, float]:
        samples = ((name, size) for name, size in (await monitor.metrics()).items() if '"watched"' in name)
        return {name.partition("{")[0]: size for name, size in samples if re.match(r"vgpu_container_driver_\w+_bytes", name)}

    claim = await node.prepare(share(), name="watched")
    pod = await services.run_pod(node.cri, "watched")
    await run_holder(node, pod, tenant(node, claim), ("/dev/nvidia5", str(3 * GIB)))

    monitor = await services.start(node.cri, await services.run_pod(node.cri, "monitor", has_host_pids=True), specs["monitor"])
    await monitor.ready()
    await until(reported, "the monitor has read the container's cgroup")
    samples = await reported()
    await node.cri.stop(monitor.container_id, grace_s=20)

    assert samples == {
        "vgpu_container_driver_memory_limit_bytes": 8 * GIB,
        "vgpu_container_driver_memory_expected_limit_bytes": 8 * GIB,
        "vgpu_container_driver_memory_used_bytes": 3 * GIB,
    }


@pytest.mark.parametrize("specs", ["NRISupport=false"], indirect=True)
async def test_eager_pod_is_limited_at_prepare_and_its_container_when_it_registers(node: VgpuNode) -> None:
    manifest = PodManifest(name="eager", containers=(Consumer(uses={"eager": ()}),))
    guest.run("systemctl", "start", cgroup(manifest.uid).name)  # kubelet creates it before Prepare
    claim = await node.prepare(share(), name="eager", pods=(manifest,))
    at_prepare = value(cgroup(manifest.uid) / "dmem.max")
    pod = await services.run_pod(node.cri, "eager", uid=manifest.uid)

    container, at_start = await run_holder(node, pod, tenant(node, claim, image=IMAGE), probe(8 * GIB))
    (partition,) = node.record(claim)["eager"]["partitions"]  # the share is full, so there is no room for a CUDA context
    (await node.register(container, container="", register_uuid=partition["register_uuid"])).output_of("device-client")

    assert (at_prepare, at_start) == (8 * GIB, EXACTLY)
    assert [value(cgroup(manifest.uid, container) / name) for name in ("dmem.max", "dmem.current")] == [8 * GIB, 8 * GIB]
