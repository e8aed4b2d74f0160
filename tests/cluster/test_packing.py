"""components/packing and the spreading of shares, with the real API server and scheduler.

The nodes are Node objects without a kubelet. Pods request CPU, so that without packing the scheduler prefers the emptiest node.
"""

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_kube.requests.topology import as_written, with_preferences
from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.packing import DRA, TIMEOUT_S, Site, new_site, node_of
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.vgpu.webhook import packing_webhook
from vgpu_testkit.kubectl.scheduling import claim_for, request, share

_CONFIGURATION = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/vgpu-manager-packing"
_LIMITS = _CONFIGURATION.replace("-packing", "-limits")
_SPREAD = {"manager.nvidia.com/gpu-policy": "spread"}
_FIRST_FIT = {"manager.nvidia.com/gpu-policy": "none"}
_LABEL, _POLICY = "manager.nvidia.com/packing", "manager.nvidia.com/node-policy"


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module", autouse=True)
def shipped_entries(running_cluster: Cluster) -> Iterator[list[Object]]:
    """The tests make these entries fail closed. Otherwise a timeout on a busy machine would leave a pod unsteered."""
    with packing_webhook(running_cluster, "--webhook-namespace=kube-public", "--larger-gpus-may-come=true"):
        shipped = running_cluster.api.get(_CONFIGURATION)["webhooks"]
        for path in (_CONFIGURATION, _LIMITS):
            entries = running_cluster.api.get(path)["webhooks"]
            strict = [{**entry, "failurePolicy": "Fail", "timeoutSeconds": 30} for entry in entries]
            running_cluster.api.patch(path, {"webhooks": strict})
        yield shipped


@pytest.fixture
def site(cluster: Cluster) -> Iterator[Site]:
    with new_site(cluster) as found:
        yield found


