"""Decides whether a container may have the shares that its grants name. Pure: compares the container with the claim's record.

The container's specification is not trusted. A grant is valid only with its secret nonce, which only the CDI file of a prepared
claim delivers. A user who can exec into a container can copy its nonce, so the container must also have the GPU's device node.
"""

import hmac
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from vgpu_dra.partitions.policy import optional_mounts, share_edits
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.resize import gates
from vgpu_dra.settings import NodeSettings
from vgpu_gpus import edits
from vgpu_gpus.inventory import Inventory
from vgpu_kube.pods import container_rules
from vgpu_kube.pods.container_rules import clean, is_read_only
from vgpu_state import container_abi, mountinfo
from vgpu_state.claims import ClaimRecord, ClaimState, PodRef, PreparedVgpu
from vgpu_state.container_abi import Mount
from vgpu_state.errors import PermissionRefused, PreconditionFailed
from vgpu_state.grants import PresentedGrant
from vgpu_state.ids import ClaimUid, ContainerName, RuntimeId

# The advice for a container that presents a grant that it was not given, and so must have copied it.
COPIED_GRANT_ADVICE = "remove the VGPU_GRANT_ entry from the container's environment"

_NVIDIA_MAJOR = 195
_NVIDIA_CONTROL_MINOR = 255


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerDeviceNode:
    """A device node in the container's specification."""

    path: str
    major: int
    minor: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerFacts:
    """A container that is about to be created, as the runtime reports it after it applied the CDI edits."""

    runtime_id: RuntimeId
    name: ContainerName
    pod: PodRef
    runtime_handler: str
    grants: tuple[PresentedGrant, ...]
    mounts: tuple[Mount, ...]
    devices: tuple[ContainerDeviceNode, ...]
    allows_all_devices: bool

    def __str__(self) -> str:
        return f"container {self.name} of pod {self.pod}"


def claims_of(facts: ContainerFacts) -> tuple[ClaimUid, ...]:
    """The claims that the container has grants of, sorted by uid."""
    return tuple(sorted({grant.claim_uid for grant in facts.grants}))


def granted_of(facts: ContainerFacts, uid: ClaimUid, record: ClaimRecord | None) -> GrantedShares:
    """The shares of claim `uid` that the container has grants of, in the claim's order.

    Raises:
        PermissionRefused: the claim is not prepared on this node, or Prepare did not make one of the grants.
    """
    if record is None or record.state is not ClaimState.PREPARED:
        raise PermissionRefused(
            f"{facts} presents a grant of claim {uid}, which is not prepared on this node; {COPIED_GRANT_ADVICE}"
        )
    by_key = record.vgpu_by_key()
    shown = [grant for grant in facts.grants if grant.claim_uid == uid]
    for grant in shown:
        result = by_key.get(grant.key)
        if (
            result is None
            or result.request != grant.request
            or not hmac.compare_digest(result.grant.nonce.encode(), grant.nonce.encode())
        ):
            raise PermissionRefused(
                f"{facts}: grant {grant.key} of claim {record.claim} was not issued by Prepare; {COPIED_GRANT_ADVICE}"
            )
    keys = {grant.key for grant in shown}
    return GrantedShares(record=record, results=tuple(result for result in record.vgpus if result.grant.key in keys))


def check_container(
    facts: ContainerFacts, granted: Sequence[GrantedShares], *, settings: NodeSettings, inventory: Inventory
) -> None:
    """Checks that the container has no device, mount or privilege that lets it exceed its limits or change our files.

    Raises:
        PreconditionFailed, PermissionRefused: it has. The message names the container, what was found and what is allowed.
    """
    container_rules.check_handler(facts, facts.runtime_handler, settings)
    if _is_privileged(facts):
        container_rules.check_privileged(facts, settings)
    gated = {gpu.minor for gpu in gates.gated_gpus(granted, inventory)}
    ungated = (
        replace(facts, devices=tuple(device for device in facts.devices if not _is_gated(device, gated))) if gated else facts
    )
    _check_devices(ungated, [result for claim in granted for result in claim.shares], inventory)
    _check_mounts(facts, granted, settings)


def _is_privileged(facts: ContainerFacts) -> bool:
    has_writable_sys = any(mount.destination == "/sys" and "ro" not in mount.options for mount in facts.mounts)
    return facts.allows_all_devices and has_writable_sys


def _check_devices(facts: ContainerFacts, results: Collection[PreparedVgpu], inventory: Inventory) -> None:
    granted = {inventory.gpu_of(result, who=facts).minor: result for result in results}
    present = {minor for device in facts.devices for minor in _gpu_minors(device)}
    for minor, result in granted.items():
        if minor not in present:
            raise PermissionRefused(
                f"{facts} presents a grant of request {result.request} but does not have its device /dev/nvidia{minor}: the "
                f"grant belongs to another container; {COPIED_GRANT_ADVICE}"
            )
    if foreign := sorted(present - set(granted)):
        gpu = f"/dev/nvidia{foreign[0]}, for which it has no grant"
        explain = container_rules.privileged_beside_other_gpus if _is_privileged(facts) else container_rules.gpu_without_limits
        raise PreconditionFailed(explain(facts, gpu))


def _is_gated(device: ContainerDeviceNode, gated: Collection[int]) -> bool:
    """Whether a gate covers the node. A device rule has no path."""
    return any(_gpu_minors(device) == {minor} and device.path in ("", f"/dev/nvidia{minor}") for minor in gated)


def _gpu_minors(device: ContainerDeviceNode) -> set[int]:
    """The minor numbers of the GPUs that a device node gives: by its path, and by its device number, which may differ."""
    minors: set[int] = set()
    if match := edits.GPU_NODE.match(clean(device.path)):
        minors.add(int(match.group(1)))
    if device.major == _NVIDIA_MAJOR and 0 <= device.minor < _NVIDIA_CONTROL_MINOR - 1:
        minors.add(device.minor)
    return minors


def _check_mounts(facts: ContainerFacts, granted: Sequence[GrantedShares], settings: NodeSettings) -> None:
    mountinfo.check_count(len(facts.mounts), who=facts)
    # "Read-only" is compared too: a hostPath volume may have our source and our destination, and be writable.
    given = (*share_edits.device_mounts(granted, settings=settings), *share_edits.surplus_mounts(granted, settings=settings))
    expected = {(clean(mount.destination), mount.source, is_read_only(mount)) for mount in given}
    private = container_rules.private_spellings(settings)
    our_sources = {source for _, source, _ in expected}
    has_preload_list = any(destination == container_abi.PRELOAD_LIST for destination, _, _ in expected)
    front = optional_mounts.front_mount(settings).source
    for mount in facts.mounts:
        is_ours = mount.source in our_sources and (clean(mount.destination), mount.source, is_read_only(mount)) in expected
        if mount.destination == container_abi.PRELOAD_LIST and not has_preload_list:  # a memory-only share keeps an injected one
            container_rules.check_source(facts, mount, private)
        elif not is_ours:
            container_rules.check_mount(facts, mount, () if mount.source == front and is_read_only(mount) else private)
