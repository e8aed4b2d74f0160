"""A manifest with old names that is applied to the pod that it has become."""

from typing import Any

import pytest

from vgpu_webhook.conversion.policy.pod_edits import plan_reapply
from vgpu_webhook.conversion.policy.settings import DEFAULTS

_ASKED = '{"main": {"nvidia.com/vgpu-memory": "1024", "nvidia.com/vgpu-number": "1"}}'


def pod(*, scheduler: str = "default-scheduler", **resources: Any) -> dict[str, Any]:
    return {
        "metadata": {"name": "trainer", "annotations": {"manager.nvidia.com/old-names": _ASKED}},
        "spec": {
            "nodeName": "node-a",
            "schedulerName": scheduler,
            "nodeSelector": {"zone": "b"},
            "containers": [{"name": "main", "resources": {"claims": [{"name": "main"}], **resources}}],
        },
    }


def requiring(label: str, value: str) -> dict[str, Any]:
    terms = [{"matchExpressions": [{"key": label, "operator": "In", "values": [value]}]}]
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}


def test_the_old_names_go_again_and_the_claims_stay() -> None:
    asked = {"nvidia.com/vgpu-number": "1", "nvidia.com/vgpu-memory": "1024"}
    before = pod(limits={"cpu": "2"}, requests={"cpu": "1"})

    applied = pod(limits={"cpu": "2", **asked}, requests={"cpu": "1", **asked}, scheduler="vgpu-scheduler")

    assert plan_reapply(applied, before, settings=DEFAULTS) == ({"op": "replace", "path": "/spec", "value": before["spec"]},)


def test_a_manifest_that_requests_something_else_is_left_to_the_api_server() -> None:
    applied = pod(limits={"nvidia.com/vgpu-number": "1", "nvidia.com/vgpu-memory": "2048"})

    assert plan_reapply(applied, pod(), settings=DEFAULTS) == ()


def reapplied(stored_fields: dict[str, Any], applied_fields: dict[str, Any]) -> dict[str, Any]:
    """Returns the patched spec of an update. The stored pod and the manifest have these additional fields."""
    stored, applied = pod(), pod(limits={"nvidia.com/vgpu-number": "1", "nvidia.com/vgpu-memory": "1024"})
    stored["spec"] |= stored_fields
    applied["spec"] |= applied_fields
    (change,) = plan_reapply(applied, stored, settings=DEFAULTS)
    return dict(change["value"])


def test_manifest_with_its_own_claim_gets_back_the_generated_one_unless_it_has_changed() -> None:
    own, generated = {"name": "nic", "resourceClaimName": "nic"}, {"name": "main", "resourceClaimTemplateName": "vgpu-0"}
    changed = {**own, "resourceClaimName": "faster"}

    assert reapplied({"resourceClaims": [own, generated]}, {"resourceClaims": [own]})["resourceClaims"] == [own, generated]
    assert reapplied({"resourceClaims": [own, generated]}, {"resourceClaims": [changed]})["resourceClaims"] == [changed]


@pytest.mark.parametrize(
    ("field", "stored", "applied"),
    [
        ("nodeSelector", {"zone": "b"}, {"rack": "1"}),
        ("tolerations", [{"key": "spot", "operator": "Exists"}], []),
        ("affinity", requiring("zone", "b"), requiring("zone", "c")),
    ],
)
def test_changed_constraint_of_the_manifest_is_left_to_the_api_server(field: str, stored: object, applied: object) -> None:
    assert reapplied({field: stored}, {field: applied})[field] == applied


def test_pod_of_an_earlier_release_keeps_the_legacy_label_in_its_affinity() -> None:
    fields = {"affinity": requiring("gpu", "on")}

    assert reapplied(fields, fields)["affinity"] == requiring("gpu", "on")
