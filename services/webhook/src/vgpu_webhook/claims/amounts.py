"""Finds the amounts in a request that are invalid whatever GPUs the cluster has. Pure.

`deploy/kustomize/base/requests.yaml` has the same rules for the device classes that we install, and needs no webhook.
"""

from collections.abc import Iterable, Iterator

from vgpu_kube import fields, share_size
from vgpu_kube.documents import Document
from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kube.quantity import parse_exactly, parse_quantity
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.limits import explain_capacities, explain_cores
from vgpu_kube.scheduling.defects import Release
from vgpu_state.errors import MalformedInput

_PREFIXES_SINCE = (1, 38, 0)


def explain_amounts(asked: RequestedDevices) -> Iterator[str]:
    """Yields an error for each invalid amount of a request without admin access."""
    who = asked.who
    if asked.kind is Kind.WHOLE:
        for name in (*asked.unknown, *(("cores",) if asked.cores is not None else ())):
            yield f"{who}: a whole GPU has no capacity {name}; for a part of a GPU use the device class vgpu-manager"
    elif asked.kind is Kind.ADMIN and not asked.has_admin_access:
        yield (
            f"{who}: the device class {asked.device_class} gives access to all GPUs of a node; set adminAccess: true, which "
            "requires the label resource.kubernetes.io/admin-access=true on the namespace, or use another device class"
        )
    elif asked.kind is Kind.SHARE:
        yield from explain_capacities(asked)
        yield from _explain_size(asked, who)
        yield from explain_cores(asked)


def explain_maximum(claim: Document, requests: Iterable[RequestedDevices]) -> Iterator[str]:
    """Yields an error if the claim's maximum is no size, or is below one of its shares."""
    text = fields.annotations(claim).get(MAX_MEMORY)
    if text is None:
        return
    field = f"annotation {MAX_MEMORY}"
    try:
        parse_quantity(text, field=field)
        for asked in requests:
            if asked.kind is Kind.SHARE and asked.memory is not None:
                share_size.check_maximum(parse_exactly(text, field=field), share=asked.memory, who=asked.who, field=field)
    except MalformedInput as exc:
        yield str(exc)


def explain_prefixes(asked: RequestedDevices, release: Release | None) -> Iterator[str]:
    """Yields an error for each capacity with the driver's prefix that this release of the scheduler never allocates."""
    for name in asked.spellings:
        if (short := name.removeprefix(fields.CAPACITY_PREFIX)) == name:
            continue
        if short in asked.spellings:
            yield f"{asked.who} has the capacity {short} twice; remove `{name}`"
        elif release is None or release < _PREFIXES_SINCE:
            yield f"{asked.who}: write `{short}` instead of `{name}`, which needs Kubernetes 1.38"


def _explain_size(asked: RequestedDevices, who: str) -> Iterator[str]:
    for amount, check in ((asked.memory, share_size.check_memory), (asked.cores, share_size.check_cores)):
        try:
            if amount is not None:
                check(amount, who=who)
        except MalformedInput as exc:
            yield str(exc)
    if asked.cores is not None and asked.cores > 1 and asked.cores % 1:
        meaning = "it is the percentage of the compute of a GPU, a whole number from 1 to 100"
        yield f"{who}: cores is {asked.cores.normalize():f}; {meaning}"
