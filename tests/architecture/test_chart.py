"""The Helm chart renders the same objects as kustomize, for every component and every site setting."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

import pytest
import yaml

from vgpu_testkit.helm import CHART, MAJORS, Object, enabled, helm, parse_objects, template

pytestmark = pytest.mark.render

DEPLOY = CHART.parents[1]
COMPONENTS = {component["name"]: component for component in yaml.safe_load((CHART / "files/components.yaml").read_text())}
DEFAULT = ("resources", "monitor", "webhook", "packing", "karpenter")
ENABLED_BY_SETTINGS = {"site", "driver-root", "kubelet-dir", "manager-dir", "old-names-settings"}
DISABLED_BY_FALSE = {"without-packing", "without-karpenter", "without-mutating-policies"}
PLATFORMS = ("gpu-operator", "simulated-gpus", "k0s", "microk8s", "talos", "gke-cos", "default-nvidia-runtime")
PLATFORMS += ("bottlerocket", "openshift")
# Each adds something that a platform or a setting must change.
ADDITIONS = ("device-plugin", "mps", "shared-loads", "without-nri", "old-names", "gpu-setup")
ADDITIONS += ("library-set",)
SITE = {
    "imageRegistry": "registry.example.com:5000/gpu",
    "imageTag": "1.10",
    "imagePullSecrets": [{"name": "login"}],
    "driverRoot": "/opt/nvidia",
    "kubeletDir": "/data/kubelet",
    "managerDir": "/var/lib/kubelet/vgpu",
    "runtimeClassName": "gpu",
    "nodeSelector": {"example.com/gpu": "true"},
    "tolerations": [{"key": "dedicated", "value": "gpu", "effect": "NoSchedule"}],
}
# Each changes a part of a pod that a platform changes too.
OPTIONS = ("device-plugin", "gpu-hotplug", "driver-memory-limits", "monitor-virtual-memory", "eager-claims", "gds", "gpu-labels")
HELM_LABELS = ("app.kubernetes.io/instance", "app.kubernetes.io/managed-by", "app.kubernetes.io/version", "helm.sh/chart")
WITHOUT_DRIVER_ROOT = {key: value for key, value in SITE.items() if key != "driverRoot"}


def test_every_component_has_a_value() -> None:
    folders = {folder.name for folder in (DEPLOY / "kustomize/components").iterdir()} - ENABLED_BY_SETTINGS - DISABLED_BY_FALSE
    schema = json.loads((CHART / "values.schema.json").read_text())

    assert set(COMPONENTS) == folders
    assert set(yaml.safe_load((CHART / "values.yaml").read_text())["components"]) == folders
    assert set(schema["properties"]["components"]["properties"]) == folders | {"reserved-nvidia-runtime"}  # for --reuse-values


def test_the_generated_files_are_up_to_date(tmp_path: Path) -> None:
    subprocess.run([sys.executable, DEPLOY / "helm/generate.py", tmp_path], check=True)

    generated = {path.relative_to(tmp_path): path.read_text() for path in tmp_path.glob("**/*.*")}
    marked = [path for path in CHART.glob("templates/*.yaml") if "Generated from" in path.read_text()]
    committed = {path.relative_to(CHART): path.read_text() for path in (*marked, *CHART.glob("files/dashboards/*"))}
    assert committed == generated, "run make chart"
    classes = subprocess.check_output([sys.executable, DEPLOY / "mig_classes.py"], text=True)
    assert (DEPLOY / "kustomize/components/extended-resource/mig-classes.yaml").read_text() == classes, "run make chart"


def test_the_chart_has_no_symbolic_link() -> None:
    assert [path for path in CHART.rglob("*") if path.is_symlink()] == []


def test_every_site_setting_is_compared() -> None:
    keys = re.findall(r"^#?(\w+):", (DEPLOY / "overlay/site.yaml").read_text(), re.M)

    assert set(keys) - {"apiVersion", "kind", "metadata"} == set(SITE)


def test_the_defaults_are_production(tmp_path: Path) -> None:
    expected = _kustomize(tmp_path, [], namespace="vgpu-manager")

    assert _comparable(template({}, namespace="vgpu-manager")) == expected


def test_shares_only_renders_the_same_as_its_overlay(tmp_path: Path) -> None:
    expected = _kustomize(tmp_path, [], on="overlays/shares-generic", site=SITE)

    assert _comparable(template({"platform": "generic", "sharesOnly": True} | _values(SITE))) == expected


def test_the_default_components_can_be_disabled(tmp_path: Path) -> None:
    patch = {"patch": (DEPLOY / "kustomize/overlays/production/daemonset.yaml").read_text()}
    expected = _kustomize(tmp_path, [], on="base", patches=[patch])

    assert _comparable(template({"components": dict.fromkeys(DEFAULT, False)})) == expected


def test_the_chart_for_1_35_is_the_component_without_mutating_policies(tmp_path: Path) -> None:
    expected = _kustomize(tmp_path, ["without-mutating-policies"])

    assert _comparable(template({}, kubernetes="1.35.0")) == expected
    assert [key for key in expected if key.startswith(("MutatingAdmissionPolicy", "RuntimeClass"))] == []


@pytest.mark.parametrize("name", ["packing", "karpenter"])
def test_a_component_that_omits_a_default_is_the_value_false(tmp_path: Path, name: str) -> None:
    assert _comparable(template({"components": {name: False}})) == _kustomize(tmp_path, [f"without-{name}"])


@pytest.mark.parametrize("name", [name for name in COMPONENTS if name not in DEFAULT])
def test_a_component_renders_the_same(tmp_path: Path, name: str) -> None:
    others = ADDITIONS if name in (*PLATFORMS, "without-nvidia-runtime") else COMPONENTS[name].get("requires", ())
    components = [*(other for other in others if other not in DEFAULT), name]

    assert _comparable(template(enabled(*components))) == _kustomize(tmp_path, components)


@pytest.mark.parametrize(
    "platform", ["gpu-operator", "talos", "without-nvidia-runtime", "gpu-operator openshift", "without-nvidia-runtime openshift"]
)
def test_options_on_a_platform_render_the_same(tmp_path: Path, platform: str) -> None:
    components = (*OPTIONS, *platform.split())

    assert _comparable(template(enabled(*components))) == _kustomize(tmp_path, components)


@pytest.mark.parametrize(
    "values", [{}, {"devicePluginOnly": True}, enabled(*ADDITIONS, "prometheus", "grafana", "simulated-gpus")]
)
def test_helm_3_and_4_render_the_same(values: Object) -> None:
    extras = {"monitor": {"enabled": True, "resources": {"limits": {"memory": None}}}, "commonLabels": {"team": "1"}}

    older, newer = (template(values | extras, major=major) for major in MAJORS)

    assert _comparable(older) == _comparable(newer)


@pytest.mark.parametrize(
    ("components", "site"),
    [
        ((), SITE),
        ((), {"runtimeClassName": "", "tolerations": []}),
        (("karpenter", "gke-cos"), SITE),
        (("talos",), {"kubeletDir": "/data/kubelet"}),
        (("gpu-operator", "k0s", "without-nvidia-runtime"), WITHOUT_DRIVER_ROOT),
        (("startup-taint", "gpu-operator", "openshift"), WITHOUT_DRIVER_ROOT),
        (("simulated-gpus",), WITHOUT_DRIVER_ROOT),
    ],
)
def test_site_settings_render_the_same(tmp_path: Path, components: tuple[str, ...], site: Object) -> None:
    expected = _kustomize(tmp_path, [*ADDITIONS, *components], site=site)

    assert _comparable(template(enabled(*ADDITIONS, *components) | _values(site))) == expected


@pytest.mark.parametrize(
    ("components", "site"),
    [((), {}), (("monitor", "mps", "gpu-operator"), WITHOUT_DRIVER_ROOT), (("privileged-device-plugin", "openshift"), {})],
)
def test_the_device_plugin_alone_renders_the_same(tmp_path: Path, components: tuple[str, ...], site: Object) -> None:
    expected = _kustomize(tmp_path, components, on="overlays/device-plugin-only", site=site)

    assert _comparable(template({"devicePluginOnly": True} | enabled(*components) | _values(site))) == expected


def test_packing_policies_render_the_same(tmp_path: Path) -> None:
    env = [{"name": "VGPU_NODE_POLICY", "value": "spread"}, {"name": "VGPU_TOPOLOGY_POLICY", "value": "none"}]
    env.append({"name": "VGPU_GPU_POLICY", "value": "spread"})
    pod = {"spec": {"containers": [{"name": "webhook", "env": env}]}}
    patch = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "vgpu-webhook"}, "spec": {"template": pod}}
    patches = [{"patch": json.dumps(patch), "target": {"kind": "Deployment", "name": "vgpu-webhook"}}]

    packing = {"nodePolicy": "spread", "topologyPolicy": "none"}
    rendered = template({"packing": packing, "webhook": {"gpuPolicy": "spread"}})

    assert _comparable(rendered) == _kustomize(tmp_path, [], patches=patches)


def test_settings_for_legacy_names_render_the_same(tmp_path: Path) -> None:
    generator = {
        "name": "vgpu-old-names",
        "literals": ["settings=defaultMemory=1048576,resourceCountName=nvidia.com/vgpu"],
        "options": {"annotations": {"config.kubernetes.io/local-config": "true"}},
    }
    expected = _kustomize(tmp_path, ["old-names", "old-names-settings"], configMapGenerator=[generator])
    settings = {"resourceCountName": "nvidia.com/vgpu", "defaultMemory": 1048576}

    assert _comparable(template(enabled("old-names") | {"oldNamesSettings": settings})) == expected


def test_the_package_is_self_contained(tmp_path: Path) -> None:
    helm("package", CHART, "--destination", tmp_path, "--version=9.8.7", "--app-version=9.8.7")
    package, values = tmp_path / "vgpu-9.8.7.tgz", enabled("grafana")

    assert "0 chart(s) failed" in helm("lint", "--strict", "--kube-version=1.37.2", package)
    assert _comparable(template(values, chart=package)) == _comparable(template(values | {"image": {"tag": "9.8.7"}}))
    (example,) = re.findall(r"```yaml\n(.*?)```", helm("show", "readme", package), re.S)
    assert "Certificate/vgpu-webhook" in template(yaml.safe_load(example), chart=package)


def _values(site: Object) -> Object:
    values = dict(site)
    values["image"] = {"registry": values.pop("imageRegistry", ""), "tag": values.pop("imageTag", "")}
    return values


def _kustomize(
    folder: Path, components: Iterable[str], *, on: str = "overlays/production", site: Object | None = None, **fields: object
) -> dict[str, Object]:
    root = os.path.relpath(DEPLOY / "kustomize", folder)
    lists = {"resources": [f"{root}/{on}"], "components": [f"{root}/components/{name}" for name in components]}
    if site:
        header = {"apiVersion": "manager.nvidia.com/v1", "kind": "SiteSettings", "metadata": {"name": "site"}}
        (folder / "site.yaml").write_text(yaml.safe_dump(header | site))
        lists["resources"].append("site.yaml")
        lists["components"].append(f"{root}/components/site")
    (folder / "kustomization.yaml").write_text(json.dumps({"namespace": "gpus", **lists, **fields}))
    done = subprocess.run([DEPLOY / "render.sh", folder], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    objects = {key: manifest for key, manifest in parse_objects(done.stdout).items() if manifest["kind"] != "Namespace"}
    for key, manifest in objects.items():
        if key.startswith(
            ("DeviceClass", "MutatingAdmissionPolicy", "ValidatingAdmissionPolicy", "SecurityContext")
        ):  # kustomize takes these kinds for namespaced
            manifest["metadata"].pop("namespace", None)
        if manifest["metadata"].get("annotations") == {"manager.nvidia.com/omitted-with": "device-plugin"}:
            del manifest["metadata"]["annotations"]
    _remove_unused_accounts(objects)
    return _comparable(objects)


def _remove_unused_accounts(objects: dict[str, Object]) -> None:
    """components/openshift has them whether or not their pods are installed."""
    for name in ("vgpu-monitor", "vgpu-mps", "vgpu-gpu-setup", "vgpu-simulator"):
        if f"DaemonSet/{name}" not in objects:
            for key in (f"ServiceAccount/{name}", f"Role/{name}-host", f"RoleBinding/{name}-host"):
                objects.pop(key, None)


def _comparable(objects: dict[str, Object]) -> dict[str, Object]:
    """Without the chart's hooks, checksums and labels. Sorts the lists in which kustomize moves patched items to the front."""
    for manifest in objects.values():
        if list(manifest["metadata"].get("annotations", ())) == ["checksum/pod-template"]:
            del manifest["metadata"]["annotations"]
        for metadata in (manifest["metadata"], manifest.get("spec", {}).get("template", {}).get("metadata", {})):
            metadata["labels"] = {key: value for key, value in metadata.get("labels", {}).items() if key not in HELM_LABELS}
    for pod in (
        manifest["spec"]["template"]["spec"] for manifest in objects.values() if manifest["kind"] in ("DaemonSet", "Deployment")
    ):
        pod["volumes"].sort(key=lambda volume: volume["name"])
        for container in (*pod.get("initContainers", ()), *pod["containers"]):
            _check_references(container["env"])
            container["env"].sort(key=lambda variable: variable["name"])
            container.get("volumeMounts", []).sort(key=lambda mount: mount["mountPath"])
    hooks = ("/vgpu-test", "/vgpu-test-dry-run", "/vgpu-label-namespace", "/vgpu-uninstall-check")
    instead_of_hooks = "/vgpu-uninstall-warning"
    shared = {key: manifest for key, manifest in objects.items() if not key.endswith((*hooks, instead_of_hooks))}
    # kustomize adds blank lines to folded CEL and PromQL expressions.
    return json.loads(re.sub(r"(\\n)+", r"\1", json.dumps(shared)))


def _check_references(variables: list[Object]) -> None:
    """kubelet expands $(NAME) only if NAME is earlier in the list."""
    for index, variable in enumerate(variables):
        assert set(re.findall(r"\$\((\w+)\)", variable.get("value", ""))) <= {variable["name"] for variable in variables[:index]}
