"""Every value of the last release's chart has the same effect in today's chart."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest
import yaml

from vgpu_testkit.compatibility import commits, release
from vgpu_testkit.helm import CHART, Object, enabled, template

pytestmark = pytest.mark.render

SERVICES = ("draPlugin", "nriPlugin", "registry", "monitor", "webhook", "devicePlugin", "mps")
DEFAULT = ("resources", "monitor", "webhook", "library-set")
FULL = enabled("device-plugin", "mps", "old-names", "packing", "prometheus", "network-policy", "reserved-nvidia-runtime")
FULL |= {"image": {"tag": "1"}, "devicePlugin": {"gpus": "0"}}
PLAIN = {"image": {"tag": "1"}}
PLUGIN = PLAIN | enabled("device-plugin") | {"devicePlugin": {"gpus": "0"}}
TERMS = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "gpu", "operator": "Exists"}]}]}
OPTIONS = {
    "resources": {"limits": {"memory": "3Gi", "cpu": 2}},
    "extraArgs": ["--log-level=debug"],
    "extraEnv": [{"name": "NEW", "value": "1"}, {"name": "POD_IP", "value": "::1"}],
    "extraVolumes": [{"name": "new", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "new", "mountPath": "/new"}],
}
COMPONENTS = (
    "cgroup-mode compute-only-shares default-nvidia-runtime eager-claims gds gke-cos gpu-hotplug gpu-labels gpu-operator "
    "grafana k0s microk8s monitor-virtual-memory nvidia-device-classes old-dashboards privileged-device-plugin shared-loads "
    "simulated-gpus talos without-nri without-nvidia-runtime bottlerocket driver-memory-limits gpu-setup openshift startup-taint "
    "node-hints stop-overruns karpenter preemption borrowing"
)
# What today's chart does differently, whatever the values are. After a release, keep only what differs between any two versions.
REPLACED = re.compile(
    "/labels/(helm.sh/chart|app.kubernetes.io/version)$"
    "|^/(Job/vgpu-label-namespace|Pod/vgpu-test)/metadata/name$"  # it ends in a hash of the spec
    "|/annotations/checksum/pod-template$"  # a hash that includes the version
    '|^/ClusterRole/vgpu-manager/rules/.*"resources": \\["pods"\\], "verbs": \\["get"\\]'  # `borrowing` reads no pods
)
# The values to start from, and those whose effect is compared.
CASES: list[tuple[Object, Object]] = [
    (
        FULL,
        {"image": {"registry": "example.com/gpu", "tag": "2", "pullPolicy": "Always"}, "imagePullSecrets": [{"name": "login"}]},
    ),
    (FULL, {"driverRoot": "/opt/nvidia", "kubeletDir": "/data/kubelet", "managerDir": "/data/vgpu", "runtimeClassName": "gpu"}),
    (
        FULL,
        {
            "nodeSelector": {"pool": "gpu"},
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": TERMS}},
        },
    ),
    (FULL, {"tolerations": [{"key": "dedicated", "operator": "Exists"}], "priorityClassName": "high", "runtimeClassName": ""}),
    (
        FULL,
        {"podLabels": {"app.kubernetes.io/instance": "mine", "app.kubernetes.io/part-of": "all"}, "podAnnotations": {"a": "1"}},
    ),
    (FULL, dict.fromkeys(SERVICES, OPTIONS)),
    (FULL, {"draPlugin": {"extraVolumes": [{"name": "driver-usr", "hostPath": {"path": "/opt/usr"}}]}}),
    (FULL, {"monitor": {"extraVolumeMounts": [{"name": "dev", "mountPath": "/dev", "readOnly": False}]}}),
    (FULL, {"draPlugin": {"config": {"map": {"default": {"deviceMemoryRatio": 150, "deviceKind": "gpu"}}}}}),
    (FULL, {"webhook": {"replicas": 1, "nodeSelector": {"pool": "system"}}}),
    (
        FULL,
        {"devicePlugin": {"gpus": 1, "config": {"map": {"a": "version: v1"}, "default": "a", "fallbackStrategies": ["empty"]}}},
    ),
    (FULL, {"devicePlugin": {"config": {"name": "mine"}}}),
    (FULL, {"librarySet": {"image": "example.com/library:1", "version": "v2"}}),
    (FULL, {"oldNamesSettings": {"defaultMemory": 1048576}, "packing": {"nodePolicy": "spread", "topologyPolicy": "none"}}),
    (FULL, {"prometheus": {"labels": {"release": "stack"}}, "reservedNvidiaRuntime": {"exemptNamespaces": ["gpu-operator"]}}),
    (FULL, {"networkPolicy": {"monitoringNamespace": "metrics", "cidrs": ["192.0.2.0/24"]}}),
    (FULL, {"selfTest": {"node": "node-b", "memory": "4Gi", "timeout": "5m"}}),
    (FULL, {"selfTest": {"enabled": False}, "labelNamespace": False}),
    *((FULL, enabled(name)) for name in COMPONENTS.split()),
    (PLAIN, {"components": dict.fromkeys(DEFAULT, False)}),
    (PLAIN, enabled("extended-resource", "old-names", "prometheus", "network-policy", "reserved-nvidia-runtime")),
    (PLAIN, {"packing": {"enabled": True}}),
    (PLAIN, PLUGIN | enabled("device-plugin", "mps", "packing")),
    (PLUGIN | {"selfTest": {"enabled": False}}, {"devicePluginOnly": True}),
    (PLAIN | enabled("simulated-gpus"), {"simulatedGpus": {"model": "a100", "count": 2, "migCount": 1}}),
    (PLAIN | enabled("simulated-gpus"), {"simulatedGpus": {"migCount": 1, "migLayout": "empty"}}),
    (FULL, {"global": {"imageRegistry": "example.com", "imagePullSecrets": ["login"]}, "commonLabels": {"team": "gpu"}}),
    (FULL, {"image": {"digest": {"vgpu-webhook": "sha256:" + "0" * 64}}, "updateStrategy": {"type": "OnDelete"}}),
    (FULL, {"webhook": {"port": 8443, "certManager": {"enabled": True, "issuerRef": {"kind": "Issuer", "name": "own"}}}}),
    (FULL, {"selfTest": {"kind": "share", "compute": True}}),
    (PLAIN | enabled("gpu-setup"), {"gpuSetup": OPTIONS}),
    (PLAIN | enabled("gpu-setup"), {"featureGates": {"DynamicMIG": True}}),
    (PLAIN, {"monitor": {"enabled": False}, "webhook": {"enabled": False}}),
    (PLAIN, {"devicePlugin": {"enabled": True}, "mps": {"enabled": True}}),
    *((PLAIN, {"platform": name}) for name in ("eks", "aks", "gke", "gpu-operator", "generic")),
    (PLAIN | {"platform": "generic"}, {"sharesOnly": True}),
    (PLAIN, {"webhook": {"gpuPolicy": "spread"}}),
    (PLAIN | enabled("karpenter"), enabled("autoscaling") | {"autoscaling": {"gpuMemory": "80Gi"}}),
    (PLAIN | enabled("preemption"), {"controller": OPTIONS}),
    (PLAIN | enabled("preemption"), {"controller": {"updateStrategy": {"type": "Recreate"}}}),
]


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("release")
    commits.unpack(release.COMMIT, folder, "deploy")
    return folder / "deploy/helm/vgpu"


def test_the_cases_have_every_released_value(released: Path) -> None:
    tried = {path for _, values in CASES for path in _paths(values)} | {"preflight"}  # it has an effect only on a cluster

    assert set(_paths(yaml.safe_load((released / "values.yaml").read_text()))) - tried == set()


@pytest.mark.parametrize(("start", "values"), CASES, ids=lambda values: ",".join(values.get("components", values))[:40])
def test_a_released_value_keeps_its_effect(released: Path, start: Object, values: Object) -> None:
    changed = _merged(start, values)
    before, then = (_rendered(released, json.dumps(values)) for values in (start, changed))
    now = _fields(template(changed))

    effect = {path for path in before | then if before.get(path) != then.get(path) and not REPLACED.search(path)}
    assert effect
    assert {path: (then.get(path), now.get(path)) for path in effect if then.get(path) != now.get(path)} == {}


@pytest.mark.parametrize("values", [FULL, {"devicePluginOnly": True}, {"components": dict.fromkeys(DEFAULT, False)}])
def test_reused_values_need_none_of_the_new_defaults(released: Path, tmp_path: Path, values: Object) -> None:
    """With `helm upgrade --reuse-values`, the installed chart's values.yaml replaces that of the new chart."""
    for part in CHART.iterdir():
        (tmp_path / part.name).symlink_to(released / part.name if part.name == "values.yaml" else part)

    assert template(values, chart=tmp_path) == template(values)


