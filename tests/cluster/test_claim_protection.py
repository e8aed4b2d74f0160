"""The role `edit` cannot release a claim under its pod, and Kubernetes still can."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from vgpu_simulator.cluster.api import Api
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.users import client_of, denial
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.kubectl.live import wait_for_doctor

_BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
_ROLES = {"editor": "edit", "namespace-admin": "admin", "second-scheduler": "system:kube-scheduler"}
_FINALIZER = "resource.kubernetes.io/delete-protection"
_DENIED = f"must keep the finalizer {_FINALIZER}; delete the pods in its status.reservedFor"
_REMOVAL = {"metadata": {"finalizers": None}}
_SPEC = claim_spec(request("gpu", memory="1Gi", cores="10"))


@pytest.fixture(scope="module")
def vgpu(processes: VgpuCluster) -> VgpuCluster:
    return processes


@pytest.fixture(scope="module")
def users(running_cluster: Cluster) -> Iterator[dict[str, Api]]:
    for name, role in _ROLES.items():
        binding = {"roleRef": {"kind": "ClusterRole", "name": role}, "subjects": [{"kind": "User", "name": name}]}
        running_cluster.api.create(_BINDINGS, {"metadata": {"name": name}, **binding})
    yield {name: client_of(running_cluster, name) for name in _ROLES}
    for name in _ROLES:
        running_cluster.api.delete(f"{_BINDINGS}/{name}")


def test_claim_stays_until_its_pod_is_deleted(cluster: Cluster, namespace: Namespace, users: dict[str, Api]) -> None:
    editor, name = users["editor"], namespace.run(pod(namespace.template(_SPEC)))
    path = f"{CLAIMS}/{namespace.claim_of(name)['metadata']['name']}"

    assert _DENIED in denial(editor, "PATCH", path, _REMOVAL)
    assert denial(editor, "PATCH", path, {"metadata": {"labels": {"a": "b"}, "finalizers": ["a.io/b", _FINALIZER]}}) == ""
    assert 'cannot patch resource "resourceclaims/status"' in denial(editor, "PATCH", f"{path}/status", {"status": None})
    assert 'cannot patch resource "pods/status"' in denial(editor, "PATCH", f"{PODS}/{name}/status", {"status": None})

    # The garbage collector deletes a claim whose owner does not exist, and then removes its own finalizer.
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "absent", "uid": "absent"}
    editor.patch(path, {"metadata": {"ownerReferences": [owner], "finalizers": [_FINALIZER, "foregroundDeletion"]}})
    cluster.api.wait_for(path, lambda one: "deletionTimestamp" in one["metadata"])
    editor.call("DELETE", path, {"propagationPolicy": "Orphan", "gracePeriodSeconds": 0})
    deleted = cluster.api.wait_for(path, lambda one: one["metadata"]["finalizers"] == [_FINALIZER])

    assert [one["name"] for one in deleted["status"]["reservedFor"]] == [name]
    assert _DENIED in denial(editor, "PATCH", path, _REMOVAL)
    assert _DENIED in denial(users["namespace-admin"], "PATCH", path, _REMOVAL)
    assert denial(users["second-scheduler"], "PATCH", path, _REMOVAL) == ""

    editor.delete(f"{PODS}/{name}")

    wait_until(lambda: not cluster.api.exists(path), "the claim is deleted with its pod")


def test_only_our_allocated_claims_are_protected(cluster: Cluster, namespace: Namespace, users: dict[str, Api]) -> None:
    path = f"{CLAIMS}/{namespace.claim(_SPEC)['resourceClaimName']}"
    cluster.api.patch(path, {"metadata": {"finalizers": [_FINALIZER]}})
    denials = {"none": denial(users["editor"], "PATCH", path, _REMOVAL)}

    for driver in ("nic.example.com", "manager.nvidia.com"):
        results = [{"request": "gpu", "driver": driver, "pool": "absent", "device": "absent"}]
        cluster.api.patch(f"{path}/status", {"status": {"allocation": None}})
        cluster.api.patch(f"{path}/status", {"status": {"allocation": {"devices": {"results": results}}}})
        denials[driver] = denial(users["editor"], "PATCH", path, _REMOVAL)

    assert [driver for driver, reason in denials.items() if reason] == ["manager.nvidia.com"]


def test_namespace_with_a_running_pod_is_deleted(cluster: Cluster, namespace: Namespace) -> None:
    del namespace
    team = "/api/v1/namespaces/leaving"
    cluster.api.create("/api/v1/namespaces", {"metadata": {"name": "leaving"}})
    cluster.api.wait_for(f"{team}/serviceaccounts/default", bool)
    cluster.api.create(f"{RESOURCES}/namespaces/leaving/resourceclaims", {"metadata": {"name": "gpu"}, "spec": _SPEC})
    name = cluster.api.create(f"{team}/pods", pod({"resourceClaimName": "gpu"}))["metadata"]["name"]
    cluster.api.wait_for(f"{team}/pods/{name}", lambda one: one["status"]["phase"] == "Running", timeout_s=90)

    cluster.api.delete(team)

    wait_until(lambda: not cluster.api.exists(team), "the namespace is deleted", timeout_s=120)


def test_doctor_names_a_pod_whose_claim_an_administrator_released(cluster: Cluster, namespace: Namespace) -> None:
    claim = namespace.claim(_SPEC)["resourceClaimName"]
    name = namespace.run(pod({"resourceClaimName": claim}))

    cluster.api.patch(f"{CLAIMS}/{claim}", _REMOVAL)
    cluster.api.delete(f"{CLAIMS}/{claim}")

    wait_for_doctor(cluster, "have lost a ResourceClaim", f"default/{name} (claim {claim})", is_good=False)
