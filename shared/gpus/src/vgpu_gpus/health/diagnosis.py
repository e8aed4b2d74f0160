"""Decides from events and polls when a GPU or MIG device becomes unhealthy, and when it recovers. Pure.

**An error clears after `CLEAN_POLLS` consecutive clean polls.** That number doubles with each earlier recovery of the device. A
poll is clean if the GPU responds, no error that counts has arrived, and the driver requests no recovery action. After
`MOST_CLEAN_POLLS` clean polls, the earlier recoveries are forgotten.

**An error that needs a reset clears only after the reset.** A driver that reports its recovery action shows when that happened.
With an older driver, only a reboot or a reload of the driver indicates a reset. An error count that drops to 0 does not: without
persistence mode, that happens whenever the last process leaves the GPU. An operator can also remove the GPU from the health file.

**Errors with at most `CLEAN_POLLS` health checks between them are one incident.** Their order does not affect the result.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from vgpu_gpus.health.incident import Incident
from vgpu_gpus.health.values import DeviceHealth, NodeHealth
from vgpu_gpus.readings import NO_RECOVERY, GpuSnapshot, Reading
from vgpu_gpus.xid_catalogue import REMEDIES, Remedy
from vgpu_gpus.xids import BLOCKING_CLASSES, XidClass
from vgpu_state.ids import GpuUuid, MigUuid
from vgpu_state.objects.driver_faults import DriverFault

CLEAN_POLLS = 3
_MOST_DOUBLINGS = 7
MOST_CLEAN_POLLS = CLEAN_POLLS << _MOST_DOUBLINGS
"""About an hour, at one poll every ten seconds."""

_OF_THE_GPU = frozenset({XidClass.NEEDS_RESET, XidClass.MEMORY})


def begin(stored: NodeHealth | None, *, boot_id: str) -> NodeHealth:
    """The health that a process starts with. Empty after a reboot, which resets the GPUs."""
    if stored is None or stored.boot_id != boot_id:
        return NodeHealth(boot_id=boot_id, gpus={})
    return stored


def after_xid(node: NodeHealth, uuid: GpuUuid, code: int, *, rated: XidClass, mig: MigUuid | None) -> NodeHealth:
    """Returns the health after an XID of the GPU or of its MIG device `mig`. Reset and memory XIDs always apply to the GPU."""
    gpu = _with_xid_in_incident(node.gpus.get(uuid, DeviceHealth()), rated)
    if mig is None or rated in _OF_THE_GPU:
        return _with(node, {uuid: _with_xid(gpu, code, rated)})
    node = _with(node, {uuid: gpu})
    return replace(node, migs={**node.migs, mig: _with_xid(node.migs.get(mig, DeviceHealth()), code, rated)})


def after_uncorrectable_error(node: NodeHealth, uuid: GpuUuid) -> NodeHealth:
    """Returns the health after an uncorrectable memory error. The next poll decides whether it counts."""
    gpu = node.gpus.get(uuid, DeviceHealth())
    incident = _incident(gpu)
    incident = replace(incident, ecc_events=incident.ecc_events + 1)
    return _with(node, {uuid: replace(gpu, new_errors=gpu.new_errors | {XidClass.MEMORY}, incident=incident)})


def after_poll(node: NodeHealth, snapshot: GpuSnapshot, *, checks_beyond_xids: bool = True) -> NodeHealth:
    """Returns the health after a poll. A known GPU that did not respond is lost."""
    node = _since_load(node, snapshot.driver_load)
    answered = {
        uuid: _after_poll(node.gpus.get(uuid, DeviceHealth()), reading, checks_beyond_xids=checks_beyond_xids)
        for uuid, reading in snapshot.readings.items()
    }
    missing = node.gpus.keys() - snapshot.readings.keys()
    existing = {mig.uuid for gpu in snapshot.inventory.gpus for mig in gpu.mig_devices}
    migs = {
        uuid: _after_poll(mig, Reading(), checks_beyond_xids=True) if uuid in existing else mig
        for uuid, mig in node.migs.items()
        if uuid in existing or missing  # a missing device may belong to a GPU that did not respond
    }
    return replace(_with(lost(node, missing), answered), migs=migs)


def lost(node: NodeHealth, uuids: Collection[GpuUuid], driver_fault: DriverFault | None = None) -> NodeHealth:
    """Returns the health with these GPUs marked as lost: they were not found, NVML reported them lost, or it is unusable."""
    gpus = {uuid: node.gpus.get(uuid, DeviceHealth()) for uuid in uuids}
    return _with(node, {uuid: _lost(gpu, is_silent=False, driver_fault=driver_fault) for uuid, gpu in gpus.items()})


def after_timeout(node: NodeHealth) -> NodeHealth:
    """Returns the health after NVML timed out. The state of every GPU is unknown, so all are tainted against new claims."""
    return _with(node, {uuid: _lost(gpu, is_silent=True) for uuid, gpu in node.gpus.items()})


def after_registration(node: NodeHealth, monitored: Iterable[GpuUuid], unmonitored: Iterable[GpuUuid]) -> NodeHealth:
    """Returns the health after registering for NVML's events. `monitored` GPUs report them, `unmonitored` ones do not."""
    states = {**dict.fromkeys(monitored, False), **dict.fromkeys(unmonitored, True)}
    return _with(
        node,
        {
            uuid: replace(node.gpus.get(uuid, DeviceHealth()), is_unmonitored=is_unmonitored)
            for uuid, is_unmonitored in states.items()
        },
    )


