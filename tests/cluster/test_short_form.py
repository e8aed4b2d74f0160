"""The short form on the installed product, as a user types it."""

import json
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.deployment import UNASKED, kubectl_vgpu
from vgpu_testkit.cluster.vgpu.mig_classes import mig_classes
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, STAY, TEMPLATES, Namespace
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import Slice
from vgpu_testkit.messages import Mentions
from vgpu_testkit.nvidia.desktop import graphics_process

MEMORY, PERCENT, GPU = "manager.nvidia.com/memory", "manager.nvidia.com/memory-percent", "nvidia.com/gpu"
_EXAMPLE = Path(__file__).parents[2] / "examples/short-form/pod.yaml"
_BUDGET = "manager.nvidia.com/gpu-memory-budget"
_GPU7 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000007"
_GATED = {"schedulingGates": [{"name": "test"}]}


@pytest.fixture(scope="module", autouse=True)
def converting(vgpu: VgpuCluster) -> Iterator[None]:
    """The default namespace is not exempt."""
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{UNASKED}-")
    wait_until(partial(converts_short_form, vgpu.cluster), "the API server calls the webhook", timeout_s=120)
    yield
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{UNASKED}=off")


def box(name: str = "main", /, **amounts: object) -> Object:
    limits = {f"manager.nvidia.com/{key}": value for key, value in amounts.items()}
    return {"name": name, "image": vgpu_node.IMAGE, "command": ["/bin/sh", "-c", STAY], "resources": {"limits": limits}}


def limited(limits: Object) -> Object:
    return box() | {"resources": {"limits": limits}}


def pod(name: str, *containers: Object, **spec: Any) -> Object:
    spec |= {"terminationGracePeriodSeconds": 0, "containers": list(containers)}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def deployment(container: Object) -> Object:
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}}
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


def apply(namespace: Namespace, document: Object, *options: str) -> str:
    """The warnings and errors of `kubectl apply`."""
    cluster = namespace.vgpu.cluster
    command = [str(cluster.kubectl), f"--kubeconfig={cluster.admin_kubeconfig}", "apply", "--filename=-", *options]
    return subprocess.run(command, input=json.dumps(document), capture_output=True, text=True, check=False).stderr


def test_request_below_its_limit_is_told_about_the_maximum_in_a_pod_and_in_a_deployment(namespace: Namespace) -> None:
    burst = box() | {"resources": {"requests": {MEMORY: "1Gi"}, "limits": {MEMORY: "6Gi"}}}

    for document in (pod("burst", burst), deployment(burst)):
        assert f"{MEMORY}: 1Gi and manager.nvidia.com/max-memory: 6Gi" in apply(namespace, document, "--dry-run=server")


def test_pod_runs_with_its_share_and_can_be_applied_again_and_resized(namespace: Namespace) -> None:
    document = pod("short", box(memory="1.5Gi"), box("pair", memory="500Mi", cores=30, count=2))

    assert apply(namespace, document) == ""

    namespace.wait_running("short")
    assert list(namespace.slices("short", "pair").values()) == [Slice(memory_bytes=500 << 20, cores_percent=30)] * 2
    assert list(namespace.slices("short").values()) == [Slice(memory_bytes=1536 << 20, cores_percent=None)]
    assert apply(namespace, document) == ""
    assert [apply(namespace, pod("gated", box(memory="1Gi"), **_GATED), "--server-side") for _ in range(2)] == ["", ""]
    document["spec"]["containers"][0] = box(memory="4Gi")
    assert apply(namespace, document) == Mentions("cannot change from 1536Mi to 4Gi", "kubectl vgpu resize short")
    kubectl_vgpu(namespace.vgpu.cluster, "resize", "short", "-c", "main", "--memory", "4Gi")
    assert list(namespace.slices_now("short").values()) == [Slice(memory_bytes=4 * GIB, cores_percent=None)]


