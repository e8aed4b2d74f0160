"""What a defect of the cluster's scheduler would do to a claim. Pure."""

from collections.abc import Collection, Iterator, Sequence
from itertools import chain

from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_kube.scheduling.claims import read_claim
from vgpu_kube.scheduling.defects import LEAK_REMEDY, PAGE, SchedulerDefect, leaks_at
from vgpu_webhook.admission import Document

_Requests = Sequence[Sequence[RequestedDevices]]
_GPUS = (Kind.SHARE, Kind.WHOLE, Kind.MIG)


def explain_crash(requests: _Requests, defects: Collection[SchedulerDefect], devices: Collection[DeviceModel]) -> Iterator[str]:
    """Errors for requests that would stop all scheduling in the cluster."""
    if SchedulerDefect.CRASHES not in defects:
        return
    # The API server keeps this field, and a request's capacity, only with the feature gate that has the defect.
    has_gate = any(device.known.fields["allowMultipleAllocations"] for device in devices)
    for asked in chain(*requests):
        if asked.kind is Kind.SHARE and asked.count != 1 and (has_gate or asked.memory or asked.cores):
            yield (
                f"{asked.who} is for several shares, which crashes the scheduler of Kubernetes 1.34; use one request "
                f"per share, or upgrade Kubernetes: {PAGE}"
            )


def explain_constraints(
    spec: Document, requests: _Requests, defects: Collection[SchedulerDefect], devices: Collection[DeviceModel]
) -> Iterator[str]:
    """Warnings for constraints that the scheduler mishandles."""
    ours = [
        [request for request in alternatives if request.asked.kind in _GPUS] for alternatives in read_claim(spec, requests, {})
    ]
    has_counters = not devices or any(device.has_counters for device in devices)
    for constraint in dict.fromkeys(constraint for request in chain(*ours) for constraint in request.constraints):
        bound = [[request.asked for request in alternatives if constraint in request.constraints] for alternatives in ours]
        is_of_several = sum(max((asked.count for asked in alternatives), default=0) for alternatives in bound) > 1
        can_reject = is_of_several and leaks_at(constraint.attribute, is_distinct=constraint.is_distinct)
        if SchedulerDefect.LEAKS_COUNTERS in defects and has_counters and can_reject:
            yield (
                f"on Kubernetes 1.36.2, the constraint on {constraint.attribute} can keep the pod Pending although GPUs are "
                f"free; {LEAK_REMEDY}, or use a selector instead: {PAGE}"
            )
        if SchedulerDefect.REPEATS_GPUS in defects and constraint.is_distinct:
            for asked in (asked for asked in chain(*bound) if asked.kind is Kind.SHARE and asked.count > 1):
                if asked.count > 2 or sum(map(bool, bound)) > 1:
                    yield (
                        f"{asked.who}: before Kubernetes 1.36, distinctAttribute can still put two shares on one "
                        f"GPU; use one request per share: {PAGE}"
                    )
