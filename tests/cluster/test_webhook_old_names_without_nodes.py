"""Old resource names where no node of ours is needed: what they leave, which GPUs they get, and who waits for the webhook."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, TEMPLATES, claim_spec, delete_pods_and_templates, request
from vgpu_testkit.cluster.vgpu.webhook import webhook

_CLASSES = Path(__file__).parents[2] / "deploy/kustomize/base/deviceclasses.yaml"


def _pod(name: str, **spec: object) -> Object:
    return {"metadata": {"name": name}, "spec": {"containers": [{"name": "main", "image": "none"}], **spec}}


def _template(cluster: Cluster, name: str, *, day: str) -> None:
    metadata = {"name": name, "labels": {"manager.nvidia.com/old-names-of": day}}
    spec = claim_spec(request("vgpu", memory="1Gi", cores="10"))
    cluster.api.create(TEMPLATES, {"metadata": metadata, "spec": {"spec": spec}})


def _create_before_the_policy(cluster: Cluster, pod: Object) -> None:
    """Creates a pod with the short form without the policy that would reject it. `webhook` installs the policy again."""
    with suppress(ApiError):  # an earlier test may have installed it
        cluster.api.delete("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/vgpu-manager-short-form")
    wait_until(lambda: not denial(cluster.api, "POST", PODS, pod), "the API server admits the short form")
    cluster.api.create(PODS, pod)


@pytest.fixture(autouse=True)
def clean_namespace(cluster: Cluster) -> Iterator[None]:
    """Removes what a test leaves."""
    yield
    delete_pods_and_templates(cluster)


@pytest.fixture
def four_gpus(cluster: Cluster) -> Iterator[None]:
    """Shares of four GPUs. Neighbours are on different NUMA nodes."""
    classes, slices = f"{RESOURCES}/deviceclasses", f"{RESOURCES}/resourceslices"
    (shares,) = [
        device_class
        for device_class in yaml.safe_load_all(_CLASSES.read_text())
        if device_class["metadata"]["name"] == "vgpu-manager"
    ]
    devices = [
        {
            "name": f"vgpu-{i}",
            "allowMultipleAllocations": True,
            "attributes": {
                "type": {"string": "vgpu"},
                "uuid": {"string": f"gpu-{i}"},
                "resource.kubernetes.io/numaNode": {"int": i % 2},
            },
            "capacity": {"cores": {"value": "100"}, "memory": {"value": "80Gi"}},
        }
        for i in range(4)
    ]
    pool = {"name": "tray", "generation": 1, "resourceSliceCount": 1}
    spec = {"driver": "manager.nvidia.com", "allNodes": True, "pool": pool, "devices": devices}
    if not cluster.api.exists(f"{classes}/vgpu-manager"):
        cluster.api.create(classes, shares)
    for resource_slice in cluster.api.get(slices)["items"]:  # kubelet leaves those of a driver that is gone for half a minute
        cluster.api.delete(f"{slices}/{resource_slice['metadata']['name']}")
    cluster.api.create(slices, {"metadata": {"name": "tray"}, "spec": spec})
    yield
    cluster.api.delete(f"{slices}/tray")


@pytest.mark.usefixtures("four_gpus")
def test_gpus_of_one_numa_node_are_preferred_and_others_do(cluster: Cluster) -> None:
    def given(count: int) -> list[str]:
        document = _pod(f"numa-{count}")
        document["metadata"]["annotations"] = {"nvidia.com/device-topology-mode": "numa"}
        limits = {"nvidia.com/vgpu-number": count, "nvidia.com/vgpu-cores": 10}
        document["spec"]["containers"][0]["resources"] = {"limits": limits}
        cluster.api.create(PODS, document)
        path = f"{PODS}/numa-{count}"
        pod = cluster.api.wait_for(path, lambda pod: "nodeName" in pod["spec"])
        claim = pod["status"]["resourceClaimStatuses"][0]["resourceClaimName"]
        results = cluster.api.get(f"{CLAIMS}/{claim}")["status"]["allocation"]["devices"]["results"]
        cluster.api.delete(path, grace_s=0)
        return sorted(result["device"] for result in results)

    with webhook(cluster):
        assert given(2) == ["vgpu-0", "vgpu-1" if cluster.version == "v1.36.2" else "vgpu-2"]  # 1.36.2 gets no preferences
        assert given(3) == ["vgpu-0", "vgpu-1", "vgpu-2"]


@pytest.mark.usefixtures("four_gpus")
def test_command_of_why_recreates_a_pod_that_is_older_than_the_webhook(cluster: Cluster, tmp_path: Path) -> None:
    document = _pod("early")
    document["spec"]["containers"][0]["resources"] = {"limits": {"manager.nvidia.com/memory": "8Gi"}}
    _create_before_the_policy(cluster, document)
    assert "the webhook is not installed" in kubectl_vgpu(cluster, "why", "early")

    with webhook(cluster):
        reason = json.loads(kubectl_vgpu(cluster, "why", "early", "-o", "json"))["reasons"][0]
        environment = {"PATH": str(cluster.kubectl.parent), "KUBECONFIG": str(cluster.admin_kubeconfig)}
        subprocess.run(["/bin/sh", "-c", reason.split("`")[1]], env=environment, cwd=tmp_path, check=True)

        assert "the pod is older than the webhook" in reason
        cluster.api.wait_for(f"{PODS}/early", lambda pod: "nodeName" in pod["spec"] and "resourceClaims" in pod["spec"])


def test_templates_go_when_no_pod_needs_them(cluster: Cluster) -> None:
    api = cluster.api
    api.create(
        TEMPLATES, {"metadata": {"name": "of-a-user"}, "spec": {"spec": claim_spec(request("vgpu", memory="1Gi", cores="10"))}}
    )
    of_today, in_use, of_own_pod, unused = (f"vgpu-{number:016}" for number in range(4))  # deleted in this order
    _template(cluster, of_today, day=str(datetime.now(UTC).date()))
    for name in ("copy-of-a-user", in_use, of_own_pod, unused):
        _template(cluster, name, day="2026-01-01")
    api.create(PODS, _pod("own", nodeName="none", resourceClaims=[{"name": "main", "resourceClaimTemplateName": of_own_pod}]))
    waiting = _pod("waiting", resourceClaims=[{"name": "main", "resourceClaimTemplateName": in_use}])
    waiting["metadata"]["labels"] = {"manager.nvidia.com/old-names": "hami"}
    api.create(PODS, waiting)

    with webhook(cluster):
        wait_until(lambda: not api.exists(f"{TEMPLATES}/{unused}"), "the template is gone")

    kept = {template["metadata"]["name"] for template in api.get(TEMPLATES)["items"]}
    assert {"copy-of-a-user", "of-a-user", in_use, of_own_pod, of_today} <= kept


def test_object_count_quota_limits_the_templates_of_rejected_pods(cluster: Cluster) -> None:
    api, namespace = cluster.api, "/api/v1/namespaces/podless"
    hard = {"pods": "0", "count/resourceclaimtemplates.resource.k8s.io": "2"}
    api.create("/api/v1/namespaces", {"metadata": {"name": "podless"}})
    api.create(f"{namespace}/resourcequotas", {"metadata": {"name": "few"}, "spec": {"hard": hard}})
    api.wait_for(f"{namespace}/resourcequotas/few", lambda quota: len(quota["status"].get("used", ())) == 2)
    wait_until(lambda: api.exists(f"{namespace}/serviceaccounts/default"), "the namespace has its account")

    with webhook(cluster):
        for gib, exceeded in enumerate(("pods=1", "pods=1", "count/resourceclaimtemplates"), start=1):
            document = _pod("rejected")
            document["spec"]["containers"][0]["resources"] = {"limits": {"manager.nvidia.com/memory": f"{gib}Gi"}}
            with pytest.raises(ApiError, match=f"exceeded quota: few, requested: {exceeded}"):
                api.create(f"{namespace}/pods", document)

    assert len(api.get(f"{RESOURCES}/namespaces/podless/resourceclaimtemplates")["items"]) == 2
    api.delete(namespace)


def test_only_pods_with_old_names_wait_for_the_webhook(cluster: Cluster) -> None:
    old, plain = _pod("old"), _pod("plain")
    old["spec"]["containers"][0]["resources"] = {"limits": {"nvidia.com/vgpu-number": 1}}
    plain["spec"]["containers"][0]["resources"] = {"limits": {"nvidia.com/gpu": 1}}

    with webhook(cluster) as process:
        process.kill()
        process.wait()

        assert cluster.api.create(f"{PODS}?dryRun=All", plain)["metadata"]["name"] == "plain"
        with pytest.raises(ApiError, match="failed calling webhook"):
            cluster.api.create(f"{PODS}?dryRun=All", old)
