"""A container without a request does not keep GPUs, in any order of the runtime's start, our services' and its own.

All handlers are runc here, so a mount stands for the driver that NVIDIA's runtime adds. tests/cluster/test_nvidia_runtime.py has
that runtime, and kubelet.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from grpclib.exceptions import GRPCError

from vgpu_simulator.pods import ContainerSpec, ContainerState, Mount, Pod
from vgpu_testkit.containerd.vgpu_node import VgpuNode, until

_ALL = {"NVIDIA_VISIBLE_DEVICES": "all"}
_DRIVER = (Mount("/usr/lib64/libnvidia-ml.so.1", Path("/bin/busybox")),)
_ORDERS = [
    "runtime create start nri dra",
    "runtime dra create start nri",
    "create start runtime dra nri",
    "create start dra nri runtime",
    "runtime create nri start dra",
    "runtime create dra nri start",
    "runtime nri create start dra",
    "dra nri runtime create start",
]


@pytest.mark.parametrize("order", _ORDERS)
async def test_container_ends_up_without_gpus(node: VgpuNode, order: str) -> None:
    """One pod has NVIDIA's runtime class. For the other, that runtime is the default."""
    pods = [await node.run_declared_pod("class", runtime_handler="nvidia"), await node.run_declared_pod("default")]
    spec, containers = node.spec(None, env=_ALL, mounts=_DRIVER), []
    node.stack.nri.kill()
    node.stack.dra.kill()

    for step in order.split():
        if step == "runtime":
            await _restart_runtime(node)
        elif step == "dra":
            node.stack.dra.start()
        elif step == "nri":
            node.stack.nri.start()
            await node.stack.nri.ready()
        elif step == "create":
            containers = await _create(node, pods, spec)
        else:
            await asyncio.gather(*map(node.cri.start, containers), return_exceptions=True)

    for container in containers:
        await until(partial(_lacks_gpus, node, container), "the container has exited or has no GPU")
    await node.settle()
    for pod in pods:
        successor = await node.cri.run_container(pod, replace(spec, attempt=1))
        assert (await node.cri.sh(successor, "echo $NVIDIA_VISIBLE_DEVICES")).strip() == "void"


async def test_containers_that_have_no_gpu_or_may_keep_it_go_on(node: VgpuNode, tmp_path: Path) -> None:
    sockets = tmp_path / "pod-resources"
    sockets.mkdir()
    node.stack.nri.kill()
    older = await _run(node, "older-than-the-driver", node.spec(None, env=_ALL, mounts=_DRIVER))
    cuda_image = await _run(node, "cuda-image", node.spec(None, env=_ALL))
    node.stack.dra.kill()
    (node.stack.node.manager_dir / "installation.json").unlink()  # so the next dra-plugin is the node's first
    node.stack.dra.start()
    await until((node.stack.node.manager_dir / "installation.json").exists, "dra-plugin has recorded its installation")
    exporter = await _run(node, "exporter", node.spec(None, env=_ALL, mounts=(*_DRIVER, Mount("/sockets", sockets))))
    newer = await _run(node, "newer", node.spec(None, env=_ALL, mounts=_DRIVER))

    node.stack.nri.start()

    async def verdicts() -> dict[str, str]:
        calls = await node.stack.dra.debug("calls")
        return {call["container"]: call["status"] for call in calls if call["operation"] == "check_devices" and "status" in call}

    async def are_checked() -> bool:
        return {"older-than-the-driver", "cuda-image", "newer"} <= (await verdicts()).keys()

    await until(are_checked, "dra-plugin has checked the containers")
    await until(lambda: _lacks_gpus(node, newer), "the newer container has exited")
    states = [(await node.cri.status(container)).state for container in (older, cuda_image, exporter)]
    assert states == [ContainerState.RUNNING] * 3
    assert [name for name, verdict in (await verdicts()).items() if verdict == "kept"] == ["older-than-the-driver"]


async def _create(node: VgpuNode, pods: list[Pod], spec: ContainerSpec) -> list[str]:
    containers = []
    for pod in pods:
        with suppress(GRPCError):  # kubelet retries a rejected call
            containers.append(await node.cri.create_container(pod, spec))
    return containers


async def _run(node: VgpuNode, name: str, spec: ContainerSpec) -> str:
    return await node.cri.run_container(await node.run_declared_pod(name, container=name), replace(spec, name=name))


async def _restart_runtime(node: VgpuNode) -> None:
    async def answers() -> bool:
        with suppress(GRPCError):
            return bool(await node.cri.version())
        return False

    await asyncio.to_thread(node.containerd.restart)
    await until(answers, "the runtime answers again")


async def _lacks_gpus(node: VgpuNode, container: str) -> bool:
    """Whether the container has exited, or runs with the variable for which NVIDIA's runtime adds nothing."""
    status = await node.cri.status(container)
    return status.state is ContainerState.EXITED or b"NVIDIA_VISIBLE_DEVICES=void\0" in _read_environment(status.pid)


def _read_environment(pid: int) -> bytes:
    return Path(f"/proc/{pid}/environ").read_bytes()