@cache
def _rendered(chart: Path, values: str) -> Object:
    return _fields(template(json.loads(values), chart=chart))


def _merged(first: Object, second: Object) -> Object:
    both = {key: _merged(first[key], value) for key, value in second.items() if isinstance(first.get(key), dict)}
    return first | second | both


def _paths(values: Object, prefix: str = "") -> Iterator[str]:
    for key, value in values.items():
        yield prefix + key
        if isinstance(value, dict):
            yield from _paths(value, f"{prefix}{key}.")


def _fields(node: object, path: str = "") -> Object:
    """Each leaf by its path. Items of a list are identified by their key, as in a strategic merge patch."""
    if path.endswith("/spec/ingress"):  # a rule has no key, and can gain ports
        node = dict(enumerate(node))
    if re.fullmatch(r"/(Cluster)?Role/[^/]+/rules", path):  # a rule can gain resources
        node = [rule | {"resources": [resource]} for rule in node for resource in rule.get("resources", [None])]
    if isinstance(node, list) and all(isinstance(item, dict) for item in node):
        node = {item.get("mountPath") or item.get("name") or json.dumps(item, sort_keys=True): item for item in node}
    if not isinstance(node, dict):
        return {path: node}
    return {leaf: value for key, child in node.items() for leaf, value in _fields(child, f"{path}/{key}").items()}