def test_pods_go_where_their_policy_or_their_own_preference_says(site: Site) -> None:
    site.add_nodes("a", "b", "c")
    site.place(site.pod(on="b"))
    term = {"weight": 1, "preference": {"matchExpressions": [{"key": "short", "operator": "In", "values": ["c"]}]}}
    legacy = {"name": "main", "image": "none", "resources": {"limits": {"nvidia.com/gpumem": 1024, "nvidia.com/gpucores": 5}}}

    _create_service(site, "web", 4, policy="binpack")

    assert _replicas_by_node(site, "web", 4) == {"b": 4}
    assert site.place(site.pod(containers=[legacy], resourceClaims=[])) == "b"
    assert site.place(site.pod(affinity={"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}})) == "c"
    assert site.place(site.pod(policy="none")) == "a"
    # Node b now has the most free CPU, so only the policy keeps these pods away from it.
    site.api.patch(f"/api/v1/nodes/{site.name}-b/status", {"status": {"allocatable": {"cpu": "6400"}}})
    assert sorted(site.place(site.pod(policy="spread")) for _ in range(2)) == ["a", "c"]


def test_services_survive_a_node_and_leave_all_but_two_nodes_empty(site: Site) -> None:
    site.add_nodes("a", "b", "c", "d")
    # Each of the scheduler's preferences is for b: it has the image, the most free CPU, and a packed pod.
    image = {"names": ["none:latest"], "sizeBytes": 20 << 30}
    site.api.patch(f"/api/v1/nodes/{site.name}-b/status", {"status": {"allocatable": {"cpu": "6400"}, "images": [image]}})
    site.place(site.pod(on="b"))

    _create_service(site, "api", 2)
    (other,) = _replicas_by_node(site, "api", 2).keys() - {"b"}
    _create_service(site, "web", 3)
    _create_service(site, "db", 2, resource="statefulsets")

    assert _replicas_by_node(site, "web", 3).keys() == {"b", other}
    assert [_replicas_by_node(site, name, 2) for name in ("api", "db")] == [{"b": 1, other: 1}] * 2
    assert site.place(site.pod()) == "b"
    for node in ("b", other):
        (lost,) = (pod for pod in site.api.get(f"{site.pods}?labelSelector=app=api")["items"] if node_of(pod) == node)
        site.api.delete(f"{site.pods}/{lost['metadata']['name']}", grace_s=0)
        assert _replicas_by_node(site, "api", 2) == {"b": 1, other: 1}


def _create_service(site: Site, name: str, replicas: int, *, policy: str = "", resource: str = "replicasets") -> None:
    pod = site.pod(policy=policy)
    template = {"metadata": {"labels": {"app": name}, "annotations": pod["metadata"]["annotations"]}, "spec": pod["spec"]}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    if resource == "statefulsets":
        spec["podManagementPolicy"] = "Parallel"  # no pod becomes ready without a kubelet
    create_retrying(site.api, f"/apis/apps/v1/namespaces/{site.name}/{resource}", {"metadata": {"name": name}, "spec": spec})


def _replicas_by_node(site: Site, name: str, replicas: int) -> Counter[str]:
    bound = f"{site.pods}?labelSelector=app={name}&fieldSelector=spec.nodeName!="
    return Counter(
        map(node_of, site.api.wait_for(bound, lambda found: len(found["items"]) == replicas, timeout_s=TIMEOUT_S)["items"])
    )


def test_packed_pod_is_evicted_for_any_reason_except_to_spread_it(site: Site) -> None:
    """tests/autoscalers/test_descheduler.py has the real descheduler."""
    site.add_nodes("a")
    packed, unpacked = site.pod(), site.pod(policy="none")
    for pod in (packed, unpacked):
        site.place(pod)

    def evict(pod: Object, plugin: str = "") -> str:
        metadata = {"name": pod["metadata"]["name"]}
        if plugin:
            metadata["annotations"] = {"requested-by": "sigs.k8s.io/descheduler", "reason": f"triggered by default/{plugin}: "}
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}
        return site.api.create(f"{site.pods}/{metadata['name']}/eviction?dryRun=All", eviction)["status"]

    for plugin in ("RemoveDuplicates", "LowNodeUtilization"):
        with pytest.raises(ApiError, match="the pod is packed"):
            evict(packed, plugin)
    assert [evict(packed), evict(packed, "RemovePodsViolatingNodeTaints"), evict(unpacked, "RemoveDuplicates")] == ["Success"] * 3


def test_several_gpus_come_from_one_numa_node_of_an_nvswitch_board(site: Site) -> None:
    site.add_nodes("a")

    found = site.allocate(request("gpu-manager", count=4))

    if site.has_preferences:
        assert found == ({"r0/nvlink-numa"}, ["gpu-4", "gpu-5", "gpu-6", "gpu-7"])
    else:
        assert found == ({"r0"}, ["gpu-1", "gpu-2", "gpu-3", "gpu-4"])


@pytest.mark.parametrize("is_restored", [False, True], ids=["as-written", "restored"])
def test_all_free_gpus_of_a_node_can_be_allocated(site: Site, is_restored: bool) -> None:
    site.add_nodes("a")
    spec = claim_for(request("gpu-manager", count=7))["spec"]
    site.api.create(site.claims, {"metadata": {"name": "all"}, "spec": with_preferences(spec, "r0") if is_restored else spec})

    assert site.place(site.pod(resourceClaims=[{"name": "gpu", "resourceClaimName": "all"}])) == "a"


def test_bridged_pairs_are_preferred_but_not_required(site: Site) -> None:
    site.add_nodes("a", groups=(0, 0, 2, 2, None, None, None, None))
    two = request("gpu-manager", count=2)

    found = [site.allocate(request) for request in (two, share(4, 10, count=3), two)]

    if site.has_preferences:
        assert found[0] == ({"r0/nvlink-numa"}, ["gpu-2", "gpu-3"])
        assert found[1:] == [({"r0/numa"}, ["vgpu-4", "vgpu-5", "vgpu-6"]), ({"r0/any"}, ["gpu-1", "gpu-7"])]
    else:
        assert [gpus for _, gpus in found] == [["gpu-1", "gpu-2"], ["vgpu-0", "vgpu-3", "vgpu-4"], ["gpu-5", "gpu-6"]]


@pytest.mark.parametrize("flags", [(), ("--server-side",)], ids=["client-side", "server-side"])
def test_unchanged_manifest_can_be_applied_again(site: Site, tmp_path: Path, flags: tuple[str, ...]) -> None:
    def manifest(gpus: int) -> list[Object]:
        spec = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu-manager", "count": gpus}}]}}
        pod = site.pod(affinity=None, resourceClaims=[{"name": "gpu", "resourceClaimName": "direct"}])
        return [
            {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": {"name": "direct"}, "spec": spec},
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bare"}, "spec": pod["spec"]},
        ]

    first, second, changed = (site.apply(tmp_path, manifest(gpus), *flags) for gpus in (2, 2, 3))

    assert (first.stderr, second.stderr) == ("", "")
    assert "field is immutable" in changed.stderr
    assert ("firstAvailable" in site.api.get(f"{site.claims}/direct")["spec"]["devices"]["requests"][0]) == site.has_preferences
    assert "podAffinity" in site.api.get(f"{site.pods}/bare")["spec"]["affinity"]


def test_quota_against_cross_namespace_affinity_admits_a_steered_pod(site: Site) -> None:
    quotas = f"/api/v1/namespaces/{site.name}/resourcequotas"
    scope = {"matchExpressions": [{"scopeName": "CrossNamespacePodAffinity", "operator": "Exists"}]}
    site.api.create(quotas, {"metadata": {"name": "local"}, "spec": {"hard": {"pods": "0"}, "scopeSelector": scope}})
    site.api.wait_for(f"{quotas}/local", lambda quota: "used" in quota["status"], timeout_s=TIMEOUT_S)

    def is_steered_within_its_namespace() -> bool:
        try:
            affinity = site.api.create(f"{site.pods}?dryRun=All", site.pod())["spec"].get("affinity", {})
        except ApiError:  # the webhook's cache lacks the quota
            return False
        return "podAffinity" in affinity and "namespaceSelector" not in json.dumps(affinity)

    wait_until(is_steered_within_its_namespace, "the pod is admitted")


def test_pods_are_scheduled_while_the_webhook_is_unavailable(site: Site, shipped_entries: list[Object]) -> None:
    site.add_nodes("a")
    entries = site.api.get(_CONFIGURATION)["webhooks"]
    # The webhook serves HTTP at its port for probes, so each TLS handshake fails.
    broken = [{**entry, "clientConfig": {**entry["clientConfig"], "url": "https://127.0.0.1:9444"}} for entry in shipped_entries]

    def is_steered() -> bool:
        return _LABEL in create_retrying(site.api, f"{site.pods}?dryRun=All", site.pod())["metadata"].get("labels", {})

    site.api.patch(_CONFIGURATION, {"webhooks": broken})
    try:
        wait_until(lambda: not is_steered(), "the API server cannot reach the webhook")
        assert site.place(site.pod()) == "a"
    finally:
        site.api.patch(_CONFIGURATION, {"webhooks": entries})
        wait_until(is_steered, "the API server calls the webhook again")


def test_short_form_is_packed_like_a_claim(site: Site) -> None:
    site.add_nodes("a")
    container = {"name": "main", "image": "none", "resources": {"limits": {"manager.nvidia.com/memory": "4Gi"}}}
    pod = site.pod(containers=[container], resourceClaims=[])

    assert site.place(pod) == "a"
    assert site.api.get(f"{site.pods}/{pod['metadata']['name']}")["metadata"]["labels"][_LABEL] == "binpack"


def test_percentages_spread_and_keep_their_sidecar_on_gpus_of_two_sizes(site: Site) -> None:
    def shares(*limits: Object) -> dict[str, tuple[str, str]]:
        containers = [{"name": f"c{number}", "image": "none", "resources": {"limits": own}} for number, own in enumerate(limits)]
        pod = site.pod(containers=containers, resourceClaims=[])
        pod["metadata"]["annotations"] |= _SPREAD
        site.place(pod)
        results = site.results_of(pod["metadata"]["name"])
        return {result["request"]: (result["device"], result["consumedCapacity"]["memory"]) for result in results}

    half, sidecar = {"manager.nvidia.com/memory-percent": 50}, {"manager.nvidia.com/memory": "1Gi"}
    # The second size is an H100's, because the webhook remembers that of the earlier tests' nodes.
    site.add_nodes("a", groups=(None,) * 5, gibs=(24, 24, 24, 24))

    found = [shares(half), shares(half), shares(half, sidecar)]

    assert found[:2] == [{"vgpu/spread-1-wish-0": (device, "12Gi")} for device in ("vgpu-1", "vgpu-2")]
    if site.has_preferences:
        assert found[2] == {"c0/spread-1-wish-0": ("vgpu-3", "12Gi"), "c1": ("vgpu-3", "1Gi")}
    else:
        assert found[2] == {"c0/wish-0": ("vgpu-0", "12Gi"), "c1": ("vgpu-0", "1Gi")}


def test_pod_whose_last_container_cannot_fit_is_rejected_without_a_search_of_its_small_shares(site: Site) -> None:
    """In the containers' order, the scheduler would try 7¹² placements of the small shares, and report that it has timed out."""
    site.add_nodes("a")
    site.allocate(request("gpu-manager"))
    pod = create_retrying(site.api, site.pods, _with_counts(site, *[1] * 12, 8))

    path = f"{site.pods}/{pod['metadata']['name']}"
    rejected = site.api.wait_for(path, lambda found: " allocate " in str(found["status"]), timeout_s=TIMEOUT_S)

    assert "1 cannot allocate all claims" in rejected["status"]["conditions"][0]["message"]
    assert pod["spec"]["resourceClaims"][0]["name"] == "c12"


@pytest.mark.parametrize(("containers", "keeps_preferences"), [(2, True), (4, False)])
def test_topology_preferences_end_above_two_claims(site: Site, containers: int, keeps_preferences: bool) -> None:
    site.add_nodes("a")

    site.place(pod := _with_counts(site, *[2] * containers))

    statuses = site.api.get(f"{site.pods}/{pod['metadata']['name']}")["status"]["resourceClaimStatuses"]
    claims = [site.api.get(f"{site.claims}/{status['resourceClaimName']}") for status in statuses]
    has_alternatives = ["firstAvailable" in claim["spec"]["devices"]["requests"][0] for claim in claims]
    assert has_alternatives == [keeps_preferences and site.has_preferences] * containers


def _with_counts(site: Site, *counts: int) -> Object:
    """Returns a pod with a container for each count, which requests so many small shares."""
    limits = [{"manager.nvidia.com/memory": "1Gi", "manager.nvidia.com/count": count} for count in counts]
    containers = [{"name": f"c{number}", "image": "none", "resources": {"limits": own}} for number, own in enumerate(limits)]
    return site.pod(containers=containers, resourceClaims=[])


def _short_form(site: Site, annotations: Object, **spec: Object) -> Object:
    container = {"name": "main", "image": "none", "resources": {"limits": {"manager.nvidia.com/memory": "8Gi"}}}
    pod = site.pod(policy="none", containers=[container], resourceClaims=[], **spec)
    pod["metadata"]["annotations"] |= annotations
    return pod


def _allocated(site: Site, pod: Object) -> str:
    """Schedules the pod, and returns the alternative and the device of its share."""
    site.place(pod)
    (result,) = site.results_of(pod["metadata"]["name"])
    return f"{result['request'].partition('/')[2]} {result['device']}".strip()


def test_replicas_that_spread_get_a_gpu_each_and_are_charged_once(site: Site) -> None:
    quotas, shares = f"/api/v1/namespaces/{site.name}/resourcequotas", "vgpu-manager.deviceclass.resource.k8s.io/devices"
    site.add_nodes("a", "b", groups=(0, 0))
    # Both have room for exactly four more shares beside the nodes' probes.
    site.api.create(quotas, {"metadata": {"name": "shares"}, "spec": {"hard": {shares: "6"}}})
    site.api.wait_for(f"{quotas}/shares", lambda quota: "used" in quota["status"], timeout_s=TIMEOUT_S)
    site.api.patch(f"/api/v1/namespaces/{site.name}", {"metadata": {"labels": {"manager.nvidia.com/gpu-memory-budget": "40Gi"}}})
    pod = _short_form(site, _SPREAD)
    template = {"metadata": {"labels": {"app": "api"}, "annotations": pod["metadata"]["annotations"]}, "spec": pod["spec"]}
    replicas = {"replicas": 4, "selector": {"matchLabels": {"app": "api"}}, "template": template}

    create_retrying(
        site.api, f"/apis/apps/v1/namespaces/{site.name}/replicasets", {"metadata": {"name": "api"}, "spec": replicas}
    )

    bound = f"{site.pods}?labelSelector=app=api&fieldSelector=spec.nodeName!="
    pods = site.api.wait_for(bound, lambda found: len(found["items"]) == 4, timeout_s=TIMEOUT_S)["items"]
    gpus = sorted((node_of(pod), site.results_of(pod["metadata"]["name"])[0]["device"]) for pod in pods)
    assert gpus == [("a", "vgpu-0"), ("a", "vgpu-1"), ("b", "vgpu-0"), ("b", "vgpu-1")]
    # Kueue counts a pod by its templates, and never admits one with alternatives.
    assert "firstAvailable" not in json.dumps(site.api.get(f"{DRA}/namespaces/{site.name}/resourceclaimtemplates"))


def test_shares_spread_by_each_setting_until_the_gpus_are_full(site: Site) -> None:
    site.add_nodes("a", groups=(0, 0))
    legacy = {"name": "main", "image": "none", "resources": {"limits": {"nvidia.com/gpumem": 1024, "nvidia.com/gpucores": 10}}}
    of_hami = _short_form(site, {"hami.io/gpu-scheduler-policy": "spread"})
    of_hami["spec"]["containers"] = [legacy]
    annotated = [_short_form(site, _SPREAD), of_hami, _short_form(site, {"nvidia.com/device-scheduler-policy": "spread"})]

    site.api.patch(f"/api/v1/namespaces/{site.name}", {"metadata": {"labels": _FIRST_FIT}})
    wait_until(lambda: not _would_spread(site), "the webhook knows the namespace's label")
    found = [_allocated(site, pod) for pod in (*annotated, _short_form(site, {}))]
    assert found == ["spread-1 vgpu-1", "spread-2 vgpu-0", "spread-2 vgpu-1", "vgpu-0"]  # the probe has GPU 0's first level

    site.api.patch(f"/api/v1/namespaces/{site.name}", {"metadata": {"labels": dict.fromkeys(_FIRST_FIT)}})
    site.add_template("large", share(4, 20))
    wait_until(lambda: _would_spread(site), "the webhook knows that the label is gone")
    found = [_allocated(site, site.pod("large")) for _ in range(7)]
    assert found[:4] == ["spread-3 vgpu-0", "spread-3 vgpu-1", "spread-4 vgpu-0", "spread-4 vgpu-1"]
    assert found[4:] == ["any vgpu-0", "any vgpu-1", "any vgpu-1"]


def _would_spread(site: Site) -> bool:
    """Whether a claim of the node's probe, which has no GPU policy, would now get alternatives."""
    (probe,) = (claim for claim in site.api.get(site.claims)["items"] if claim["metadata"]["name"].startswith("pod-0-"))
    metadata = {field: probe["metadata"][field] for field in ("generateName", "annotations", "ownerReferences")}
    created = site.api.create(f"{site.claims}?dryRun=All", {"metadata": metadata, "spec": as_written(probe["spec"])})
    return "firstAvailable" in created["spec"]["devices"]["requests"][0]


@pytest.mark.parametrize("flags", [(), ("--server-side",)], ids=["client-side", "server-side"])
def test_claim_that_spreads_can_be_applied_again(site: Site, tmp_path: Path, flags: tuple[str, ...]) -> None:
    def manifest(gib: int) -> list[Object]:
        metadata = {"name": "direct", "annotations": _SPREAD}
        spec = {"devices": {"requests": claim_for(share(gib, 10))["spec"]["devices"]["requests"]}}
        return [{"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": metadata, "spec": spec}]

    first, second, changed = (site.apply(tmp_path, manifest(gib), *flags) for gib in (8, 8, 9))

    assert (first.stderr, second.stderr) == ("", "")
    assert "field is immutable" in changed.stderr
    assert ("firstAvailable" in site.api.get(f"{site.claims}/direct")["spec"]["devices"]["requests"][0]) == site.has_preferences