def _with_xid_in_incident(gpu: DeviceHealth, rated: XidClass) -> DeviceHealth:
    """Adds an XID of the GPU or of its MIG device to the incident, and clears the other symptoms that the XID explains."""
    if rated is XidClass.BENIGN:
        return gpu
    incident = _incident(gpu).with_xid(rated)
    return replace(
        gpu,
        incident=incident,
        is_excused=incident.is_silenced,
        has_ecc_error=gpu.has_ecc_error and (incident.had_ecc_error or incident.has_unexplained_error),
        recovery_action=incident.earlier_action if incident.is_silenced else gpu.recovery_action,
        excused_action=NO_RECOVERY if rated in BLOCKING_CLASSES else gpu.excused_action,
    )


def _incident(gpu: DeviceHealth) -> Incident:
    """Returns the incident to which a new error belongs: the current one, or a new one."""
    if gpu.incident is not None:
        return replace(gpu.incident, polls=0)
    return Incident(
        had_ecc_error=gpu.has_ecc_error, earlier_action=gpu.recovery_action, has_critical_xid=gpu.critical_xid is not None
    )


def _with_xid(device: DeviceHealth, code: int, rated: XidClass) -> DeviceHealth:
    device = replace(device, new_errors=device.new_errors | {rated})
    if rated in (XidClass.BENIGN, XidClass.CONTAINED, XidClass.IGNORED):
        return replace(device, benign_xid=code if device.benign_xid is None else min(code, device.benign_xid))
    if rated not in BLOCKING_CLASSES:
        return device
    worst = code if device.critical_xid is None else max(code, device.critical_xid, key=_severity)
    return replace(device, critical_xid=worst, needs_reset=device.needs_reset or rated is XidClass.NEEDS_RESET)


def _severity(code: int) -> tuple[bool, bool, int]:
    return REMEDIES.get(code) is Remedy.REPAIR, REMEDIES.get(code) is Remedy.RESET_GPU, -code


def _since_load(node: NodeHealth, driver_load: int | None) -> NodeHealth:
    """Returns the health for this load of the driver. A reload resets the GPUs, and so clears their errors."""
    if driver_load is None or node.driver_load in (None, driver_load):
        return replace(node, driver_load=driver_load or node.driver_load)
    return replace(node, driver_load=driver_load, gpus=dict.fromkeys(node.gpus, DeviceHealth()), migs={})


