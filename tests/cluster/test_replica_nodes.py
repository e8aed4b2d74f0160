"""Each of our Deployments keeps its replicas on different nodes through its rollouts. The controllers and the scheduler are real.

The test plays kubelet. A deleted pod stays until the rollout is complete, as one with a grace period does.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from vgpu_placement.control_plane import RAISED_QPS, control_plane
from vgpu_simulator.cluster.api import Api, ApiError, Object
from vgpu_simulator.cluster.kubernetes import is_ready
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_simulator.polling import wait_until
from vgpu_testkit.helm import enabled, parse_objects, template
from vgpu_testkit.kubectl.mixed_cluster import POOL, gpu_node
from vgpu_testkit.overlays import build_overlay

DEPLOYMENTS, PODS = "/apis/apps/v1/namespaces/default/deployments", "/api/v1/namespaces/default/pods"
ROLLOUTS = 2
# By name, the labels and the CPUs of each node. The scheduler prefers the larger one, so it has no tie to break at random.
NODES = {
    "two GPU nodes": {"large": (POOL, "64"), "small": (POOL, "1")},
    "one node without GPUs": {"large": ({}, "64"), "small": (POOL, "1")},
}


@pytest.fixture(scope="module")
def api() -> Iterator[Api]:
    """A control plane that does not taint the nodes for their lack of a kubelet."""
    with control_plane(find_programs()[os.environ.get("K8S") or DEFAULT_RELEASE], client_qps=RAISED_QPS) as plane:
        yield plane.api


@pytest.mark.parametrize("nodes", NODES)
@pytest.mark.parametrize("tool", ["helm", "kustomize"])
def test_replicas_are_on_different_nodes_after_each_rollout(api: Api, tmp_path: Path, tool: str, nodes: str) -> None:
    objects = template(enabled("preemption")) if tool == "helm" else parse_objects(build_overlay(tmp_path, "preemption").stdout)
    deployments = [document for document in objects.values() if document["kind"] == "Deployment"]

    with _running(api, NODES[nodes], deployments):
        placements = [_roll_out(api, str(revision)) for revision in range(1 + ROLLOUTS)]

    assert placements == [{"controller": ["large", "small"], "webhook": ["large", "small"]}] * (1 + ROLLOUTS)


@contextmanager
def _running(api: Api, nodes: dict[str, tuple[Object, str]], deployments: list[Object]) -> Iterator[None]:
    """Creates the nodes, and the Deployments without replicas."""
    with ExitStack() as stack:
        for name, (labels, cpus) in nodes.items():
            known = labels | {"kubernetes.io/os": "linux", "kubernetes.io/hostname": name}
            api.create("/api/v1/nodes", gpu_node(name, {"cpu": cpus, "memory": "16Gi", "pods": "110"}, known))
            stack.callback(api.delete, f"/api/v1/nodes/{name}")
        stack.callback(wait_until, lambda: _delete_all(api), "no pod remains")
        for document in deployments:
            del document["spec"]["template"]["spec"]["serviceAccountName"]
            metadata = {"name": document["metadata"]["name"]}
            api.create(DEPLOYMENTS, {"metadata": metadata, "spec": document["spec"] | {"replicas": 0}})
        yield


def _roll_out(api: Api, revision: str) -> dict[str, list[str]]:
    """Gives each Deployment two new replicas. Returns their nodes, by component."""
    change = {"spec": {"replicas": 2, "template": {"metadata": {"annotations": {"revision": revision}}}}}
    names = [document["metadata"]["name"] for document in api.get(DEPLOYMENTS)["items"]]
    for name in names:
        api.patch(f"{DEPLOYMENTS}/{name}", change)

    wait_until(lambda: _advance(api) == [revision] * 2 * len(names), "only the new replicas run", timeout_s=120)
    placement: dict[str, list[str]] = {}
    for pod in api.get(PODS)["items"]:
        if "deletionTimestamp" in pod["metadata"]:
            api.delete(f"{PODS}/{pod['metadata']['name']}", grace_s=0)
        else:
            placement.setdefault(pod["metadata"]["labels"]["app.kubernetes.io/component"], []).append(pod["spec"]["nodeName"])
    return {component: sorted(nodes) for component, nodes in placement.items()}


def _advance(api: Api) -> list[str]:
    """Makes the bound pods Ready. Returns the revision of each pod that is not terminating, or "" if it was not Ready."""
    pods = [pod for pod in api.get(PODS)["items"] if "deletionTimestamp" not in pod["metadata"]]
    ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    for pod in (pod for pod in pods if "nodeName" in pod["spec"] and not is_ready(pod)):
        with suppress(ApiError):  # the pod is gone
            api.patch(f"{PODS}/{pod['metadata']['name']}/status", {"status": ready})
    return [pod["metadata"]["annotations"]["revision"] if is_ready(pod) else "" for pod in pods]


def _delete_all(api: Api) -> bool:
    """Returns whether nothing was left."""
    collections = (DEPLOYMENTS, DEPLOYMENTS.replace("deployments", "replicasets"), PODS)
    left = [collection for collection in collections if api.get(collection)["items"]]
    for collection in left:
        api.delete(collection, grace_s=0)
    return not left
