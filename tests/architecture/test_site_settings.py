"""Each site setting reaches all our pods with any components, and a setting that cannot take effect fails the build."""

import json
import re
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_testkit.helm import DRAIN_TOLERATIONS, HOLD_TOLERATION

pytestmark = pytest.mark.render

ROOT = Path(__file__).parents[2]
KUSTOMIZE = ROOT / "deploy/kustomize"
GPU_CLIENTS = ("vgpu-device-plugin", "vgpu-manager", "vgpu-monitor", "vgpu-mps")
DRIVER_USERS = tuple(sorted((*GPU_CLIENTS, "vgpu-gpu-setup")))  # gpu-setup is privileged, and needs no runtime class

_PLATFORMS = {"bottlerocket", "gke-cos", "gpu-operator", "k0s", "microk8s", "openshift", "simulated-gpus", "talos"}
_IN_OTHERS = {"eager-claims", "monitor", "packing", "resources", "webhook", "without-karpenter", "without-packing"}
_IN_OTHERS |= {"without-mutating-policies"}
_WITH_INPUT = {"driver-root", "kubelet-dir", "manager-dir", "old-names-settings", "site"}
# A new component is included automatically. Others require device-plugin or karpenter, so these come first.
FEATURES = sorted(
    {path.name for path in KUSTOMIZE.glob("components/*")} - _PLATFORMS - _IN_OTHERS - _WITH_INPUT,
    key=lambda name: (name not in ("device-plugin", "karpenter"), name),
)
SETTINGS = """
imageRegistry: registry.example.com:5000/gpu
imageTag: "1.10"
imagePullSecrets: [{name: first}, {name: second}]
kubeletDir: /data/k8s
managerDir: /data/vgpu.d
runtimeClassName: gpu
nodeSelector: {example.com/gpu: "true"}
tolerations: [{key: dedicated, operator: Exists}]
"""

Object = dict[str, Any]


class BuildFailed(Exception):
    """kustomize's error message."""


