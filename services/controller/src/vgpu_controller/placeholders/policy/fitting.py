"""Asks the shared allocator whether a pod's claims fit on a node's GPUs, and says why they do not. Pure."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import lru_cache

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.quantity import format_size
from vgpu_kube.requests import exhaustion
from vgpu_kube.requests.asked import Kind
from vgpu_kube.scheduling.allocator import Undecided, allocate_uses
from vgpu_kube.scheduling.claims import Claim, DeviceUse, Request
from vgpu_kube.scheduling.devices import PoolDevice, read_devices
from vgpu_state import driver

Devices = tuple[PoolDevice, ...]

_KIND_WORDS = {Kind.SHARE: "shares", Kind.WHOLE: "whole GPUs"}


class PodClaims:
    """What a pod requests of our GPUs. It remembers its verdicts, so equal pods should share one."""

    def __init__(self, claims: Iterable[Claim]) -> None:
        self._claims = list(claims)
        self._misfits: dict[Devices, str | None] = {}

    def allocate(self, devices: Sequence[PoolDevice], uses: Iterable[DeviceUse]) -> list[DeviceUse] | None:
        """Returns what the pod would consume beside `uses`, or None if it does not fit.

        Raises:
            Undecided: the scheduler's result cannot be predicted.
        """
        if (allocated := allocate_uses(self._claims, devices, uses)) is not None:
            return allocated
        requests = (request for claim in self._claims for alternatives in claim for request in alternatives)
        for request in requests:
            if reason := request.unknown_reason(devices):
                raise Undecided(reason)
        return None

    def explain_misfit(self, devices: Devices) -> str | None:
        """Returns why the pod does not fit on these idle devices, or None if it may."""
        if devices not in self._misfits:
            self._misfits[devices] = None if self._may_fit(devices) else self._find_cause(devices)
        return self._misfits[devices]

    def _may_fit(self, devices: Devices) -> bool:
        try:
            return self.allocate(devices, ()) is not None
        except Undecided:
            return True

    def _find_cause(self, devices: Devices) -> str:
        """Returns the first request that fails alone, or else the constraints, or else the sum of the requests."""
        requests = [alternatives for claim in self._claims for alternatives in claim]
        for alternatives in requests:
            causes = [_explain_request(request, devices) for request in alternatives]
            if all(causes):
                return str(causes[-1])
        # A whole GPU publishes more memory than its shares can have, because that includes the driver's reserve.
        selected = [device for alternatives in requests for request in alternatives for device in request.select(devices)]
        gpus = f"{_count_gpus(devices)} of {_describe_size(selected)}"
        free = [[replace(request, constraints=()) for request in alternatives] for alternatives in requests]
        constraints = {constraint for alternatives in requests for request in alternatives for constraint in request.constraints}
        if constraints and PodClaims([alternatives] for alternatives in free).explain_misfit(devices) is None:
            names = {f"{'distinct' if rule.is_distinct else 'match'}Attribute {rule.attribute}" for rule in constraints}
            return f"with {' and '.join(sorted(names))}, its requests do not fit on {gpus}"
        return f"its requests together do not fit on {gpus}"


@lru_cache(maxsize=64)
def describe_idle(slices: tuple[str, ...]) -> str | None:
    """Returns the GPUs that any new node like this one would publish, as JSON. None while its pool is incomplete.

    `slices` are the texts that `keep_slice` has made. Taints are dropped and UUIDs replaced, because no other node has them.
    """
    specs = [json.loads(text)["spec"] for text in slices]
    newest = max((spec["pool"].get("generation", 0) for spec in specs), default=0)
    specs = [spec for spec in specs if spec["pool"].get("generation", 0) == newest]
    if not specs or len(specs) != specs[0]["pool"]["resourceSliceCount"]:
        return None
    devices = sorted((device for spec in specs for device in spec["devices"]), key=lambda device: device["name"])
    counters = sorted((entry for spec in specs for entry in spec.get("sharedCounters") or ()), key=lambda entry: entry["name"])
    return json.dumps({"devices": list(map(_as_new, devices)), "sharedCounters": counters}, sort_keys=True)


@lru_cache(maxsize=256)  # so that equal nodes share their devices, and with them the verdicts
def read_idle(text: str) -> Devices:
    """Returns the devices in a text of `describe_idle`."""
    spec = {**json.loads(text), "driver": driver.NAME, "pool": {"name": "new", "resourceSliceCount": 1}}
    return tuple(read_devices([{"spec": spec}]).get("", ()))


def gpu_of(device: PoolDevice) -> object:
    """Returns what identifies the device's GPU, which can be published both for shares and whole."""
    return device.known.attribute("uuid")


def _as_new(device: Document) -> Document:
    uuid = {"string": f"new-gpu-{device['name'].split('-')[1]}"}
    kept = {name: value for name, value in exhaustion.restored(device).items() if name != "taints"}
    return {**kept, "attributes": {**fields.mapping(device, "attributes"), "uuid": uuid}}


def _explain_request(request: Request, devices: Devices) -> str | None:
    """Returns why too few of the devices can serve the request, even without any other request."""
    asked = request.asked
    selected = request.select(devices)
    usable = [device for device in selected if request.consumption(device) is not None]
    if len(usable) >= max(asked.count, 1):
        return None
    if usable:
        return f"{asked.who} needs {asked.count} GPUs, but such a node has {len(usable)} that can serve it"
    if selected:
        wanted = ", ".join(
            f"{name}: {asked.shown_memory if name == 'memory' else amount}" for name, amount in request.capacity.items()
        )
        return f"{asked.who} needs {wanted}, but a GPU there has {_describe_size(selected)}"
    if asked.kind in _KIND_WORDS and all(device.known.attribute("type") != asked.kind for device in devices):
        return f"such a node publishes no {_KIND_WORDS[asked.kind]}"
    models = " or ".join(sorted({str(device.known.attribute("productName")) for device in devices}))
    return f"the selectors of {asked.who} match no {models}"


def _count_gpus(devices: Devices) -> str:
    count = len(set(map(gpu_of, devices)))
    return "1 GPU" if count == 1 else f"{count} GPUs"


def _describe_size(devices: Sequence[PoolDevice]) -> str:
    """Returns the largest capacities of the devices, such as "81079Mi and 100 cores"."""
    memory, cores = (
        max((int(device.capacities[name].total) for device in devices if name in device.capacities), default=0)
        for name in ("memory", "cores")
    )
    return f"{format_size(memory)} and {cores} cores" if cores else format_size(memory)
