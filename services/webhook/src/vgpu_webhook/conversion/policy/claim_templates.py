"""Builds the ResourceClaimTemplate for a container's request. Pure.

A template's name is a digest of its content and the day. So equal pods share a template, and no pod gets one of an earlier day.

Source: resource.k8s.io/v1
"""

import hashlib
import json
from collections.abc import Iterator, Mapping, Sequence
from datetime import date
from decimal import Decimal
from typing import Any

from vgpu_kube import fields, share_size
from vgpu_kube.cel import gpu_size
from vgpu_kube.cluster.kept import DAY_LABEL
from vgpu_kube.compute_policy import CORES_OMITTED, POLICY_ANNOTATION
from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kube.requests.own_annotations import encode_own
from vgpu_kube.requests.percentages import GpuMemories, alternative_name
from vgpu_kube.requests.spreading import ONE_GPU
from vgpu_kube.requests.topology import NVLINK_GROUP
from vgpu_state import driver
from vgpu_state.claims import ComputePolicy
from vgpu_state.errors import MalformedInput
from vgpu_state.objects import backup
from vgpu_state.units import MIB
from vgpu_webhook.admission import Document
from vgpu_webhook.conversion.policy.asks import GpuRequest
from vgpu_webhook.conversion.policy.placement import Placement

_REQUEST = "vgpu"
MAX_ALTERNATIVES = 8  # the API's limit for `firstAvailable`


def claim_spec(ask: GpuRequest, placement: Placement, gpu_memories: GpuMemories) -> Document:
    """The spec of a claim for one container.

    Raises:
        MalformedInput: the container requests a percentage of the memory, and no GPU can serve that.
    """
    alternatives = list_alternatives(ask, placement, gpu_memories)[-_most_sizes(ask, placement) :]
    if ask.count == 1:
        return {"devices": {"requests": [build_request(alternatives)]}}
    constraints: list[Document] = []
    if placement.same:
        constraints.append({"requests": [_REQUEST], "matchAttribute": placement.same})
    # The scheduler takes the first alternative that fits. So they are repeated for each preference, and once without any.
    preferred = _preferred(ask, placement)
    for rank, attribute in enumerate(preferred):
        near = [f"{_REQUEST}/{alternative_name(rank * len(alternatives) + i)}" for i in range(len(alternatives))]
        constraints.append({"requests": near, "matchAttribute": attribute})
    # This must come last, or older schedulers can allocate one GPU twice: see `vgpu_kube.requests.topology.with_preferences`.
    if not placement.is_mig:  # MIG devices are distinct anyway, and those that are created on demand all have an empty UUID
        constraints.append({"requests": [_REQUEST], "distinctAttribute": f"{driver.NAME}/uuid"})
    return {"devices": {"requests": [build_request(alternatives * (len(preferred) + 1))], "constraints": constraints}}


def explain_sizes(ask: GpuRequest, placement: Placement, gpu_memories: GpuMemories) -> Iterator[str]:
    """A warning if `claim_spec` has no room for an alternative for each size of GPU."""
    if len(list_alternatives(ask, placement, gpu_memories)) > (most := _most_sizes(ask, placement)):
        yield f"a memory percentage can use only the {most} largest GPU sizes of this cluster; request an amount instead"


def claim_template(  # noqa: PLR0913 - all but two are keywords
    spec: Document,
    policy: ComputePolicy,
    *,
    namespace: str,
    day: date,
    omits_cores: bool,
    max_memory_bytes: int | None,
) -> Document:
    """The template of claims with this spec and compute policy. `omits_cores`: their container has set no cores."""
    annotations = {f"{driver.NAME}{POLICY_ANNOTATION}": str(policy), **({CORES_OMITTED: "true"} if omits_cores else {})}
    if max_memory_bytes:
        annotations[MAX_MEMORY] = _quantity(max_memory_bytes)
    return _template(spec, annotations, namespace=namespace, day=day)


def joined_template(templates: Mapping[str, Document], *, requires_one_gpu: bool, namespace: str, day: date) -> Document:
    """Returns one template with the single request of each of these, which gets the name of its key."""
    requests = [{**template["spec"]["spec"]["devices"]["requests"][0], "name": name} for name, template in templates.items()]
    spec = {"devices": {"requests": requests, **({"constraints": [ONE_GPU]} if requires_one_gpu else {})}}
    annotations = encode_own({name: fields.annotations(template["spec"]) for name, template in templates.items()})
    return _template(spec, annotations, namespace=namespace, day=day)


