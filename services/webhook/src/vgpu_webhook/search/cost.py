"""How many devices the scheduler may check for a pod on one node before it gives up, whichever are in use. Pure.

The scheduler searches depth first. It checks each candidate of a request once for each combination of the earlier requests'
candidates. Two things make the combinations fewer:

* A constraint that keeps requests on one GPU.
* The scheduler backtracks only if the remaining requests fail. If these fit wherever the current request fits, few of its
  candidates can be free then.

benchmarks/mig_search.py compares the count with the scheduler's CPU time.

Source: k8s.io/dynamic-resource-allocation v0.36.2 and v0.37.2, structured/internal: `allocateOne`.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Sequence
from functools import lru_cache

from vgpu_kube.requests.asked import Kind
from vgpu_kube.requests.hardware import DeviceModel, Node
from vgpu_webhook.search.steps import Binding, Option, Step, candidates, certain_candidates, selected

# A check is the test of a selected device's capacity and counters. Each pass also skips the other devices, which is faster.
_SKIPS_PER_CHECK = 16
_CHECKS_PER_SELECTOR = 2  # the scheduler evaluates each selector once for each device


def count_checks(steps: Sequence[Step], node: Node, *, limit: int) -> int:
    """Returns an upper bound of the scheduler's checks. It stops counting above the limit."""
    checks, combinations, placed = 0, 1, set[Binding]()
    for index, step in enumerate(steps):
        same_gpu, choices = _same_gpu(step), 0
        for option in step.options:
            checks += len(node) * len(option.selectors) * _CHECKS_PER_SELECTOR
            if checks > limit:
                return checks
            devices = candidates(option, node)
            ways = _ways(option, steps[index + 1 :], node, is_per_gpu=bool(same_gpu))
            gpus = len({device.number for device in devices}) if devices and same_gpu and placed.isdisjoint(same_gpu) else 1
            # Within a request, a pass resumes behind the previous device. Over all GPUs, that is half of the node.
            passes = 1 + gpus * sum(ways[1:-1]) // (2 if same_gpu else 1)
            checks += combinations * passes * (len(selected(option, node)) + len(node) // _SKIPS_PER_CHECK + 1)
            choices += gpus * ways[-1]
        combinations *= choices
        placed |= same_gpu
    return checks


def _same_gpu(step: Step) -> frozenset[Binding]:
    """The constraints that keep the request on one GPU, whichever option it gets."""
    return frozenset(
        binding for binding in frozenset.intersection(*(option.bindings for option in step.options)) if binding.is_same_gpu
    )


def _ways(option: Option, later: Sequence[Step], node: Node, *, is_per_gpu: bool) -> list[int]:
    """In how many ways a failing search can choose 0 to `count` of the option's candidates, on one GPU or on the node."""
    devices = candidates(option, node)
    idle = max(Counter(device.number for device in devices).values(), default=0) if is_per_gpu else len(devices)
    if option.is_foreign and not devices:  # we do not know other drivers' devices, so assume one for each GPU
        idle = max(len({device.number for device in node}), option.count)
    ways = [math.comb(idle, taken) for taken in range(option.count + 1)]
    # Any other constraint can make the search fail beside any number of free candidates.
    needed = _needed(option, later, node) if len(option.bindings) == is_per_gpu else None
    if needed is None:
        return ways
    # If no N ranges of memory slices are disjoint, then N - 1 memory slices intersect them all.
    return [min(bound, math.comb(needed - 1, taken) * _overlap(devices) ** taken) for taken, bound in enumerate(ways)]


def _needed(option: Option, later: Sequence[Step], node: Node) -> int | None:
    """How many free candidates without overlap guarantee that the rest of the search succeeds. None if no number does."""
    devices = candidates(option, node)
    if not (devices and option.count and all(map(_is_mig, devices))) or option.has_admin_access or option.is_foreign:
        return None
    needed = option.count
    for step in later:
        count = next((later_option.count for later_option in step.options if _fits_wherever(later_option, option, node)), None)
        if count is None:
            return None
        needed += count
    return needed


def _is_mig(device: DeviceModel) -> bool:
    return device.kind is Kind.MIG


def _fits_wherever(other: Option, option: Option, node: Node) -> bool:
    """Whether each free candidate of `option` proves that `other` can get a device."""
    is_comparable = other.bindings <= option.bindings and option.tolerations in ("", other.tolerations)
    return bool(other.count) and is_comparable and _contain(candidates(option, node), certain_candidates(other, node))


@lru_cache(maxsize=1024)
def _contain(devices: frozenset[DeviceModel], parts: frozenset[DeviceModel]) -> bool:
    """Whether each device has all the counters of one of the parts."""
    shapes = defaultdict[int, list[frozenset[str]]](list)
    for device in parts:
        if _is_mig(device) and device.counters:
            shapes[device.number].append(device.counters)
    return all(any(part <= device.counters for part in shapes[device.number]) for device in devices)


@lru_cache(maxsize=1024)
def _overlap(devices: frozenset[DeviceModel]) -> int:
    """The most devices that need one counter."""
    return max(Counter((device.number, counter) for device in devices for counter in device.counters).values(), default=1)
