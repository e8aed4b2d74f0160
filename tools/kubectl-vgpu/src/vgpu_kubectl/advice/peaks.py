"""The floor below which no advice goes: the measured peak of all pods that it would change, plus the margin. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import astuple, dataclass, replace

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods.short_form import GPU
from vgpu_kubectl.model import sizes
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.sizes import RequestedTotals
from vgpu_state.usage import DeviceUsage, NodeUsage


@dataclass(frozen=True, slots=True, kw_only=True)
class Peak:
    """The most that one container was seen to use of one GPU. Unless it `is_complete`, it may have used more memory."""

    memory_bytes: int = 0
    compute_percent: int | None = None
    observed_s: int = 0
    is_complete: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class OversizedShare:
    """A share of the pod "namespace/name" that could give up `spare_bytes`."""

    pod: str
    gpu: int
    limit_bytes: int
    peak_bytes: int
    spare_bytes: int


def find_oversized(use: NodeUsage) -> Iterator[OversizedShare]:
    """Yields the node's shares whose memory is worth shrinking, unless their GPU is oversubscribed."""
    for usage in use.containers:
        for part in usage.parts:
            peak, limit_bytes = measured_peak(part, is_oversubscribed=False), part.memory_limit_bytes or 0
            floor_bytes = floor_of([peak]).memory_bytes
            if part.device.startswith("vgpu-") and floor_bytes and sizes.is_saving(limit_bytes, floor_bytes):
                yield OversizedShare(
                    pod=f"{usage.namespace}/{usage.pod}",
                    gpu=gpu_number(part.device) or 0,
                    limit_bytes=limit_bytes,
                    peak_bytes=peak.memory_bytes,
                    spare_bytes=limit_bytes - floor_bytes,
                )


def has_init_on_gpu(pod: Document) -> bool:
    """Returns whether an init container has a GPU. Its usage is not known, and it may need more of the same share."""
    specs = (spec for spec in pod["spec"].get("initContainers") or () if spec.get("restartPolicy") != "Always")
    resources = (fields.mapping(spec, "resources") for spec in specs)
    return any(used.get("claims") or GPU in fields.mapping(used, "limits") for used in resources)


def with_init_containers(pod: Document, peaks: Iterable[Peak]) -> list[Peak]:
    """Returns the peaks of a container of this pod. They are incomplete if an init container has a GPU."""
    return [replace(peak, is_complete=False) if has_init_on_gpu(pod) else peak for peak in peaks]


def measured_peak(use: DeviceUsage | None, *, is_oversubscribed: bool) -> Peak:
    """Returns the peak in a container's usage.

    On an oversubscribed GPU, a part of each share is managed memory, which NVML does not count. A program that has allocated
    nothing has not shown what it needs.
    """
    if use is None or use.memory_peak_bytes is None:
        return Peak()
    return Peak(
        memory_bytes=use.memory_peak_bytes,
        compute_percent=None if use.compute_used_percent is None else use.compute_peak_percent,
        observed_s=use.observed_s,
        is_complete=bool(use.memory_peak_bytes) and not is_oversubscribed,
    )


def floor_of(peaks: Sequence[Peak], *, min_observed_s: float = sizes.IDLE_S) -> RequestedTotals:
    """Returns the smallest share that is enough for pods with these peaks. An amount that is not known is None, and must stay.

    Without any peak, no pod can lose anything, and the floor is zero.
    """
    is_long = all(peak.observed_s >= min_observed_s for peak in peaks)
    least = least_size(peaks)
    return RequestedTotals(
        least.memory_bytes if is_long and all(peak.is_complete for peak in peaks) else None,
        least.cores_percent if is_long and all(peak.compute_percent for peak in peaks) else None,
    )


def is_measured(floor: RequestedTotals, lowered: RequestedTotals) -> bool:
    """Returns whether the floor is known for each amount that would be lowered."""
    return not any(amount and least is None for amount, least in zip(astuple(lowered), astuple(floor), strict=True))


def least_size(peaks: Sequence[Peak]) -> sizes.Size:
    """Returns the peaks with their margin. If they are incomplete, that is only a lower bound of the need."""
    memory_bytes = percent = 0
    for peak in peaks:
        memory_bytes, percent = max(memory_bytes, peak.memory_bytes), max(percent, peak.compute_percent or 0)
    return sizes.Size(memory_bytes and sizes.shrunk_memory_bytes(memory_bytes), percent and sizes.fitting_cores_percent(percent))