def _after_poll(device: DeviceHealth, reading: Reading, *, checks_beyond_xids: bool) -> DeviceHealth:
    if not checks_beyond_xids:
        device = replace(device, has_ecc_error=False, recovery_action=NO_RECOVERY, incident=None)
        reading = replace(reading, uncorrected_errors=None, needs_reset=False)
    is_silenced = device.is_excused or not checks_beyond_xids
    incident = _incident_with(device, reading)
    is_pending = XidClass.MEMORY in device.new_errors or _has_more_errors(device, reading) or not device.has_ecc_error
    has_error = is_pending and incident is not None and incident.has_unexplained_error
    excused = _excused_action(device, reading, is_silenced=is_silenced)
    action = NO_RECOVERY if excused != NO_RECOVERY else reading.recovery_action or NO_RECOVERY
    is_clean = not (
        device.new_errors & BLOCKING_CLASSES or has_error or action != NO_RECOVERY or _waits_for_reset(device, reading)
    )
    clean = min(device.clean_polls + 1, MOST_CLEAN_POLLS) if is_clean else 0
    answered = min(device.answered_polls + 1, CLEAN_POLLS)
    quiet = 0 if device.new_errors else min(device.quiet_polls + 1, CLEAN_POLLS)
    is_healed = clean >= CLEAN_POLLS << min(device.recoveries, _MOST_DOUBLINGS)
    incident = _aged(incident, has_recovered=is_healed and _has_fault(device))
    return DeviceHealth(
        critical_xid=None if is_healed else device.critical_xid,
        benign_xid=None if quiet >= CLEAN_POLLS else device.benign_xid,
        needs_reset=device.needs_reset and not is_healed,
        has_ecc_error=not is_healed and (device.has_ecc_error or has_error),
        recovery_action=device.recovery_action if action == NO_RECOVERY and not is_healed else action,
        excused_action=excused,
        is_lost=device.is_lost and answered < CLEAN_POLLS,
        driver_fault=device.driver_fault if answered < CLEAN_POLLS else None,
        is_unmonitored=device.is_unmonitored,
        uncorrected_errors=device.uncorrected_errors if reading.uncorrected_errors is None else reading.uncorrected_errors,
        recoveries=_recoveries(device, clean, is_healed=is_healed),
        clean_polls=clean,
        answered_polls=answered,
        quiet_polls=quiet,
        is_excused=incident is not None and incident.is_silenced,
        incident=incident,
    )


def _incident_with(device: DeviceHealth, reading: Reading) -> Incident | None:
    """The incident after this reading. A recovery action in the first reading may be old, so it starts none."""
    has_more = _has_more_errors(device, reading)
    is_new_action = reading.recovery_action not in (None, NO_RECOVERY, device.recovery_action, device.excused_action)
    if not has_more and not (is_new_action and device.answered_polls):
        return device.incident
    incident = _incident(device)
    return replace(incident, count_increases=incident.count_increases + has_more)


def _aged(incident: Incident | None, *, has_recovered: bool) -> Incident | None:
    if incident is None or incident.polls >= CLEAN_POLLS:
        return None
    return replace(incident.after_recovery() if has_recovered else incident, polls=incident.polls + 1)


def _has_fault(device: DeviceHealth) -> bool:
    return device.critical_xid is not None or device.has_ecc_error or device.recovery_action != NO_RECOVERY


def _has_more_errors(device: DeviceHealth, reading: Reading) -> bool:
    before, now = device.uncorrected_errors, reading.uncorrected_errors
    return before is not None and now is not None and now > before


def _excused_action(device: DeviceHealth, reading: Reading, *, is_silenced: bool) -> int:
    """Returns the driver's recovery action if a silenced XID caused it. It is ignored until an error that counts arrives."""
    action = reading.recovery_action or NO_RECOVERY
    is_new = action != device.recovery_action
    is_standing = action == device.excused_action
    return action if (is_silenced and is_new) or is_standing else NO_RECOVERY


def _waits_for_reset(device: DeviceHealth, reading: Reading) -> bool:
    if reading.recovery_action is None:
        return device.needs_reset or reading.needs_reset
    return device.needs_reset and reading.recovery_action != NO_RECOVERY


def _recoveries(device: DeviceHealth, clean: int, *, is_healed: bool) -> int:
    if is_healed and (device.critical_xid is not None or device.has_ecc_error):
        return device.recoveries + 1
    return 0 if clean >= MOST_CLEAN_POLLS else device.recoveries


def _lost(gpu: DeviceHealth, *, is_silent: bool, driver_fault: DriverFault | None = None) -> DeviceHealth:
    return replace(gpu, is_lost=True, driver_fault=driver_fault, is_silent=is_silent, clean_polls=0, answered_polls=0)


def _with(node: NodeHealth, changed: Mapping[GpuUuid, DeviceHealth]) -> NodeHealth:
    return replace(node, gpus={**node.gpus, **changed})
