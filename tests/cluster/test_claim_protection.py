"""The role `edit` cannot take a claim or its GPU from under a running pod, and Kubernetes still releases both."""

import asyncio
import json
import shlex
import subprocess
from collections.abc import Iterator

import pytest

from vgpu_simulator.cluster.api import Api
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS, container_ids
from vgpu_testkit.cluster.users import client_of, denial
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, only, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_why

_BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
_ROLES = {"editor": "edit", "namespace-admin": "admin", "second-scheduler": "system:kube-scheduler"}
_FINALIZER = "resource.kubernetes.io/delete-protection"
_DENIED = f"must keep the finalizer {_FINALIZER}; delete the pods in its status.reservedFor"
_LOST = f"has lost the finalizer {_FINALIZER}"
_RESERVED = "manager.nvidia.com/still-in-use"
_REMOVAL = {"metadata": {"finalizers": None}}
_SPEC = claim_spec(request("gpu", memory="1Gi", cores="10"))
_WHOLE = {"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}
_SLOW_TO_EXIT = "trap '' TERM; until [ -e /dev/shm/exit ]; do sleep 1; done"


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


def _kubectl(cluster: Cluster, *arguments: str, stdin: object = None) -> None:
    command = [cluster.kubectl, f"--kubeconfig={cluster.admin_kubeconfig}", *arguments]
    result = subprocess.run(command, input=json.dumps(stdin), text=True, capture_output=True, check=False)
    assert result.returncode == 0, result.stderr


def _create_namespace(cluster: Cluster, name: str) -> str:
    cluster.api.create("/api/v1/namespaces", {"metadata": {"name": name}})
    cluster.api.wait_for(f"/api/v1/namespaces/{name}/serviceaccounts/default", bool)
    return f"/api/v1/namespaces/{name}"


def _run(cluster: Cluster, namespace: str, claim: str, spec: dict, *, script: str = SLEEP, grace_s: int = 0) -> dict:
    """Runs a pod on a new claim of the same name."""
    cluster.api.create(f"{RESOURCES}/namespaces/{namespace}/resourceclaims", {"metadata": {"name": claim}, "spec": spec})
    document = pod({"resourceClaimName": claim}, Box(script=script), grace_s=grace_s) | {"metadata": {"name": claim}}
    pods = f"/api/v1/namespaces/{namespace}/pods"
    cluster.api.create(pods, document)
    return cluster.api.wait_for(f"{pods}/{claim}", lambda found: found["status"]["phase"] == "Running", timeout_s=90)


def _replace_claim(cluster: Cluster, namespace: str, name: str) -> None:
    """Replaces the claim with its original manifest, as an administrator."""
    manifest = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": {"name": name}, "spec": _SPEC}
    _kubectl(cluster, "replace", "-n", namespace, "-f", "-", stdin=manifest)


def _unprepares(namespace: Namespace, *uids: str) -> list[str]:
    """Returns the outcomes of the Unprepare calls for these claims, from dra-plugin's log."""
    entries = namespace.vgpu.stack.dra.entries()
    return [entry["event"] for entry in entries if entry["event"].startswith("unprepare") and entry.get("claim_uid") in uids]


def _reserved_devices(namespace: Namespace) -> list[str]:
    devices = namespace.vgpu.devices()
    return sorted(device["name"] for device in devices if any(taint["key"] == _RESERVED for taint in device.get("taints", ())))


async def _let_exit(cluster: Cluster, container_id: str) -> None:
    async with Cri(cluster.containerd.socket) as cri:
        await cri.exec(container_id, "/bin/sh", "-c", ": >/dev/shm/exit")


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
    cluster.api.wait_for(path, lambda claim: "deletionTimestamp" in claim["metadata"])
    editor.call("DELETE", path, {"propagationPolicy": "Orphan", "gracePeriodSeconds": 0})
    deleted = cluster.api.wait_for(path, lambda claim: claim["metadata"]["finalizers"] == [_FINALIZER])

    assert [consumer["name"] for consumer in deleted["status"]["reservedFor"]] == [name]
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


def test_namespace_with_running_pods_is_deleted(cluster: Cluster, namespace: Namespace) -> None:
    del namespace
    team = _create_namespace(cluster, "leaving")
    for name in ("protected", "replaced"):
        _run(cluster, "leaving", name, _SPEC)
    _replace_claim(cluster, "leaving", "replaced")

    cluster.api.delete(team)

    wait_until(lambda: not cluster.api.exists(team), "the namespace is deleted", timeout_s=120)


def test_replaced_claim_stays_until_its_pod_is_deleted(cluster: Cluster, namespace: Namespace, users: dict[str, Api]) -> None:
    editor, path = users["editor"], f"{CLAIMS}/replaced"
    _run(cluster, "default", "replaced", _SPEC)

    _replace_claim(cluster, "default", "replaced")

    assert "finalizers" not in cluster.api.get(path)["metadata"]
    for user in (editor, users["namespace-admin"], cluster.api):
        assert _LOST in denial(user, "DELETE", path)
    assert _LOST in denial(editor, "DELETE", CLAIMS)
    assert _LOST in denial(editor, "DELETE", path, {"gracePeriodSeconds": 0, "dryRun": ["All"]})
    wait_for_doctor(cluster, "have lost their finalizer", "default/replaced", is_good=False)

    # A scheduler deletes the claim of an extended resource without its finalizer. The annotation helps no other user.
    editor.patch(path, {"metadata": {"annotations": {"resource.kubernetes.io/extended-resource-claim": "true"}}})
    assert denial(users["second-scheduler"], "DELETE", path) == ""
    assert _LOST in denial(editor, "DELETE", path)
    assert _LOST in denial(client_of(cluster, "system:serviceaccount:kube-system:generic-garbage-collector"), "DELETE", path)

    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "absent", "uid": "absent"}
    editor.patch(path, {"metadata": {"ownerReferences": [owner]}})
    namespace.delete("replaced")

    wait_until(lambda: not cluster.api.exists(path), "the garbage collector deletes the claim after its pod")