def test_pods_run_on_a_tainted_node_and_nvidias_name_is_the_count(namespace: Namespace, request: pytest.FixtureRequest) -> None:
    cluster, document = namespace.vgpu.cluster, pod("pair", limited({GPU: 2, MEMORY: "2Gi"}))
    kubectl(cluster, "taint", "node", cluster.node_name, f"{GPU}=present:NoSchedule")
    request.addfinalizer(partial(kubectl, cluster, "taint", "node", cluster.node_name, f"{GPU}-"))
    tolerant = pod("gated", box(memory="1Gi"), tolerations=[{"key": "site", "operator": "Exists"}], **_GATED)

    namespace.apply(_EXAMPLE)
    assert apply(namespace, document) == ""

    namespace.wait_running("first", "pair")
    assert "0MiB /   4096MiB" in namespace.inside("first", "nvidia-smi")
    assert [share.memory_bytes for share in namespace.slices("pair").values()] == [2 * GIB] * 2
    assert [apply(namespace, manifest) for manifest in (document, tolerant, tolerant)] == ["", "", ""]
    assert apply(namespace, pod("pair", limited({GPU: 1, MEMORY: "2Gi"}))) == Mentions(f"{GPU} cannot change from 2 to 1")


def test_quota_and_budget_count_shares_once_and_no_whole_gpu(namespace: Namespace, request: pytest.FixtureRequest) -> None:
    cluster, key = namespace.vgpu.cluster, "requests.manager.nvidia.com/count"
    quota, rule = "/api/v1/namespaces/default/resourcequotas/gpus", {"type": "Container", "default": {GPU: 2}}
    request.addfinalizer(partial(kubectl, cluster, "delete", "--ignore-not-found", "quota/gpus", "limitrange/gpus"))
    request.addfinalizer(partial(kubectl, cluster, "label", "namespace", "default", f"{_BUDGET}-"))
    kubectl(cluster, "create", "quota", "gpus", f"--hard={key}=4,requests.{GPU}=0")
    kubectl(cluster, "label", "namespace", "default", f"{_BUDGET}=10Gi")
    cluster.api.create("/api/v1/namespaces/default/limitranges", {"metadata": {"name": "gpus"}, "spec": {"limits": [rule]}})
    cluster.api.wait_for(quota, lambda found: "used" in found["status"])
    wait_until(lambda: "exceeded quota" in apply(namespace, pod("p", box()), "--dry-run=server"), "the LimitRange applies")

    namespace.run(pod("first", box(memory="4Gi")))

    assert len(namespace.slices("first")) == 2
    cluster.api.wait_for(quota, lambda found: found["status"]["used"] == {key: "2", f"requests.{GPU}": "0"})
    assert apply(namespace, pod("p", limited({GPU: 3, MEMORY: "1Gi"}))) == Mentions(f"requested: {key}=3, used: {key}=2")
    assert apply(namespace, pod("p", limited({GPU: 2, MEMORY: "6Gi"}))) == Mentions(
        f"container main ({MEMORY}: 6Gi, {GPU}: 2): namespace default is limited to 10Gi", "and it alone requests 12Gi"
    )
    namespace.wait_event(namespace.create(pod("second", limited({GPU: 1, MEMORY: "3Gi"}))), "its claims have 8Gi")


def test_mig_name_gets_a_static_instance_within_the_budget(namespace: Namespace, request: pytest.FixtureRequest) -> None:
    vgpu, container = namespace.vgpu, limited({"nvidia.com/mig-1g.10gb": 1})
    request.addfinalizer(partial(kubectl, vgpu.cluster, "label", "namespace", "default", f"{_BUDGET}-"))
    kubectl(vgpu.cluster, "label", "namespace", "default", f"{_BUDGET}=15Gi")
    vgpu.stack.node.partition_gpu(_GPU7, (9, 0), (19, 4), (19, 5))
    try:
        wait_until(lambda: "gpu-7-mig-19-5-1" in [device["name"] for device in vgpu.devices()], "the MIG devices are published")
        with mig_classes(vgpu.cluster.api):
            namespace.create(pod("mig", container))
            wait_until(lambda: "nodeName" in namespace.pod("mig")["spec"], "the pod is scheduled")

            (claim,) = vgpu.cluster.api.get(CLAIMS)["items"]
            assert [result["device"] for result in claim["status"]["allocation"]["devices"]["results"]] == ["gpu-7-mig-19-4-1"]
            namespace.wait_event(namespace.create(pod("second", container)), "is limited to 15Gi")
    finally:
        namespace.clear()
        vgpu.stack.node.unite_gpu(_GPU7)


def test_exported_pod_runs_again_without_its_template(namespace: Namespace) -> None:
    cluster = namespace.vgpu.cluster
    namespace.run(pod("old", box(memory="2Gi")))
    exported = yaml.safe_load(kubectl(cluster, "get", "pod", "old", "--output=yaml"))
    metadata = {"name": "new", **{kind: exported["metadata"][kind] for kind in ("labels", "annotations")}}
    cluster.api.delete(TEMPLATES)

    namespace.run({"metadata": metadata, "spec": exported["spec"]})

    assert [share.memory_bytes for share in namespace.slices("new").values()] == [2 * GIB]


