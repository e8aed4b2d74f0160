"""Turns a claim's configuration into time slices and MPS control daemons for its whole GPUs, or rejects it. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass

from vgpu_kube import device_config
from vgpu_kube.allocation import Allocation
from vgpu_kube.device_config import DeviceConfig
from vgpu_state.claims import PreparedGpu, PreparedResult
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import GpuUuid
from vgpu_state.objects.sharing import ClaimSharing, DaemonPlan
from vgpu_state.units import MIB

NO_GPU_SETUP = "this node does not run gpu-setup; add components/gpu-setup (Helm: components.gpu-setup=true)"
NO_MPS = "this node does not run MPS control daemons; add components/mps (Helm: components.mps=true)"


@dataclass(frozen=True, slots=True, kw_only=True)
class SharingSupport:
    """For time slicing and for MPS: why this node cannot apply it and how to fix that, or None if it can."""

    why_no_time_slicing: str | None = NO_GPU_SETUP
    why_no_mps: str | None = NO_MPS


def plan_sharing(allocation: Allocation, results: Sequence[PreparedResult], support: SharingSupport) -> ClaimSharing:
    """The claim's time slices, and one daemon for each MPS entry, with all GPUs that the entry applies to.

    Raises:
        MalformedInput: an entry is for another type of device, or has a limit for a GPU that it does not apply to.
        PreconditionFailed: an entry cannot apply to its request, or this node lacks the component for it.
    """
    time_slices: list[tuple[GpuUuid, str]] = []
    daemons: list[DaemonPlan] = []
    try:
        for config, gpus in _gpus_by_config(allocation, results).items():
            if not _can_apply(config, gpus, support):
                continue
            if config.mps is not None:
                daemons.append(_plan_daemon(config.mps, gpus))
            if config.interval is not None:
                time_slices += [(gpu, config.interval) for gpu in gpus]
    except (MalformedInput, PreconditionFailed) as exc:
        raise type(exc)(f"claim {allocation.claim} {exc}") from exc
    return ClaimSharing(time_slices=tuple(time_slices), mps=tuple(daemons))


def _gpus_by_config(allocation: Allocation, results: Sequence[PreparedResult]) -> dict[DeviceConfig, list[GpuUuid]]:
    by_config: dict[DeviceConfig, list[GpuUuid]] = {}
    for result in results:
        has_admin_access = isinstance(result, PreparedGpu) and result.has_admin_access
        config = device_config.sharing_of(
            allocation.configs, request=result.request, kind=result.kind, has_admin_access=has_admin_access
        )
        if config is not None:
            by_config.setdefault(config, []).append(result.gpu_uuid)
    return by_config


def _can_apply(config: DeviceConfig, gpus: Sequence[GpuUuid], support: SharingSupport) -> bool:
    """Returns whether the entry can be applied. If not, an optional entry yields False, and a required one raises."""
    obstacle = support.why_no_time_slicing if config.mps is None else support.why_no_mps
    unknown = [key for key, _ in config.mps.pinned_bytes_by_gpu if _gpu_of(key, gpus) is None] if config.mps else []
    if config.is_optional:
        return obstacle is None and not unknown
    if unknown:
        known = ", ".join(f"{index} ({gpu})" for index, gpu in enumerate(gpus))
        raise MalformedInput(
            f"{config.where} has a defaultPerDevicePinnedMemoryLimit for GPU {unknown[0]}, but applies to {known}; use one of "
            "these indexes"
        )
    if obstacle is not None:
        raise PreconditionFailed(f"{config.where} configures {config.sharing}, but {obstacle}")
    return True


def _plan_daemon(mps: device_config.MpsConfig, gpus: Sequence[GpuUuid]) -> DaemonPlan:
    pinned_bytes = {_gpu_of(key, gpus): limit for key, limit in mps.pinned_bytes_by_gpu}
    return DaemonPlan(
        gpus=tuple(gpus),
        memory_mib=tuple(pinned_bytes.get(gpu, mps.pinned_bytes) // MIB for gpu in gpus),
        thread_percent=mps.thread_percent,
        is_multi_user=mps.is_multi_user,
    )


def _gpu_of(key: str, gpus: Sequence[GpuUuid]) -> GpuUuid | None:
    """Resolves a key that is a GPU's UUID, or its index among the entry's own GPUs rather than the node's.

    Source: dra-driver-nvidia-gpu, MpsPerDevicePinnedMemoryLimit.
    """
    if key.isdecimal():
        return gpus[int(key)] if int(key) < len(gpus) else None
    return next((gpu for gpu in gpus if gpu.lower() == key.lower()), None)