def test_restored_finalizer_lets_kubernetes_release_the_gpu(cluster: Cluster, namespace: Namespace) -> None:
    _run(cluster, "default", "restored", _SPEC)
    _replace_claim(cluster, "default", "restored")
    findings = json.loads(wait_for_doctor(cluster, "have lost their finalizer", is_good=False))["findings"]
    (advice,) = (finding["advice"] for finding in findings if "finalizer" in finding["said"])

    _kubectl(cluster, *shlex.split(advice.split("`")[1].replace("CLAIM", "restored").replace("NAMESPACE", "default"))[1:])
    namespace.delete("restored")

    cluster.api.wait_for(f"{CLAIMS}/restored", lambda claim: "allocation" not in claim["status"])


def test_policy_has_no_type_errors(vgpu: VgpuCluster) -> None:
    path = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/vgpu-manager-claim-protection"

    policy = vgpu.cluster.api.wait_for(path, lambda found: "typeChecking" in found.get("status", {}))

    assert policy["status"]["typeChecking"] == {}


def test_ordinary_termination_releases_a_gpu_at_the_first_unprepare(cluster: Cluster, namespace: Namespace) -> None:
    running = _run(cluster, "default", "deleted", claim_spec(_WHOLE), script=_SLOW_TO_EXIT, grace_s=2)
    completed = _run(cluster, "default", "completed", claim_spec(_WHOLE), script=_SLOW_TO_EXIT)
    uids = namespace.vgpu.claims()

    namespace.delete(running["metadata"]["name"])
    asyncio.run(_let_exit(cluster, *container_ids(completed)))

    wait_until(lambda: len(_unprepares(namespace, *uids)) >= 2, "kubelet calls Unprepare")
    assert _unprepares(namespace, *uids) == ["unprepare", "unprepare"]


