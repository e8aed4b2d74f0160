"""The GPUs of this node → the devices that the scheduler may allocate, and counters that stop it from using a GPU twice. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from vgpu_dra.rules import OfferRules
from vgpu_dra.slices.policy import counters, device_documents, dynamic_mig, kinds, slice_limits
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.kinds import Forms
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.health.taints import Taint, TaintEffect, Taints, join, keeping_away
from vgpu_gpus.inventory import Gpu, Inventory, names_share
from vgpu_gpus.owners import Owner
from vgpu_kube.quantity import shown_bytes
from vgpu_kube.share_size import LEAST_MEMORY_BYTES
from vgpu_state import container_abi, driver
from vgpu_state.claims import DeviceKind
from vgpu_state.ids import DeviceName

_MOST_TAINTS = 16  # the API's limit for a device
# The shares are not just left out: the scheduler forgets that a device is in use when the slices do not have it. It would then
# give away the whole GPU over the shares that run on it.
_NO_LIMITS = Taint(key=f"{driver.NAME}/limits-not-kept", value="", effect=TaintEffect.NO_SCHEDULE)
_RETIRED = Taint(key=driver.RETIRED_KIND_TAINT, value="", effect=TaintEffect.NO_SCHEDULE)

_Names = Collection[DeviceName]
_MigSlices = Mapping[Gpu, tuple[dynamic_mig.Entry, ...]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """What this node offers.

    `gpus` has the devices of each GPU, in the order in which the scheduler should try them. A pool of one kind has them all in
    one group. `counter_sets` has what each GPU has to give; every device consumes a part of it. `withheld` has a sentence for
    each device that exists but is not offered. `switching_to` is set while the other kind is being closed on all GPUs.
    `lacks_limits`: shares are tainted or withheld because they would not be limited. `has_plugin_gpus`: device-plugin has GPUs.

    A GPU with MIG placements has its devices in a group of their own, after all others. `placements` are those that new claims
    may get, and `retired_placements` those that are only published because claims may hold them.
    """

    gpus: tuple[tuple[Document, ...], ...]
    counter_sets: tuple[Document, ...]
    withheld: tuple[str, ...]
    switching_to: DeviceKind | None = None
    lacks_limits: bool = False
    has_plugin_gpus: bool = False
    placements: frozenset[DeviceName] = frozenset()
    retired_placements: frozenset[DeviceName] = frozenset()

    @property
    def device_count(self) -> int:
        return sum(len(devices) for devices in self.gpus)


def offer(
    inventory: Inventory,
    *,
    rules: OfferRules,
    features: Features,
    taints: Taints,
    used: Collection[DeviceName] = (),
) -> Offer:
    """The devices with their taints and those of their GPU, and with the counters that they consume, where the cluster has
    these fields.

    `used` are the devices that claims have now. The form in which GPUs are offered may have changed since these claims were made.
    """
    gpus: list[tuple[Document, ...]] = []
    counter_sets: list[Document] = []
    withheld: list[str] = []
    lacks_limits = False
    dynamic = _dynamic_gpus(inventory, rules, features, taints, used)
    for gpu in inventory.gpus:
        forms = kinds.plan_forms(gpu, rules=rules, features=features, used=used)
        is_ours = rules.owners.owner_of(gpu) is Owner.DRA_PLUGIN
        if gpu in dynamic or (forms.has_counters and (is_ours or rules.kind is None)):
            counter_sets.append(counters.counter_set(gpu, has_media=any(one.has_media_engines for one in dynamic.get(gpu, ()))))
        if not is_ours or gpu in dynamic:
            gpus.append(())  # the slices of the other GPUs keep their places
            continue
        found = list(_devices(gpu, inventory, rules=rules, forms=forms))
        withheld += [reason for reason in found if isinstance(reason, str)]
        devices = tuple(device for device in found if not isinstance(device, str))
        if unseen := _unseen_uses(gpu, {*used, *rules.allocated}, devices):
            withheld.append(
                f"GPU {gpu.uuid}: claims use it as {', '.join(unseen)}, which is no longer published; the GPU is published again "
                "when they are released"
            )
            devices = ()
        of_gpu = taints.get(gpu.uuid, ())
        of_migs = {gpu.mig_device(mig): join(of_gpu, taints[mig.uuid]) for mig in gpu.mig_devices if mig.uuid in taints}
        of_shares = () if _keeps_limits(gpu, inventory, rules) else (_NO_LIMITS,)
        tainted = [(device, _taints_of(device, of_migs.get(device["name"], of_gpu), of_shares, forms)) for device in devices]
        lacks_limits |= any(_NO_LIMITS in found and _RETIRED not in found for _, found in tainted)
        if not features.has_taints:
            tainted, reasons = _without_tainted(gpu, of_gpu, tainted, used)
            withheld += reasons
        gpus.append(tuple(_tainted(device, found, features) for device, found in tainted))
    has_gpus = any(rules.owners.owner_of(gpu) is Owner.DRA_PLUGIN for gpu in inventory.gpus)
    offered = Offer(
        gpus=_grouped(gpus, rules, features, admin=_admin_devices(taints, features) if has_gpus else ()),
        counter_sets=tuple(counter_sets),
        withheld=tuple(withheld),
        switching_to=kinds.single_kind(rules, features) if rules.is_switching else None,
        lacks_limits=lacks_limits,
        has_plugin_gpus=any(rules.owners.owner_of(gpu) is Owner.DEVICE_PLUGIN for gpu in inventory.gpus),
    )
    return _within_limits(_with_mig_slices(offered, dynamic, inventory, features))


def _dynamic_gpus(inventory: Inventory, rules: OfferRules, features: Features, taints: Taints, used: _Names) -> _MigSlices:
    """The GPUs that publish placements. Without counters and taints the scheduler would allocate overlapping ones."""
    if not (features.has_counters and features.has_taints):
        return {}
    ours = (gpu for gpu in inventory.gpus if rules.owners.owner_of(gpu) is Owner.DRA_PLUGIN)
    return {gpu: found for gpu in ours if (found := dynamic_mig.plan_entries(gpu, rules=rules.mig, taints=taints, used=used))}


def _with_mig_slices(offered: Offer, dynamic: _MigSlices, inventory: Inventory, features: Features) -> Offer:
    """The last GPU comes first, because shares and whole GPUs are allocated from the first."""

    def document(gpu: Gpu, entry: dynamic_mig.Entry) -> Document:
        shape = entry.shape
        price = counters.price(gpu, shape.slices, has_media=entry.has_media_engines)
        return _tainted({**device_documents.mig(shape, gpu, inventory), **price}, entry.taints, features)

    groups = [tuple(document(gpu, entry) for entry in entries) for gpu, entries in dynamic.items()]
    retired = frozenset(entry.name for entries in dynamic.values() for entry in entries if entry.is_retired)
    placements = dynamic_mig.placement_names([{"devices": group} for group in groups])
    return replace(offered, gpus=(*offered.gpus, *reversed(groups)), placements=placements - retired, retired_placements=retired)


def _within_limits(offered: Offer) -> Offer:
    valid = slice_limits.validate_devices(offered.gpus, offered.counter_sets)
    names = {device["name"] for group in valid.gpus for device in group}
    return replace(
        offered,
        gpus=valid.gpus,
        counter_sets=valid.counter_sets,
        withheld=(*offered.withheld, *valid.withheld),
        placements=offered.placements & names,
        retired_placements=offered.retired_placements & names,
    )


def _admin_devices(taints: Taints, features: Features) -> tuple[Document, ...]:
    """The admin device is also for unhealthy GPUs. Only an unwritable disk closes it, because Prepare would fail."""
    of_disk = join(taint for found in taints.values() for taint in found if taint.key == driver.DISK_TAINT)
    return (_tainted(device_documents.admin(), of_disk, features),) if features.has_taints or not of_disk else ()


def _grouped(
    gpus: list[tuple[Document, ...]], rules: OfferRules, features: Features, *, admin: tuple[Document, ...]
) -> tuple[tuple[Document, ...], ...]:
    """The groups of devices, with the hotplug and admin devices. One device for each GPU is little enough for one slice."""
    if rules.has_hotplug:
        has_shares = any(names_share(device["name"]) for devices in gpus for device in devices)
        has_library = rules.keeps_limits and not rules.is_memory_only
        can_share = has_library and has_shares and kinds.single_kind(rules, features) is not DeviceKind.GPU
        gpus = [*gpus, (device_documents.hotplug(),) if can_share else ()]
    if rules.has_admin_device:
        gpus = [*gpus, admin]
    if features.confuses_slice_devices:
        # For device N of a request, the scheduler checks the capacity of device N of the candidate's slice. So a shared device
        # must be alone in its slice, and the others must be together, or a request for two of them would crash the scheduler.
        shared = [tuple(one for one in devices if one.get("allowMultipleAllocations")) for devices in gpus]
        others = tuple(one for devices in gpus for one in devices if not one.get("allowMultipleAllocations"))
        if not others:
            return tuple(shared)
        return (*shared, others) if any(shared) else (others,)
    return tuple(gpus) if rules.kind is None else (tuple(device for devices in gpus for device in devices),)


def _devices(gpu: Gpu, inventory: Inventory, *, rules: OfferRules, forms: Forms) -> Iterator[Document | str]:
    """The devices of one GPU. In the place of a device that cannot be offered there is a sentence that says why."""
    if gpu.is_mig:
        # Nothing can run on the whole GPU in MIG mode, so neither the GPU nor shares of it are offered. MIG devices that exist
        # never compete for counters. They have them all the same, so that one rule holds for every device.
        for mig in (mig for mig in gpu.mig_devices if mig.owner is None):  # the others are destroyed with their claims
            device = device_documents.mig(mig, gpu, inventory)
            yield {**device, **_price(gpu, mig.slices, forms)}
        return
    if forms.withheld:
        yield forms.withheld
    price = _price(gpu, counters.slices_of(gpu), forms)
    for kind in forms.kinds:
        if kind is DeviceKind.GPU:
            yield {**device_documents.whole(gpu, inventory), **price}
        else:
            # The API server would refuse the whole slice for one bad device, and Prepare every pod that got the device.
            reason, needs_nri = _reason_not_to_share(gpu, rules), rules.needs_nri or rules.is_memory_only
            share = device_documents.vgpu(
                gpu, inventory, ratios=rules.ratios, needs_nri=needs_nri, is_resizable=rules.is_resizable
            )
            yield reason or {**(_memory_only(share) if rules.is_memory_only else share), **price}


def _memory_only(share: Document) -> Document:
    cores = share["capacity"]["cores"]
    policy = {**cores["requestPolicy"], "default": driver.MEMORY_ONLY_CORES}
    return {
        **share,
        "attributes": {**share["attributes"], driver.MEMORY_ONLY: {"bool": True}},
        "capacity": {**share["capacity"], "cores": {**cores, "requestPolicy": policy}},
    }


def _keeps_limits(gpu: Gpu, inventory: Inventory, rules: OfferRules) -> bool:
    """Whether a new share of this GPU would be limited. The GPU may still have shares under an earlier memory ratio."""
    is_driver_enough = gpu.uuid in inventory.driver_limited and not rules.ratios.on(gpu.uuid).is_memory_oversubscribed
    return rules.keeps_limits and (is_driver_enough or not rules.is_memory_only)


def _unseen_uses(gpu: Gpu, used: Collection[DeviceName], offered: Collection[Document]) -> list[DeviceName]:
    """The devices of the GPU that claims use, and that are not offered. The scheduler would take the GPU for free."""
    if gpu.is_mig:
        return []  # its MIG devices never overlap
    names = {device["name"] for device in offered}
    return sorted(name for name in used if gpu.is_name_of_device(name) and name not in names)


def _reason_not_to_share(gpu: Gpu, rules: OfferRules) -> str | None:
    if not gpu.memory_bytes:
        return f"shares of GPU {gpu.uuid}: NVML reports no memory size, as for unified memory; use the device class gpu-manager"
    if not gpu.has_slot:
        return (
            f"shares of GPU {gpu.uuid}: it has index {gpu.index}; the limits file has slots 0 to {container_abi.MAX_DEVICES - 1}"
        )
    shared_bytes = rules.ratios.published_bytes(gpu)
    if shared_bytes < LEAST_MEMORY_BYTES:
        return (
            f"shares of GPU {gpu.uuid}: their total capacity would be {shown_bytes(shared_bytes)}, but the minimum share is "
            f"{shown_bytes(LEAST_MEMORY_BYTES)}; raise deviceMemoryRatio: docs/operate/node-pools.md"
        )
    return None


def _price(gpu: Gpu, slices: range, forms: Forms) -> Document:
    return counters.price(gpu, slices) if forms.has_counters else {}


def _tainted(device: Document, taints: tuple[Taint, ...], features: Features) -> Document:
    shown = [t for t in taints if t.effect is not TaintEffect.NONE or features.has_informing_taints]
    if not shown or not features.has_taints:
        return device
    # Taints that keep claims away come first, because the API limits the number of taints.
    shown.sort(key=lambda taint: taint.effect is TaintEffect.NONE)
    return {**device, "taints": [_taint(taint) for taint in shown[:_MOST_TAINTS]]}


def _taint(taint: Taint) -> Document:
    return {"key": taint.key, "effect": str(taint.effect)} | ({"value": taint.value} if taint.value else {})


def _taints_of(device: Document, of_health: tuple[Taint, ...], of_shares: tuple[Taint, ...], forms: Forms) -> tuple[Taint, ...]:
    found = (*of_health, *of_shares) if names_share(device["name"]) else of_health
    return (*found, _RETIRED) if device["name"] == forms.retired else found


def _without_tainted(
    gpu: Gpu, of_gpu: tuple[Taint, ...], devices: list[tuple[Document, tuple[Taint, ...]]], used: Collection[DeviceName]
) -> tuple[list[tuple[Document, tuple[Taint, ...]]], list[str]]:
    """The devices that a cluster may see which does not store taints, and a sentence for what it may not see.

    The scheduler does not allocate what it does not see. Who has such a device keeps it.
    """
    if gpu.is_mig and not keeping_away(of_gpu):  # its MIG devices never overlap, so the others stay
        reasons = {device["name"]: _reasons_to_withhold(found) for device, found in devices}
        ill = [f"MIG device {name}: {_tainted_by(reason)}" for name, reason in reasons.items() if reason]
        return [(device, found) for device, found in devices if not reasons[device["name"]]], ill
    if reason := _reasons_to_withhold(of_gpu, *(found for _, found in devices)):
        whole = [(device, found) for device, found in devices if not keeping_away(found)]
        if whole and not _unseen_uses(gpu, used, [device for device, _ in whole]):
            return whole, [f"the share device of GPU {gpu.uuid}: {_tainted_by(reason)}"]
        return [], [f"GPU {gpu.uuid}: {_tainted_by(reason)}"]
    return devices, []


def _tainted_by(reasons: str) -> str:
    return f"it is tainted ({reasons}), and this cluster does not store taints"


def _reasons_to_withhold(*taints: tuple[Taint, ...]) -> str:
    """The longest list of taints, if one of them keeps claims away; else ""."""
    worst = max(taints, key=len)
    return _words(worst) if keeping_away(worst) else ""


def _words(taints: tuple[Taint, ...]) -> str:
    return ", ".join(f"{taint.key}={taint.value}" if taint.value else taint.key for taint in taints)
