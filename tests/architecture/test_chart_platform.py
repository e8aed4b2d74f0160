"""`platform`, `sharesOnly` and their overlays are the documented installations, and nothing else changes with them."""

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

    assert template({"platform": platform}) == template(enabled("extended-resource", *own))
    assert overlay["resources"] == [f"../{base}"]
    assert overlay["components"] == ["../../components/extended-resource"]


@pytest.mark.parametrize("platform", PLATFORMS)
def test_each_platform_has_an_overlay_for_shares_only(platform: str) -> None:
    """test_chart.py compares what one of them renders."""
    base, _ = PLATFORMS[platform]
    overlay = _kustomization(OVERLAYS / f"shares-{platform}")

    assert (overlay["resources"], overlay["components"]) == ([f"../{base}"], ["../../shares-only"])


@pytest.mark.parametrize(
    ("configs", "expected"),
    [
        ({}, {"default": {"deviceKind": "vgpu"}}),
        (
            {"notebooks": {"deviceMemoryRatio": 150}, "training": {"deviceKind": "gpu"}},
            {
                "default": {"deviceKind": "vgpu"},
                "notebooks": {"deviceKind": "vgpu", "deviceMemoryRatio": 150},
                "training": {"deviceKind": "gpu"},
            },
        ),
        ({"default": {"deviceCoresRatio": 200}}, {"default": {"deviceKind": "vgpu", "deviceCoresRatio": 200}}),
    ],
)
def test_shares_only_is_the_default_of_every_pool(configs: Object, expected: Object) -> None:
    objects = template({"sharesOnly": True, "draPlugin": {"config": {"map": configs}}})

    assert {name: yaml.safe_load(text) for name, text in objects["ConfigMap/vgpu-dra-plugin"]["data"].items()} == expected


@pytest.mark.parametrize(
    ("values", "other"),
    [
        (enabled("extended-resource"), "components.extended-resource"),
        ({"devicePluginOnly": True}, "devicePluginOnly"),
        ({"featureGates": {"VGPUSupport": False}}, "featureGates.VGPUSupport=false"),
    ],
)
def test_shares_only_rejects_a_value_that_contradicts_it(values: Object, other: str) -> None:
    with pytest.raises(HelmFailed, match=f"sharesOnly conflicts with {other}: remove one of them"):
        template({"sharesOnly": True} | values)


@pytest.mark.parametrize(
    ("values", "resource", "has_packing"),
    [
        ({}, None, True),
        ({"sharesOnly": True}, None, True),
        ({"components": {"packing": False}}, None, False),
        ({"components": {"webhook": False}}, None, False),
        (GENERIC, "nvidia.com/gpu", True),
        (GENERIC | {"sharesOnly": True}, None, True),
        (GENERIC | {"components": {"extended-resource": False, "packing": False}}, None, False),
        (GENERIC | {"packing": {"enabled": False}}, "nvidia.com/gpu", False),
        (GENERIC | {"webhook": {"enabled": False}}, "nvidia.com/gpu", False),
        (GENERIC | {"devicePlugin": {"enabled": True}}, None, True),
    ],
)
def test_only_a_platform_serves_plain_gpus_and_other_values_win(values: Object, resource: str | None, has_packing: bool) -> None:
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
        ({"devicePlugin": {"enabled": True}, "sharesOnly": True}, "1.37.2", {"manager.nvidia.com/vgpu": "true"}),
        ({"devicePluginOnly": True}, "1.37.2", None),
        ({}, "1.35.4", None),
    ],
)
def test_the_chart_changes_the_nodeclaims_of_the_drivers_nodes(values: Object, kubernetes: str, expected: Object | None) -> None:
    policy = template(values, kubernetes=kubernetes).get("MutatingAdmissionPolicy/vgpu-manager-nodeclaims")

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
    assert manual.step_with("docs/operate/setup.md", "helm install") == manual.step_with("README.md", "helm install")


def _kustomization(folder: Path) -> Object:
    return yaml.safe_load((folder / "kustomization.yaml").read_text())