def _template(spec: Document, annotations: Document, *, namespace: str, day: date) -> Document:
    content = {"metadata": {"annotations": annotations}, "spec": spec}
    digest = hashlib.sha256(json.dumps([str(day), content], sort_keys=True).encode()).hexdigest()
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaimTemplate",
        # A quota would deny a restored template. The webhook creates it again for a restored pod, and for that cluster's GPUs.
        "metadata": {"name": f"vgpu-{digest[:16]}", "namespace": namespace, "labels": {DAY_LABEL: str(day), **backup.EXCLUDED}},
        # The label is not in the digest, so that all releases choose the same name.
        "spec": {"metadata": {"annotations": annotations, "labels": {**backup.EXCLUDED}}, "spec": spec},
    }


def _most_sizes(ask: GpuRequest, placement: Placement) -> int:
    return MAX_ALTERNATIVES // (len(_preferred(ask, placement)) + 1)


def _preferred(ask: GpuRequest, placement: Placement) -> tuple[str, ...]:
    """The attributes in which the GPUs should be equal, best first."""
    if ask.count == 1 or placement.same or not placement.preferably_same:
        return ()
    return (NVLINK_GROUP, placement.preferably_same) if placement.prefers_nvlink else (placement.preferably_same,)


def build_request(wishes: Sequence[Document]) -> Document:
    if len(wishes) == 1:
        return {"name": _REQUEST, "exactly": wishes[0]}
    return {
        "name": _REQUEST,
        "firstAvailable": [{"name": alternative_name(i), **alternative} for i, alternative in enumerate(wishes)],
    }


def list_alternatives(ask: GpuRequest, placement: Placement, gpu_memories: GpuMemories) -> list[Document]:
    """The request, or its alternatives: a percentage of the memory is another amount on each size of GPU.

    100 percent names no amount, so it gets what its GPU publishes when it is allocated.
    """
    if ask.memory_percent is None or (ask.has_all_memory and placement.is_mig):
        return [_alternative(ask, placement, ask.memory_bytes, ())]
    if ask.has_all_memory:
        return [_alternative(ask, placement, None, (gpu_size.MOSTLY_PUBLISHED,))]
    if placement.is_mig:
        raise MalformedInput("no MIG device has a percentage of its memory; specify the amount in MiB, as nvidia.com/gpumem")
    amounts = _plan_amounts(ask, gpu_memories)
    return [_alternative(ask, placement, amount, (gpu_size.size_selector(size),)) for size, amount in amounts.items()]


def _plan_amounts(ask: GpuRequest, gpu_memories: GpuMemories) -> dict[int, int]:
    """Returns the bytes of a percentage by the full size of each GPU on which it is a valid share, smallest first."""
    if not gpu_memories:
        raise MalformedInput(
            "a percentage of GPU memory has no size, because no node publishes shares; request an amount instead, or check the "
            "nodes and their deviceKind: docs/operate/node-pools.md"
        )
    amounts = {size: ask.bytes_on(base_bytes) // MIB * MIB for size, base_bytes in sorted(gpu_memories.items())}
    if (most_bytes := max(amounts.values())) < share_size.MIN_MEMORY_BYTES:
        raise MalformedInput(
            f"{ask.memory_percent} % of the largest GPU is {_quantity(most_bytes)}, but the minimum for a GPU share is "
            f"{_quantity(share_size.MIN_MEMORY_BYTES)}; request more"
        )
    fitting = {size: amount for size, amount in amounts.items() if share_size.MIN_MEMORY_BYTES <= amount <= size}
    if not fitting:
        raise MalformedInput(f"no GPU that this cluster shares has {_quantity(most_bytes)} of memory; request less")
    if maximum := ask.max_memory_bytes:
        who = f"{ask.memory_percent} % of a GPU"
        share_size.check_maximum(Decimal(maximum), share=Decimal(min(fitting.values())), who=who, field=MAX_MEMORY)
    return {size: amount for size, amount in fitting.items() if amount <= (maximum or amount)}


def _alternative(ask: GpuRequest, placement: Placement, memory_bytes: int | None, of_size: tuple[str, ...]) -> Document:
    """Returns a request, or one alternative of it. For a MIG device, which is not shared, the memory is only a minimum."""
    capacities = {} if placement.is_mig else {"cores": str(ask.reserved_percent)}
    if memory_bytes:
        capacities["memory"] = _quantity(memory_bytes)
    alternative: dict[str, Any] = {
        "deviceClassName": "mig-manager" if placement.is_mig else "vgpu-manager",
        "allocationMode": "ExactCount",
        "count": ask.count,
        "selectors": [{"cel": {"expression": selector}} for selector in (*of_size, *placement.selectors)],
    }
    return alternative | ({"capacity": {"requests": capacities}} if capacities else {})


def _quantity(amount_bytes: int) -> str:
    return f"{amount_bytes // MIB}Mi"
