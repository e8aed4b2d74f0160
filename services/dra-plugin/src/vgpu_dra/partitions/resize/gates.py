"""Device gates: private device nodes whose file mode decides which GPUs a hotplug container can open. Pure.

A running container cannot get new devices. So it is created with all GPUs, and a closed gate is mounted over each.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from vgpu_dra.partitions.policy.assigner import GrantedShares, PartitionLocation
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_kube.pods.container_rules import overlap
from vgpu_state.claims import PreparedHotplug, PreparedVgpu
from vgpu_state.container_abi import READ_ONLY_BIND, Mount
from vgpu_state.errors import PreconditionFailed
from vgpu_state.layout import Layout
from vgpu_state.mountinfo import MountEntry

_OPTIONS = tuple(option for option in READ_ONLY_BIND if option != "nodev")


def gated_gpus(granted: Sequence[GrantedShares], inventory: Inventory) -> tuple[Gpu, ...]:
    """The GPUs that can be attached to the container: those of its hotplug claim on which it has no share of its own."""
    attachable = {
        gpu for claim in granted for result in claim.results if isinstance(result, PreparedHotplug) for gpu in result.gpus
    }
    gated = attachable.difference(result.gpu_uuid for claim in granted for result in claim.results)
    return tuple(gpu for gpu in inventory.gpus if gpu.uuid in gated)


def with_gates(placement: PartitionLocation, gpus: Iterable[Gpu], *, host: Layout) -> PartitionLocation:
    """The placement, with a gate mounted over the node of each GPU."""
    uid, name, edits = placement.claim_uid, placement.name, placement.adjustment
    mounts = [
        Mount(destination=f"/dev/nvidia{gpu.minor}", source=str(host.gate(uid, name, gpu.minor)), options=_OPTIONS)
        for gpu in gpus
    ]
    return replace(placement, adjustment=replace(edits, mounts=(*edits.mounts, *mounts))) if mounts else placement


def check_unprivileged(who: object, *, capabilities: int, can_become_root: bool) -> None:
    """Raises PreconditionFailed if the container could ignore the mode of a gate, or create a device node."""
    if capabilities or can_become_root:
        raise PreconditionFailed(
            f"{who} has a hotplug claim, but could open GPUs that are not attached to it; in its securityContext set a "
            "runAsUser other than 0, allowPrivilegeEscalation: false and capabilities.drop: [ALL]"
        )


def check_no_host_nodes(who: object, mounts: Iterable[MountEntry], nodes: Collection[tuple[str, str]]) -> None:
    """Raises PreconditionFailed if a mount exposes one of the host's GPU `nodes`, each given by file system and path."""
    for mount in mounts:
        if any(mount.device == device and overlap(mount.root, path) for device, path in nodes):
            raise PreconditionFailed(
                f"{who} has a hotplug claim, but its mount at {mount.mount_point!r} exposes the host's GPU device nodes; remove "
                "the volume"
            )


def restricted_to(granted: Sequence[GrantedShares], gpus: Iterable[Gpu]) -> list[GrantedShares]:
    """The same shares, with only `gpus` attachable. A container lacks the GPUs that had no device node when it was created."""
    kept = {gpu.uuid for gpu in gpus}

    def restricted(result: PreparedVgpu) -> PreparedVgpu:
        return (
            replace(result, gpus=tuple(uuid for uuid in result.gpus if uuid in kept))
            if isinstance(result, PreparedHotplug)
            else result
        )

    return [replace(claim, results=tuple(map(restricted, claim.results))) for claim in granted]
