"""Compares a container's grants with the devices that kubelet lists for it. Pure: kubelet's answer comes as a value.

kubelet's list shows which claims a container was given. It does not show which requests of a claim, and it has no init containers
other than sidecars. In these two cases the grant alone decides.

Source: kubelet pkg/kubelet/apis/podresources/server_v1.go, pkg/kubelet/cm/dra/manager.go (GetContainerClaimInfos).
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from vgpu_dra.partitions.policy.create_check import COPIED_GRANT_ADVICE, ContainerFacts
from vgpu_kube.kubelet.device_lists import ListedDevice
from vgpu_state import driver
from vgpu_state.claims import ClaimRef, PreparedVgpu
from vgpu_state.errors import PermissionRefused


class KubeletConfirmation(StrEnum):
    """The outcome of confirming a container's grants with kubelet. Unless it is CONFIRMED, the grant alone decides."""

    CONFIRMED = "confirmed"
    NOT_ASKED = "not_asked"  # the container already has its partition, or will be rejected anyway
    UNLISTED = "unlisted"  # kubelet knows the pod, but does not list this container
    POD_UNKNOWN = "pod_unknown"
    AWAY = "away"  # no socket, or the connection broke
    TIMEOUT = "timeout"
    PAUSED = "paused"  # kubelet was not called, because a recent call timed out
    BUSY = "busy"
    UNIMPLEMENTED = "unimplemented"
    ERROR = "error"


@dataclass(frozen=True, slots=True, kw_only=True)
class KubeletListing:
    """The devices that kubelet lists for the queried container, by container name. Empty if kubelet does not list it."""

    containers: Mapping[str, frozenset[ListedDevice]]


@dataclass(frozen=True, slots=True, kw_only=True)
class ListingUnavailable:
    """A failed or skipped query to kubelet. `detail` is for the log."""

    word: KubeletConfirmation
    detail: str


def validate_listing(
    facts: ContainerFacts, results: Iterable[PreparedVgpu], *, claim: ClaimRef, listing: KubeletListing
) -> KubeletConfirmation:
    """Returns CONFIRMED if kubelet lists the devices of all grants, or UNLISTED if it does not list the container.

    The listing has names and no uids. That is enough: kubelet never has two prepared claims with the same name, and the grant has
    named the claim's uid.

    Raises:
        PermissionRefused: kubelet lists the container, but without the device of one of its grants.
    """
    listed = listing.containers.get(facts.name)
    if listed is None:
        return KubeletConfirmation.UNLISTED
    for result in results:
        if not any(_is_listed(result, claim, device) for device in listed):
            raise PermissionRefused(
                f"{facts} presents a grant of request {result.request} of claim {claim}, but kubelet does not list device "
                f"{result.pool}/{result.device}{_share(result)} of that claim for it: the grant belongs to another container; "
                f"{COPIED_GRANT_ADVICE}"
            )
    return KubeletConfirmation.CONFIRMED


def _is_listed(result: PreparedVgpu, claim: ClaimRef, device: ListedDevice) -> bool:
    return (
        device.driver == driver.NAME
        and (device.claim_namespace, device.claim_name) == (claim.namespace, claim.name)
        and (device.pool, device.device) == (result.pool, result.device)
        and device.share_id in (None, result.share_id)
    )


def _share(result: PreparedVgpu) -> str:
    return f" (share {result.share_id})" if result.share_id else ""
