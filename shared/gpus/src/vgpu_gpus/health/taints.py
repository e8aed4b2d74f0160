"""The device taints that keep new claims off an unhealthy device, or only report a fault. Pure.

Source of the keys xid, gpu-lost and unmonitored: vgpu-manager pkg/kubeletplugin/driver.go.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from vgpu_state import driver
from vgpu_state.ids import GpuUuid, MigUuid

XID = f"{driver.NAME}/xid"
ECC = f"{driver.NAME}/ecc"
LOST = f"{driver.NAME}/gpu-lost"
RECOVERY = f"{driver.NAME}/recovery-action"
UNMONITORED = f"{driver.NAME}/unmonitored"
KEYS = (XID, ECC, LOST, RECOVERY, UNMONITORED)


class TaintEffect(StrEnum):
    """The effect of a taint. NO_SCHEDULE blocks new claims. NONE only informs, from Kubernetes 1.36 on. Neither evicts pods."""

    NONE = "None"
    NO_SCHEDULE = "NoSchedule"


@dataclass(frozen=True, slots=True, kw_only=True)
class Taint:
    """One taint. `key` has a domain, such as "manager.nvidia.com/xid". The API server adds the time."""

    key: str
    value: str
    effect: TaintEffect


Taints = Mapping[GpuUuid | MigUuid, tuple[Taint, ...]]
"""The taints by device. Those of a GPU are for its MIG devices too, and are not repeated there."""


def join(*groups: Iterable[Taint]) -> tuple[Taint, ...]:
    """The taints of all groups, one for each key: the strongest, and of equal ones the first."""
    by_key: dict[str, Taint] = {}
    for taint in (taint for group in groups for taint in group):
        if taint.key not in by_key or by_key[taint.key].effect is TaintEffect.NONE is not taint.effect:
            by_key[taint.key] = taint
    return tuple(by_key.values())


def blocking_taints(taints: Iterable[Taint]) -> tuple[Taint, ...]:
    """Returns the taints that block new claims."""
    return tuple(taint for taint in taints if taint.effect is TaintEffect.NO_SCHEDULE)


def blocked_devices(taints: Taints) -> frozenset[GpuUuid | MigUuid]:
    """Returns the devices with a taint that blocks new claims. A GPU's taint also blocks its MIG devices."""
    return frozenset(uuid for uuid, of_device in taints.items() if blocking_taints(of_device))
