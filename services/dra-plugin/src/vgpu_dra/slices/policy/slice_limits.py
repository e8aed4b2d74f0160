"""Withholds the devices that Kubernetes would not accept. Pure.

One such device would make all the node's devices unavailable: the API server rejects its whole slice, which leaves the pool
incomplete, or the scheduler treats the whole pool as invalid.

Source: kubernetes pkg/apis/resource/validation/validation.go; k8s.io/dynamic-resource-allocation, structured/internal, pools.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from vgpu_dra.slices.policy.slice_documents import Document

MAX_ENTRIES = 32  # the attributes and capacities of one device
MAX_COUNTERS = 32  # of one counter set


@dataclass(frozen=True, slots=True, kw_only=True)
class ValidatedDevices:
    """What may be published, in the same groups and order, and a sentence for each device that may not."""

    gpus: tuple[tuple[Document, ...], ...]
    counter_sets: tuple[Document, ...]
    withheld: tuple[str, ...]


def validate_devices(gpus: Sequence[Sequence[Document]], counter_sets: Sequence[Document]) -> ValidatedDevices:
    """Splits the devices into publishable and withheld ones.

    Devices or counter sets with duplicate names are all withheld, because an allocation would be ambiguous.
    """
    set_names = Counter(counter_set["name"] for counter_set in counter_sets)
    counters = {
        counter_set["name"]: counter_set["counters"] for counter_set in counter_sets if set_names[counter_set["name"]] == 1
    }
    devices = [device for group in gpus for device in group]
    names = Counter(device["name"] for device in devices)
    reasons = {device["name"]: reason for device in devices if (reason := _broken_rule(device, names, counters))}
    return ValidatedDevices(
        gpus=tuple(tuple(device for device in group if device["name"] not in reasons) for group in gpus),
        counter_sets=tuple(counter_set for counter_set in counter_sets if counter_set["name"] in counters),
        withheld=tuple(f"device {name}: {reason}; see docs/reference/device-attributes.md" for name, reason in reasons.items()),
    )


def _broken_rule(device: Document, names: Mapping[str, int], counters: Mapping[str, Collection[str]]) -> str | None:
    if names[device["name"]] > 1:
        return "another device of this node has the same name"
    entries = len(device.get("attributes", ())) + len(device.get("capacity", ()))
    if entries > MAX_ENTRIES:
        return f"it has {entries} attributes and capacities, but Kubernetes allows {MAX_ENTRIES}"
    for cost in device.get("consumesCounters", ()):
        if missing := [name for name in cost["counters"] if name not in counters.get(cost["counterSet"], ())]:
            return f"it consumes the counter {missing[0]} of {cost['counterSet']}, which cannot be published"
    return None
