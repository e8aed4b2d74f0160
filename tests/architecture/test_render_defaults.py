"""Which of packing and karpenter an overlay gets, and which account device-plugin runs with."""

from pathlib import Path

import pytest

from vgpu_testkit.helm import Object, parse_objects
from vgpu_testkit.overlays import build_overlay

pytestmark = pytest.mark.render

PACKING = {
    "MutatingWebhookConfiguration/vgpu-manager-packing",
    "ClusterRole/vgpu-webhook-packing",
    "ClusterRoleBinding/vgpu-webhook-packing",
}
KARPENTER = {"MutatingAdmissionPolicy/vgpu-manager-nodeclaims", "MutatingAdmissionPolicyBinding/vgpu-manager-nodeclaims"}


@pytest.mark.parametrize(
    ("on", "components", "expected"),
    [
        ("overlays/production", "", PACKING | KARPENTER),
        ("overlays/talos", "packing karpenter", PACKING | KARPENTER),
        ("overlays/production", "without-packing", KARPENTER),
        ("overlays/shares-generic", "without-packing without-karpenter", set()),
        ("overlays/production", "device-plugin", PACKING),
        ("overlays/production", "karpenter device-plugin", PACKING | KARPENTER),
        ("overlays/production", "device-plugin karpenter", PACKING | KARPENTER),
        ("base", "webhook packing", PACKING),
    ],
)
def test_production_has_both_unless_a_component_removes_them(
    tmp_path: Path, on: str, components: str, expected: set[str]
) -> None:
    assert _render(tmp_path, *components.split(), on=on).keys() & (PACKING | KARPENTER) == expected


@pytest.mark.parametrize(
    ("on", "components", "message"),
    [
        ("overlays/shares-generic", "packing", "shares-only already has packing; remove the component packing"),
        (
            "overlays/production",
            "node-hints packing",
            "node-hints changes packing; list neither packing nor without-packing after",
        ),
        ("overlays/production", "without-packing node-hints", "nothing selected by MutatingWebhookConfiguration"),
    ],
)
def test_no_change_of_packing_is_lost_silently(tmp_path: Path, on: str, components: str, message: str) -> None:
    assert message in build_overlay(tmp_path, *components.split(), on=on).stderr


@pytest.mark.parametrize(
    ("on", "components"), [("overlays/device-plugin-only", ""), ("overlays/production", "device-plugin mps gpu-setup openshift")]
)
def test_the_account_default_gets_no_permission(tmp_path: Path, on: str, components: str) -> None:
    objects = _render(tmp_path, *components.split(), on=on)

    assert objects["DaemonSet/vgpu-device-plugin"]["spec"]["template"]["spec"]["serviceAccountName"] == "vgpu-device-plugin"
    assert "ServiceAccount/vgpu-device-plugin" in objects
    assert "default" not in {subject["name"] for manifest in objects.values() for subject in manifest.get("subjects", ())}


def _render(folder: Path, *components: str, on: str) -> dict[str, Object]:
    done = build_overlay(folder, *components, on=on)
    assert done.returncode == 0, done.stderr
    return parse_objects(done.stdout)
