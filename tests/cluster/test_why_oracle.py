"""`kubectl vgpu why` agrees with the real scheduler, and following its advice gets the pod scheduled.

The nodes are Node objects without a kubelet. VGPU_ORACLE_SEEDS=N runs N random clusters.

A pod has a scheduling gate while `why` runs, and the scheduler itself makes every allocation. So its caches can lag only in
ways that delay a pod, and never in ways that admit one.
"""

import os
from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from random import Random

import pytest
import yaml

from vgpu_dra.settings import PublishSettings
from vgpu_kubectl.commands.why import why
from vgpu_kubectl.model.events import node_clock_offset, written_at
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.kubectl.random_workloads import random_mig_pod, random_mig_slices, random_node, random_pod, random_slices
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, l4, pod_for, published, request, share
from vgpu_testkit.messages import Mentions

_NAME = "why-oracle"
_DRA = "/apis/resource.k8s.io/v1"
_PODS = f"/api/v1/namespaces/{_NAME}/pods"
_CLAIMS = f"{_DRA}/namespaces/{_NAME}/resourceclaims"
_APPS = f"/apis/apps/v1/namespaces/{_NAME}"
_NO_KUBELET = [{"key": f"node.kubernetes.io/{key}", "operator": "Exists"} for key in ("not-ready", "unreachable")]
_PODS_PER_SEED = 14
_TIMEOUT_S = 120
_COMPONENT = Path(__file__).parents[2] / "deploy/kustomize/components/driver-memory-limits"


class _Oracle:
    """The nodes and pods of one test."""

    def __init__(self, cluster: Cluster, plugin: Api, stack: ExitStack) -> None:
        self.api, self.plugin, self._stack = cluster.api, plugin, stack
        self._nodes: list[str] = []
        self._retries = count()

    def create(self, path: str, document: Object) -> Object:
        made = self.api.create(path, document)
        self._stack.callback(self.api.delete, f"{path}/{made['metadata']['name']}")
        return made

    def add_node(self, node: Object, slices: Callable[[Object], list[Object]]) -> None:
        self._nodes.append(node["metadata"]["name"])
        node["metadata"].setdefault("labels", {})[_NAME] = self._nodes[0]
        for resource_slice in slices(self.create("/api/v1/nodes", node)):
            self.create(f"{_DRA}/resourceslices", resource_slice)

    def confined(self, spec: Object) -> Object:
        """The pod spec for this test's nodes only. Without a grace period, a deletion needs no kubelet."""
        return spec | {
            "nodeSelector": spec.get("nodeSelector", {}) | {_NAME: self._nodes[0]},
            "tolerations": [*spec.get("tolerations", ()), *_NO_KUBELET],
            "terminationGracePeriodSeconds": 0,
        }

    def why(self, pod: str) -> Object:
        return dict(why(Namespace(pod=pod), self.plugin).document)

    def compare(self, pod: Object, claims: list[Object]) -> str:
        """Asserts that the scheduler does what `why` predicts, and returns which prediction that was."""
        name = pod["metadata"]["name"]
        for claim in claims:
            self.api.create(_CLAIMS, claim | {"metadata": {"name": claim["metadata"]["name"]}})
        gated = self.confined(pod["spec"]) | {"schedulingGates": [{"name": _NAME}]}
        self.api.create(_PODS, {"metadata": {"name": name}, "spec": gated})
        said = self.why(name)
        print(name, pod["spec"], claims, said, sep="\n  ")
        if any("Kubernetes 1.36.2" in reason for reason in said["reasons"]):
            self.delete(name)
            return "scheduler defect"
        if said["fits"] is None:
            assert said["reasons"][1:] == [Mentions("allocationMode All", "constraint")]
            self.delete(name)
            return "undecided"
        self.api.patch(f"{_PODS}/{name}", {"spec": {"schedulingGates": None}})
        if not said["fits"]:
            tried = self.api.wait_for(f"{_PODS}/{name}", _was_tried, timeout_s=_TIMEOUT_S)
            assert "nodeName" not in tried["spec"]
            assert said["reasons"][1:]
            if not said["fits_without"]:
                self.delete(name)
                return "cannot fit"
            self.delete(*(pod_name.removeprefix(f"{_NAME}/") for pod_name in said["fits_without"]))
        self.wait_scheduled(name)
        return "fits" if said["fits"] else "fits after the advice"

    def delete(self, *pods: str) -> None:
        """Returns when their claims are deallocated."""
        for name in pods:
            self.api.delete(f"{_PODS}/{name}", grace_s=0)

        def is_released(claim: Object) -> bool:
            users = {consumer["name"] for consumer in claim["status"].get("reservedFor", ())}
            return "allocation" not in claim["status"] or bool(users.difference(pods))

        self.api.wait_for(_CLAIMS, lambda found: all(map(is_released, found["items"])), timeout_s=_TIMEOUT_S)

    def wait_scheduled(self, name: str) -> None:
        def is_scheduled(pod: Object) -> bool:
            if "nodeName" not in pod["spec"] and _was_tried(pod):
                # The last attempt may have used a stale cache. A node's label change makes the scheduler retry.
                self.api.patch(f"/api/v1/nodes/{self._nodes[0]}", {"metadata": {"labels": {"retry": str(next(self._retries))}}})
            return "nodeName" in pod["spec"]

        self.api.wait_for(f"{_PODS}/{name}", is_scheduled, timeout_s=_TIMEOUT_S)

    def tried_pod(self, label: str) -> str:
        """The name of the pod with this label, once the scheduler has tried to place it with its claim."""

        def is_there(found: Object) -> bool:
            return any(_was_tried(pod) and pod["status"].get("resourceClaimStatuses") for pod in found["items"])

        (pod,) = self.api.wait_for(f"{_PODS}?labelSelector={label}", is_there, timeout_s=_TIMEOUT_S)["items"]
        return str(pod["metadata"]["name"])


