"""Turns this node's GPUs into allocatable devices, and into counters that stop the scheduler from using a GPU twice. Pure."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import counters, device_documents, dynamic_mig, kinds, slice_limits
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.kinds import PublishedKinds
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.health.taints import Taint, TaintEffect, Taints, blocking_taints, join
from vgpu_gpus.inventory import Gpu, Inventory, is_share_device
from vgpu_gpus.owners import Owner
from vgpu_kube.quantity import shown_bytes
from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_state import container_abi, driver
from vgpu_state.claims import DeviceKind
from vgpu_state.ids import DeviceName

_MAX_TAINTS = 16  # the API's limit for a device
# The shares are tainted rather than omitted, because the scheduler forgets that a device is in use once it leaves the slices. It
# would then allocate the whole GPU while shares are running on it.
_NO_LIMITS = Taint(key=f"{driver.NAME}/limits-not-kept", value="", effect=TaintEffect.NO_SCHEDULE)
_RETIRED = Taint(key=driver.RETIRED_KIND_TAINT, value="", effect=TaintEffect.NO_SCHEDULE)

_Names = Collection[DeviceName]
_MigSlices = Mapping[Gpu, tuple[dynamic_mig.MigEntry, ...]]


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedDevices:
    """The devices and counter sets that this node publishes.

    `gpus` has the devices of each GPU, in the order in which the scheduler should try them. A pool of one kind has them all in
    one group. `counter_sets` has each GPU's counters, of which every device consumes a part. `withheld` has a message for each
    device that exists but is not published. `switching_to` is set while the other kind is being closed on all GPUs. With
    `lacks_limits`, shares are tainted or withheld because their limits would not be enforced. With `has_plugin_gpus`, some GPUs
    belong to device-plugin.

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


def plan_devices(
    inventory: Inventory,
    *,
    settings: PublishSettings,
    features: Features,
    taints: Taints,
    used: Collection[DeviceName],
) -> PublishedDevices:
    """Computes the devices to publish, with their taints and consumed counters if the cluster supports these fields.

    `used` are the devices that claims occupy. The form in which GPUs are published may have changed since those were allocated.
    """
    gpus: list[tuple[Document, ...]] = []
    counter_sets: list[Document] = []
    withheld: list[str] = []
    lacks_limits = False
    dynamic = _dynamic_gpus(inventory, settings, features, taints, used)
    for gpu in inventory.gpus:
        forms = kinds.plan_kinds(gpu, settings=settings, features=features, used=used)
        is_ours = settings.owners.owner_of(gpu) is Owner.DRA_PLUGIN
        if gpu in dynamic or (forms.has_counters and (is_ours or settings.kind is None)):
            counter_sets.append(
                counters.counter_set(gpu, has_media=any(entry.has_media_engines for entry in dynamic.get(gpu, ())))
            )
        if not is_ours or gpu in dynamic:
            gpus.append(())  # the slices of the other GPUs keep their places
            continue
        candidates = list(_devices(gpu, inventory, settings=settings, forms=forms))
        withheld += [reason for reason in candidates if isinstance(reason, str)]
        devices = tuple(device for device in candidates if not isinstance(device, str))
        if unseen := _unpublished_in_use(gpu, {*used, *settings.allocated}, devices):
            withheld.append(
                f"GPU {gpu.uuid}: claims use it as {', '.join(unseen)}, which is no longer published; the GPU is published again "
                "when they are released"
            )
            devices = ()
        gpu_taints = taints.get(gpu.uuid, ())
        mig_taints = {gpu.mig_device(mig): join(gpu_taints, taints[mig.uuid]) for mig in gpu.mig_devices if mig.uuid in taints}
        share_taints = () if _enforces_limits(gpu, inventory, settings) else (_NO_LIMITS,)
        tainted = [
            (device, _taints_of(device, mig_taints.get(device["name"], gpu_taints), share_taints, forms)) for device in devices
        ]
        lacks_limits |= any(_NO_LIMITS in device_taints and _RETIRED not in device_taints for _, device_taints in tainted)
        if not features.has_taints:
            tainted, reasons = _without_tainted(gpu, gpu_taints, tainted, used)
            withheld += reasons
        gpus.append(tuple(_tainted(device, device_taints, features) for device, device_taints in tainted))
    has_gpus = any(settings.owners.owner_of(gpu) is Owner.DRA_PLUGIN for gpu in inventory.gpus)
    offered = PublishedDevices(
        gpus=_grouped(gpus, settings, features, admin=_admin_devices(taints, features) if has_gpus else ()),
        counter_sets=tuple(counter_sets),
        withheld=tuple(withheld),
        switching_to=kinds.single_kind(settings, features) if settings.is_switching else None,
        lacks_limits=lacks_limits,
        has_plugin_gpus=any(settings.owners.owner_of(gpu) is Owner.DEVICE_PLUGIN for gpu in inventory.gpus),
    )
    return _within_limits(_with_mig_slices(offered, dynamic, inventory, features))


