"""Decides whether a container without a claim keeps the GPUs in its NVIDIA_VISIBLE_DEVICES, and tells its pod if not.

A device plugin passes its GPUs in that variable, and a pod can override it. So only kubelet knows whether there was a request.
"""

from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_state.claims import PodRef

_REMEDY = (
    "if it needs one, add `manager.nvidia.com/memory: 4Gi` to its resources.limits, with the size that it needs; otherwise set "
    "NVIDIA_VISIBLE_DEVICES=void in its env"
)


class VisibleDevicesCheck:
    """Allows the variable only in a container that has a GPU from a device plugin."""

    def __init__(self, kubelet: PodResourcesClient, recorder: Recorder) -> None:
        self._kubelet = kubelet
        self._recorder = recorder

    async def validate(self, pod: PodRef, container: str, *, devices: str, runtime_handler: str, is_too_late: bool) -> bool:
        """Whether the container may keep `devices`. `is_too_late` means that it was already created with them.

        Raises:
            VgpuError: kubelet is unavailable.
        """
        has_gpu = await self._kubelet.has_plugin_gpu(pod, container)
        if has_gpu or (has_gpu is None and devices != "all"):  # no device plugin writes `all`
            return True
        effect = "gets none"
        if is_too_late:
            effect = "gets none from its next start on (it was created while this driver could not check it)"
        # Without NVIDIA's runtime class, this is usually a CUDA image that never had a GPU.
        severity = Severity.WARNING if "nvidia" in runtime_handler else Severity.NORMAL
        note = f"container {container} has NVIDIA_VISIBLE_DEVICES={devices} but requests no GPU, so it {effect}; {_REMEDY}"
        self._recorder.pod(pod, Reason.GPU_NOT_REQUESTED, note, severity)
        return False