def test_mistakes_are_explained_at_apply_time(namespace: Namespace) -> None:
    def tried(document: Object) -> str:
        return apply(namespace, document, "--dry-run=server")

    assert tried(deployment(box(memory="8Gi"))) == ""
    privileged = box(memory="8Gi") | {"securityContext": {"privileged": True}}
    assert tried(deployment(privileged)) == Mentions("Warning: its pods will be rejected", "privileged")
    assert tried(pod("p", privileged)) == Mentions("denied the request", "privileged")
    assert tried(deployment(box(memory=8))) == Mentions("Warning: its pods will be rejected", "did you mean 8Gi?")
    assert tried(pod("p", box(memory="100Gi"))) == Mentions(f"container main ({MEMORY}: 100Gi): it needs 100Gi of one GPU")
    assert tried(deployment(limited({GPU: 1, MEMORY: "8Gi"}))) == ""
    assert tried(deployment(limited({GPU: 17, MEMORY: "8Gi"}))) == Mentions("its pods will be rejected", f"{GPU} is 17")
    assert tried(pod("p", box(mem="8Gi"))) == Mentions(f"did you mean {MEMORY}?")
    wrong_domain = deployment(limited({GPU: 1, "nvidia.com/memory": "8Gi"}))
    assert tried(wrong_domain) == Mentions("Warning: container main", f"did you mean {MEMORY}?")
    assert tried(pod("p", box() | {"resources": {"requests": {MEMORY: "8Gi"}}})) == Mentions("move it to resources.limits")
    assert tried(pod("p", box(), resources={"limits": {MEMORY: "8Gi"}})) == Mentions("move it to that container")
    assert namespace.vgpu.cluster.api.get(TEMPLATES)["items"] == []


def test_mirror_pod_of_a_static_pod_is_admitted_unchanged_with_a_warning(namespace: Namespace) -> None:
    cluster = namespace.vgpu.cluster
    node = cluster.api.get(f"/api/v1/nodes/{cluster.node_name}")["metadata"]
    owner = {"apiVersion": "v1", "kind": "Node", "name": node["name"], "uid": node["uid"], "controller": True}
    mirror = pod("static", box(memory="8Gi"), nodeName=node["name"])
    mirror["metadata"] |= {"annotations": {"kubernetes.io/config.mirror": "0f3a"}, "ownerReferences": [owner]}

    stored = cluster.api.create("/api/v1/namespaces/default/pods?dryRun=All", mirror)["spec"]

    assert (stored["nodeName"], stored["containers"][0]["resources"]["limits"]) == (node["name"], {MEMORY: "8Gi"})
    assert apply(namespace, mirror, "--dry-run=server") == Mentions(f"Warning: container main starts without {MEMORY}", "static")


def test_pod_in_an_excluded_namespace_is_rejected_unless_it_needs_no_gpu(namespace: Namespace) -> None:
    options, node = ("--dry-run=server", "--namespace=kube-system"), namespace.vgpu.cluster.node_name

    assert apply(namespace, pod("p", box(memory="8Gi"), nodeName=node), *options) == Mentions("was not converted", "webhook=off")
    assert apply(namespace, pod("p", limited({GPU: 1, MEMORY: "8Gi"})), *options) == Mentions("was not converted")
    assert apply(namespace, pod("p", box(memory=0), nodeName=node), *options) == ""


def test_quota_counts_the_short_form_and_the_default_of_a_limit_range(
    namespace: Namespace, request: pytest.FixtureRequest
) -> None:
    cluster, key = namespace.vgpu.cluster, f"requests.{MEMORY}"
    quota, rule = "/api/v1/namespaces/default/resourcequotas/gpus", {"type": "Container", "default": {MEMORY: "2Gi"}}
    request.addfinalizer(partial(kubectl, cluster, "delete", "--ignore-not-found", "quota/gpus", "limitrange/gpus"))
    kubectl(cluster, "create", "quota", "gpus", f"--hard={key}=10Gi")
    cluster.api.create("/api/v1/namespaces/default/limitranges", {"metadata": {"name": "gpus"}, "spec": {"limits": [rule]}})
    cluster.api.wait_for(quota, lambda found: "used" in found["status"])
    document = pod("first", box(memory="4Gi"), box("default"), box("proxy", memory=0), **_GATED)
    wait_until(lambda: "LimitRange" in apply(namespace, document, "--dry-run=server"), "the API server knows the LimitRange")

    namespace.create(document)

    used = [container["resources"].get("claims", []) for container in namespace.pod("first")["spec"]["containers"]]
    assert [[claim["request"] for claim in claims] for claims in used] == [["main"], ["default"], []]
    cluster.api.wait_for(quota, lambda found: found["status"]["used"] == {key: "6Gi"})
    assert apply(namespace, pod("second", box(memory="3Gi", count=2), **_GATED)) == Mentions(
        f"exceeded quota: gpus, requested: {key}=6Gi, used: {key}=6Gi, limited: {key}=10Gi"
    )


