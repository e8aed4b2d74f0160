"""Decides what limits the shares of a new claim: the enforcement library, the GPU driver, or both. Pure."""

from collections.abc import Sequence

from vgpu_dra.settings import Ratios
from vgpu_gpus.inventory import RESCHEDULE_ADVICE, Inventory, is_share_device
from vgpu_kube.allocation import Allocation
from vgpu_state import driver
from vgpu_state.claims import Enforcement, PreparedHotplug, PreparedResult, PreparedVgpu
from vgpu_state.errors import MalformedInput, PreconditionFailed


def plan_enforcement(
    allocation: Allocation, results: Sequence[PreparedResult], *, inventory: Inventory, ratios: Ratios
) -> Enforcement:
    """Chooses what enforces the limits of the claim's shares.

    The claim's DeviceClass, not the node pool, decides whether it gets the library. So a claim loses a limit only on request.

    Raises:
        MalformedInput: only some of the claim's shares are memory-only.
        PreconditionFailed: the driver cannot enforce a memory-only share.
    """
    shares = [result for result in results if isinstance(result, PreparedVgpu)]
    gpus = {gpu for share in shares for gpu in (share.gpus if isinstance(share, PreparedHotplug) else (share.gpu_uuid,))}
    requested = {result.is_memory_only for result in allocation.results if is_share_device(result.device)}
    if True not in requested:
        return Enforcement.BOTH if gpus and gpus <= inventory.driver_limited else Enforcement.LIBRARY
    who = f"claim {allocation.claim} has the class {driver.MEMORY_ONLY_CLASS}"
    if False in requested:
        raise MalformedInput(f"{who} and another class of shares; use one class for all shares of a claim")
    for gpu in sorted(gpus):
        if gpu not in inventory.driver_limited:
            raise PreconditionFailed(f"{who}, but the driver does not limit the memory of GPU {gpu}; {RESCHEDULE_ADVICE}")
        if ratios.on(gpu).is_memory_oversubscribed:
            raise PreconditionFailed(f"{who}, but the memory of GPU {gpu} is oversubscribed; {RESCHEDULE_ADVICE}")
    return Enforcement.DRIVER
