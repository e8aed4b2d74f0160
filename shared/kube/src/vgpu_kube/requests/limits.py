"""Explains why no GPU of a cluster can ever satisfy a request, and what its author may have meant. Pure.

`kubectl vgpu why` uses it for a pending pod, and the webhook when a claim is created.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from difflib import get_close_matches

from vgpu_kube.quantity import format_size
from vgpu_kube.requests.asked import CAPACITIES, Kind, RequestedDevices
from vgpu_kube.requests.denials import LargerThanAnyGpu, with_cause
from vgpu_state import driver
from vgpu_state.objects.messages import AddComponent, Message

WHOLE_PERCENT = 100
_REMEDIES = {
    driver.HOTPLUG_CLASS: AddComponent("gpu-hotplug"),
    driver.MEMORY_ONLY_CLASS: AddComponent("driver-memory-limits"),
    "gpu.nvidia.com": AddComponent("nvidia-device-classes", "use gpu-manager, or "),
    "mig.nvidia.com": AddComponent("nvidia-device-classes", "use mig-manager, or "),
}
_OF_MIG_PROFILE = "mig-manager-"  # components/extended-resource has dozens of such classes


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestCeiling:
    """The upper limits for a request: the largest memory and compute of any GPU, and the most GPUs of any node.

    `place` is where the GPU with the most memory is, such as "node-a, GPU 0". `scope` is a qualifier if not all GPUs count.
    """

    memory_bytes: int
    place: str
    cores_percent: int
    gpus_of_a_node: int
    scope: str = ""


def explain_too_large(asked: RequestedDevices, most: RequestCeiling) -> Iterator[str]:
    """Yields a message for each number that is too large for any GPU or node."""
    who = asked.who
    if asked.memory_bytes and not most.memory_bytes:
        fact = f"{who} specifies memory, but no GPU reports a memory size, as with unified memory ({most.place})"
        yield Message(fact, t"remove `memory`")
    elif (asked.memory_bytes or 0) > most.memory_bytes:
        largest = format_size(most.memory_bytes)
        fact = f"{who} needs {asked.shown_memory} of one GPU, but the largest has {largest} ({most.place})"
        yield with_cause(Message(fact, f"request at most {largest}"), LargerThanAnyGpu())
    yield from explain_cores(asked, most.cores_percent)
    if asked.count > (count := most.gpus_of_a_node) and (asked.is_distinct or asked.kind is Kind.WHOLE):
        fact = f"{who} needs {asked.count} GPUs on one node, but no node has more than {count}{most.scope}"
        yield Message(fact, f"request {'at most ' * (count > 1)}{count}" if count else "")


def explain_cores(asked: RequestedDevices, most_percent: int = WHOLE_PERCENT) -> Iterator[str]:
    """Yields a message if the request exceeds the compute of a GPU."""
    if (asked.cores_percent or 0) > most_percent:
        rule = f"cores are a percentage of one GPU, and the maximum is {most_percent}"
        yield with_cause(Message(f"{asked.who} needs {asked.cores_percent} cores", rule), LargerThanAnyGpu())


def explain_class(asked: RequestedDevices, known: Collection[str]) -> Iterator[str]:
    """Yields a message if the cluster does not have the request's device class."""
    if asked.device_class not in known:
        listed = ", ".join(sorted(name for name in known if not name.startswith(_OF_MIG_PROFILE)))
        advice = _REMEDIES.get(asked.device_class) or (listed and f"available classes: {listed}")
        yield Message(f"{asked.who} names the device class {asked.device_class}, which does not exist", advice)


def explain_capacities(asked: RequestedDevices) -> Iterator[str]:
    """Yields a message for each capacity that a share does not have."""
    if asked.kind is not Kind.SHARE:
        return
    for name in asked.unknown:
        hints = (t"did you mean `{meant}`?" for meant in get_close_matches(name, CAPACITIES, n=1, cutoff=0.5))
        yield Message(t"{asked.who} specifies `{name}`, which a GPU does not have", t"it has `cores` and `memory`", *hints)