@pytest.mark.parametrize(
    ("name", "fits", "exceeds", "budget"),
    [("memory", "1Gi", "1234Mi", "gpu-cores-budget=200"), ("cores", "10", "11", "gpu-memory-budget=80Gi")],
)
def test_pod_under_a_quota_gets_no_larger_claim_than_it_is_charged_also_beside_another_budget(
    namespace: Namespace, request: pytest.FixtureRequest, name: str, fits: str, exceeds: str, budget: str
) -> None:
    cluster, label = namespace.vgpu.cluster, partial(kubectl, namespace.vgpu.cluster, "label", "namespace", "default")
    request.addfinalizer(partial(kubectl, cluster, "delete", "quota/gpus"))
    request.addfinalizer(partial(label, f"manager.nvidia.com/{budget.partition('=')[0]}-"))
    label(f"manager.nvidia.com/{budget}")
    written = [pod(f"forged-{name}", box(**{"memory": "1Gi", name: size}), **_GATED) for size in (exceeds, fits)]
    large, small = (cluster.api.create("/api/v1/namespaces/default/pods?dryRun=All", document) for document in written)
    kubectl(cluster, "create", "quota", "gpus", f"--hard=requests.manager.nvidia.com/{name}={fits}")
    assert apply(namespace, written[0]) == Mentions("exceeded quota")  # this creates the template

    namespace.create(large | {"metadata": {key: small["metadata"][key] for key in ("name", "labels", "annotations")}})

    events = partial(kubectl, cluster, "events", f"--for=pod/forged-{name}")
    wait_until(lambda: "does not cover the claim" in events(), "the claim is denied")
    assert "resourceClaimStatuses" not in namespace.pod(f"forged-{name}")["status"]


def test_quota_on_whole_gpus_admits_no_share_and_one_on_memory_no_resize(
    namespace: Namespace, request: pytest.FixtureRequest
) -> None:
    cluster, quota, share = namespace.vgpu.cluster, "/api/v1/namespaces/default/resourcequotas/gpus", pod("p", box(memory="1Gi"))
    remedy = f"kubectl label namespace default {_BUDGET}=SIZE"
    request.addfinalizer(partial(kubectl, cluster, "delete", "quota/gpus"))
    kubectl(cluster, "create", "quota", "gpus", f"--hard=requests.{GPU}=0")
    wait_until(lambda: remedy in apply(namespace, share, "--dry-run=server"), "the share is denied")
    workload = deployment(box(memory="1Gi"))
    assert apply(namespace, workload, "--dry-run=server") == Mentions("Warning: its pods will be rejected", remedy)

    cluster.api.patch(quota, {"spec": {"hard": {f"requests.{MEMORY}": "1Gi"}}})
    cluster.api.wait_for(quota, lambda found: f"requests.{MEMORY}" in found["status"].get("used", ()))
    namespace.run(share)
    assert apply(namespace, workload, "--dry-run=server") == ""

    with pytest.raises(AssertionError, match=remedy):
        kubectl_vgpu(cluster, "resize", "p", "--memory", "2Gi")
    assert [share.memory_bytes for share in namespace.slices_now("p").values()] == [GIB]


