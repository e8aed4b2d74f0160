"""What Kubernetes' documents say of GPUs, page by page. Pure.

In a large cluster several processes read the pages. So what is read are tuples: they pass quickly from one process to another.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

from vgpu_kube.documents import JsonObject
from vgpu_kube.extension import parse_target
from vgpu_kube.mig import is_placement
from vgpu_kubectl.model.amounts import quantity as quantity
from vgpu_kubectl.model.objects import mig, plugin_resources
from vgpu_kubectl.model.objects.dynamic_mig import PublishedMig
from vgpu_kubectl.transport.text import Object, parse_items, split_items
from vgpu_state import driver
from vgpu_state.errors import MalformedInput
from vgpu_state.objects.refs import PodRef

Place = tuple[str, int]  # the node and number of a GPU
NodeResources = dict[str, dict[str, plugin_resources.Advertised]]  # by node and resource

CLASSIC = "nvidia.com/gpu"
_DEVICE = re.compile(r"(vgpu|gpu)-(\d+)(-mig-.*)?\Z", re.ASCII)
_MIG = "-mig-"
ALL_GPUS = -1  # the number in the Place of the device `admin`
_PARSED = b'"taints":', _MIG.encode(), b"\\"  # a page with one of these has more to tell than `_plain_gpus` looks for
_RESOURCE_KEY = re.compile(f'"{plugin_resources.NAME.pattern}"'.encode())
_RETIRED = (driver.RETIRED_KIND_TAINT, driver.MIG_RETIRED_TAINT)
_STATUS = '"status":'
_parse_begin = json.JSONDecoder().raw_decode


class Offered(NamedTuple):
    """What devices say of their GPU. `mig_bytes` has its MIG devices with their memory, `mig_percent` with their compute.

    `whole_bytes` is the physical memory if the whole GPU is published. `memory_ratio` scales that of shares, in percent.
    `is_whole_only` means that the GPU has no shares, or only retired ones. `migs` describes the devices in `mig_bytes`.
    """

    uuid: str
    model: str
    memory_bytes: int
    cores_percent: int
    mig_bytes: tuple[tuple[str, int], ...] = ()
    taints: tuple[str, ...] = ()
    mig_percent: tuple[tuple[str, int], ...] = ()
    whole_bytes: int = 0
    is_whole_only: bool = False
    memory_ratio: int = 100
    migs: tuple[PublishedMig, ...] = ()

    def joined(self, other: Offered) -> Offered:
        """This GPU with what further devices say."""
        taints = tuple(sorted({*self.taints, *other.taints}))
        return self._replace(
            mig_bytes=self.mig_bytes + other.mig_bytes,
            mig_percent=self.mig_percent + other.mig_percent,
            migs=self.migs + other.migs,
            whole_bytes=self.whole_bytes or other.whole_bytes,
            is_whole_only=self.is_whole_only and other.is_whole_only,
            taints=taints,
        )


class Given(NamedTuple):
    """What a claim has of a GPU by one device. An amount is 0 if it has all of the device.

    An extension's pod is its target, and `companions` are the pods that hold it. `uids` are those of `pods`.
    """

    namespace: str
    claim: str
    pods: tuple[str, ...]
    device: str
    memory_bytes: int
    cores_percent: int
    has_admin_access: bool
    is_extension: bool = False
    uids: tuple[str, ...] = ()
    companions: tuple[str, ...] = ()


def slices_in(page: bytes) -> dict[Place, Offered]:
    """What the ResourceSlices of a page offer. They are parsed only where that is needed, because it takes four times as long."""
    if not any(word in page for word in _PARSED):
        with suppress(ValueError):
            return _plain_gpus(split_items(page))
    return read_slices(parse_items(page))


def claims_in(page: bytes) -> dict[Place, list[Given]]:
    """What the ResourceClaims of a page have. Only their status is parsed."""
    with suppress(ValueError):
        return read_claims(_with_status_only(text) for text in split_items(page))
    return read_claims(parse_items(page))


def nodes_in(page: bytes) -> NodeResources:
    """The same as `read_nodes`. Most pages need not be parsed. But that there are nodes must be known."""
    return read_nodes(parse_items(page)) if _RESOURCE_KEY.search(page) else {"": {}}


def read_slices(slices: Iterable[Object]) -> dict[Place, Offered]:
    """What some ResourceSlices offer."""
    found: dict[Place, Offered] = {}
    for one in slices:
        spec = one["spec"]
        if spec.get("driver") != driver.NAME:
            continue
        for device in spec.get("devices") or ():
            if (number := gpu_number(device["name"])) is None:
                continue
            place = spec.get("nodeName", ""), number
            found[place] = found[place].joined(_offered(device)) if place in found else _offered(device)
    return found


def read_claims(claims: Iterable[Object]) -> dict[Place, list[Given]]:
    """What some ResourceClaims have. Several shares of a GPU for one claim are added up, as they are enforced."""
    found: defaultdict[Place, list[Given]] = defaultdict(list)
    for claim in claims:
        results = (((claim.get("status") or {}).get("allocation") or {}).get("devices") or {}).get("results") or ()
        for result in results:
            is_admin = result.get("device") == driver.ADMIN_DEVICE and result.get("adminAccess")
            number = ALL_GPUS if is_admin else gpu_number(result.get("device", ""))
            if result.get("driver") != driver.NAME or number is None:
                continue
            given, others = _given(claim, result), found[result["pool"], number]
            if others and others[-1][:4] == given[:4]:
                given = _sum(given, others.pop())
            others.append(given)
    return found


def read_nodes(nodes: Iterable[Object]) -> NodeResources:
    """The device plugin resources of some Nodes. Of Nodes without any, one is there to show that the user sees Nodes."""
    found: NodeResources = {}
    for node in nodes:
        resources = plugin_resources.advertised(node)
        if resources or not found:
            found[node["metadata"]["name"]] = resources
    return found


def has_hotplug_device(resource_slice: Object) -> bool:
    """Whether the slice shows that its node can attach GPUs to running containers."""
    spec = resource_slice["spec"]
    return spec.get("driver") == driver.NAME and any(one["name"] == driver.HOTPLUG_DEVICE for one in spec.get("devices") or ())


def asked_classic(pod: Object) -> int:
    """How many `nvidia.com/gpu` the pod requests."""
    return plugin_resources.requested(pod).get(CLASSIC, 0)


@lru_cache(maxsize=4096)  # a large cluster has few different sizes and names of devices
def gpu_number(device: str) -> int | None:
    """The N of /dev/nvidiaN for a device such as "vgpu-3". None for a device of another form."""
    match = _DEVICE.match(device)
    return int(match[2]) if match else None


def is_whole_gpu(device: str) -> bool:
    """Whether this device of a ResourceSlice is neither a share nor a MIG device."""
    return device.startswith("gpu-") and _MIG not in device


def _plain_gpus(slices: Iterable[str]) -> dict[Place, Offered]:
    """What `read_slices` finds in the text of slices without taints and MIG devices."""
    found: dict[Place, Offered] = {}
    for text in slices:
        if f'"driver":"{driver.NAME}"' not in text:
            continue
        node = _text_after('"nodeName":"', text)
        for device in text.split('{"name":"'):
            number = gpu_number(device.partition('"')[0])
            if number is None:
                continue
            is_whole = device.startswith("gpu-")
            if (node, number) not in found:
                found[node, number] = Offered(
                    uuid=_text_after('"uuid":{"string":"', device),
                    model=_text_after('"productName":{"string":"', device),
                    memory_bytes=quantity(_text_after('"memory":{"value":"', device)),
                    cores_percent=quantity(_text_after('"cores":{"value":"', device)),
                    is_whole_only=is_whole,
                    memory_ratio=int(device.partition('"memoryRatio":{"int":')[2].partition("}")[0] or 100),
                )
            if is_whole:
                whole_bytes = quantity(_text_after('"memory":{"value":"', device))
                found[node, number] = found[node, number]._replace(whole_bytes=whole_bytes)
            elif found[node, number].is_whole_only:
                found[node, number] = found[node, number]._replace(is_whole_only=False)
    return found


def _with_status_only(text: str) -> Object:
    """The claim with its name and its status. An API server writes the name of an object before anything that others choose."""
    names = {"namespace": _text_after('"namespace":"', text), "name": _text_after('"name":"', text)}
    return {"metadata": names, "status": _parse_begin(text[text.index(_STATUS) + len(_STATUS) :])[0]}


def _text_after(begin: str, text: str) -> str:
    """What comes after these words, up to the next quotation mark. "" if the words are not there."""
    return text.partition(begin)[2].partition('"')[0]


def _offered(device: Object) -> Offered:
    """The GPU by one of its devices."""
    attributes = device.get("attributes") or {}
    uuid = attributes.get("parentUUID") or attributes.get("uuid") or {}
    model, profile = ((attributes.get(key) or {}).get("string", "") for key in ("productName", "profile"))
    name, memory = device["name"], _capacity(device, "memory")
    taints = tuple(sorted({shown_taint(taint) for taint in device.get("taints") or () if _closes_gpu(taint)}))
    return Offered(
        uuid=uuid.get("string", ""),
        model=model,
        memory_bytes=memory,
        cores_percent=_capacity(device, "cores"),
        mig_bytes=((name, memory),) if _MIG in name else (),
        mig_percent=((name, mig.compute_percent(profile, model=model)),) if profile else (),
        whole_bytes=memory if is_whole_gpu(name) else 0,
        is_whole_only=is_whole_gpu(name) or is_retired(device),
        memory_ratio=(attributes.get("memoryRatio") or {}).get("int") or 100,
        taints=taints,
        migs=(PublishedMig(name, profile, memory, is_placement(attributes), taints, is_retired(device)),) if profile else (),
    )


def _capacity(device: Object, name: str) -> int:
    found = (device.get("capacity") or {}).get(name)
    return quantity(found["value"]) if found else 0


def is_retired(device: Object) -> bool:
    """Whether the node of this device switches to the other kind, or no longer offers this MIG placement."""
    return any(taint.get("key") in _RETIRED for taint in device.get("taints") or ())


def _closes_gpu(taint: Object) -> bool:
    """A GPU whose one kind is retired stays available in the other kind."""
    return taint.get("effect") != "None" and taint.get("key") not in _RETIRED


def shown_taint(taint: Mapping[str, str]) -> str:
    return f"{taint['key'].rpartition('/')[2]} {taint.get('value', '')}".strip()


def _given(claim: Object, result: Object) -> Given:
    consumed = result.get("consumedCapacity") or {}
    target = _target_pod(claim["status"]["allocation"]["devices"])
    users = [one for one in claim["status"].get("reservedFor") or () if one.get("resource") == "pods"]
    names = tuple([one["name"] for one in users])
    return Given(
        namespace=claim["metadata"]["namespace"],
        claim=claim["metadata"]["name"],
        pods=(target.name,) if target else names,
        device=result["device"],
        memory_bytes=quantity(consumed.get("memory", 0)),
        cores_percent=quantity(consumed.get("cores", 0)),
        has_admin_access=bool(result.get("adminAccess")),
        is_extension=bool(target),
        uids=(target.uid,) if target else tuple([one.get("uid", "") for one in users]),
        companions=names if target else (),
    )


def _target_pod(allocated: Object) -> PodRef | None:
    """The pod that the claim extends, if any. The allocation repeats the configuration, so the spec need not be parsed."""
    if "config" not in allocated:
        return None
    try:
        target = parse_target(JsonObject(doc=allocated).entries("config"), namespace="")
    except MalformedInput:
        return None
    return target.pod if target else None


def _sum(one: Given, other: Given) -> Given:
    return one._replace(memory_bytes=one.memory_bytes + other.memory_bytes, cores_percent=one.cores_percent + other.cores_percent)
