"""Whether the enforcement library, the driver or both limit the shares of a claim."""

from dataclasses import replace

import pytest

from vgpu_dra.claims.policy.hotplug import check_nri_requirement
from vgpu_dra.claims.policy.prepare import completed
from vgpu_dra.partitions.policy.assigner import GrantedShares, PrepareMode
from vgpu_dra.partitions.policy.create_check import ContainerDeviceNode, check_container
from vgpu_dra.settings import Ratios
from vgpu_gpus.owners import Owners
from vgpu_state.claims import ComputePolicy, EagerReason, Enforcement
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_testkit.dra.planning import plan
from vgpu_testkit.dra.tree import allocated
from vgpu_testkit.dra.values import FACTS, INVENTORY, SERVER, SETTINGS, TRAINER, WHOLE, gpu_uuid, h100

ON_5, ON_1, WHOLE_2 = map(allocated, (TRAINER, SERVER, WHOLE))
MEMORY_ONLY = replace(ON_5, is_memory_only=True)
HOTPLUG = replace(WHOLE_2, device="hotplug")


def limiting(*indexes):
    """Returns the inventory of a node whose driver limits the memory of these GPUs."""
    return replace(INVENTORY, driver_limited=frozenset(map(gpu_uuid, indexes)))


@pytest.mark.parametrize(
    ("results", "limited", "expected"),
    [
        ([ON_5, ON_1], [1, 5], Enforcement.BOTH),
        ([ON_5, ON_1], [5], Enforcement.LIBRARY),
        ([ON_5, WHOLE_2], [5], Enforcement.BOTH),
        ([WHOLE_2], [2], Enforcement.LIBRARY),
        ([MEMORY_ONLY, WHOLE_2], [5], Enforcement.DRIVER),
        ([HOTPLUG], range(8), Enforcement.BOTH),
        ([HOTPLUG], range(7), Enforcement.LIBRARY),
    ],
)
def test_driver_limits_a_claim_only_if_it_can_limit_all_its_shares(results, limited, expected):
    assert plan(*results, inventory=limiting(*limited), hotplug=Owners()).enforcement is expected


def test_memory_only_share_has_no_compute_limit():
    assert plan(MEMORY_ONLY, inventory=limiting(5)).policy is ComputePolicy.NONE


def test_claim_cannot_mix_memory_only_and_other_shares():
    with pytest.raises(MalformedInput, match="use one class for all shares of a claim"):
        plan(MEMORY_ONLY, ON_1, inventory=limiting(1, 5))


@pytest.mark.parametrize(
    ("node", "reason"),
    [
        ({"inventory": limiting(1)}, "the driver does not limit the memory of GPU"),
        ({"inventory": limiting(5), "ratios": Ratios(memory_percent=200)}, "is oversubscribed"),
    ],
)
def test_memory_only_share_that_the_driver_cannot_enforce_is_rejected(node, reason):
    with pytest.raises(PreconditionFailed, match=reason):
        plan(MEMORY_ONLY, **node)


@pytest.mark.parametrize(("result", "feature"), [(MEMORY_ONLY, "a memory-only share"), (HOTPLUG, "GPU hotplug")])
def test_claim_that_needs_nri_is_not_prepared_eagerly(result, feature):
    record = plan(result, inventory=limiting(5), hotplug=Owners())

    with pytest.raises(PreconditionFailed, match=f"requests {feature}, which requires NRI"):
        check_nri_requirement(record, PrepareMode(reason=EagerReason.NRI_LOST))


@pytest.mark.parametrize(("is_stale", "expected"), [(True, Enforcement.LIBRARY), (False, Enforcement.BOTH)])
def test_claim_follows_a_driver_that_lost_its_limits_only_after_a_reboot(is_stale, expected):
    existing = replace(completed(plan(ON_5, inventory=limiting(5))), is_stale=is_stale)

    assert plan(ON_5, existing=existing).enforcement is expected


def test_compute_policy_is_validated_for_a_share_beside_a_whole_gpu():
    with pytest.raises(PreconditionFailed, match="this node allows only balance"):
        plan(ON_5, WHOLE_2, compute_policies=(ComputePolicy.BALANCE,))


def test_only_gpus_that_can_have_shares_can_be_attached():
    inventory = replace(INVENTORY, gpus=(h100(0), replace(h100(1), memory_bytes=0), h100(16)))

    assert plan(HOTPLUG, inventory=inventory, hotplug=Owners()).results[0].gpus == (gpu_uuid(0),)


def test_hotplug_container_may_have_a_gated_gpu_only_at_its_usual_path():
    record = plan(HOTPLUG, hotplug=Owners())

    def check(path):
        facts = replace(FACTS, mounts=(), devices=(ContainerDeviceNode(path=path, major=195, minor=3),))
        check_container(facts, [GrantedShares(record=record, results=record.vgpus)], settings=SETTINGS, inventory=INVENTORY)

    check("/dev/nvidia3")
    with pytest.raises(PreconditionFailed, match="also sees /dev/nvidia3"):
        check("/dev/mygpu")
