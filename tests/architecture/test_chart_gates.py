"""Feature gates and node pools in the chart and in kustomize, read as dra-plugin reads them."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from vgpu_dra.config import parse_config
from vgpu_dra.feature_gates import FeatureGates, Gate
from vgpu_dra.pools.policy import parse_configuration
from vgpu_kube.pools.selection import Fallback
from vgpu_simulator.installer import gpus
from vgpu_simulator.node import gpu_models
from vgpu_state.errors import MalformedInput
from vgpu_testkit.helm import CHART, MAJORS, HelmFailed, Object, enabled, parse_objects, template
from vgpu_webhook.config import GpuPolicy, NodePolicy, TopologyPolicy

pytestmark = pytest.mark.render

SCHEMA = json.loads((CHART / "values.schema.json").read_text())["properties"]
WITH_GATES = ("cgroup-mode", "shared-loads", "driver-memory-limits", "gpu-hotplug")
THEIR_GATES = {
    "DevicePluginClientMode": False,
    "SharedSMUtilizationWatcher": True,
    "DriverMemoryLimits": True,
    "GPUHotplug": True,
}


def _config(objects: Object):
    """dra-plugin's configuration, after kubelet has expanded the variables."""
    containers = objects["DaemonSet/vgpu-manager"]["spec"]["template"]["spec"]["containers"]
    (container,) = (container for container in containers if container["name"] == "dra-plugin")
    environ = {"POD_IP": "127.0.0.1"}

    def expand(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda found: environ.get(found[1], found[0]), text)

    for variable in container["env"]:
        if "value" in variable:
            environ[variable["name"]] = expand(variable["value"])
    flags = [word for word in container.get("command", ()) if word.startswith("--")]
    return parse_config([expand(word) for word in (*flags, *container.get("args", ()))], environ)


def _changed_gates(objects: Object) -> dict[str, bool]:
    return dict(_config(objects).gates.states().items() - FeatureGates().states().items())


def _pool(**keys: object) -> Object:
    return {"draPlugin": {"config": {"map": {"pool": keys}}}}


def _env(name: str, value: str) -> Object:
    return {"draPlugin": {"extraEnv": [{"name": name, "value": value}]}}


def test_the_chart_has_the_pool_keys_of_dra_plugin() -> None:
    (pool,) = SCHEMA["draPlugin"]["properties"]["config"]["properties"]["map"]["patternProperties"].values()

    with pytest.raises(MalformedInput) as unknown:
        parse_configuration(b"unknown: 1", flags=parse_config([], {}).offer)

    assert set(pool["properties"]) == set(str(unknown.value).partition("expected one of ")[2].split(", "))


@pytest.mark.parametrize("profiles", [["1g.10gb+me", "3g.40gb"], "1g.10gb+me, 3g.40gb"])
@pytest.mark.parametrize("major", MAJORS)
def test_dra_plugin_reads_a_pool_with_dynamic_mig(profiles: object, major: int) -> None:
    objects = template(enabled("gpu-setup") | _pool(mig="instances", migProfiles=profiles), major=major)

    text = objects["ConfigMap/vgpu-dra-plugin"]["data"]["pool"]
    mig = parse_configuration(text.encode(), flags=_config(objects).offer).mig
    assert (mig.is_dynamic, mig.profiles) == (True, {"1g.10gb+me", "3g.40gb"})


@pytest.mark.parametrize(
    "values",
    [
        _pool(mig="static"),
        _pool(mig="static", migProfiles=["1g.10gb"]),
        _pool(migProfiles=["1g.10gb"]) | enabled("gpu-setup") | {"featureGates": {"DynamicMIG": True}},
    ],
)
def test_the_chart_accepts_a_pool_that_dra_plugin_accepts(values: Object) -> None:
    objects = template(values)

    text = objects["ConfigMap/vgpu-dra-plugin"]["data"]["pool"]
    assert parse_configuration(text.encode(), flags=_config(objects).offer).mig.is_dynamic == ("featureGates" in values)


def test_the_chart_has_the_feature_gates_of_dra_plugin() -> None:
    assert set(SCHEMA["featureGates"]["properties"]) == set(Gate)


@pytest.mark.parametrize("major", MAJORS)
def test_feature_gates_are_added_to_those_of_the_components(major: int) -> None:
    gates = {"DynamicMIG": True, "NVMLDeviceHealthCheck": False}

    objects = template(enabled(*WITH_GATES, "gpu-setup") | {"featureGates": gates}, major=major)

    assert _changed_gates(objects) == THEIR_GATES | gates


def test_every_feature_gate_can_be_set_to_its_default() -> None:
    assert _changed_gates(template({"featureGates": FeatureGates().states()})) == {}


@pytest.mark.parametrize("gates", [None, {"DynamicMIG": None}])
@pytest.mark.parametrize("major", MAJORS)
def test_null_resets_the_feature_gates(gates: object, major: int) -> None:
    assert _changed_gates(template(enabled(*WITH_GATES) | {"featureGates": gates}, major=major)) == THEIR_GATES


def test_sharing_can_be_disabled() -> None:
    objects = template(enabled("without-nri") | {"featureGates": {"VGPUSupport": False, "DevicePluginClientMode": False}})

    assert _changed_gates(objects) == {"VGPUSupport": False, "NRISupport": False, "DevicePluginClientMode": False}


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("VGPU_FEATURE_GATES", "DynamicMIG=true", {"DynamicMIG": True}),
        ("OPTIONAL_GATES", "DynamicMIG=true", {"DynamicMIG": True, "DevicePluginClientMode": False}),
        ("CLIENT_MODE", "true", {"DriverMemoryLimits": True}),
    ],
)
def test_the_variables_of_the_components_can_be_overridden(name: str, value: str, expected: Object) -> None:
    assert _changed_gates(template(enabled("cgroup-mode", "driver-memory-limits") | _env(name, value))) == expected


