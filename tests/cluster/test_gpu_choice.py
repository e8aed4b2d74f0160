"""Shares choose between the used machine's two cards, in a pool with only shares, on a real API server and scheduler."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.packing import DRA, Site, new_site
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.examples import Kind, examples
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.documents import slices_of
from vgpu_testkit.used_machine.scene import GTX_1660, NODE, RTX_2070, TWO_CARDS

USE_GPU = "manager.nvidia.com/use-gpu"
_OLD_CARD_FIRST = replace(TWO_CARDS, gpus=(replace(GTX_1660, index=0, minor=0), replace(RTX_2070, index=1, minor=1)))


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module")
def site(running_cluster: Cluster) -> Iterator[Site]:
    with new_site(running_cluster) as site:
        status = {"capacity": {"pods": "50", "cpu": "64"}}
        site.create("/api/v1/nodes", {"metadata": {"name": NODE, "labels": {"site": site.name}}, "status": status})
        for document in slices_of(_OLD_CARD_FIRST):
            del document["metadata"]["ownerReferences"]
            site.create(f"{DRA}/resourceslices", document)
        with webhook(running_cluster, "--webhook-namespace=default"):
            yield site


def pod(site: Site, choice: str, memory: str = "256Mi") -> Object:
    container = {"name": "main", "image": "none", "resources": {"limits": {"manager.nvidia.com/memory": memory}}}
    document = site.pod(containers=[container], resourceClaims=[])
    document["metadata"] |= {"annotations": {USE_GPU: choice}, "labels": {"app": "web"}}
    return {"apiVersion": "v1", "kind": "Pod", **document}


def deployment(template: Object) -> Object:
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": {key: template[key] for key in ("metadata", "spec")}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


def device_of(site: Site, document: Object) -> str:
    site.place(document)
    (result,) = site.results_of(document["metadata"]["name"])
    return result["device"]


def test_each_share_gets_the_card_that_it_chose(site: Site) -> None:
    longest = ",".join([*["a1" * 32] * 15, *[RTX_2070.uuid] * 17])
    expected = {"": "vgpu-0", "rtx2070": "vgpu-1", RTX_2070.uuid: "vgpu-1", "L4, GTX 1660": "vgpu-0", longest: "vgpu-1"}

    assert {choice: device_of(site, pod(site, choice)) for choice in expected} == expected


def test_both_examples_of_the_manual_get_their_model(site: Site) -> None:
    blocks = (documents[0] for place, documents in examples(Kind.MANIFESTS).items() if place.startswith("docs/use/claims.md"))
    annotated, claim = (document for document in blocks if "RTX 2070" in str(document))
    annotated["spec"]["tolerations"] = site.pod()["spec"]["tolerations"]  # the node has no kubelet

    assert device_of(site, annotated) == "vgpu-1"
    assert site.allocate(claim["spec"]["devices"]["requests"][0]["exactly"])[1] == ["vgpu-1"]


def test_mistakes_are_named_when_the_manifest_is_applied(site: Site, tmp_path: Path) -> None:
    def tried(document: Object) -> str:
        return site.apply(tmp_path, [document], "--dry-run=server").stderr

    misplaced = deployment(pod(site, "")) | {"metadata": {"name": "web", "annotations": {USE_GPU: "2070"}}}
    with_claim = pod(site, "2070") | {"spec": site.pod()["spec"]}
    site.place(existing := pod(site, "1660"))
    existing["metadata"]["annotations"] = {USE_GPU: "2070"}
    del existing["spec"]["resourceClaims"]

    assert [tried(pod(site, "2070")), tried(deployment(pod(site, "2070")))] == ["", ""]
    assert tried(pod(site, "3060")) == Mentions("denied", "no GPU matches", f"{USE_GPU}: '3060'", "GTX 1660 SUPER", "RTX 2070")
    assert tried(pod(site, RTX_2070.uuid[:-1] + "f")) == Mentions("denied", "no GPU matches", "nvidia-smi -L")
    assert tried(pod(site, "1")) == Mentions("denied", "expected a model")
    assert tried(pod(site, GTX_1660.uuid, "6Gi")) == Mentions("denied", "5752Mi", f"match the pod's annotation {USE_GPU}")
    assert [tried(misplaced), tried(with_claim)] == [Mentions(f"Warning: annotation {USE_GPU} has no effect here")] * 2
    assert tried(existing) == Mentions("Warning", "is read only when a pod is created")


@pytest.mark.parametrize(("memory", "advised"), [("7.7Gi", "7786Mi"), ("1.6Gi", "1639Mi")])
def test_size_in_a_rejection_can_be_typed_back(site: Site, tmp_path: Path, memory: str, advised: str) -> None:
    rejected = site.apply(tmp_path, [deployment(pod(site, "", memory))], "--dry-run=server")
    (size,) = re.findall(r"(?:largest has|write) (\w+)", rejected.stderr)

    retyped = site.apply(tmp_path, [pod(site, "", size), deployment(pod(site, "", size))], "--dry-run=server")

    assert (rejected.returncode, size, retyped.returncode, retyped.stderr) == (1, advised, 0, "")


def test_why_explains_a_workload_whose_choice_matches_nothing(site: Site, tmp_path: Path) -> None:
    cause = Mentions(f"no GPU matches the pod's annotation {USE_GPU}: 'RTX 3060'", "RTX 2070", "change or remove the annotation")

    assert site.apply(tmp_path, [deployment(pod(site, "RTX 3060"))]).stderr == cause

    why = ("why", "deployment/web", "-n", site.name, "-o", "json")
    wait_until(lambda: kubectl_vgpu(site.cluster, *why) == cause, "why names the choice")
