"""What the Helm chart has beyond kustomize: options of the services, hooks, and errors for invalid values."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_testkit.helm import CHART, DRAIN_TOLERATIONS, HOLD_TOLERATION, HelmFailed, Object, enabled, helm, template

pytestmark = pytest.mark.render

ALONE = {"devicePluginOnly": True}
TIME_SLICING = "version: v1\nsharing: {timeSlicing: {resources: [{name: nvidia.com/gpu, replicas: 4}]}}\n"


def _pod(objects: Object, name: str) -> Object:
    return (objects.get(f"DaemonSet/vgpu-{name}") or objects[f"Deployment/vgpu-{name}"])["spec"]["template"]["spec"]


def _containers(objects: Object) -> dict[str, Object]:
    pods = [
        manifest["spec"]["template"]["spec"] for manifest in objects.values() if manifest["kind"] in ("DaemonSet", "Deployment")
    ]
    return {container["name"]: container for pod in pods for container in (*pod.get("initContainers", ()), *pod["containers"])}


def _env(objects: Object, container: str) -> Object:
    return {variable["name"]: variable.get("value") for variable in _containers(objects)[container]["env"]}


def _plugin(**config: object) -> Object:
    return {"devicePlugin": {"config": config}}


def _schemas(node: object) -> Iterator[Object]:
    if isinstance(node, dict):
        yield node
        for child in node.values():
            yield from _schemas(child)


def test_misspelt_values_are_named_at_every_depth() -> None:
    values = {
        "driverroot": "/opt",
        "image": {"regsitry": "example.com"},
        "components": {"gpuHotplug": True},
        "tolerations": [{"efect": "NoSchedule"}],
        "monitor": {"resources": {"limits": {"memroy": "1Gi"}}, "extraEnv": [{"name": "A", "valeu": "b"}]},
        "draPlugin": {"config": {"map": {"default": {"memoryRatio": 150}}}},
    }

    with pytest.raises(HelmFailed) as failure:
        template(values)

    words = set(re.findall(r"\w+", str(failure.value)))
    assert words >= {"driverroot", "regsitry", "gpuHotplug", "efect", "memroy", "valeu", "memoryRatio"}


def test_only_globals_and_labels_take_arbitrary_keys() -> None:
    schema = json.loads((CHART / "values.schema.json").read_text())

    unchecked = [
        subschema
        for subschema in _schemas(schema)
        if subschema.get("type") == "object" and subschema.get("additionalProperties") is not False
    ]

    assert unchecked == [schema["properties"]["global"], schema["definitions"]["strings"]]


@pytest.mark.parametrize(
    ("values", "message"),
    [
        (enabled("gds"), "components.gds requires device-plugin: set components.device-plugin=true"),
        (enabled("gpu-hotplug", "without-nri"), "components.gpu-hotplug conflicts with components.without-nri: disable one"),
        (enabled("gpu-operator") | {"driverRoot": "/opt"}, "components.gpu-operator conflicts with driverRoot"),
        (ALONE | enabled("webhook"), "components.webhook requires the DRA driver: disable it, or set devicePluginOnly=false"),
        ({"draPlugin": {"config": {"map": {"a": {"memoryOnlyShares": True}}}}}, "set components.driver-memory-limits=true"),
        (ALONE | {"draPlugin": {"config": {"map": {"a": {}}}}}, "draPlugin.config.map has no effect without the DRA driver"),
        ({"draPlugin": {"config": {"map": {"a": {"deviceKind": "shares"}}}}}, "deviceKind"),
        (_plugin(name="mine"), "devicePlugin.config.name has no effect without device-plugin"),
        (ALONE | _plugin(name="mine", map={"a": ""}), "devicePlugin.config.map conflicts with devicePlugin.config.name"),
        (ALONE | _plugin(default="b", map={"a": ""}), 'devicePlugin.config.default is "b", which is not a key'),
        (ALONE | _plugin(map={"a": "flags: ["}), "devicePlugin.config.map.a is not a valid YAML mapping"),
        (ALONE | _plugin(map={"a": TIME_SLICING.replace("timeSlicing", "mps")}), "uses MPS: set components.mps=true"),
        ({"packing": {"enabled": False, "nodePolicy": "spread"}}, "packing.nodePolicy has no effect without packing: set"),
        (
            {"components": {"mps": False}, "mps": {"enabled": True}},
            "mps.enabled conflicts with components.mps: give both the same",
        ),
        ({"packing": {"enabled": True, "nodePolicy": "pack"}}, "nodePolicy"),
        ({"packing": {"enabled": True}, "components": {"webhook": False}}, "packing requires webhook"),
        ({"oldNamesSettings": {"defaultCores": 10}}, "oldNamesSettings.defaultCores has no effect without old-names"),
        (
            enabled("simulated-gpus") | {"simulatedGpus": {"model": "l40s", "migCount": 1}},
            "migCount is 1, but 0 of the l40s GPUs",
        ),
        (enabled("simulated-gpus") | {"simulatedGpus": {"model": "h100"}}, '"h100", which is not a model: set it to h100-80gb'),
        (enabled("simulated-gpus") | {"simulatedGpus": {"model": "a100"}}, '"a100", which is not a model: set it to a100-40gb'),
        ({"podLabels": {"app.kubernetes.io/name": "x"}}, "podLabels cannot set app.kubernetes.io/name"),
        ({"image": {"registry": "example.com/"}}, "registry"),
        ({"managerDir": "/it's"}, "managerDir"),
        ({"kubeletDir": "/" + "k" * 43}, "kubeletDir"),
    ],
)
def test_invalid_values_are_rejected(values: Object, message: str) -> None:
    with pytest.raises(HelmFailed, match=re.escape(message)):
        template(values)


@pytest.mark.parametrize("version", ["v1.34.0-eks-113cf36", "v1.36.2-gke.1200", "v1.37.1+k3s1"])
def test_a_vendor_suffix_passes_the_version_check(version: str) -> None:
    assert "DaemonSet/vgpu-manager" in template({}, kubernetes=version)


def test_an_old_kubernetes_gets_only_the_device_plugin() -> None:
    with pytest.raises(HelmFailed, match=r"requires Kubernetes 1\.34 or newer, not v1\.33\.9.*devicePluginOnly=true"):
        template({}, kubernetes="v1.33.9-eks-113cf36")

    assert "DaemonSet/vgpu-device-plugin" in template(ALONE, kubernetes="v1.30.0-eks-113cf36")


def test_the_chart_works_as_a_subchart(tmp_path: Path) -> None:
    dependency = {"name": "vgpu", "version": "1.0.0", "alias": "gpu", "condition": "gpu.enabled"}
    parent = {"apiVersion": "v2", "name": "platform", "version": "5.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    helm("package", CHART, "--destination", tmp_path / "charts", "--version=1.0.0")

    objects = template({"global": {"site": "a"}, "gpu": {"enabled": True, **enabled("k0s")}}, chart=tmp_path)

    assert objects.keys() == template(enabled("k0s")).keys()
    assert _env(objects, "dra-plugin")["VGPU_KUBELET_DIR"] == "/var/lib/k0s/kubelet"


def test_a_numeric_namespace_stays_a_string() -> None:
    rendered = json.dumps(template({}, namespace="4711"))

    assert set(re.findall(r".4711.", rendered)) == {'"4711"', "'4711'", ":4711:"}  # the last two are in CEL strings


def test_each_service_gets_its_own_options() -> None:
    services = ("draPlugin", "nriPlugin", "registry", "monitor", "webhook", "devicePlugin", "mps")

    objects = template(enabled("device-plugin", "mps") | {service: {"extraArgs": [service]} for service in services})

    assert {name: container["args"] for name, container in _containers(objects).items() if "args" in container} == {
        "dra-plugin": ["draPlugin"],
        "nri-plugin": ["nriPlugin"],
        "nri-plugin-spare": ["nriPlugin"],
        "registry": ["registry"],
        "monitor": ["monitor"],
        "webhook": ["webhook"],
        "device-plugin": ["devicePlugin"],
        "mps": ["mps"],
    }


def test_options_are_merged_into_the_manifest() -> None:
    variables = [{"name": "VGPU_WEBHOOK_NAMESPACE", "value": "other"}, {"name": "TEXT", "value": "a: {{ b }}\n---\n"}]
    volume, mount = {"name": "tls", "secret": {"secretName": "tls"}}, {"name": "tls", "mountPath": "/tls"}
    extras = {"extraEnv": variables, "extraVolumes": [volume], "extraVolumeMounts": [mount]}

    objects = template({"webhook": {**extras, "resources": {"limits": {"memory": "2Gi"}}, "nodeSelector": {"pool": "system"}}})

    pod, container = _pod(objects, "webhook"), _containers(objects)["webhook"]
    assert container["resources"] == {"requests": {"cpu": "30m", "memory": "0"}, "limits": {"memory": "2Gi"}}
    assert [variable for variable in container["env"] if variable["name"] in ("VGPU_WEBHOOK_NAMESPACE", "TEXT")] == variables
    assert (pod["volumes"][1:], container["volumeMounts"][1:]) == ([volume], [mount])
    assert pod["nodeSelector"] == {"kubernetes.io/os": "linux", "pool": "system"}


@pytest.mark.parametrize("has_defaults", [True, False])
def test_no_container_requests_memory_whatever_its_limit(has_defaults: bool) -> None:
    """Kubernetes copies a limit into a missing request. test_chart.py compares the workloads with those of kustomize."""
    values = enabled("device-plugin", "mps", "gpu-setup", "library-set", "preemption", "simulated-gpus")
    values["components"]["resources"] = has_defaults
    values |= {service: {"resources": {"limits": {"memory": "1Gi"}}} for service in ("draPlugin", "nriPlugin", "registry", "mps")}

    specs = [manifest.get("spec", {}).get("template", manifest).get("spec", {}) for manifest in template(values).values()]

    containers = [container for spec in specs for container in (*spec.get("containers", ()), *spec.get("initContainers", ()))]
    assert {container["resources"]["requests"]["memory"] for container in containers} == {"0"}


def test_a_single_webhook_replica_does_not_block_drains() -> None:
    objects = template({"webhook": {"replicas": 1}})

    assert objects["Deployment/vgpu-webhook"]["spec"]["replicas"] == 1
    assert "PodDisruptionBudget/vgpu-webhook" not in objects


def test_pod_settings_reach_the_workloads_and_the_hooks() -> None:
    terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "gpu", "operator": "Exists"}]}]}
    nodes = {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}, "priorityClassName": "high"}
    spec = {"imagePullSecrets": [{"name": "login"}], "tolerations": [{"key": "dedicated", "operator": "Exists"}]}
    image = {"registry": "example.com", "tag": "7", "pullPolicy": "Always"}

    objects = template({"image": image, "podLabels": {"team": "1"}, "podAnnotations": {"env": "no"}, **nodes, **spec})

    assert _pod(objects, "monitor").items() >= nodes.items()
    for key in ("DaemonSet/vgpu-manager", "Deployment/vgpu-webhook", "Job/vgpu-label-namespace", "Pod/vgpu-test"):
        pod = objects[key]["spec"].get("template", objects[key])
        assert (pod["metadata"]["labels"]["team"], pod["metadata"]["annotations"]["env"]) == ("1", "no")
        drains = DRAIN_TOLERATIONS if key.startswith("DaemonSet") else []
        assert pod["spec"].items() >= (spec | {"tolerations": [*spec["tolerations"], HOLD_TOLERATION, *drains]}).items()
        assert re.fullmatch(
            r"example.com/vgpu-[a-z-]+:7 Always", "{image} {imagePullPolicy}".format(**pod["spec"]["containers"][0])
        )


def test_named_configurations_and_a_split_node() -> None:
    configs = {"shared": TIME_SLICING, "training": "version: v1"}
    plugin = {"gpus": 0, "config": {"map": configs, "default": "shared", "fallbackStrategies": ["named", "empty"]}}
    dra = {"config": {"map": {"default": {"deviceMemoryRatio": 150}}}}

    objects = template(enabled("device-plugin") | {"devicePlugin": plugin, "draPlugin": dra})

    assert objects["ConfigMap/vgpu-device-plugin"]["data"] == configs
    assert objects["ConfigMap/vgpu-dra-plugin"]["data"] == {"default": "deviceMemoryRatio: 150"}
    assert _env(objects, "device-plugin").items() >= {("DEFAULT_CONFIG", "shared"), ("FALLBACK_STRATEGIES", "named,empty")}
    assert [_env(objects, name)["VGPU_DEVICE_PLUGIN_GPUS"] for name in ("dra-plugin", "device-plugin")] == ["0", "0"]
    assert "Pod/vgpu-test" in objects


@pytest.mark.parametrize("kind", ["vgpu", "gpu", "both"])
def test_a_pool_sets_its_device_kind(kind: str) -> None:
    objects = template({"draPlugin": {"config": {"map": {"pool": {"deviceKind": kind}}}}})

    assert objects["ConfigMap/vgpu-dra-plugin"]["data"] == {"pool": f"deviceKind: {kind}"}


def test_an_existing_config_map_replaces_the_default() -> None:
    objects = template(ALONE | _plugin(name="mine"))

    assert {"name": "config", "configMap": {"name": "mine"}} in _pod(objects, "device-plugin")["volumes"]
    assert "ConfigMap/vgpu-device-plugin" not in objects


def test_components_take_their_settings() -> None:
    values = {
        "prometheus": {"labels": {"release": "stack"}},
        "networkPolicy": {"monitoringNamespace": "metrics", "cidrs": ["192.0.2.0/24"]},
        "librarySet": {"image": "example.com/library:1", "version": "v2"},
    }

    objects = template(enabled("prometheus", "network-policy") | values)

    labelled = {
        manifest["kind"] for manifest in objects.values() if manifest["metadata"].get("labels", {}).get("release") == "stack"
    }
    assert labelled == {"PodMonitor", "PrometheusRule"}
    assert objects["NetworkPolicy/vgpu-manager"]["spec"]["ingress"][0]["from"] == [
        {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "metrics"}}},
        {"ipBlock": {"cidr": "192.0.2.0/24"}},
    ]
    source, installer = _pod(objects, "library")["initContainers"]
    assert source["image"] == "example.com/library:1"
    assert {"name": "VGPU_LIBRARY_VERSION", "value": "v2"} in installer["env"]


def test_the_default_model_of_an_earlier_chart_fails_no_installation_without_the_simulator() -> None:
    assert template({"simulatedGpus": {"model": "h100"}}) == template({})


@pytest.mark.parametrize("model", ["a100-40gb", "/models/l4.json"])
def test_simulated_gpus_take_their_settings(model: str) -> None:
    gpus = {"model": model, "count": 2, "migCount": 1, "migLayout": "empty"}
    objects = template(enabled("simulated-gpus") | {"simulatedGpus": gpus})

    assert _env(objects, "driver").items() >= {("GPU_MODEL", model), ("GPU_COUNT", "2"), ("MIG_GPU_COUNT", "1")}
    assert _env(objects, "driver")["MIG_LAYOUT"] == "empty"


def test_the_self_test_takes_its_settings() -> None:
    (container,) = template({"selfTest": {"node": "node-b", "memory": "4Gi"}})["Pod/vgpu-test"]["spec"]["containers"]

    assert " ".join(container["args"]) == "selftest node-b --namespace gpus --memory 4Gi --timeout 120s"


def test_the_self_test_takes_a_kind_and_measures_compute() -> None:
    (container,) = template({"selfTest": {"kind": "share", "compute": True}})["Pod/vgpu-test"]["spec"]["containers"]

    assert container["args"][-3:] == ["--kind", "share", "--compute"]


@pytest.mark.parametrize("values", [ALONE, enabled("device-plugin")])
def test_a_release_without_shares_has_a_self_test(values: Object) -> None:
    assert "Pod/vgpu-test" in template(values)


def test_a_release_without_a_self_test_has_none_of_its_permissions() -> None:
    assert [key for key in template({"selfTest": {"enabled": False}}) if key.endswith("/vgpu-test")] == []


def test_the_namespace_is_not_labelled() -> None:
    assert [key for key in template({"labelNamespace": False}) if key.endswith("/vgpu-label-namespace")] == []
    assert template({}, namespace="default")["Role/vgpu-label-namespace"]["rules"][0]["verbs"] == ["get"]
