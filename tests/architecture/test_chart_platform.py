"""The value `platform` and the overlays standard-* are the documented installation, and nothing else changes with them."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from vgpu_testkit import manual
from vgpu_testkit.helm import CHART, HelmFailed, Object, enabled, helm, template

pytestmark = pytest.mark.render

OVERLAYS = CHART.parents[1] / "kustomize/overlays"
PLATFORMS = {
    "eks": ("eks", ["default-nvidia-runtime"]),
    "aks": ("aks", ["default-nvidia-runtime"]),
    "gke": ("gke-cos", ["gke-cos"]),
    "gpu-operator": ("gpu-operator", ["gpu-operator"]),
    "generic": ("production", []),
}
GENERIC = {"platform": "generic"}


@pytest.mark.parametrize("platform", PLATFORMS)
def test_a_platform_and_its_overlay_have_the_same_components(platform: str) -> None:
    """test_chart.py compares what the components render."""
    base, own = PLATFORMS[platform]
    overlay = _kustomization(OVERLAYS / f"standard-{platform}")

    assert template({"platform": platform}) == template(enabled("extended-resource", "karpenter", "packing", *own))
    assert overlay["resources"] == [f"../{base}"]
    assert overlay["components"] == [f"../../components/{name}" for name in ("extended-resource", "karpenter", "packing")]


@pytest.mark.parametrize(
    ("values", "resource", "has_packing"),
    [
        ({}, None, False),
        (GENERIC, "nvidia.com/gpu", True),
        (GENERIC | {"components": {"extended-resource": False, "packing": False}}, None, False),
        (GENERIC | {"packing": {"enabled": False}}, "nvidia.com/gpu", False),
        (GENERIC | {"webhook": {"enabled": False}}, "nvidia.com/gpu", False),
        (GENERIC | {"devicePlugin": {"enabled": True}}, None, True),
    ],
)
def test_only_a_platform_enables_them_and_other_values_win(values: Object, resource: str | None, has_packing: bool) -> None:
    objects = template(values)

    assert objects["DeviceClass/gpu-manager"]["spec"].get("extendedResourceName") == resource
    assert ("MutatingWebhookConfiguration/vgpu-manager-packing" in objects) == has_packing


@pytest.mark.parametrize(
    ("values", "kubernetes", "expected"),
    [
        ({}, "1.36.2", {"manager.nvidia.com/vgpu": "true"}),
        ({"nodeSelector": {"pool": "gpu"}, "components": {"gpu-operator": True}}, "1.37.2", {"pool": "gpu"}),
        ({"nodeSelector": {"pool": "gpu"}, "draPlugin": {"nodeSelector": {"dra": "yes"}}}, "1.37.2", {"dra": "yes"}),
        ({"components": {"karpenter": False}}, "1.37.2", None),
        ({"devicePlugin": {"enabled": True}}, "1.37.2", None),
        ({"preflight": False}, "1.35.4", None),
    ],
)
def test_a_platform_changes_the_nodeclaims_of_the_drivers_nodes(values: Object, kubernetes: str, expected: Object | None) -> None:
    policy = template(GENERIC | values, kubernetes=kubernetes).get("MutatingAdmissionPolicy/vgpu-manager-nodeclaims")

    assert (policy and policy["spec"]["matchConstraints"]["objectSelector"]["matchLabels"]) == expected


def test_an_old_kubernetes_fails_only_a_first_installation_of_the_dra_driver() -> None:
    old = "1.35.4-eks-113cf36"
    with pytest.raises(HelmFailed, match=r"upgrade to 1\.36\.2 or newer, or set devicePluginOnly=true"):
        template({"platform": "eks"}, kubernetes=old)

    alone = template({"platform": "eks", "devicePluginOnly": True}, kubernetes=old)

    assert "runtimeClassName" not in alone["DaemonSet/vgpu-device-plugin"]["spec"]["template"]["spec"]
    for options in (["--set=platform=eks", "--is-upgrade"], ["--set=platform=eks,preflight=false"], []):
        assert "kind: DaemonSet" in helm("template", "vgpu", CHART, f"--kube-version={old}", *options)


def test_the_setup_page_installs_as_the_readme_does() -> None:
    assert manual.steps_of("docs/operate/setup.md")[1].commands == manual.steps_of("README.md")[-1].commands


def _kustomization(folder: Path) -> Object:
    return yaml.safe_load((folder / "kustomization.yaml").read_text())
