"""What the webhook only warns of, since a claim may wait for it: what `kubectl create` prints, and then creates."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.pods import claim_spec, request
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.webhook.slices import gpu, slice_of

_CLASSES, _SLICES = f"{RESOURCES}/deviceclasses", f"{RESOURCES}/resourceslices"


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module", autouse=True)
def asked(running_cluster: Cluster) -> Iterator[None]:
    """The webhook of a cluster with one GPU, whose autoscaler can bring larger ones."""
    offered = slice_of("large", gpu(0))
    running_cluster.api.create(_SLICES, offered)
    with webhook(running_cluster, "--larger-gpus-may-come=true"):
        yield
    running_cluster.api.delete(f"{_SLICES}/{offered['metadata']['name']}")


def _warnings(cluster: Cluster, folder: Path, asked: Object) -> list[str]:
    claim = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": {"name": "any"}, "spec": claim_spec(asked)}
    file = folder / "claim.json"
    file.write_text(json.dumps(claim))
    create = [cluster.kubectl, f"--kubeconfig={cluster.admin_kubeconfig}", "create", "--dry-run=server", f"--filename={file}"]
    return subprocess.run(create, capture_output=True, text=True, check=True).stderr.splitlines()


def test_a_claim_that_waits_for_a_larger_gpu_gets_a_warning(cluster: Cluster, tmp_path: Path) -> None:
    (warning,) = _warnings(cluster, tmp_path, request("gpu", memory="100Gi", cores="30"))

    assert re.match(r"Warning: request gpu .*100Gi.*81079Mi \(large, GPU 0\)", warning)


def test_a_claim_that_waits_for_its_device_class_gets_a_warning(cluster: Cluster, tmp_path: Path) -> None:
    (warning,) = _warnings(cluster, tmp_path, {"name": "gpu", "exactly": {"deviceClassName": "vgpu"}})

    assert re.match(r"Warning: request gpu .*class vgpu\b.*gpu-admin, gpu-manager, mig-manager, vgpu-manager", warning)


def test_a_class_that_was_made_a_moment_ago_is_known(cluster: Cluster, tmp_path: Path) -> None:
    for number in range(5):
        name = f"new-{number}"
        cluster.api.create(_CLASSES, {"metadata": {"name": name}, "spec": {}})
        assert _warnings(cluster, tmp_path, {"name": "gpu", "exactly": {"deviceClassName": name}}) == []
        cluster.api.delete(f"{_CLASSES}/{name}")


def test_kubectl_apply_warns_about_policies_and_about_replicas_on_one_share(cluster: Cluster) -> None:
    def apply(api_version: str, kind: str, spec: Object, **metadata: Object) -> str:
        document = {"apiVersion": api_version, "kind": kind, "metadata": {"name": "warned", **metadata}, "spec": spec}
        dry_run = "none" if kind == "ResourceClaim" else "server"
        command = [cluster.kubectl, f"--kubeconfig={cluster.admin_kubeconfig}", "apply", f"--dry-run={dry_run}", "--filename=-"]
        return subprocess.run(command, input=json.dumps(document), capture_output=True, text=True, check=True).stderr

    share, typo = claim_spec(request("gpu", memory="8Gi", cores="30")), {"nvidia.com/vgpu-compute-policy": "balanced"}
    containers = [{"name": "main", "image": "busybox", "resources": {"claims": [{"name": "gpu"}]}}]
    pod = {"containers": containers, "resourceClaims": [{"name": "gpu", "resourceClaimName": "warned"}]}
    deployment = {"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": pod}}
    job = {"template": {"metadata": {"annotations": typo}, "spec": pod | {"restartPolicy": "Never"}}}

    assert apply("resource.k8s.io/v1", "ResourceClaim", share) == ""
    try:
        assert "is 'balanced'" in apply("resource.k8s.io/v1", "ResourceClaim", share, annotations=typo)
        template = {"metadata": {"annotations": typo}, "spec": share}
        assert "is 'balanced'" in apply("resource.k8s.io/v1", "ResourceClaimTemplate", template)
        assert "has no effect here" in apply("v1", "Pod", pod, annotations=typo)
        assert "2 replicas use request gpu" in apply("apps/v1", "Deployment", deployment | {"replicas": 2})
        assert "set strategy.type to Recreate" in apply("apps/v1", "Deployment", deployment)
        assert apply("apps/v1", "Deployment", deployment | {"strategy": {"type": "Recreate"}}) == ""
        of_cron_job = apply("batch/v1", "CronJob", {"schedule": "@daily", "jobTemplate": {"spec": job}})
        assert "has no effect here" in of_cron_job
        assert "concurrencyPolicy to Forbid" in of_cron_job
    finally:
        cluster.api.delete(f"{RESOURCES}/namespaces/default/resourceclaims/warned")