def _was_tried(pod: Object) -> bool:
    return any(
        condition["type"] == "PodScheduled" and condition.get("reason") != "SchedulingGated"
        for condition in pod["status"].get("conditions", ())
    )


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module")
def prepared(running_cluster: Cluster) -> Iterator[None]:
    api, path = running_cluster.api, f"/api/v1/namespaces/{_NAME}"
    account.install(running_cluster)
    api.create("/api/v1/namespaces", {"metadata": {"name": _NAME, "labels": {"resource.kubernetes.io/admin-access": "true"}}})
    yield
    api.delete(path)
    api.wait_for(
        f"/api/v1/namespaces?fieldSelector=metadata.name={_NAME}", lambda found: not found["items"], timeout_s=_TIMEOUT_S
    )


@pytest.fixture
def oracle(prepared: None, cluster: Cluster) -> Iterator[_Oracle]:
    cluster.api.wait_for(f"/api/v1/namespaces/{_NAME}/serviceaccounts/default", bool, timeout_s=_TIMEOUT_S)
    flags = [f"--kubeconfig={cluster.admin_kubeconfig}"]
    with open_api(flags, namespace=_NAME, program=str(cluster.kubectl)) as plugin, ExitStack() as stack:
        stack.callback(cluster.api.delete, _CLAIMS)
        stack.callback(cluster.api.delete, _PODS, grace_s=0)
        yield _Oracle(cluster, plugin, stack)


@pytest.mark.parametrize("seed", range(int(os.environ.get("VGPU_ORACLE_SEEDS", "3"))))
def test_why_predicts_the_scheduler(oracle: _Oracle, seed: int) -> None:
    random = Random(seed)
    for number in range(random.randint(1, 3)):
        oracle.add_node(random_node(random, f"{_NAME}-{seed}-{number}"), lambda node: random_slices(random, node))

    outcomes = Counter(oracle.compare(*random_pod(random, f"pod-{seed}-{number}")) for number in range(_PODS_PER_SEED))

    print("outcomes:", dict(outcomes))
    assert outcomes["undecided"] < _PODS_PER_SEED / 2


@pytest.mark.parametrize("seed", range(int(os.environ.get("VGPU_ORACLE_SEEDS", "2"))))
def test_why_predicts_the_scheduler_on_mig_placements(oracle: _Oracle, seed: int) -> None:
    random = Random(seed)
    node = {"metadata": {"name": f"{_NAME}-mig-{seed}"}, "status": {"capacity": {"pods": "110"}}}
    oracle.add_node(node, lambda made: random_mig_slices(random, made))

    outcomes = Counter(oracle.compare(*random_mig_pod(random, f"mig-{seed}-{number}")) for number in range(_PODS_PER_SEED))

    print("outcomes:", dict(outcomes))
    assert not outcomes["undecided"]


