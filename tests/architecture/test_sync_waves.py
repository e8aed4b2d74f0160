"""Argo CD removes the controller before its permissions, so that the controller can still remove a preemption's taint.

Argo CD deletes and prunes the highest sync wave first. It prunes an object with `PruneLast` after it has updated all others.
"""

import pytest

from vgpu_testkit.helm import enabled, parse_objects, template
from vgpu_testkit.overlays import build_overlay

pytestmark = pytest.mark.render

_WAVE, _OPTIONS = "argocd.argoproj.io/sync-wave", "argocd.argoproj.io/sync-options"
_ACCOUNT = {f"{kind}/vgpu-controller" for kind in ("ServiceAccount", "Role", "RoleBinding")}
_OF_PREEMPTION = {
    f"{kind}{binding}/{prefix}-{name}"
    for kind, prefix in (("ClusterRole", "vgpu-controller"), ("ValidatingAdmissionPolicy", "vgpu-manager"))
    for binding in ("", "Binding")
    for name in ("preemption", "gpu-holds")
}


@pytest.fixture(params=["chart", "kustomize"])
def render(request, tmp_path_factory):
    if request.param == "chart":
        return lambda *components: template(enabled(*components))
    return lambda *components: parse_objects(build_overlay(tmp_path_factory.mktemp("overlay"), *components).stdout)


def test_all_that_the_controller_needs_is_in_a_lower_wave(render):
    without, objects = render(), render("preemption")

    assert objects.keys() - without.keys() == {"Deployment/vgpu-controller"} | _ACCOUNT | _OF_PREEMPTION
    # Only kustomize has the namespace, whose deletion would delete the account.
    needed = _ACCOUNT | _OF_PREEMPTION | (objects.keys() & {"Namespace/vgpu-manager"})
    assert _annotated(objects, _WAVE) == dict.fromkeys(needed, "-1")
    assert _annotated(without, _WAVE) == {}


def test_permissions_are_pruned_last_if_the_controller_stays_for_autoscaling(render):
    """Then nothing of a higher wave is pruned, so the wave alone would prune them before the Deployment is updated."""
    without, objects = render("karpenter", "autoscaling"), render("karpenter", "autoscaling", "preemption")

    assert objects.keys() - without.keys() == _OF_PREEMPTION
    assert _annotated(objects, _OPTIONS) == dict.fromkeys(_OF_PREEMPTION, "PruneLast=true")


def _annotated(objects, key):
    annotations = {name: manifest["metadata"].get("annotations") or {} for name, manifest in objects.items()}
    return {name: values[key] for name, values in annotations.items() if key in values}