@pytest.mark.parametrize(
    ("gates", "values", "message"),
    [
        ({"DynamicMig": True}, {}, "at '/featureGates': additional properties 'DynamicMig' not allowed"),
        ({"DynamicMIG": "yes"}, {}, "at '/featureGates/DynamicMIG': got string, want null or boolean"),
        ({"DynamicMIG": True}, {}, "featureGates.DynamicMIG=true requires gpu-setup: set components.gpu-setup=true"),
        ({"TimeSlicingSettings": True}, {}, "set components.gpu-setup=true"),
        ({"MPSSupport": True}, {}, "set components.mps=true"),
        ({"GPUHotplug": True}, {}, "set components.gpu-hotplug=true"),
        ({"DriverMemoryLimits": True}, {}, "set components.driver-memory-limits=true"),
        ({"SharedSMUtilizationWatcher": True}, {}, "set components.shared-loads=true"),
        ({"NRISupport": False}, {}, "featureGates.NRISupport=false requires without-nri: set components.without-nri=true"),
        ({"NRISupport": True}, enabled("without-nri"), "featureGates.NRISupport=true conflicts with components.without-nri"),
        ({"GPUHotplug": False}, enabled("gpu-hotplug"), "featureGates.GPUHotplug=false conflicts with components.gpu-hotplug"),
        ({"VGPUSupport": False}, enabled("without-nri"), "featureGates.VGPUSupport=false requires DevicePluginClientMode=false"),
        ({"VGPUSupport": False}, enabled("cgroup-mode"), "featureGates.VGPUSupport=false requires NRISupport=false"),
        ({"PassthroughSupport": True}, {}, "featureGates.PassthroughSupport cannot be true: this version does not implement"),
        ({"ContextualLogging": False}, {}, "featureGates.ContextualLogging cannot be false"),
        ({"VGPUSupport": False}, {"devicePluginOnly": True}, "featureGates.VGPUSupport has no effect without the DRA driver"),
        ({"VGPUSupport": True}, _env("VGPU_FEATURE_GATES", ""), "VGPU_FEATURE_GATES in draPlugin.extraEnv replaces featureGates"),
        ({"VGPUSupport": True}, _env("EXTRA_FEATURE_GATES", ""), "EXTRA_FEATURE_GATES in draPlugin.extraEnv replaces"),
        ({"VGPUSupport": True}, {"draPlugin": {"extraArgs": ["--feature-gates="]}}, "--feature-gates in draPlugin.extraArgs"),
        ({}, _pool(mig="instances"), "draPlugin.config.map.pool has mig: instances: set components.gpu-setup=true"),
        ({}, _pool(migProfiles=["1g.10gb"]), "draPlugin.config.map.pool has migProfiles, but static MIG: add mig: instances"),
        ({}, _pool(mig="dynamic"), "/mig"),
        ({}, _pool(mig="static", migProfiles=[]), "/migProfiles"),
        ({}, _pool(mig="static", migProfiles=["1g.10gb+gfx"]), "/migProfiles"),
    ],
)
def test_what_cannot_work_is_rejected(gates: Object, values: Object, message: str) -> None:
    with pytest.raises(HelmFailed, match=re.escape(message)):
        template(values | {"featureGates": gates})


def test_a_gate_of_an_overlay_is_added_to_those_of_the_components(tmp_path: Path) -> None:
    root = os.path.relpath(CHART.parents[1] / "kustomize", tmp_path)
    pod = {"containers": [{"name": "dra-plugin", "env": [{"name": "EXTRA_FEATURE_GATES", "value": "DynamicMIG=true"}]}]}
    metadata = {"name": "vgpu-manager", "namespace": "vgpu-manager"}
    patch = {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata, "spec": {"template": {"spec": pod}}}
    lists = {"resources": [f"{root}/overlays/production"], "components": [f"{root}/components/{name}" for name in WITH_GATES]}
    (tmp_path / "kustomization.yaml").write_text(json.dumps(lists | {"patches": [{"patch": json.dumps(patch)}]}))

    objects = parse_objects(subprocess.check_output([CHART.parents[1] / "render.sh", tmp_path], text=True))

    assert _changed_gates(objects) == THEIR_GATES | {"DynamicMIG": True}


def test_the_chart_knows_the_defaults_of_the_gates() -> None:
    gates = yaml.safe_load((CHART / "files/feature-gates.yaml").read_text())

    assert {name: gate["default"] for name, gate in gates.items()} == FeatureGates().states()


def test_the_other_lists_of_the_schema_are_those_of_the_code() -> None:
    fallbacks = SCHEMA["devicePlugin"]["properties"]["config"]["properties"]["fallbackStrategies"]
    packing, simulated = SCHEMA["packing"]["properties"], SCHEMA["simulatedGpus"]["properties"]

    assert set(fallbacks["items"]["enum"]) == set(Fallback)
    assert set(packing["nodePolicy"]["enum"]) == {"", *NodePolicy}
    assert set(packing["topologyPolicy"]["enum"]) == {"", *TopologyPolicy}
    assert set(SCHEMA["webhook"]["properties"]["gpuPolicy"]["enum"]) == {"", *GpuPolicy}
    assert set(simulated["migLayout"]["enum"]) == set(gpus._MIG_LAYOUTS)


def test_the_chart_knows_the_models_of_the_simulator() -> None:
    with pytest.raises(HelmFailed) as failure:
        template(enabled("simulated-gpus") | {"simulatedGpus": {"model": "v100"}})

    names = str(failure.value).partition("set it to one of ")[2].partition(", or /models/KEY")[0]
    assert tuple(sorted(names.split(", "))) == gpu_models.NAMES
