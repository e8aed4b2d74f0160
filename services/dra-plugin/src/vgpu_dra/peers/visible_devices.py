"""Decides whether a container without a claim keeps the GPUs in its NVIDIA_VISIBLE_DEVICES, and tells its pod if not.

A device plugin passes its GPUs in that variable, and a pod can override it. So only kubelet knows whether there was a request.
"""

import asyncio
from dataclasses import dataclass

from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.peers.unchecked_containers import Outcome, UncheckedContainers
from vgpu_state.claims import PodRef
from vgpu_state.ids import RuntimeId
from vgpu_state.objects import unrequested
from vgpu_state.objects.unrequested import Verdict

_SHARE_ADVICE = "to run on a GPU, add `manager.nvidia.com/memory: 4Gi` to its resources.limits, with the size that it needs"
_UNCHECKED = "it started while this driver could not check it"
_WHY_KEPT = {
    Outcome.PREDATES_DRIVER: "it is older than this driver's installation",
    Outcome.TOO_OLD: f"{_UNCHECKED}, and has run too long to be stopped",
    Outcome.NOT_PERMITTED: f"{_UNCHECKED}, and dra-plugin lacks permission to stop it",
    Outcome.HAS_GPUS: f"{_UNCHECKED}, and kubelet does not report the requests of init containers",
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


class VisibleDevicesCheck:
    """Allows the variable only in a container that has a GPU from a device plugin."""

    def __init__(self, kubelet: PodResourcesClient, recorder: Recorder, unchecked: UncheckedContainers) -> None:
        self._kubelet = kubelet
        self._recorder = recorder
        self._unchecked = unchecked

    async def validate(self, named: NamedGpus) -> Verdict:
        """Returns the verdict. A container that has just started with GPUs that it may not have is stopped.

        Raises:
            VgpuError: kubelet is unavailable.
        """
        if named.created_as and await asyncio.to_thread(self._unchecked.inspect, named.created_as) is Outcome.GONE:
            return Verdict.DENIED  # kubelet may have forgotten its pod too
        has_gpu = await self._kubelet.has_plugin_gpu(named.pod, named.container)
        if has_gpu or (has_gpu is None and named.devices != "all"):  # no device plugin writes `all`
            return Verdict.ALLOWED
        if named.created_as is None:
            self._report_none(named, "gets none")
            return Verdict.DENIED
        examine = self._unchecked.inspect if has_gpu is None else self._unchecked.stop_if_new
        outcome = await asyncio.to_thread(examine, named.created_as)
        if outcome in _WHY_KEPT:
            self._report_kept(named, named.created_as, _WHY_KEPT[outcome])
            return Verdict.KEPT
        if outcome is Outcome.STOPPED:
            self._report_none(named, f"was stopped: {_UNCHECKED}, and had GPUs. Its next instance gets none", Severity.WARNING)
        elif outcome is Outcome.WITHOUT_GPUS:
            self._report_none(named, "gets none")
        return Verdict.DENIED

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


def _advise(named: NamedGpus) -> str:
    if named.only_monitors:
        return f"{unrequested.MONITORING_ADVICE}: {unrequested.PAGE}"
    return f"{_SHARE_ADVICE}; {unrequested.MONITORING_ADVICE}; otherwise set NVIDIA_VISIBLE_DEVICES=void in its env"
