"""Legacy quotas, renamed resources and warnings for workloads, on a real API server with two webhook replicas."""

import json
import os
import re
import subprocess
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.webhook import two_webhooks

_ROOT = Path(__file__).parents[2]
_MUTATING = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/vgpu-manager"


def _documented_overlay(cluster: Cluster, folder: Path) -> dict[str, Object]:
    """The objects of an overlay with the manual's settings, by kind, without those of the short form and of packing."""
    blocks = re.findall(r"^```yaml\n(.*?)^```", (_ROOT / "docs/operate/install.md").read_text(), re.M | re.S)
    (example,) = (block for block in blocks if "old-names-settings" in block)
    text = f"resources: [vgpu/overlays/production]\n{example}"
    (folder / "kustomization.yaml").write_text(re.sub(r"\bvgpu/", f"{os.path.relpath(_ROOT, folder)}/deploy/kustomize/", text))
    objects = yaml.load_all(kubectl(cluster, "kustomize", str(folder)), yaml.CSafeLoader)
    return {
        manifest["kind"]: manifest for manifest in objects if not manifest["metadata"]["name"].endswith(("-limits", "-packing"))
    }


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module", autouse=True)
def webhooks(running_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    rendered = _documented_overlay(running_cluster, tmp_path_factory.mktemp("overlay"))
    variables = {
        variable["name"]: variable.get("value")
        for variable in rendered["Deployment"]["spec"]["template"]["spec"]["containers"][0]["env"]
    }
    entries = [
        {"name": entry["name"].replace(".", replica, 1), "matchConditions": entry["matchConditions"]}
        for entry in rendered["MutatingWebhookConfiguration"]["webhooks"]
        for replica in (".", ".n1.")
    ]
    with two_webhooks(
        running_cluster, "--webhook-namespace=kube-public", f"--old-names-settings={variables['VGPU_OLD_NAMES_SETTINGS']}"
    ):
        running_cluster.api.call("PATCH", _MUTATING, {"webhooks": entries}, content_type="application/strategic-merge-patch+json")
        yield


@pytest.fixture
def team(cluster: Cluster) -> Iterator[str]:
    """A new namespace."""
    name = f"team-{uuid.uuid4().hex[:8]}"
    cluster.api.create("/api/v1/namespaces", {"metadata": {"name": name}})
    wait_until(lambda: cluster.api.exists(f"/api/v1/namespaces/{name}/serviceaccounts/default"), "pods can be created")
    yield name
    cluster.api.delete(f"/api/v1/namespaces/{name}/pods")
    wait_until(lambda: not cluster.api.get(f"{RESOURCES}/namespaces/{name}/resourceclaims")["items"], "the claims are gone")
    cluster.api.delete(f"/api/v1/namespaces/{name}")


def _pod(name: str, **resources: int) -> Object:
    """A pod that is never scheduled."""
    limits = {f"nvidia.com/{key}": value for key, value in resources.items()}
    container = {"name": "main", "image": "none", "resources": {"limits": limits}}
    return {"metadata": {"name": name}, "spec": {"containers": [container], "schedulingGates": [{"name": "test"}]}}


def _is_admitted(cluster: Cluster, path: str, document: Object) -> bool:
    try:
        return bool(create_retrying(cluster.api, path, document))
    except ApiError as error:
        if "exceeded quota: gpus" in str(error):
            return False
        raise


def _workloads(spec: Object) -> Iterator[Object]:
    labels = {"app": "train"}
    service = {"template": {"metadata": {"labels": labels}, "spec": spec}}
    job = {"template": {"spec": {**spec, "restartPolicy": "Never"}}}
    for kind in ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"):
        yield {"apiVersion": "apps/v1", "kind": kind, "spec": {**service, "selector": {"matchLabels": labels}}}
    yield {"apiVersion": "v1", "kind": "Pod", "spec": spec}
    yield {"apiVersion": "v1", "kind": "ReplicationController", "spec": service}
    yield {"apiVersion": "batch/v1", "kind": "Job", "spec": job}
    yield {"apiVersion": "batch/v1", "kind": "CronJob", "spec": {"schedule": "@daily", "jobTemplate": {"spec": job}}}


def _warns(cluster: Cluster, team: str, document: Object, *facts: str) -> bool:
    command = [
        cluster.kubectl,
        f"--kubeconfig={cluster.admin_kubeconfig}",
        "apply",
        "--dry-run=server",
        "--validate=false",
        "-f-",
    ]
    manifest = json.dumps({**document, "metadata": {"name": "train", "namespace": team}})
    done = subprocess.run(command, input=manifest, capture_output=True, text=True, check=False)
    return done.returncode == 0 and all(re.search(f"^Warning: .*{fact}", done.stderr, re.M) for fact in facts)


def test_quota_limits_concurrent_pods_and_shows_their_usage(cluster: Cluster, team: str) -> None:
    api, pods, quotas = cluster.api, f"/api/v1/namespaces/{team}/pods", f"/api/v1/namespaces/{team}/resourcequotas"
    hard = {"requests.nvidia.com/gpumem": 4000, "limits.nvidia.com/gpumem": 50000, "pods": 99}
    api.create(quotas, {"metadata": {"name": "gpus"}, "spec": {"hard": hard, "scopes": ["BestEffort"]}})
    api.wait_for(f"{quotas}/gpus", lambda quota: "hard" in quota["status"])
    for name in ("large-0", "large-1"):  # one for each replica
        large = partial(_is_admitted, cluster, f"{pods}?dryRun=All", _pod(name, gpumem=9000))
        wait_until(lambda large=large: not large(), "the pod is rejected")

    with ThreadPoolExecutor(8) as pool:
        admitted = list(pool.map(partial(_is_admitted, cluster, pods), [_pod(f"pod-{i}", vgpu=2, gpumem=1001) for i in range(8)]))

    def shows(rows: str) -> bool:
        return rows in " ".join(kubectl(cluster, "describe", "quota", "-n", team).split())

    assert admitted.count(True) == 3
    wait_until(lambda: shows("limits.nvidia.com/gpumem 6006 50k") and shows("requests.nvidia.com/gpumem 3003 4k"), "3 pods count")
    api.delete(f"{pods}/pod-{admitted.index(True)}", grace_s=0)
    wait_until(lambda: shows("limits.nvidia.com/gpumem 4004 50k pods 2 99 requests.nvidia.com/gpumem 2002 4k"), "2 pods count")


def test_pod_that_is_retried_for_another_quota_reserves_once(cluster: Cluster, team: str) -> None:
    api, space = cluster.api, f"/api/v1/namespaces/{team}"
    hard = {"requests.nvidia.com/gpumem": 4000, "pods": 0}
    api.create(f"{space}/resourcequotas", {"metadata": {"name": "gpus"}, "spec": {"hard": hard}})
    api.wait_for(f"{space}/resourcequotas/gpus", lambda quota: "used" in quota["status"])
    template = {"metadata": {"labels": {"app": "web"}}, "spec": _pod("web", gpumem=1500)["spec"]}
    api.create(f"{space}/replicationcontrollers", {"metadata": {"name": "web"}, "spec": {"template": template}})

    # Each attempt has a new name, and therefore an Event of its own.
    events = api.wait_for(f"{space}/events", lambda found: str(found).count("Error creating") >= 5)

    assert "is reserved" not in str(events)
    with pytest.raises(ApiError, match="1500 is reserved"):
        api.create(f"{space}/pods", _pod("more", gpumem=2501))


def test_renamed_count_is_converted_without_any_default_name(cluster: Cluster, team: str) -> None:
    pods, document = f"/api/v1/namespaces/{team}/pods", _pod("two", vgpu=2)
    wait_until(
        lambda: "resourceClaims" in create_retrying(cluster.api, f"{pods}?dryRun=All", document)["spec"], "the new names match"
    )

    (claim,) = create_retrying(cluster.api, pods, document)["spec"]["resourceClaims"]

    template = cluster.api.get(f"{RESOURCES}/namespaces/{team}/resourceclaimtemplates/{claim['resourceClaimTemplateName']}")
    request = template["spec"]["spec"]["devices"]["requests"][0]["exactly"]
    assert (request["count"], request["capacity"]["requests"]) == (2, {"cores": "100", "memory": "4Gi"})


def test_default_of_a_limit_range_results_in_one_claim(cluster: Cluster, team: str) -> None:
    limits = [{"type": "Container", "default": {"nvidia.com/gpumem": 2000}}]
    cluster.api.create(f"/api/v1/namespaces/{team}/limitranges", {"metadata": {"name": "gpus"}, "spec": {"limits": limits}})

    spec = create_retrying(cluster.api, f"/api/v1/namespaces/{team}/pods?dryRun=All", _pod("plain"))["spec"]

    assert spec["containers"][0]["resources"] == {"claims": [{"name": "main"}]}


def test_kubectl_apply_prints_the_warnings_for_each_kind_of_workload(cluster: Cluster, team: str) -> None:
    request = {"name": "gpu", "exactly": {"deviceClassName": "gpu-manager", "capacity": {"requests": {"memory": "4Gi"}}}}
    template = {"metadata": {"name": "small"}, "spec": {"spec": {"devices": {"requests": [request]}}}}
    cluster.api.create(f"{RESOURCES}/namespaces/{team}/resourceclaimtemplates", template)
    spec = _pod("", gpumem=1000, priority=1)["spec"] | {
        "resourceClaims": [{"name": "idle", "resourceClaimTemplateName": "small"}]
    }
    facts = ("takes a whole GPU", "no container references it", "nvidia.com/priority")

    for workload in _workloads(spec):  # these entries fail open, so a slow response has no warnings
        wait_until(partial(_warns, cluster, team, workload, *facts), f"a {workload['kind']} gets the warnings")
