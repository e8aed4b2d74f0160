"""Warns about a request that reserves more than the capacity that it names. Claims, pods and workloads use this. Pure."""

from collections.abc import Iterator

from vgpu_kube.pods import short_form
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.limits import WHOLE_PERCENT

_INDIVISIBLE = {Kind.WHOLE: "GPU", Kind.MIG: "MIG device"}


def explain_oversized(asked: RequestedDevices, *, has_dynamic_mig: bool) -> Iterator[str]:
    """At most one warning. A request without capacities evidently means a whole device, and admin access reserves nothing.

    With dynamic MIG, `memory` is how a request chooses the size of its instance.
    """
    has_memory, cores = asked.memory is not None, asked.cores_percent
    if asked.has_admin_access or not (has_memory or cores is not None or asked.unknown):
        return
    who = f"request {asked.request}"
    if asked.kind is Kind.MIG and cores is not None:
        yield f"{who} will never be allocated: a MIG device has no capacity cores; select its attribute profile instead"
    elif asked.kind is Kind.WHOLE or (asked.kind is Kind.MIG and not has_dynamic_mig):
        yield (
            f"{who} takes a whole {_INDIVISIBLE[asked.kind]}: in the device class {asked.device_class}, a capacity is only a "
            "minimum size; for a share use the class vgpu-manager, for a minimum size a selector"
        )
    elif asked.kind is Kind.SHARE and has_memory and cores is None:
        yield (
            f"{who} sets memory but not cores, so it reserves 100 % of a GPU's compute; to leave room for others, set cores, or "
            f"replace the claim with {short_form.MEMORY} in the container's limits"
        )
    elif asked.kind is Kind.SHARE and not has_memory and cores is not None and cores < WHOLE_PERCENT:
        yield f"{who} sets cores but not memory, so it reserves all of a GPU's memory; set memory to leave room for others"
