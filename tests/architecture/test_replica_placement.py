"""Every Deployment that we ship prefers a node without another replica of its revision. A real scheduler is in tests/cluster."""

from pathlib import Path

import pytest

from vgpu_testkit.helm import Object, enabled, parse_objects, template
from vgpu_testkit.overlays import build_overlay

pytestmark = pytest.mark.render

_COMPONENTS = ("preemption", "node-hints")
_DEPLOYMENTS = ["Deployment/vgpu-controller", "Deployment/vgpu-webhook"]
_ZONE = {"matchExpressions": [{"key": "zone", "operator": "Exists"}]}
_USERS = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [_ZONE]}}}


@pytest.mark.parametrize("tool", ["helm", "kustomize"])
def test_replicas_of_one_revision_spread_and_repel_each_other(tmp_path: Path, tool: str) -> None:
    objects = template(enabled(*_COMPONENTS)) if tool == "helm" else parse_objects(build_overlay(tmp_path, *_COMPONENTS).stdout)

    for spec, siblings in _deployments(objects):
        repelled = [{"weight": 100, "podAffinityTerm": siblings}]
        assert spec["topologySpreadConstraints"] == [siblings | {"maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}]
        assert spec["affinity"]["podAntiAffinity"] == {"preferredDuringSchedulingIgnoredDuringExecution": repelled}


def test_replicas_still_spread_with_the_users_affinity() -> None:
    objects = template(enabled(*_COMPONENTS) | {name: {"affinity": _USERS} for name in ("webhook", "controller")})

    for spec, siblings in _deployments(objects):
        assert spec["topologySpreadConstraints"] == [siblings | {"maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}]
        assert spec["affinity"] == _USERS


def _deployments(objects: dict[str, Object]) -> list[tuple[Object, Object]]:
    """Returns the pod spec of each Deployment, and the term that selects the replicas of one revision on a node."""
    assert sorted(key for key in objects if key.startswith("Deployment/")) == _DEPLOYMENTS
    by_node = {"topologyKey": "kubernetes.io/hostname", "matchLabelKeys": ["pod-template-hash"]}
    specs = (objects[key]["spec"] for key in _DEPLOYMENTS)
    return [(spec["template"]["spec"], by_node | {"labelSelector": spec["selector"]}) for spec in specs]