def test_percentage_counts_against_a_quota_and_a_budget_and_can_be_resized(
    namespace: Namespace, request: pytest.FixtureRequest
) -> None:
    cluster, key = namespace.vgpu.cluster, f"requests.{MEMORY}"
    quota = "/api/v1/namespaces/default/resourcequotas/gpus"
    request.addfinalizer(partial(kubectl, cluster, "delete", "--ignore-not-found", "quota/gpus"))
    request.addfinalizer(partial(kubectl, cluster, "label", "namespace", "default", f"{_BUDGET}-"))
    kubectl(cluster, "create", "quota", "gpus", f"--hard={key}=60Gi")
    cluster.api.wait_for(quota, lambda found: "used" in found["status"])

    namespace.run(pod("quarters", limited({PERCENT: 25, GPU: 2})))

    assert [share.memory_bytes for share in namespace.slices("quarters").values()] == [20269 << 20] * 2
    cluster.api.wait_for(quota, lambda found: found["status"]["used"] == {key: "40538Mi"})
    assert apply(namespace, pod("p", limited({PERCENT: 50}))) == Mentions(f"requested: {key}=40539Mi")

    kubectl(cluster, "delete", "quota/gpus")
    kubectl(cluster, "label", "namespace", "default", f"{_BUDGET}=60Gi")
    wait_until(
        lambda: "is limited to 60Gi" in apply(namespace, pod("p", limited({PERCENT: 100})), "--dry-run=server"),
        "the budget applies",
    )
    gpu = min(namespace.slices("quarters"))
    kubectl_vgpu(cluster, "resize", "quarters", "--gpu", str(gpu), "--memory", "24Gi")
    assert namespace.slices_now("quarters")[gpu].memory_bytes == 24 * GIB


def test_server_in_percent_and_its_sidecars_get_one_card_within_a_quota(
    namespace: Namespace, request: pytest.FixtureRequest
) -> None:
    cluster, key = namespace.vgpu.cluster, f"requests.{MEMORY}"
    quota = "/api/v1/namespaces/default/resourcequotas/gpus"
    request.addfinalizer(partial(kubectl, cluster, "delete", "quota/gpus"))
    kubectl(cluster, "create", "quota", "gpus", f"--hard={key}=49670Mi")
    cluster.api.wait_for(quota, lambda found: "used" in found["status"])
    sidecars = (box("metrics", memory="1Gi"), limited({PERCENT: 10}) | {"name": "cache"})

    namespace.run(pod("server", limited({PERCENT: 50}), *sidecars))

    (gpu,) = namespace.slices("server")
    assert [namespace.slices("server", name) for name in ("main", "metrics", "cache")] == [
        {gpu: Slice(memory_bytes=mib << 20, cores_percent=None)} for mib in (40539, 1024, 8107)
    ]
    cluster.api.wait_for(quota, lambda found: found["status"]["used"] == {key: "49670Mi"})
    claim, mark = namespace.claim_of("server")["metadata"]["name"], "manager.nvidia.com/request-annotations"
    with pytest.raises(KubectlFailed, match=f"do not add or remove the annotation {mark}"):
        kubectl(cluster, "annotate", "resourceclaim", claim, f"{mark}-")


def test_two_halves_share_a_card_beside_a_desktop_that_grew_while_one_waited(namespace: Namespace, native: Path) -> None:
    cluster = namespace.vgpu.cluster

    def wait_published(memory: str) -> None:
        path = '{..devices[?(@.name=="vgpu-7")].capacity.memory.value}'
        published = partial(kubectl, cluster, "get", "resourceslices", f"--output=jsonpath={path}")
        wait_until(lambda: published() == memory, f"the GPU publishes {memory}", timeout_s=120)

    def on_the_card(name: str, percent: int, **spec: Any) -> Object:
        document = pod(name, limited({PERCENT: percent}), **spec)
        document["metadata"]["annotations"] = {"manager.nvidia.com/use-gpu": _GPU7}
        return document

    with graphics_process(namespace.vgpu.stack.node, native, mib=600, gpu=7) as desktop:
        wait_published("80311Mi")
        namespace.run(on_the_card("first", 50))
        assert apply(namespace, on_the_card("second", 50, **_GATED)) == ""
        assert apply(namespace, on_the_card("all", 100, **_GATED)) == ""

        desktop.use(mib=900)
        wait_published("79927Mi")
        kubectl(cluster, "patch", "pod", "second", '--patch={"spec": {"schedulingGates": null}}')

        namespace.wait_running("second")
        half = {7: Slice(memory_bytes=39771 << 20, cores_percent=None)}
        assert (namespace.slices("first"), namespace.slices("second")) == (half, half)

        kubectl(cluster, "delete", "pod", "first", "second")
        kubectl(cluster, "patch", "pod", "all", '--patch={"spec": {"schedulingGates": null}}')

        namespace.wait_running("all")
        assert namespace.slices("all") == {7: Slice(memory_bytes=79927 << 20, cores_percent=None)}
    wait_published("81079Mi")
