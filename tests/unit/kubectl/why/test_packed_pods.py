"""What components/packing adds to a pod and its claim are preferences, so `why` says the same as without them."""

from vgpu_kube.requests.topology import with_preferences
from vgpu_testkit.kubectl.documents import claim
from vgpu_testkit.kubectl.scheduling import claim_for, l4, pod_for, published, share, snapshot_of, verdict
from vgpu_webhook.packing.policy.choice import NodePolicy
from vgpu_webhook.packing.policy.steering import plan_steering


def test_packed_pod_gets_the_same_reasons_and_advice() -> None:
    snapshot = snapshot_of(published("node-a", l4(0), l4(1)), [claim("other", "other", device="vgpu-0", gib=20, cores=10)])
    written = claim_for(share(20, 10, count=2))
    patch = plan_steering(pod_for("new"), NodePolicy.BINPACK, namespaces={})
    added = {
        operation["path"].removeprefix("/spec/"): operation["value"]
        for operation in patch
        if operation["path"].startswith("/spec/")
    }

    found = verdict(snapshot, written | {"spec": with_preferences(written["spec"], "r0")}, **added)

    assert sorted(added) == ["affinity", "topologySpreadConstraints"]
    assert found.fits_without == ("default/other",)
    assert found == verdict(snapshot, written)
