"""The result of one poll of the GPUs (the inventory and each GPU's state), and the events between polls. Values only."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from vgpu_gpus.inventory import Inventory
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid
from vgpu_state.objects.driver_faults import DriverFault

NO_RECOVERY = 0
"""NVML_GPU_RECOVERY_ACTION_NONE: the driver requests no recovery."""


class DriverUnusable(NotReady):
    """Raised when a poll fails because of the driver's files, which says nothing about the GPUs."""

    def __init__(self, fault: DriverFault, message: str) -> None:
        super().__init__(message)
        self.fault = fault


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """The state of a responding GPU. A field is None if this GPU or driver does not report it.

    `recovery_action` is the driver's number for what an operator must do (NVML_FI_DEV_GET_GPU_RECOVERY_ACTION).
    `uncorrected_errors` counts uncorrectable memory errors since the driver was loaded. `needs_reset`: bad rows or pages of the
    memory need a reset to be retired, or could not be retired.
    """

    recovery_action: int | None = None
    uncorrected_errors: int | None = None
    needs_reset: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuSnapshot:
    """A snapshot of all GPUs. A GPU of the inventory that has no reading did not respond.

    `users` are the PIDs of the processes that use a GPU, in the PID namespace of this process. `shortfall` says why GPUs may be
    missing, and is empty when NVML counts all. `driver_load` differs after each load of the kernel driver. None where the kernel
    does not report it. `restricted` are the GPUs in MIG mode for which this process lacks the capability mig/monitor.
    `empty` are the GPUs on which no memory is in use.
    """

    inventory: Inventory
    readings: Mapping[GpuUuid, Reading] = field(default_factory=dict)
    users: frozenset[int] = frozenset()
    shortfall: str = ""
    driver_load: int | None = None
    restricted: frozenset[GpuUuid] = frozenset()
    empty: frozenset[GpuUuid] = frozenset()


class EventKind(Enum):
    """The kinds of events that NVML reports."""

    XID = "xid"
    UNCORRECTED_ECC = "ecc_uncorrected"
    CORRECTED_ECC = "ecc_corrected"


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One event of a GPU. `code` is the XID, and 0 for other kinds.

    `gpu_instance` is the number of the GPU instance that an XID concerns, and with it the MIG device. None: the whole GPU.
    """

    gpu: GpuUuid
    kind: EventKind
    code: int = 0
    gpu_instance: int | None = None
