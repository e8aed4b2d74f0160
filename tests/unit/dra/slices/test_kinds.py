"""The forms in which a GPU is published while its node switches to another kind of device."""

import pytest

from vgpu_dra.rules import PublishRules
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.kinds import plan_kinds
from vgpu_state.claims import DeviceKind
from vgpu_testkit.dra.values import h100
from vgpu_testkit.messages import Mentions


@pytest.mark.parametrize(
    ("used", "kinds", "until"),
    [({"gpu-5"}, (DeviceKind.GPU,), "the claims on gpu-5 are released"), (set(), (), "checked that no claim holds gpu-5")],
)
def test_prepared_claim_holds_the_former_kind_although_no_allocation_is_listed(used, kinds, until):
    rules = PublishRules(kind=DeviceKind.VGPU, is_switching=True)
    features = Features(has_counters=False, has_taints=True, has_informing_taints=True)

    published = plan_kinds(h100(5), rules=rules, features=features, used=used)

    assert (published.kinds, published.retired, published.withheld) == (kinds, "gpu-5", Mentions(until))