def _dynamic_gpus(
    inventory: Inventory, settings: PublishSettings, features: Features, taints: Taints, used: _Names
) -> _MigSlices:
    """The GPUs that publish placements. Without counters and taints the scheduler would allocate overlapping ones."""
    if not (features.has_counters and features.has_taints):
        return {}
    ours = (gpu for gpu in inventory.gpus if settings.owners.owner_of(gpu) is Owner.DRA_PLUGIN)
    return {
        gpu: entries
        for gpu in ours
        if (entries := dynamic_mig.plan_entries(gpu, settings=settings.mig, taints=taints, used=used))
    }


def _with_mig_slices(
    offered: PublishedDevices, dynamic: _MigSlices, inventory: Inventory, features: Features
) -> PublishedDevices:
    """Appends the MIG devices. The last GPU comes first, because shares and whole GPUs are allocated from the first GPU on."""

    def document(gpu: Gpu, entry: dynamic_mig.MigEntry) -> Document:
        shape = entry.shape
        consumed = counters.consumes_counters(gpu, shape.slices, has_media=entry.has_media_engines)
        return _tainted({**device_documents.mig(shape, gpu, inventory), **consumed}, entry.taints, features)

    groups = [tuple(document(gpu, entry) for entry in entries) for gpu, entries in dynamic.items()]
    retired = frozenset(entry.name for entries in dynamic.values() for entry in entries if entry.is_retired)
    placements = dynamic_mig.placement_names([{"devices": group} for group in groups])
    return replace(offered, gpus=(*offered.gpus, *reversed(groups)), placements=placements - retired, retired_placements=retired)


def _within_limits(offered: PublishedDevices) -> PublishedDevices:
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
    """Returns the admin device. It also serves unhealthy GPUs, so only an unwritable disk taints it: Prepare would fail."""
    disk_taints = join(taint for gpu_taints in taints.values() for taint in gpu_taints if taint.key == driver.DISK_TAINT)
    return (_tainted(device_documents.admin(), disk_taints, features),) if features.has_taints or not disk_taints else ()


def _grouped(
    gpus: list[tuple[Document, ...]], settings: PublishSettings, features: Features, *, admin: tuple[Document, ...]
) -> tuple[tuple[Document, ...], ...]:
    """Groups the devices into slices, and adds the hotplug and admin devices. With one device per GPU, all fit in one slice."""
    if settings.has_hotplug:
        has_shares = any(is_share_device(device["name"]) for devices in gpus for device in devices)
        has_library = settings.keeps_limits and not settings.is_memory_only
        can_share = has_library and has_shares and kinds.single_kind(settings, features) is not DeviceKind.GPU
        gpus = [*gpus, (device_documents.hotplug(),) if can_share else ()]
    if settings.has_admin_device:
        gpus = [*gpus, admin]
    if features.confuses_slice_devices:
        # For device N of a request, the scheduler checks the capacity of device N of the candidate's slice. So a shared device
        # must be alone in its slice, and the others must be together, or a request for two of them would crash the scheduler.
        shared = [tuple(device for device in devices if device.get("allowMultipleAllocations")) for devices in gpus]
        others = tuple(device for devices in gpus for device in devices if not device.get("allowMultipleAllocations"))
        if not others:
            return tuple(shared)
        return (*shared, others) if any(shared) else (others,)
    return tuple(gpus) if settings.kind is None else (tuple(device for devices in gpus for device in devices),)


def _devices(gpu: Gpu, inventory: Inventory, *, settings: PublishSettings, forms: PublishedKinds) -> Iterator[Document | str]:
    """Yields the devices of one GPU. For a device that cannot be published, it yields a message with the reason."""
    if gpu.is_mig:
        # Nothing can run on the whole GPU in MIG mode, so neither the GPU nor its shares are published. Existing MIG devices
        # never compete for counters. They still consume them, so that one rule applies to every device.
        for mig in (mig for mig in gpu.mig_devices if mig.owner is None):  # the others are destroyed with their claims
            device = device_documents.mig(mig, gpu, inventory)
            yield {**device, **_consumed_counters(gpu, mig.slices, forms)}
        return
    if forms.withheld:
        yield forms.withheld
    consumed = _consumed_counters(gpu, counters.slices_of(gpu), forms)
    for kind in forms.kinds:
        if kind is DeviceKind.GPU:
            yield {**device_documents.whole(gpu, inventory), **consumed}
        else:
            # One invalid device would make the API server reject the whole slice, and Prepare would reject every pod that got it.
            reason, needs_nri = _reason_not_to_share(gpu, settings), settings.needs_nri or settings.is_memory_only
            share = device_documents.vgpu(
                gpu, inventory, ratios=settings.ratios, needs_nri=needs_nri, is_resizable=settings.is_resizable
            )
            yield reason or {**(_memory_only(share) if settings.is_memory_only else share), **consumed}


def _memory_only(share: Document) -> Document:
    cores = share["capacity"]["cores"]
    policy = {**cores["requestPolicy"], "default": driver.MEMORY_ONLY_CORES}
    return {
        **share,
        "attributes": {**share["attributes"], driver.MEMORY_ONLY: {"bool": True}},
        "capacity": {**share["capacity"], "cores": {**cores, "requestPolicy": policy}},
    }


