"""The health of a GPU, a MIG device and the node, with the resulting taints, conditions and messages. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from itertools import chain

from vgpu_gpus.health import taints
from vgpu_gpus.health.incident import Incident
from vgpu_gpus.health.taints import Taint, TaintEffect, Taints
from vgpu_gpus.readings import NO_RECOVERY
from vgpu_gpus.xid_catalogue import REMEDIES
from vgpu_gpus.xids import XidClass
from vgpu_state.ids import GpuUuid, MigUuid
from vgpu_state.objects.driver_faults import DriverFault

_UNCORRECTABLE = "uncorrectable"
_LOST = "the GPU is lost: NVML cannot find it, or it is not responding"
# Source: nvml.h, nvmlDeviceGpuRecoveryAction_t.
_ACTIONS = {
    1: "gpu-reset",
    2: "node-reboot",
    3: "drain-p2p",
    4: "drain-and-reset",
    5: "recover-imex-domain",
    6: "bus-reset",
    7: "system-reboot",
}


class Condition(Enum):
    """The health of a device, in kubelet's terms."""

    HEALTHY = "healthy"
    UNHEALTHY = "unhealthy"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportedHealth:
    """The health of one device, as it is reported. `message` is human-readable, and empty for a healthy device."""

    condition: Condition = Condition.HEALTHY
    message: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceHealth:
    """The health of one GPU or MIG device. Of a MIG device only XIDs are known; the rest is its GPU's.

    `critical_xid` and `benign_xid` are the worst of their kind since the device was last clean. Others are not kept: each would
    cost a write to the disk. `needs_reset`: the critical XID requires a reset. `excused_action` is a recovery action that does
    not count, because a silenced XID caused it. `uncorrected_errors` is the last count that was read. `recoveries` counts how
    often the device has recovered from an error. `is_silent`: NVML hangs, so nothing is known. `driver_fault` is set
    if the GPU is lost only because of the driver's files.

    The last six fields are not stored, and start from their defaults in each process. `new_errors` has the error classes since
    the last poll. `clean_polls`, `answered_polls` and `quiet_polls` count consecutive polls without an error that counts, with a
    response, and without any XID. `is_excused`: a silenced XID arrived recently, so the GPU's other symptoms do not count.
    `incident` has the recent errors, which are evaluated together.
    """

    critical_xid: int | None = None
    benign_xid: int | None = None
    needs_reset: bool = False
    has_ecc_error: bool = False
    recovery_action: int = NO_RECOVERY
    excused_action: int = NO_RECOVERY
    is_lost: bool = False
    is_unmonitored: bool = False
    uncorrected_errors: int | None = None
    recoveries: int = 0
    driver_fault: DriverFault | None = None
    is_silent: bool = False
    new_errors: frozenset[XidClass] = frozenset()
    clean_polls: int = 0
    answered_polls: int = 0
    quiet_polls: int = 0
    is_excused: bool = False
    incident: Incident | None = None

    @property
    def taints(self) -> tuple[Taint, ...]:
        """One taint per key, strongest effect first."""
        candidates = [
            (self.critical_xid is not None, Taint(key=taints.XID, value=str(self.critical_xid), effect=TaintEffect.NO_SCHEDULE)),
            (self.has_ecc_error, Taint(key=taints.ECC, value=_UNCORRECTABLE, effect=TaintEffect.NO_SCHEDULE)),
            (self.is_lost, Taint(key=taints.LOST, value=str(self.driver_fault or ""), effect=TaintEffect.NO_SCHEDULE)),
            (
                self.recovery_action != NO_RECOVERY,
                Taint(key=taints.RECOVERY, value=_action(self.recovery_action), effect=TaintEffect.NO_SCHEDULE),
            ),
            (
                self.critical_xid is None and self.benign_xid is not None,
                Taint(key=taints.XID, value=str(self.benign_xid), effect=TaintEffect.NONE),
            ),
            (self.is_unmonitored, Taint(key=taints.UNMONITORED, value="", effect=TaintEffect.NONE)),
        ]
        return tuple(taint for holds, taint in candidates if holds)

    @property
    def condition(self) -> Condition:
        if self.is_silent:
            return Condition.UNKNOWN
        if taints.blocking_taints(self.taints):
            return Condition.UNHEALTHY
        return Condition.UNKNOWN if self.is_unmonitored else Condition.HEALTHY

    @property
    def message(self) -> str:
        """A human-readable description of the faults. Empty for a healthy device."""
        remedy = REMEDIES.get(self.critical_xid or 0)
        remedy_clause = f", which requires a {remedy.value}" if self.needs_reset and remedy else ""
        candidates = [
            (self.is_silent, "NVML is not responding"),
            (self.is_lost and not self.is_silent, self.driver_fault.message if self.driver_fault else _LOST),
            (self.critical_xid is not None, f"XID {self.critical_xid} was reported{remedy_clause}"),
            (self.has_ecc_error, "an uncorrectable memory error was reported"),
            (self.recovery_action != NO_RECOVERY, f"the driver requests recovery: {_action(self.recovery_action)}"),
            (self.benign_xid is not None, f"XID {self.benign_xid} was reported, which is not critical"),
            (self.is_unmonitored, "the GPU reports no events, so errors are not detected"),
        ]
        return "; ".join(sentence for holds, sentence in candidates if holds)

    @property
    def state(self) -> ReportedHealth:
        return ReportedHealth(condition=self.condition, message=self.message)


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeHealth:
    """The health of every GPU that was seen since this boot, and of each MIG device that reported an error of its own.

    `driver_load` differs after each load of the kernel driver. None where it is not known. gpu-setup's events up to
    `counted_until_us` after boot have been counted. None on a node without gpu-setup.
    """

    boot_id: str
    gpus: Mapping[GpuUuid, DeviceHealth]
    migs: Mapping[MigUuid, DeviceHealth] = field(default_factory=dict)
    driver_load: int | None = None
    counted_until_us: int | None = None

    @property
    def devices(self) -> dict[GpuUuid | MigUuid, DeviceHealth]:
        return dict(chain[tuple[GpuUuid | MigUuid, DeviceHealth]](self.gpus.items(), self.migs.items()))

    @property
    def taints(self) -> Taints:
        """The taints of the devices that have any."""
        return {uuid: device.taints for uuid, device in self.devices.items() if device.taints}


def worse(gpu: ReportedHealth, mig: ReportedHealth) -> ReportedHealth:
    """The health of a MIG device, from that of its GPU and its own."""
    conditions = (gpu.condition, mig.condition)
    worst = next(
        (condition for condition in (Condition.UNHEALTHY, Condition.UNKNOWN) if condition in conditions), Condition.HEALTHY
    )
    return ReportedHealth(condition=worst, message="; ".join(state.message for state in (gpu, mig) if state.message))


def _action(number: int) -> str:
    return _ACTIONS.get(number, f"action-{number}")
