"""An unchanged manifest can be applied again, whatever the webhook has made of it. A real API server decides."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.packing import TIMEOUT_S, Site, new_site
from vgpu_testkit.cluster.vgpu.webhook import packing_webhook
from vgpu_testkit.kubectl.scheduling import claim_for, request, share

_OURS = "manager.nvidia.com/"
_SHARE, _HALF = {f"{_OURS}memory": "4Gi"}, {f"{_OURS}memory-percent": 50}
_PREFERRED = {"weight": 1, "podAffinityTerm": {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": "cache"}}}}
# The limits of each container, the pod's annotations, and more of its spec.
_PODS = {
    "share": ([_SHARE], {}, {}),
    "percentage": ([_HALF], {}, {}),
    "all-of-a-card": ([{f"{_OURS}memory-percent": 100}], {}, {}),
    "two-gpus": ([_SHARE | {f"{_OURS}count": 2, f"{_OURS}cores": 5}], {}, {}),
    "borrower": ([_SHARE | {f"{_OURS}max-memory": "8Gi"}], {}, {}),
    "sidecar": ([_SHARE, _SHARE, {"cpu": "1m"}], {}, {}),
    "one-gpu": ([_SHARE, _HALF], {f"{_OURS}same-gpu": "require"}, {}),
    "apart": ([_SHARE, _SHARE], {f"{_OURS}same-gpu": "none"}, {}),
    "init": ([_SHARE], {}, {"initContainers": [{"name": "fetch", "image": "none", "resources": {"limits": _HALF}}]}),
    "model": ([_SHARE], {f"{_OURS}use-gpu": "H100", f"{_OURS}gpu-policy": "spread"}, {}),
    "own-affinity": (
        [_SHARE],
        {},
        {"affinity": {"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [_PREFERRED]}}},
    ),
    "spread-nodes": ([_SHARE], {f"{_OURS}node-policy": "spread"}, {}),
    "hami": ([{"nvidia.com/gpu": 1, "nvidia.com/gpumem": 1024}], {}, {"schedulerName": "hami-scheduler"}),
    "hami-percentage": ([{"nvidia.com/gpu": 1, "nvidia.com/gpumem-percentage": 25}] * 2, {}, {}),
    "vgpu-manager": ([{"nvidia.com/vgpu-number": 1, "nvidia.com/vgpu-memory": 1024}], {}, {}),
}
_CLAIMS = {"share": share(4, 10), "shares": share(4, 10, count=2), "whole": request("gpu-manager", count=2)}


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Iterator[Cluster]:
    with packing_webhook(control_plane, "--webhook-namespace=kube-public"):
        yield control_plane


@pytest.fixture
def site(cluster: Cluster) -> Iterator[Site]:
    with new_site(cluster) as found:
        yield found


def _pod(site: Site, name: str) -> Object:
    limits, annotations, spec = _PODS[name]
    containers = [{"name": f"c{number}", "image": "none", "resources": {"limits": own}} for number, own in enumerate(limits)]
    whole_spec = site.pod(containers=containers, **spec)["spec"]
    del whole_spec["resourceClaims"]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "annotations": annotations}, "spec": whole_spec}


def _manifest(site: Site) -> list[Object]:
    """Returns objects whose specs are immutable."""
    documents = [_pod(site, name) for name in _PODS]
    template = {"spec": _pod(site, "sidecar")["spec"] | {"restartPolicy": "Never"}}
    documents.append({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "job"}, "spec": {"template": template}})
    for name, wanted in _CLAIMS.items():
        spec, metadata = claim_for(wanted)["spec"], {"name": f"own-{name}", "annotations": {f"{_OURS}gpu-policy": "spread"}}
        for kind, whole_spec in (("ResourceClaim", spec), ("ResourceClaimTemplate", {"spec": spec})):
            documents.append({"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": metadata, "spec": whole_spec})
    return documents


def _specs(site: Site) -> dict[str, Object]:
    """Returns the specs of the manifest's pods and claims, without the node that the scheduler may have chosen meanwhile."""
    pods = (pod for pod in site.api.get(site.pods)["items"] if pod["metadata"]["name"] in _PODS)
    claims = (site.api.get(f"{site.claims}/own-{name}") for name in _CLAIMS)
    return {found["metadata"]["name"]: found["spec"] | {"nodeName": ""} for found in (*pods, *claims)}


@pytest.mark.parametrize("flags", [(), ("--server-side",)], ids=["client-side", "server-side"])
def test_manifest_can_be_applied_again_also_after_the_cluster_has_changed(site: Site, tmp_path: Path, flags, request) -> None:
    def apply(documents: list[Object]) -> list[str]:
        done = site.apply(tmp_path, documents, *flags)
        return [line for line in done.stderr.splitlines() if done.returncode and not line.startswith("Warning")]

    site.add_nodes("a")
    manifest = _manifest(site)
    request.addfinalizer(lambda: site.api.delete(f"/apis/batch/v1/namespaces/{site.name}/jobs"))

    assert apply(manifest) == []
    stored = _specs(site)
    assert [name for name in _PODS if not stored[name].get("resourceClaims")] == []
    assert apply(manifest) == []

    site.api.wait_for(f"{site.pods}/share", lambda pod: "nodeName" in pod["spec"], timeout_s=TIMEOUT_S)
    site.add_nodes("small", gibs=(24,) * 8)
    opted_out = {f"{_OURS}gpu-policy": "none", f"{_OURS}node-policy": "none"}
    site.api.patch(f"/api/v1/namespaces/{site.name}", {"metadata": {"labels": opted_out}})

    assert apply(manifest) == []
    assert _specs(site) == stored
    assert apply([json.loads(json.dumps(_pod(site, "share")).replace("4Gi", "5Gi"))]) != []
