"""Decides which requests are within the search limit, and finds a form of the others that is. Pure."""

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from itertools import combinations, groupby

from vgpu_kube.requests.hardware import Node
from vgpu_kube.requests.placements import profile_of, rank
from vgpu_kube.scheduling.claims import Constraint
from vgpu_state import driver
from vgpu_webhook.search.cost import count_checks
from vgpu_webhook.search.steps import PARENT_UUID, Binding, Step, placements

LIMIT = 60_000
"""The checks on a node with up to 8 GPUs. NVIDIA's quickstart claim for four MIG devices needs most of them."""

_MOST_OPTIONS = 16

_Steps = tuple[Step, ...]
_Remedy = Callable[[_Steps, Node], tuple[_Steps, str]]
"""Returns the changed requests, and the advice that describes the change."""


@lru_cache(maxsize=256)
def is_admitted(steps: _Steps, nodes: frozenset[Node]) -> bool:
    return all(count_checks(steps, node, limit=_limit(node)) <= _limit(node) for node in nodes)


def advise(steps: _Steps, nodes: frozenset[Node]) -> str:
    """The fewest changes after which the requests are admitted. Those that keep their meaning come first."""
    node = max(nodes, key=lambda devices: (len(devices), sorted(map(profile_of, devices))))
    remedies: tuple[_Remedy, ...] = (_one_profile, _largest_first, _with_counts, _on_one_gpu)
    choices = [subset for count in range(1, len(remedies) + 1) for subset in combinations(remedies, count)]
    # Extended resources have neither names nor constraints. Each attempt takes time, and blocks all other reviews.
    can_change = all(step.request for step in steps) and sum(len(step.options) for step in steps) <= _MOST_OPTIONS
    if can_change:
        for chosen in sorted(choices, key=lambda subset: (_one_profile in subset, _on_one_gpu in subset)):
            changed, advice = steps, []
            for remedy in chosen:
                before = changed
                changed, words = remedy(before, node)
                if changed != before:
                    advice.append(words)
            if is_admitted(changed, nodes):
                return ", or ".join(filter(None, (", and ".join(advice), _fewer(steps, nodes))))
    return _fewer(steps, nodes) or "request fewer devices or alternatives per pod, and list the largest profile first"


def _limit(node: Node) -> int:
    """Returns the limit for a node. It grows with the number of GPUs, so that the forms that work on 8 also work on more."""
    return LIMIT * max(len({device.number for device in node}), 8) ** 2 // 64


def _one_profile(steps: _Steps, node: Node) -> tuple[_Steps, str]:
    changed, advice = [], []
    for step in steps:
        profiles = sorted({(rank(device), profile_of(device)) for device in placements(step, node)})
        if len(step.options) > 1 or len(profiles) < 2:
            changed.append(step)
            continue
        selector = f"device.attributes['{driver.NAME}'].profile == '{profiles[0][1]}'"
        changed.append(replace(step, options=(replace(step.options[0], selectors=(*step.options[0].selectors, selector)),)))
        advice.append(selector)
    return tuple(changed), f"select one profile in each request, such as {advice[0]}" if advice else ""


def _largest_first(steps: _Steps, node: Node) -> tuple[_Steps, str]:
    """Sorts the requests by size, largest first. Those for other devices come first, and those of a claim stay together."""

    def order(step: Step) -> tuple[bool, int, int]:
        # Of two profiles with equal memory, the one with fewer placements is harder to fit.
        devices = placements(step, node)
        return bool(devices), -min((device.memory_bytes for device in devices), default=0), len(devices)

    claims = [sorted(group, key=order) for _, group in groupby(steps, key=lambda step: step.claim)]
    claims.sort(key=lambda group: order(group[0]))
    changed = tuple(step for group in claims for step in group)
    if len(claims) == 1:
        return changed, f"list the requests in the order {', '.join(step.request for step in changed)}"
    listed = ", ".join(f"{group[0].claim} ({', '.join(step.request for step in group)})" for group in claims)
    return changed, f"list the pod's claims and their requests in the order {listed}"


def _with_counts(steps: _Steps, _node: Node) -> tuple[_Steps, str]:
    changed, advice = list[Step](), []
    for _, equal in groupby(steps, key=lambda step: (step.claim, [replace(option, count=1) for option in step.options])):
        group = list(equal)
        if len(group) == 1 or len(group[0].options) > 1 or not all(step.options[0].count for step in group):
            changed += group
            continue
        count = sum(step.options[0].count for step in group)
        changed.append(replace(group[0], options=(replace(group[0].options[0], count=count),)))
        advice.append(f"replace the requests {', '.join(step.request for step in group)} with one that has count: {count}")
    return tuple(changed), ", and ".join(advice)


def _on_one_gpu(steps: _Steps, node: Node) -> tuple[_Steps, str]:
    """Adds a constraint to one GPU, unless the MIG devices have a constraint, are in several claims, or need more than a GPU."""
    ours = {step: devices for step in steps if (devices := placements(step, node))}
    needed = sum(step.options[0].count * min(len(device.counters) for device in devices) for step, devices in ours.items())
    available = len({counter for devices in ours.values() for device in devices for counter in device.counters})
    is_constrained = any(option.bindings for step in ours for option in step.options)
    if is_constrained or len({step.claim for step in ours}) != 1 or needed > available:
        return steps, ""
    bindings = frozenset((Binding(claim=next(iter(ours)).claim, constraint=Constraint(-1, PARENT_UUID, is_distinct=False)),))
    bound = {step: replace(step, options=tuple(replace(option, bindings=bindings) for option in step.options)) for step in ours}
    which = "" if len(ours) == len(steps) else f" for the requests {', '.join(step.request for step in ours)}"
    return tuple(bound.get(step, step) for step in steps), f"add the constraint matchAttribute: {PARENT_UUID}{which}"


def _fewer(steps: _Steps, nodes: frozenset[Node]) -> str:
    """The advice to lower the count of a pod's only request. Empty if it has several."""
    first, *others = (option for step in steps for option in step.options)
    if others:
        return ""
    for count in range(first.count - 1, 0, -1):
        if is_admitted((replace(steps[0], options=(replace(first, count=count),)),), nodes):
            return f"request at most {count} such devices per pod"
    return ""
