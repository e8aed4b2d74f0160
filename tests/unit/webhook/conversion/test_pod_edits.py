"""A manifest with old names that is applied to the pod that it has become."""

from __future__ import annotations

from typing import Any

from vgpu_webhook.conversion.policy.pod_edits import plan_repetition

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


def test_the_old_names_go_again_and_the_claims_stay() -> None:
    asked = {"nvidia.com/vgpu-number": "1", "nvidia.com/vgpu-memory": "1024"}
    before = pod(limits={"cpu": "2"}, requests={"cpu": "1"})

    applied = pod(limits={"cpu": "2", **asked}, requests={"cpu": "1", **asked}, scheduler="vgpu-scheduler")

    assert plan_repetition(applied, before) == ({"op": "replace", "path": "/spec", "value": before["spec"]},)


def test_a_manifest_that_asks_for_something_else_is_left_to_the_api_server() -> None:
    applied = pod(limits={"nvidia.com/vgpu-number": "1", "nvidia.com/vgpu-memory": "2048"})

    assert plan_repetition(applied, pod()) == ()