def test_gpus_of_force_deleted_pods_stay_reserved_until_they_exit(cluster: Cluster, namespace: Namespace) -> None:
    dra, team = namespace.vgpu.stack.dra, _create_namespace(cluster, "slow-team")
    specs = {
        "share": claim_spec(only(request("gpu", memory="45Gi", cores="10"), "minor == 1")),
        "whole": claim_spec(only(_WHOLE, "minor == 2")),
    }
    slow = [_run(cluster, "slow-team", name, spec, script=_SLOW_TO_EXIT, grace_s=600) for name, spec in specs.items()]
    uids = [claim["metadata"]["uid"] for claim in cluster.api.get(f"{RESOURCES}/namespaces/slow-team/resourceclaims")["items"]]

    def phases() -> list[str]:
        return [namespace.pod(name)["status"]["phase"] for name in neighbors]

    def fewest_unprepares() -> int:
        return min(len(_unprepares(namespace, uid)) for uid in uids)

    try:
        _kubectl(cluster, "delete", "pod", "-n", "slow-team", *specs, "--wait=false")
        wait_until(lambda: sum("Stopping" in line for line in cluster.api.events("slow-team")) == 2, "kubelet stops both")
        dra.kill()  # so that the neighbors are scheduled before it can taint the GPUs
        _kubectl(cluster, "delete", "pod", "-n", "slow-team", *specs, "--force")
        neighbors = [namespace.create(pod(namespace.template(spec), Box(script=SLEEP))) for spec in specs.values()]
        wait_until(lambda: all("nodeName" in namespace.pod(name)["spec"] for name in neighbors), "both are scheduled")
        dra.start()
        namespace.vgpu.settle()
        wait_until(lambda: fewest_unprepares() >= 2, "kubelet has called Unprepare twice, a minute apart", timeout_s=240)

        assert (set(uids) - set(namespace.vgpu.claims()), phases()) == (set(), ["Pending", "Pending"])
        wait_for_doctor(cluster, *(f"of pod slow-team/{name} is still running (PID " for name in specs), is_good=False)
        for name in neighbors:
            assert "slow-team" not in wait_for_why(cluster, name, "whose pod was deleted but is still running", "doctor")
        assert _reserved_devices(namespace) == ["gpu-1", "gpu-2", "vgpu-1", "vgpu-2"]
        elsewhere = namespace.run(pod(namespace.template(claim_spec(only(_WHOLE, "minor in [2, 3]"))), Box(script=SLEEP)))
        assert namespace.claim_of(elsewhere)["status"]["allocation"]["devices"]["results"][0]["device"] == "gpu-3"
        rest = only(request("gpu", memory="30Gi", cores="10"), "minor == 1")
        rest["exactly"]["tolerations"] = [{"key": _RESERVED, "operator": "Exists"}]
        namespace.run(pod(namespace.template(claim_spec(rest))))
    finally:
        for container_id in (found for document in slow for found in container_ids(document)):
            asyncio.run(_let_exit(cluster, container_id))
        cluster.api.delete(team)

    namespace.wait_running(*neighbors)
    wait_until(lambda: sum("no longer in use" in line for line in cluster.api.events("default")) >= 2, "both are reported")
    assert "slow-team" not in wait_for_doctor(cluster, is_good=False)
    wait_until(lambda: _reserved_devices(namespace) == [], "the taints are removed")


@pytest.mark.parametrize("asked", [_WHOLE, request("gpu", memory="45Gi", cores="10")], ids=["whole", "share"])
def test_reapplied_pod_does_not_start_on_the_earlier_gpu(cluster: Cluster, namespace: Namespace, asked: dict) -> None:
    api, spec = cluster.api, claim_spec(only(asked, "minor in [2, 3]"))
    blocker = namespace.run(pod(namespace.template(claim_spec(only(_WHOLE, "minor == 2"))), Box(script=SLEEP)))
    old = _run(cluster, "default", "solver", spec, script=_SLOW_TO_EXIT, grace_s=600)
    namespace.delete(blocker)
    wait_until(lambda: len(namespace.vgpu.claims()) == 1 and len(api.get(CLAIMS)["items"]) == 1, "GPU 2 is free")
    document = pod({"resourceClaimName": "solver"}, Box(script=SLEEP)) | {"metadata": {"name": "solver"}}

    try:
        _kubectl(cluster, "delete", "pod", "solver", "--wait=false")
        wait_until(lambda: any("Stopping" in line and "solver" in line for line in api.events("default")), "kubelet stops it")
        _kubectl(cluster, "delete", "pod", "solver", "--force")
        api.wait_for(f"{CLAIMS}/solver", lambda claim: "allocation" not in claim["status"])
        namespace.create(document)
        # If kubelet's reconciliation, once a minute, came in between, the pod waits for the Unprepare instead.
        outcomes = ("is still prepared with", "is being unprepared")
        wait_until(lambda: any(words in "".join(namespace.story("solver")[1:]) for words in outcomes), "the pod is stopped")

        assert namespace.pod("solver")["status"]["phase"] == "Pending"
        if outcomes[0] in "".join(namespace.story("solver")):
            wait_for_why(cluster, "solver", "delete pod default/solver")
            wait_for_doctor(cluster, "delete pod default/solver", is_good=False)
            wait_until(lambda: _reserved_devices(namespace) == ["gpu-3", "vgpu-3"], "GPU 3 is tainted")
    finally:
        asyncio.run(_let_exit(cluster, *container_ids(old)))

    namespace.delete("solver")
    wait_until(lambda: not namespace.vgpu.claims() and not namespace.pods(), "the claim is unprepared", timeout_s=120)
    namespace.run(document)
    assert "nvidia2" in namespace.inside("solver", "/bin/sh", "-c", "echo /dev/nvidia*")
    assert "delete pod" not in wait_for_doctor(cluster, is_good=False)


def test_doctor_names_a_pod_whose_claim_an_administrator_released(cluster: Cluster, namespace: Namespace) -> None:
    claim = namespace.claim(_SPEC)["resourceClaimName"]
    name = namespace.run(pod({"resourceClaimName": claim}))

    cluster.api.patch(f"{CLAIMS}/{claim}", _REMOVAL)
    _kubectl(cluster, "delete", "resourceclaim", claim, "--force")

    wait_for_doctor(cluster, "have lost a ResourceClaim", f"default/{name} (claim {claim})", is_good=False)
