"""Decides whether a container without a claim keeps the GPUs in its NVIDIA_VISIBLE_DEVICES, and tells its pod if not.

A device plugin passes its GPUs in that variable, and a pod can override it. So the value does not show whether there was a
request. docs/dev/proofs.md lists what does. Without such a proof, nothing is decided, and the check is repeated.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Protocol

from vgpu_daemon import waiting
from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.peers.gpu_requests import DeclaredContainer, find_container, is_gpu_resource
from vgpu_dra.peers.unchecked_containers import Outcome, UncheckedContainers
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_state.claims import PodRef
from vgpu_state.errors import NotReady, VgpuError
from vgpu_state.ids import RuntimeId
from vgpu_state.objects import unrequested
from vgpu_state.objects.unrequested import Verdict

_CHECK_S = 1.2  # nri-plugin waits 1.5 s for the verdict
_SHARE_ADVICE = "to run on a GPU, add `manager.nvidia.com/memory: 4Gi` to its resources.limits, with the size that it needs"
_UNCHECKED = "it started while this driver could not check it"
_WHY_KEPT = {
    Outcome.PREDATES_DRIVER: "it is older than this driver's installation",
    Outcome.TOO_OLD: f"{_UNCHECKED}, and has run too long to be stopped",
    Outcome.NOT_PERMITTED: f"{_UNCHECKED}, and dra-plugin lacks permission to stop it, as under another AppArmor profile",
    Outcome.HAS_GPUS: f"{_UNCHECKED}, and its pod might not recover if it were stopped",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedGpus:
    """A container that names `devices`. It has `created_as` if it was already created with them."""

    pod: PodRef
    container: str
    devices: str
    runtime_handler: str
    only_monitors: bool = False
    created_as: RuntimeId | None = None


class NodeObjects(Protocol):
    """This node and its pods, as the API server has them. Both methods raise VgpuError if that is unknown."""

    async def fetch_node(self) -> Document: ...
    async def fetch_pod(self, pod: PodRef) -> Document | None: ...


class VisibleDevicesCheck:
    """Allows the variable only in a container that has a GPU from a device plugin."""

    def __init__(
        self, kubelet: PodResourcesClient, objects: NodeObjects, recorder: Recorder, unchecked: UncheckedContainers
    ) -> None:
        self._kubelet = kubelet
        self._objects = objects
        self._recorder = recorder
        self._unchecked = unchecked

    async def validate(self, named: NamedGpus) -> Verdict:
        """Returns the verdict. A container that has just started with GPUs that it may not have is stopped, if it restarts.

        Raises:
            NotReady: it is unknown whether the container has a request.
        """
        if named.created_as is not None:
            return await self._validate_created(named, named.created_as)
        async with _gathering_proof(named):
            has_request = await self._is_created_with_request(named)
        if has_request:
            return Verdict.ALLOWED
        self._report_none(named, "gets none")
        return Verdict.DENIED

    async def _is_created_with_request(self, named: NamedGpus) -> bool:
        """kubelet is creating the container, so the devices that it lists now are those that it passes."""
        if (allocated := await self._kubelet.plugin_resources(named.pod, named.container)) is not None:
            return any(map(is_gpu_resource, allocated))
        # kubelet ignores a request for a resource that its node lacks. That of a removed device plugin stays, with a count of 0.
        on_node = set(filter(is_gpu_resource, fields.mapping(await self._objects.fetch_node(), "status", "capacity")))
        return bool(on_node and on_node & (await self._fetch_container(named)).gpu_resources)

    async def _validate_created(self, named: NamedGpus, runtime_id: RuntimeId) -> Verdict:
        """Only the pod's spec disproves a request, because kubelet can forget the devices of a container that it has created."""
        if await asyncio.to_thread(self._unchecked.inspect, runtime_id) is Outcome.GONE:
            return Verdict.DENIED  # its pod may be gone too
        async with _gathering_proof(named):
            if any(map(is_gpu_resource, await self._kubelet.plugin_resources(named.pod, named.container) or ())):
                return Verdict.ALLOWED
            declared = await self._fetch_container(named)
        if declared.gpu_resources:
            return Verdict.ALLOWED
        examine = self._unchecked.stop_if_new if declared.is_replaceable else self._unchecked.inspect
        outcome = await asyncio.to_thread(examine, runtime_id)
        if outcome in _WHY_KEPT:
            self._report_kept(named, runtime_id, _WHY_KEPT[outcome])
            return Verdict.KEPT
        if outcome is Outcome.STOPPED:
            self._report_none(named, f"was stopped: {_UNCHECKED}, and had GPUs. Its next instance gets none", Severity.WARNING)
        elif outcome is Outcome.WITHOUT_GPUS:
            self._report_none(named, "gets none")
        return Verdict.DENIED

    async def _fetch_container(self, named: NamedGpus) -> DeclaredContainer:
        document = await self._objects.fetch_pod(named.pod)
        if document is None or (declared := find_container(document, named.pod, named.container)) is None:
            raise NotReady("the API server has no such container")
        return declared

    def _report_none(self, named: NamedGpus, effect: str, least: Severity = Severity.NORMAL) -> None:
        # Without NVIDIA's runtime class, this is usually a CUDA image that never had a GPU.
        severity = Severity.WARNING if "nvidia" in named.runtime_handler else least
        fact = f"container {named.container} has NVIDIA_VISIBLE_DEVICES={named.devices} but requests no GPU, so it {effect}"
        self._recorder.pod(named.pod, Reason.GPU_NOT_REQUESTED, f"{fact}; {_advise(named)}", severity)

    def _report_kept(self, named: NamedGpus, runtime_id: RuntimeId, cause: str) -> None:
        fact = (
            f"{unrequested.name_instance(named.container, runtime_id)} has the GPUs of NVIDIA_VISIBLE_DEVICES={named.devices} "
            f"without a request and without limits, until it restarts: {cause}"
        )
        self._recorder.pod(named.pod, Reason.GPU_WITHOUT_REQUEST, f"{fact}; {_advise(named)}", Severity.WARNING)


@asynccontextmanager
async def _gathering_proof(named: NamedGpus) -> AsyncIterator[None]:
    """Limits the time of the block, and turns each of its failures into NotReady, after which nri-plugin retries."""
    unknown = f"cannot determine whether container {named.container} of pod {named.pod} requests a GPU"
    try:
        async with waiting.deadline(_CHECK_S):
            yield
    except TimeoutError as exc:
        raise NotReady(f"{unknown}: the API server did not respond within {_CHECK_S:g} s") from exc
    except VgpuError as exc:
        raise NotReady(f"{unknown}: {exc}") from exc


def _advise(named: NamedGpus) -> str:
    if named.only_monitors:
        return f"{unrequested.MONITORING_ADVICE}: {unrequested.PAGE}"
    return f"{_SHARE_ADVICE}; {unrequested.MONITORING_ADVICE}; otherwise set NVIDIA_VISIBLE_DEVICES=void in its env"