def test_only_claims_that_request_them_get_driver_limits_or_memory_only_shares(oracle: _Oracle) -> None:
    for file, name in (("default-class.yaml", "with-library"), ("deviceclass.yaml", "vgpu-memory-only")):
        oracle.create(f"{_DRA}/deviceclasses", yaml.safe_load((_COMPONENT / file).read_text()) | {"metadata": {"name": name}})

    def add_node(name: str, **settings: bool) -> None:
        node = {"metadata": {"name": name}, "status": {"capacity": {"pods": "10"}}}
        oracle.add_node(
            node, lambda made: published(name, l4(0), settings=PublishSettings(**settings), uid=made["metadata"]["uid"])
        )

    def node_of(name: str, device_class: str, *selectors: str) -> str | None:
        claim = claim_for(request(device_class, *selectors, capacity={"requests": {"memory": "1Gi"}}), name=name)
        if oracle.compare(pod_for(name, claim), [claim]) != "fits":
            return None
        return str(oracle.api.get(f"{_PODS}/{name}")["spec"]["nodeName"])

    required = f"has({ATTRIBUTES}.driverLimitsMemory)"
    add_node("lean", has_driver_limits=True, is_memory_only=True)
    assert node_of("unasked", "with-library") is None
    add_node("plain")
    assert node_of("unmet", "with-library", required) is None
    add_node("both", has_driver_limits=True)
    assert [node_of(f"asked-{n}", "vgpu-memory-only") for n in range(2)] == ["lean", "lean"]
    assert node_of("required", "with-library", required) == "both"


def test_rolling_update_continues_after_the_advice(oracle: _Oracle) -> None:
    node = {"metadata": {"name": f"{_NAME}-rollout"}, "status": {"capacity": {"pods": "10"}}}
    oracle.add_node(node, lambda made: published(f"{_NAME}-rollout", l4(0), l4(1), uid=made["metadata"]["uid"]))
    large = claim_for(share(20, 10))
    assert oracle.compare(pod_for("bystander", large), [large]) == "fits"
    oracle.create(
        f"{_DRA}/namespaces/{_NAME}/resourceclaimtemplates", {"metadata": {"name": "web"}, "spec": {"spec": large["spec"]}}
    )
    spec = pod_for("web", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "web"}])["spec"]
    template = {"metadata": {"labels": {"app": "web", "version": "1"}}, "spec": oracle.confined(spec)}
    deployment = {"selector": {"matchLabels": {"app": "web"}}, "template": template}
    oracle.create(f"{_APPS}/deployments", {"metadata": {"name": "web"}, "spec": deployment})
    oracle.wait_scheduled(old := oracle.tried_pod("version=1"))
    oracle.api.patch(f"{_APPS}/deployments/web", {"spec": {"template": {"metadata": {"labels": {"version": "2"}}}}})

    said = oracle.why(new := oracle.tried_pod("version=2"))

    assert said["fits_without"] == (f"{_NAME}/{old}",)
    assert said["reasons"][0] == Mentions(f"Deployment {_NAME}/web", old, "maxSurge: 0 and maxUnavailable: 1")
    oracle.api.patch(f"{_APPS}/deployments/web", {"spec": {"strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}}})
    oracle.wait_scheduled(new)


def test_api_server_dates_each_write_of_an_event_whose_node_has_a_wrong_clock(oracle: _Oracle) -> None:
    path, counts = f"/api/v1/namespaces/{_NAME}/events", count(2)
    about = {"involvedObject": {"kind": "Pod", "namespace": _NAME, "name": "skewed"}, "source": {"host": "node-a"}}
    event = oracle.create(path, {"metadata": {"name": "skewed"}, "lastTimestamp": "2020-01-01T00:00:00Z", **about})

    def is_dated_after_its_creation() -> bool:
        oracle.api.patch(f"{path}/skewed", {"count": next(counts)})
        (listed,) = oracle.plugin.list_mine("events", fieldSelector="metadata.name=skewed")
        assert (oracle.plugin.now() + node_clock_offset([listed])).year in (2019, 2020)
        return bool(written_at(listed) > event["metadata"]["creationTimestamp"])

    wait_until(is_dated_after_its_creation, "a repetition has a later time")
