"""What kubelet lists for a container against what the container shows."""

from dataclasses import replace

import pytest

from vgpu_dra.partitions.policy.kubelet_listing import KubeletConfirmation, KubeletListing, validate_listing
from vgpu_kube.kubelet.device_lists import ListedDevice
from vgpu_state.claims import PreparedVgpu
from vgpu_state.errors import PermissionRefused
from vgpu_state.ids import ShareId
from vgpu_testkit.dra.values import CLAIM, FACTS, LISTED, SERVER, TRAINER

UNSHARED = replace(TRAINER, share_id=ShareId(""))


def listing(*devices: ListedDevice, container: str = "train") -> KubeletListing:
    return KubeletListing(containers={container: frozenset(devices)})


@pytest.mark.parametrize(
    ("result", "listed"),
    [
        (TRAINER, LISTED),
        (TRAINER, replace(LISTED, share_id=None)),  # a kubelet before 1.35
        (UNSHARED, replace(LISTED, share_id=None)),
        (UNSHARED, replace(LISTED, share_id="")),
    ],
)
def test_device_that_kubelet_lists_is_confirmed(result: PreparedVgpu, listed: ListedDevice) -> None:
    told = listing(replace(LISTED, device="vgpu-1"), listed, replace(LISTED, driver="gpu.example.com"))

    assert validate_listing(FACTS, [result], claim=CLAIM, listing=told) is KubeletConfirmation.CONFIRMED


@pytest.mark.parametrize(
    ("result", "listed"),
    [
        (TRAINER, replace(LISTED, claim_namespace="other")),
        (TRAINER, replace(LISTED, claim_name="other")),
        (TRAINER, replace(LISTED, driver="gpu.example.com")),
        (TRAINER, replace(LISTED, pool="node-b")),
        (TRAINER, replace(LISTED, device="vgpu-1")),
        (TRAINER, replace(LISTED, share_id="51c7b0de-9a39-4d0c-a3b4-5d4f9d3a7702")),
        (TRAINER, replace(LISTED, share_id="")),
        (UNSHARED, LISTED),
    ],
)
def test_device_that_differs_from_kubelets_listing_is_rejected(result: PreparedVgpu, listed: ListedDevice) -> None:
    with pytest.raises(PermissionRefused, match="presents a grant of request trainer"):
        validate_listing(FACTS, [result], claim=CLAIM, listing=listing(listed))


def test_every_result_must_be_listed() -> None:
    with pytest.raises(PermissionRefused, match=r"request server of claim .* does not list device node-a/vgpu-1"):
        validate_listing(FACTS, [TRAINER, SERVER], claim=CLAIM, listing=listing(LISTED))


def test_container_that_kubelet_does_not_list_is_distinguished() -> None:
    told = listing(LISTED, container="other")

    assert validate_listing(FACTS, [TRAINER], claim=CLAIM, listing=told) is KubeletConfirmation.UNLISTED