class Overlay:
    """A user's overlay, with our manifests in `vgpu`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (folder / "vgpu").symlink_to(KUSTOMIZE)

    def render(
        self, components: Iterable[str], settings: str | None = None, on: str = "production", **fields: Any
    ) -> list[Object]:
        resources = [f"vgpu/overlays/{on}"]
        if settings is not None:
            header = "apiVersion: manager.nvidia.com/v1\nkind: SiteSettings\nmetadata: {name: site}\n"
            (self.folder / "site.yaml").write_text(header + settings)
            resources.append("site.yaml")
        document = {"resources": resources, "components": [f"vgpu/components/{name}" for name in components], **fields}
        (self.folder / "kustomization.yaml").write_text(json.dumps(document))
        return self.build()

    def build(self) -> list[Object]:
        outcome = subprocess.run([ROOT / "deploy/render.sh", self.folder], capture_output=True, text=True, check=False)
        if outcome.returncode != 0:
            raise BuildFailed(outcome.stderr)
        assert "$patch" not in outcome.stdout
        return list(yaml.load_all(outcome.stdout, yaml.CSafeLoader))


@pytest.fixture
def overlay(tmp_path: Path) -> Overlay:
    return Overlay(tmp_path)


@pytest.fixture(scope="module", params=[[], ["gke-cos"], ["gpu-operator", "k0s"], ["simulated-gpus"]], ids="+".join)
def changed(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> list[Object]:
    """All features on a platform, with all settings that every platform allows."""
    overlay = Overlay(tmp_path_factory.mktemp("site"))
    return overlay.render([*FEATURES, *request.param, "site"], SETTINGS, namespace="gpu-system")


def _pods(objects: list[Object]) -> dict[str, Object]:
    return {
        manifest["metadata"]["name"]: manifest["spec"]["template"]["spec"]
        for manifest in objects
        if "template" in manifest.get("spec", ())
    }


def _strings(value: object, path: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, dict):
        yield from (found for key, inner in value.items() for found in _strings(inner, f"{path}.{key}"))
    elif isinstance(value, list):
        yield from (found for inner in value for found in _strings(inner, path))
    elif isinstance(value, str):
        yield path, value


def _values(objects: list[Object], *, at: str = "", matching: str = "") -> set[str]:
    """The strings whose dotted path and text match these regular expressions."""
    return {text for path, text in _strings(objects) if re.search(at, path) and re.search(matching, text)}


def _patch(kind: str, name: str, pod: Object) -> Object:
    metadata = {"name": name, "namespace": "vgpu-manager"}
    return {
        "patch": json.dumps({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": {"template": {"spec": pod}}})
    }


def test_namespace_alone_leaves_no_reference_to_the_default(overlay: Overlay) -> None:
    objects = overlay.render(FEATURES, namespace="gpu-system")

    in_text = r"serviceaccounts?:vgpu-manager|(namespace|-n)\W+vgpu-manager|vgpu-manager\.svc"
    assert [manifest["metadata"]["name"] for manifest in objects if manifest["kind"] == "Namespace"] == ["gpu-system"]
    assert _values(objects, at=r"\.namespace$") == {"gpu-system"}
    assert _values(objects, at="(?i)namespace", matching="vgpu-manager") == set()
    assert _values(objects, matching=in_text) == set()


def test_a_namespace_that_is_managed_elsewhere_is_omitted_and_still_exempt(overlay: Overlay) -> None:
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/operate/install.md").read_text(), re.S)
    (documented,) = (yaml.safe_load(block) for block in blocks if "kind: Namespace" in block)

    objects = overlay.render([], namespace="gpu-system", **documented)

    assert "Namespace" not in {manifest["kind"] for manifest in objects}
    assert _values(objects, at="namespaceSelector", matching="^v?gpu-") == {"gpu-system"}


def test_pods_keep_the_service_accounts_that_hold_users_pull_secrets(overlay: Overlay) -> None:
    objects = overlay.render(FEATURES, namespace="gpu-system")

    subjects = {
        manifest["metadata"]["name"]: manifest["subjects"] for manifest in objects if manifest["kind"] == "ClusterRoleBinding"
    }
    accounts = {name: pod.get("serviceAccountName", "default") for name, pod in _pods(objects).items()}
    assert accounts == {
        **dict.fromkeys(("vgpu-gpu-setup", "vgpu-monitor", "vgpu-mps"), "default"),
        **dict.fromkeys(("vgpu-library", "vgpu-manager"), "vgpu-manager"),
        "vgpu-controller": "vgpu-controller",
        "vgpu-device-plugin": "vgpu-device-plugin",
        "vgpu-webhook": "vgpu-webhook",
    }
    assert subjects["vgpu-device-plugin-pools"] == [
        {"kind": "ServiceAccount", "name": "vgpu-device-plugin", "namespace": "gpu-system"}
    ]


def test_all_our_images_come_from_the_registry_with_the_pull_secrets(changed: list[Object]) -> None:
    others = _values(changed, at=r"\.image$", matching=r"^(?!registry\.example\.com:5000/gpu/vgpu-[a-z-]+:1\.10$)")

    assert others <= {"ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest"}
    assert [pod["imagePullSecrets"] for pod in _pods(changed).values()] == [[{"name": "first"}, {"name": "second"}]] * 8


def test_no_default_host_directory_remains(changed: list[Object]) -> None:
    (private,) = _values(changed, at="expression", matching="plugins_registry")

    # kubelet uses this directory whatever its root is.
    assert _values(changed, matching=r"/kubelet(?!\[\.\]sock)") == {"/var/lib/kubelet/device-plugins"}
    assert _values(changed, at=r"hostPath|env\.value", matching="(etc|bin)/vgpu-manager") == set()
    assert _values(changed, at="hostPath", matching="^/data") == {
        *("/data/k8s/plugins/manager.nvidia.com", "/data/k8s/plugins_registry", "/data/k8s/pod-resources"),
        *("/data/vgpu.d", "/data/vgpu.d/skeleton/watcher"),
    }
    assert private.startswith("['/data/vgpu.d' + '/', '/data/k8s' + '/plugins/', '/data/k8s' + '/plugins_registry/',")


def test_all_pods_tolerate_the_taint_and_node_pods_follow_the_selector(changed: list[Object]) -> None:
    pods = _pods(changed)
    operator = {"nvidia.com/gpu.deploy.client": "true"} if _values(changed, matching="^operator-run$") else {}

    for name, pod in pods.items():
        others = [toleration for toleration in pod["tolerations"] if not toleration.get("key", "").startswith("startup-taint.")]
        drains = [] if name in ("vgpu-controller", "vgpu-webhook") else DRAIN_TOLERATIONS
        assert others in ([{"key": "dedicated", "operator": "Exists"}, HOLD_TOLERATION, *drains], [{"operator": "Exists"}]), name
    for name in ("vgpu-controller", "vgpu-webhook"):
        assert pods.pop(name)["nodeSelector"] == {"kubernetes.io/os": "linux"}
    for name, pod in pods.items():
        assert pod["nodeSelector"] == {"example.com/gpu": "true"} | (operator if name in DRIVER_USERS else {}), name


def test_the_runtime_class_is_used_by_gpu_clients_and_known_to_the_policies(changed: list[Object]) -> None:
    classes = {name: pod["runtimeClassName"] for name, pod in _pods(changed).items() if "runtimeClassName" in pod}

    assert classes == dict.fromkeys(GPU_CLIENTS, "gpu")
    assert len(_values(changed, at="matchConditions", matching=r"runtimeClassName.orValue\(''\) == 'gpu'")) == 2


@pytest.mark.parametrize("platform", [[], ["gke-cos"]])
def test_no_default_driver_root_remains(overlay: Overlay, platform: list[str]) -> None:
    objects = overlay.render([*FEATURES, *platform, "site"], "driverRoot: /opt/nvidia")

    assert _values(objects, matching="^/(usr|etc/OpenCL|etc/vulkan|home/kubernetes/bin/nvidia)") == set()
    assert tuple(name for name, pod in _pods(objects).items() if "/opt/nvidia" in _values([pod], at="hostPath")) == DRIVER_USERS


def test_empty_values_remove_the_defaults(overlay: Overlay) -> None:
    objects = overlay.render(["site"], 'runtimeClassName: ""\ntolerations: []', on="device-plugin-only")

    assert _values(objects, at="runtimeClassName") == set()
    assert [pod["tolerations"] for pod in _pods(objects).values()] == [[HOLD_TOLERATION, *DRAIN_TOLERATIONS]]


def test_the_longest_kubelet_directory_is_accepted(overlay: Overlay) -> None:
    directory = f"/{'a' * 42}"

    assert f"{directory}/pod-resources" in _values(overlay.render(["site"], f"kubeletDir: {directory}"), at="hostPath")


def test_omitted_settings_change_nothing(overlay: Overlay) -> None:
    components = [*FEATURES, "gpu-operator", "k0s"]

    assert overlay.render([*components, "site"], "") == overlay.render(components)


def test_users_annotations_and_workloads_are_kept(overlay: Overlay) -> None:
    own = {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "own"}, "spec": {"template": {"spec": {}}}}
    lower = {"resources": ["../vgpu/overlays/device-plugin-only", "own.json"], "commonAnnotations": {"team": "7"}}
    (overlay.folder / "lower").mkdir()
    (overlay.folder / "lower/own.json").write_text(json.dumps(own))
    (overlay.folder / "lower/kustomization.yaml").write_text(json.dumps(lower))

    objects = overlay.render(["site"], SETTINGS, resources=["lower", "site.yaml"])

    assert [manifest["metadata"]["annotations"] for manifest in objects if manifest["kind"] == "DaemonSet"] == [{"team": "7"}] * 2
    assert _pods(objects)["own"] == {}


def test_patches_and_image_overrides_win_over_settings(overlay: Overlay) -> None:
    patch = _patch("Deployment", "vgpu-webhook", {"tolerations": [{"key": "infra"}]})
    images = [
        {"name": "registry.example.com:5000/gpu/vgpu-webhook", "newTag": "fix"},
        {"name": "ghcr.io/coldzerofear/vgpu-manager-dra-driver", "newName": "example.com/library"},
    ]

    pods = _pods(overlay.render(["library-set", "site"], SETTINGS, namespace="gpu-system", patches=[patch], images=images))

    assert pods["vgpu-webhook"]["tolerations"] == [{"key": "infra"}]
    assert pods["vgpu-webhook"]["containers"][0]["image"] == "registry.example.com:5000/gpu/vgpu-webhook:fix"
    assert pods["vgpu-library"]["initContainers"][0]["image"] == "example.com/library:latest"


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ("kubletDir: /data", "unknown-site-settings.*kubletDir"),
        ("toleration: [{key: a}]", "unknown-site-settings.*toleration"),
        ("spec: {kubeletDir: /data}", "unknown-site-settings.*spec"),
        ("  kubeletDir: /data", "site.yaml"),
        ("kubeletDir: data", "expected an absolute path.*kubeletDir"),
        (f"kubeletDir: /{'a' * 43}", "at most 43 characters.*kubeletDir"),
        ("kubeletDir: /data/", "without a trailing slash.*kubeletDir"),
        ("managerDir: /it's", "expected an absolute path.*managerDir"),
        ("driverRoot: /", "omit it for the root directory.*driverRoot"),
        ("imageRegistry: example.com/", "expected HOST/PATH.*imageRegistry"),
        ("imageRegistry:", "imageRegistry` is missing"),
        ("imageTag: 1.10", "expected a tag in quotes"),
        ("imagePullSecrets: [secret]", "expected a list of objects with a name"),
        ("runtimeClassName: it's", "expected a name.*runtimeClassName"),
        ("nodeSelector:", "expected a map with at least one label"),
        ("tolerations: {key: a}", "expected a list of tolerations"),
        (None, "nothing selected by SiteSettings"),
    ],
)
def test_an_unknown_or_invalid_setting_fails_and_is_named(overlay: Overlay, settings: str | None, error: str) -> None:
    with pytest.raises(BuildFailed, match=error):
        overlay.render(["site"], settings, on="device-plugin-only")


@pytest.mark.parametrize(
    ("on", "components", "error"),
    [
        ("gpu-operator", ["site"], "driverRoot conflicts with the component gpu-operator"),
        ("simulated", ["site"], "driverRoot conflicts with the component simulated-gpus"),
        ("simulated", ["library-set"], "remove the component library-set"),
        ("device-plugin-only", ["site", "mps"], "list the component site last"),
        ("talos", ["device-plugin"], "use the overlay production and list the platform after the others"),
    ],
)
def test_a_combination_that_cannot_work_fails(overlay: Overlay, on: str, components: list[str], error: str) -> None:
    with pytest.raises(BuildFailed, match=error):
        overlay.render(components, "driverRoot: /opt/nvidia", on=on)


def _unordered(objects: list[Object]) -> list[list[tuple[str, str]]]:
    return [sorted(_strings(manifest)) for manifest in objects]


@pytest.mark.parametrize(("last", "guard"), [("site", "../order/"), ("gke-cos", "../order/check"), ("k0s", "../order/check")])
def test_components_without_an_order_check_need_none(overlay: Overlay, last: str, guard: str) -> None:
    checked = [name for name in FEATURES if guard in (KUSTOMIZE / "components" / name / "kustomization.yaml").read_text()]
    # The capabilities that these two add have no effect in a container that an earlier component made privileged.
    free = [name for name in FEATURES if name not in (*checked, "gpu-hotplug", "monitor-virtual-memory")]

    early, late = (overlay.render([*checked, *rest], SETTINGS) for rest in ([last, *free], [*free, last]))

    assert _unordered(early) == _unordered(late)


@pytest.mark.parametrize(
    ("platform", "runtime_classes", "directory"),
    [
        ("aks", set(), "/usr"),
        ("bottlerocket", set(), "/var/lib/vgpu-manager"),
        ("eks", set(), "/usr"),
        ("gke-cos", set(), "/home/kubernetes/bin/nvidia"),
        ("gpu-operator", {"nvidia"}, "/run/nvidia"),
        ("k0s", {"nvidia"}, "/var/lib/k0s/kubelet/pod-resources"),
        ("k3s", {"nvidia"}, "/var/lib/kubelet/pod-resources"),
        ("microk8s", {"nvidia"}, "/var/snap/microk8s/common/var/lib/kubelet/pod-resources"),
        ("openshift", {"nvidia"}, "/run/nvidia"),
        ("rke2", {"nvidia"}, "/var/lib/kubelet/pod-resources"),
        ("talos", {"nvidia"}, "/var/lib/vgpu-manager"),
    ],
)
def test_a_platform_overlay_replaces_production(
    overlay: Overlay, platform: str, runtime_classes: set[str], directory: str
) -> None:
    objects = overlay.render(["library-set", "site"], "", on=platform)

    assert sorted(_pods(objects)) == ["vgpu-library", "vgpu-manager", "vgpu-monitor", "vgpu-webhook"]
    assert _values(objects, at="runtimeClassName") == runtime_classes
    assert directory in _values(objects, at="hostPath")


def test_the_shipped_overlay_renders_with_all_examples_uncommented(overlay: Overlay) -> None:
    for file in (ROOT / "deploy/overlay").glob("*.yaml"):
        (overlay.folder / file.name).write_text(re.sub(r"(?m)^#(?=\w|  )", "", file.read_text()))

    pod = _pods(overlay.build())["vgpu-device-plugin"]

    assert pod["containers"][0]["image"] == "registry.example.com/gpu/vgpu-device-plugin:my-build"
    assert pod["nodeSelector"] == {"nvidia.com/gpu.present": "true"}


def test_every_container_has_resource_requests(changed: list[Object]) -> None:
    containers = [container for pod in _pods(changed).values() for container in pod["containers"]]

    assert [
        container["name"]
        for container in containers
        if set(container.get("resources", {}).get("requests", ())) != {"cpu", "memory"}
    ] == []


def test_args_are_left_to_users_and_hotplug_survives_them(overlay: Overlay) -> None:
    entrypoint = json.loads(re.findall(r'ENTRYPOINT (.*"vgpu_dra"\])', (ROOT / "Dockerfile").read_text())[0])
    patch = _patch("DaemonSet", "vgpu-manager", {"containers": [{"name": "dra-plugin", "args": ["--log-level=debug"]}]})

    objects = overlay.render(FEATURES, patches=[patch])

    command = _pods(objects)["vgpu-manager"]["containers"][0]["command"]
    assert command == [*entrypoint, "--feature-gates=$(VGPU_FEATURE_GATES),GPUHotplug=true"]
    assert _values(objects, at=r"\.args$") == {"--log-level=debug"}
