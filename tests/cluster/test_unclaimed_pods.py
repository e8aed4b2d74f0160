"""A pod that has NVIDIA's runtime class and requests no GPU is kept off our nodes, and told why. A real API server decides."""

from collections.abc import Iterator
from typing import Any

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit import policies
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.messages import Mentions

_CLASSES = "/apis/node.k8s.io/v1/runtimeclasses"
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_MARK = "vgpu-manager/no-gpu-request"
_LINE = "manager.nvidia.com/memory: 4Gi"
# Our nodes have both labels, and are in zone a or have more than four GPUs.
_TERMS = [
    {"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a"]}]},
    {"matchExpressions": [{"key": "gpus", "operator": "Gt", "values": ["4"]}]},
]
_VALUES = {
    "runtimeClassName": "gpu",
    "nodeSelector": {"pool": "shares", "os": "linux"},
    "affinity": {"nodeAffinity": {_REQUIRED: {"nodeSelectorTerms": _TERMS}}},
}
_OTHER_NODES = ["os NotIn linux", "pool NotIn shares", "zone NotIn a, gpus DoesNotExist", "zone NotIn a, gpus Lt 5"]


def _pod(
    runtime_class: str | None = "nvidia", *, spec: Object | None = None, metadata: Object | None = None, **main: Any
) -> Object:
    spec = {"runtimeClassName": runtime_class, "containers": [{"name": "main", "image": "any", **main}], **(spec or {})}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "class-only", **(metadata or {})}, "spec": spec}


def _variable(value: str) -> list[Object]:
    return [{"name": "NVIDIA_VISIBLE_DEVICES", "value": value}]


_KEPT_OFF = {
    "the class": _pod(),
    "the operator's other class": _pod("nvidia-cdi"),
    "the class in our values": _pod("gpu"),
    "one GPU by its index": _pod(env=_variable("0")),
    "a request for none": _pod(resources={"limits": {"nvidia.com/gpu": 0}}),
    "another resource": _pod(resources={"limits": {"example.com/fuse": 1}}),
    "void in one of two containers": _pod(env=_variable("void"), spec={"initContainers": [{"name": "init", "image": "any"}]}),
    "the operator's annotation": _pod(None, metadata={"annotations": {"nvidia.cdi.k8s.io/container.main": "nvidia.com/gpu=all"}}),
    "a CDI annotation": _pod(None, metadata={"annotations": {"cdi.k8s.io/gpu": "nvidia.com/gpu=0"}}),
}
_UNCHANGED = {
    "no class": _pod(None, env=_variable("all")),
    "another class": _pod("sandbox"),
    "another vendor's CDI device": _pod(None, metadata={"annotations": {"cdi.k8s.io/nic": "example.com/nic=0"}}),
    "a GPU": _pod(resources={"limits": {"nvidia.com/gpu": 1}}),
    "a share": _pod(resources={"limits": {"manager.nvidia.com/memory": "4Gi"}}),
    "a claim": _pod(spec={"resourceClaims": [{"name": "gpu", "resourceClaimName": "half"}]}),
    "void": _pod(env=_variable("void")),
    "privileged": _pod(securityContext={"privileged": True}),
    "dcgm-exporter": _pod(spec={"volumes": [{"name": "v", "hostPath": {"path": "/var/lib/kubelet/pod-resources"}}]}),
}


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Iterator[Cluster]:
    api, classes = control_plane.api, ("nvidia", "nvidia-cdi", "gpu", "sandbox")
    for name in classes:
        api.create(_CLASSES, {"metadata": {"name": name}, "handler": name})

    def is_in_force() -> bool:
        return bool(_terms(control_plane, _pod()) and _warnings(control_plane, _pod()))

    with policies.applied(control_plane, _VALUES, "unclaimed-gpus", "vgpu-manager-pool", is_in_force=is_in_force):
        yield control_plane
    for name in classes:
        api.delete(f"{_CLASSES}/{name}")


def _terms(cluster: Cluster, pod: Object, path: str = PODS) -> list[str]:
    """The required node affinity that the pod would be stored with."""
    affinity = cluster.api.create(f"{path}?dryRun=All", pod)["spec"].get("affinity", {}).get("nodeAffinity", {})
    return [
        ", ".join(
            " ".join([entry["key"], entry["operator"], *entry.get("values", ())])
            for entry in (*term.get("matchExpressions", ()), *term.get("matchFields", ()))
        )
        for term in affinity.get(_REQUIRED, {}).get("nodeSelectorTerms", ())
    ]


def _warnings(cluster: Cluster, document: Object) -> str:
    return policies.run_kubectl(cluster, document, "create", "--dry-run=server", "--validate=false").stderr


def test_pods_without_a_request_are_kept_off_exactly_our_nodes(cluster: Cluster) -> None:
    assert {case: _terms(cluster, pod) for case, pod in _KEPT_OFF.items()} == dict.fromkeys(_KEPT_OFF, _OTHER_NODES)


