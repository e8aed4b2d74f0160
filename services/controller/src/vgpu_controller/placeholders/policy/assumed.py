"""Models the GPUs of a node that does not exist yet, of which only the size is known, for the shared allocator. Pure.

Whatever else a claim requires of them, such as a model or a NUMA node, counts as met.
"""

import json
from collections.abc import Iterator
from dataclasses import replace
from decimal import Decimal
from functools import lru_cache

from vgpu_controller.placeholders.policy.demand import Need
from vgpu_controller.placeholders.policy.fitting import Devices, PodClaims, read_idle
from vgpu_kube.budgets import Amount
from vgpu_kube.cel.matching import class_selector
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind
from vgpu_kube.requests.limits import WHOLE_PERCENT
from vgpu_kube.scheduling.claims import Constraint, Request
from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_state import driver
from vgpu_state.units import MIB


@lru_cache(maxsize=64)
def assume_gpus(gpu: Amount, count: int) -> Devices:
    """Returns the devices of an idle node with such GPUs, which it publishes both for shares and whole."""
    devices = [device for number in range(count) for device in _publish(gpu, number)]
    counters = [{"name": str(number), "counters": {"gpu": {"value": "1"}}} for number in range(count)]
    return read_idle(json.dumps({"devices": devices, "sharedCounters": counters}))


@lru_cache(maxsize=1024)
def assume_claims(needs: tuple[Need, ...]) -> PodClaims:
    """Returns the needs as the allocator should see them on assumed GPUs. The last alternative comes first."""
    rules = sorted({rule for need in needs for option in need.options for rule in option.distinct | option.same})
    return PodClaims([[[_as_request(option, rules) for option in need.options] for need in needs]])


def count_most_gpus(needs: tuple[Need, ...]) -> int:
    """Returns the most GPUs that the needs can take: one for each requested device, so two for two shares."""
    return sum(max(option.asked.count or 1 for option in need.options) for need in needs)


def _publish(gpu: Amount, number: int) -> Iterator[Document]:
    memory, cores = str(gpu.memory_bytes), str(gpu.cores_percent)
    of_share = {
        "memory": {"value": memory, "requestPolicy": {"validRange": {"min": str(MIN_MEMORY_BYTES), "step": str(MIB)}}},
        "cores": {"value": cores, "requestPolicy": {"default": str(min(gpu.cores_percent, WHOLE_PERCENT))}},
    }
    for kind, capacity in ((Kind.SHARE, of_share), (Kind.WHOLE, {"memory": {"value": memory}})):
        yield {
            "name": f"{kind}-{number}",
            "allowMultipleAllocations": kind is Kind.SHARE,
            "attributes": {"type": {"string": kind}, "uuid": {"string": str(number)}},
            "capacity": capacity,
            "consumesCounters": [{"counterSet": str(number), "counters": {"gpu": {"value": "1"}}}],
        }


def _as_request(need: Need, rules: list[tuple[int, int]]) -> Request:
    asked = need.asked
    amounts = {"memory": asked.memory_bytes, "cores": asked.cores_percent}
    return Request(
        asked=replace(asked, count=asked.count or 1),
        selectors=(class_selector(asked.kind),),
        capacity={name: Decimal(amount) for name, amount in amounts.items() if amount is not None},
        tolerations=(),
        constraints=tuple(
            Constraint(rules.index(rule), f"{driver.NAME}/uuid", rule in need.distinct) for rule in need.distinct | need.same
        ),
        unsupported=(),
    )
