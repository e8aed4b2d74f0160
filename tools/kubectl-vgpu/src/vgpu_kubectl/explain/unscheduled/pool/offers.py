"""Suggests shares to a pod that waits for whole GPUs by `nvidia.com/gpu`. It subtracts GPU capacity, and checks no more. Pure."""

from collections.abc import Iterator, Sequence

from vgpu_kube.cel.gpu_size import MOSTLY_PUBLISHED
from vgpu_kube.cel.matching import evaluate
from vgpu_kube.pods.short_form import DEFAULT_CORES_PERCENT, GPU, MEMORY
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kube.scheduling.nodes import obstacle
from vgpu_kubectl.advice.peaks import floor_of
from vgpu_kubectl.advice.room import count_fitting_pods
from vgpu_kubectl.explain.unscheduled.placement import NO_HOLDERS, Names, Placement, free_shares
from vgpu_kubectl.explain.unscheduled.tenant import remedies, taints
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView, plain_gpu_containers
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.sizes import Size
from vgpu_kubectl.model.snapshot import full_name
from vgpu_state import driver
from vgpu_state.units import GIB, MIB

_EXAMPLES = (8 * GIB, 4 * GIB, 2 * GIB, GIB)
_MEASURING = markup("docs/use/right-size.md#pods-outside-the-pool")
_PAGE = markup("docs/use/claims.md#short-form")


def explain_share(placement: Placement, view: NamespaceView | None) -> Iterator[Part]:
    """Suggests the shares that fit for all replicas of the pod, or else says what keeps them from fitting."""
    has_only_gpus = list(placement.resources) == [GPU] and not placement.claims
    if not has_only_gpus or len(plain_gpu_containers(placement.document)) != 1 or placement.snapshot.converts_short_form is False:
        return
    offers = _ShareOffers(placement, view)
    if "resourceslices" in placement.snapshot.hidden:
        yield offers.without_checking()
    else:
        yield from filter(None, (offers.small() or offers.obstacle(), offers.full()))


class _ShareOffers:
    """The suggestions for one pod. Each method returns one, or "" if it does not apply.

    If replicas run, the only size is their floor. If that is unknown, the smallest example shows whether any share fits, and
    the suggestion names none.
    """

    def __init__(self, placement: Placement, view: NamespaceView | None) -> None:
        self._placement, self._view, self._pod = placement, view, placement.document
        self._replicas = view.count_replicas(self._pod) if view else 1
        self._container = plain_gpu_containers(self._pod)[0]
        self._floor_bytes = floor_of(view.peaks_of(self._pod, self._container) if view else ()).memory_bytes
        self._sizes = _EXAMPLES if self._floor_bytes == 0 else (self._floor_bytes or _EXAMPLES[-1],)
        self._pool = {
            node: [device for device in node.devices if device.known.attribute(f"{driver.NAME}/type") == "vgpu"]
            for node in placement.snapshot.nodes
            # A taint that the pod could tolerate gets its own message.
            if "vgpu-manager" in placement.snapshot.classes.selectors
            and (not obstacle(self._pod, node.document) or taints.plan_tolerations(self._pod, [node.document]))
        }

    def without_checking(self) -> Part:
        shares = f"shares for all {self._replicas} replicas, which move to their nodes," if self._replicas > 1 else "shares"
        return self._change(self._sizes[0]).after(f"if the cluster has {shares} and one{self._of(self._sizes[0])} is enough, ")

    def small(self) -> Part:
        """Suggests a share that fits now, or else once the workload's running pods have released their whole GPUs."""
        if size := self._largest():
            return self._moved(self._change(size)).after(f"if a share{self._of(size)} is enough, ")
        if self._view and (size := self._largest(frozenset(map(full_name, self._view.running_replicas(self._pod))))):
            lead = f"if a share{self._of(size)} is enough, all its replicas fit once the running ones release their whole GPUs"
            return Explanation(lead, self._change(size))
        return ""

    def obstacle(self) -> Part:
        if fitting := self._count(self._sizes[-1]):
            return f"the pool has room for shares of only {fitting} of its {self._replicas} replicas, so shares would not help"
        if GPU not in self._placement.extended:
            return ""
        fact = f"in the pool, each {GPU} is a whole GPU and not a time slice"
        if 0 < max(map(len, self._pool.values()), default=0) < self._placement.resources[GPU]:
            return Explanation(fact, markup(t"if it needs part of one GPU, request 1 and add `{MEMORY}` to its limits: {_PAGE}"))
        if self._largest(frozenset(pod.name for node in self._pool for pod in node.pods if pod.has_extended_claim)):
            return Explanation(
                fact, markup(t"to share GPUs, add `{MEMORY}` to the limits of this pod and of those that hold them: {_PAGE}")
            )
        return ""

    def full(self) -> Part:
        """Suggests all memory of a GPU. It fits where a free GPU is published only as shares.

        A percentage outlasts a desktop's growth, but takes a GPU of any size. So it needs a pool in which all have one size.
        """
        devices = [device for of_node in self._pool.values() for device in of_node if "memory" in device.capacities]
        sizes = {int(device.capacities["memory"].maximum) // MIB * MIB for device in devices}
        enough = (size for size in sizes if size and self._floor_bytes is not None and size >= self._floor_bytes)
        for size in sorted(enough, reverse=True):
            if self._count(size, WHOLE_PERCENT) >= self._replicas:
                change = self._change(size)
                if _are_alike(devices, self._floor_bytes or 0):
                    change = remedies.full_share(self._pod, self._container, self._view, memory_bytes=size)
                return Explanation("if it needs a whole GPU, a full share has all memory of one", self._moved(change))
        return ""

    def _largest(self, gone: Names = NO_HOLDERS) -> int | None:
        return next((size for size in self._sizes if self._count(size, gone=gone) >= self._replicas), None)

    def _count(self, memory_bytes: int, cores_percent: int = DEFAULT_CORES_PERCENT, gone: Names = NO_HOLDERS) -> int:
        """Returns how many replicas fit. Each has a share of a different GPU of one node for each `nvidia.com/gpu`."""
        size = Size(memory_bytes, cores_percent)
        by_node = (free_shares(node, devices, gone) for node, devices in self._pool.items())
        return sum(count_fitting_pods(free, size, gpus=self._placement.resources[GPU]) for free in by_node)

    def _of(self, size: int) -> str:
        return "" if self._floor_bytes is None else f" of {size // GIB}Gi"

    def _moved(self, change: Explanation) -> Explanation:
        if not self._placement.snapshot.advertises(GPU):
            return change
        if self._replicas == 1:
            return Explanation("the pool has room for it", change.after("to move it there, "))
        return Explanation(f"the pool has room for all {self._replicas} replicas", change.after("to move them there, "))

    def _change(self, memory_bytes: int) -> Explanation:
        if self._floor_bytes is None:
            return Explanation(
                markup(t"add `{MEMORY}` to the limits of container {self._container}"),
                markup(t"the usage of its running replicas is not fully measured, so find their size first: {_MEASURING}"),
            )
        return remedies.share(self._pod, self._container, self._view, memory_bytes=memory_bytes)


def _are_alike(devices: Sequence[PoolDevice], least_bytes: int) -> bool:
    """Whether the GPUs have one size, and a request for 100 % gets at least `least_bytes` of each now."""
    return len({device.known.full_bytes for device in devices}) == 1 and all(
        device.capacities["memory"].maximum >= least_bytes and evaluate([MOSTLY_PUBLISHED], device.known) is True
        for device in devices
    )
