"""Steps for tests of forbidden containers: get the message of a rejection, and prove that it left nothing behind.

Knows the node only through `vgpu_node`.
"""

from typing import Any

from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_simulator.node.manifests import GIB, Manifest
from vgpu_simulator.pods import ContainerSpec, ContainerState, Device, Pod
from vgpu_testkit.containerd.vgpu_node import Slice, VgpuNode, until

HALF = {5: Slice(memory_bytes=8 * GIB, cores_percent=50)}
"""What the request `gpu` of the tests' claim gives."""


async def rejected(node: VgpuNode, pod: Pod, spec: ContainerSpec, *, status: Status) -> str:
    """Creates a container that must be rejected. Returns the runtime's message, which nri-plugin's debug page must have, too.

    Raises:
        AssertionError: it was created, or rejected with another status.
    """
    found, message = await _creation_rejection(node, pod, spec)
    assert found is status, message
    calls = await node.stack.nri.debug("calls")
    told = next(call for call in calls if call["hook"] == "create" and call["outcome"] not in ("ok", "not_ours"))
    assert told["outcome"] == status.name.lower()
    assert told["reason"] in message
    return message


async def start_rejected(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    """Starts a container that must be rejected. Returns the reason. Removes the container, as kubelet would in time.

    Raises:
        AssertionError: it was started.
    """
    container = await node.cri.create_container(pod, spec)
    reason = await start_error(node, pod, spec, container)
    assert reason is not None, f"container {container} was started"
    await node.cri.remove(container)
    return reason


async def start_error(node: VgpuNode, pod: Pod, spec: ContainerSpec, container: str) -> str | None:
    """Starts a created container. Returns why nri-plugin rejected it, after it has exited. None if it was not rejected.

    containerd fails the call. CRI-O does not, and the container must fail in its start hook.
    """
    try:
        await node.cri.start(container)
    except GRPCError as rejection:
        assert (await node.cri.status(container)).state is ContainerState.EXITED
        return str(rejection.message)
    if node.containerd.name != "cri-o":
        return None
    (call,) = (c for c in await node.stack.nri.debug("calls") if (c["hook"], c["container_id"]) == ("start", container))
    if call["outcome"] in ("ok", "not_ours"):
        return None
    await assert_stopped_by_hook(node, pod, spec, container)
    return str(call["reason"])


async def assert_stopped_by_hook(node: VgpuNode, pod: Pod, spec: ContainerSpec, container: str) -> None:
    """Waits until a started container on CRI-O has exited, and checks that it wrote only the error of its start hook."""

    async def has_exited() -> bool:
        return (await node.cri.status(container)).state is ContainerState.EXITED

    await until(has_exited, f"container {container} has exited")
    assert (await node.cri.status(container)).exit_code == 1
    (line,) = node.cri.log_of(pod, spec).splitlines()
    assert f"/.vgpu-start-approval-{container[:16]}: permission denied" in line


async def assert_correct_container_works(node: VgpuNode, claim: Manifest, pod: Pod) -> None:
    """Runs the rightful container of the request `gpu`, and checks that only its partition exists."""
    assert node.partitions(claim) == []
    container = await node.cri.run_container(pod, node.spec(claim, name="rightful"))
    assert await node.slices(container) == HALF
    assert node.partitions(claim) == [f"{pod.spec.uid}_rightful"]
    assert [entry["container_id"] for entry in await node.stack.dra.debug("partitions")] == [container]


async def _creation_rejection(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> tuple[Status, str]:
    try:
        container = await node.cri.create_container(pod, spec)
    except GRPCError as rejection:
        return rejection.status, str(rejection.message)
    raise AssertionError(f"container {container} was created")


def gpu(node: VgpuNode, minor: int) -> Device:
    """The node of a GPU as a pod may request it without a claim."""
    return Device(f"/dev/nvidia{minor}", str(node.stack.node.dev_root / f"nvidia{minor}"))


def with_gpu(node: VgpuNode, minor: int, **asked: Any) -> ContainerSpec:
    """A container without CDI devices that was given the GPU's node some other way."""
    return ContainerSpec(devices=(gpu(node, minor),), **asked)