def _enforces_limits(gpu: Gpu, inventory: Inventory, settings: PublishSettings) -> bool:
    """Whether a new share of this GPU would be limited. The GPU may still have shares under an earlier memory ratio."""
    is_driver_enough = gpu.uuid in inventory.driver_limited and not settings.ratios.on(gpu.uuid).is_memory_oversubscribed
    return settings.keeps_limits and (is_driver_enough or not settings.is_memory_only)


def _unpublished_in_use(gpu: Gpu, used: Collection[DeviceName], offered: Collection[Document]) -> list[DeviceName]:
    """Returns the GPU's devices that claims use but that are not published. The scheduler would consider the GPU free."""
    if gpu.is_mig:
        return []  # its MIG devices never overlap
    names = {device["name"] for device in offered}
    return sorted(name for name in used if gpu.is_name_of_device(name) and name not in names)


def _reason_not_to_share(gpu: Gpu, settings: PublishSettings) -> str | None:
    if not gpu.memory_bytes:
        return f"shares of GPU {gpu.uuid}: NVML reports no memory size, as for unified memory; use the device class gpu-manager"
    if not gpu.has_slot:
        return (
            f"shares of GPU {gpu.uuid}: it has index {gpu.index}; the limits file has slots 0 to {container_abi.MAX_DEVICES - 1}"
        )
    shared_bytes = settings.ratios.published_bytes(gpu)
    if shared_bytes < MIN_MEMORY_BYTES:
        return (
            f"shares of GPU {gpu.uuid}: their total capacity would be {shown_bytes(shared_bytes)}, but the minimum share is "
            f"{shown_bytes(MIN_MEMORY_BYTES)}; raise deviceMemoryRatio: docs/operate/node-pools.md"
        )
    return None


def _consumed_counters(gpu: Gpu, slices: range, forms: PublishedKinds) -> Document:
    return counters.consumes_counters(gpu, slices) if forms.has_counters else {}


def _tainted(device: Document, taints: tuple[Taint, ...], features: Features) -> Document:
    shown = [taint for taint in taints if taint.effect is not TaintEffect.NONE or features.has_informing_taints]
    if not shown or not features.has_taints:
        return device
    # Taints that block new claims come first, because the API limits the number of taints.
    shown.sort(key=lambda taint: taint.effect is TaintEffect.NONE)
    return {**device, "taints": [_taint(taint) for taint in shown[:_MAX_TAINTS]]}


def _taint(taint: Taint) -> Document:
    return {"key": taint.key, "effect": str(taint.effect)} | ({"value": taint.value} if taint.value else {})


def _taints_of(
    device: Document, of_health: tuple[Taint, ...], of_shares: tuple[Taint, ...], forms: PublishedKinds
) -> tuple[Taint, ...]:
    taints = (*of_health, *of_shares) if is_share_device(device["name"]) else of_health
    return (*taints, _RETIRED) if device["name"] == forms.retired else taints


def _without_tainted(
    gpu: Gpu, of_gpu: tuple[Taint, ...], devices: list[tuple[Document, tuple[Taint, ...]]], used: Collection[DeviceName]
) -> tuple[list[tuple[Document, tuple[Taint, ...]]], list[str]]:
    """Omits tainted devices, for a cluster that does not store taints. Returns the rest, and a message for each omission.

    The scheduler cannot allocate an omitted device. A claim that already has one keeps it.
    """
    if gpu.is_mig and not blocking_taints(of_gpu):  # its MIG devices never overlap, so the others stay
        reasons = {device["name"]: _reasons_to_withhold(taints) for device, taints in devices}
        unhealthy = [f"MIG device {name}: {_tainted_by(reason)}" for name, reason in reasons.items() if reason]
        return [(device, taints) for device, taints in devices if not reasons[device["name"]]], unhealthy
    if reason := _reasons_to_withhold(of_gpu, *(taints for _, taints in devices)):
        untainted = [(device, taints) for device, taints in devices if not blocking_taints(taints)]
        if untainted and not _unpublished_in_use(gpu, used, [device for device, _ in untainted]):
            return untainted, [f"the share device of GPU {gpu.uuid}: {_tainted_by(reason)}"]
        return [], [f"GPU {gpu.uuid}: {_tainted_by(reason)}"]
    return devices, []


def _tainted_by(reasons: str) -> str:
    return f"it is tainted ({reasons}), and this cluster does not store taints"


def _reasons_to_withhold(*taints: tuple[Taint, ...]) -> str:
    """Describes the longest list of taints if one of them blocks new claims. Otherwise returns ""."""
    worst = max(taints, key=len)
    return _describe_taints(worst) if blocking_taints(worst) else ""


def _describe_taints(taints: tuple[Taint, ...]) -> str:
    return ", ".join(f"{taint.key}={taint.value}" if taint.value else taint.key for taint in taints)