def test_other_pods_do_not_change(cluster: Cluster) -> None:
    assert {case: _terms(cluster, pod) for case, pod in _UNCHANGED.items()} == {case: [] for case in _UNCHANGED}
    assert _terms(cluster, _pod(), "/api/v1/namespaces/kube-system/pods") == []


def test_pod_that_has_no_other_node_is_left_to_nri_plugin(cluster: Cluster) -> None:
    owner = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "agent", "uid": "1"}

    assert _terms(cluster, _pod(spec={"nodeName": "node-a"})) == []
    assert _terms(cluster, _pod(metadata={"ownerReferences": [owner]})) == []


def test_pod_keeps_its_own_affinity_and_a_copy_gets_no_second_one(cluster: Cluster) -> None:
    terms = [
        {"matchExpressions": [{"key": "disk", "operator": "Exists"}]},
        {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["b"]}]},
    ]
    pod = _pod(spec={"affinity": {"nodeAffinity": {_REQUIRED: {"nodeSelectorTerms": terms}}}})
    expected = [f"disk Exists, {other}" for other in _OTHER_NODES] + [f"{other}, metadata.name In b" for other in _OTHER_NODES]

    stored = cluster.api.create(f"{PODS}?dryRun=All", pod)

    assert _terms(cluster, pod) == _terms(cluster, stored) == expected
    assert stored["metadata"]["annotations"] == {_MARK: Mentions(_LINE)}


@pytest.mark.parametrize("command", ["apply", "apply --server-side", "replace"])
def test_manifest_can_be_applied_again_but_its_affinity_cannot_change(cluster: Cluster, command: str) -> None:
    def manifest(*terms: Object) -> Object:
        affinity = {"affinity": {"nodeAffinity": {_REQUIRED: {"nodeSelectorTerms": terms}}}} if terms else {}
        # `kubectl replace` fails for any pod whose manifest lacks what Kubernetes has added.
        added = {"serviceAccountName": "default", "automountServiceAccountToken": False, "tolerations": [{"operator": "Exists"}]}
        return _pod(spec=added | affinity)

    def apply(pod: Object) -> str:
        done = policies.run_kubectl(cluster, pod, *command.split(), "--validate=false")
        return done.stderr if done.returncode else ""

    by_name = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["b"]}]}
    for pod in (manifest(), manifest(*_TERMS, by_name)):
        policies.run_kubectl(cluster, pod, *command.replace("replace", "create").split(), "--validate=false").check_returncode()
        try:
            stored = cluster.api.get(f"{PODS}/class-only")
            errors = [apply(pod), apply(pod), apply(manifest(_TERMS[0]))]
            after = cluster.api.get(f"{PODS}/class-only")
        finally:
            cluster.api.delete(f"{PODS}/class-only")

        assert errors == ["", "", Mentions("pod updates may not change fields")]
        assert (after["spec"], _MARK in after["metadata"]["annotations"]) == (stored["spec"], True)


def test_exporter_is_told_to_mount_a_directory_and_not_to_take_a_share(cluster: Cluster) -> None:
    def daemon_set(pod: Object) -> Object:
        labels = {"app": "exporter"}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod["spec"]}}
        return {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "exporter"}, "spec": spec}

    env = [*_variable("all"), {"name": "NVIDIA_DRIVER_CAPABILITIES", "value": "utility"}]
    share = {"limits": {"manager.nvidia.com/memory": "4Gi"}}
    sidecar = {"initContainers": [{"name": "metrics", "image": "any", "restartPolicy": "Always", "env": env}]}
    blind = [_pod(env=env), _pod(env=env, resources=share), _pod(resources=share, spec=sidecar)]
    advised = _pod(env=env, spec={"volumes": [{"name": "v", "hostPath": {"path": "/var/lib/kubelet/pod-resources"}}]})

    warnings = [_warnings(cluster, daemon_set(pod)) for pod in blind]

    assert warnings == [Mentions("mount the hostPath /var/lib/kubelet/pod-resources into it, and request no share")] * 3
    assert [warning for warning in warnings if _LINE in warning] == []
    assert _warnings(cluster, daemon_set(advised)) == ""


def test_author_is_told_which_line_to_add(cluster: Cluster) -> None:
    def cron_job(pod: Object) -> Object:
        job = {"spec": {"template": {"spec": pod["spec"] | {"restartPolicy": "Never"}}}}
        spec = {"schedule": "@daily", "jobTemplate": job}
        return {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "nightly"}, "spec": spec}

    controls = {"apiVersion": "v1", "kind": "List", "items": [*_UNCHANGED.values(), cron_job(_UNCHANGED["a GPU"])]}

    assert _warnings(cluster, cron_job(_pod())) == _warnings(cluster, _pod()) == Mentions("Warning", "requests no GPU", _LINE)
    assert _warnings(cluster, controls) == ""
