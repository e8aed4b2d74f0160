"""Runs scenarios side by side under one Karpenter, because they mostly wait. Each has its own namespace and NodePools."""

import json
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_state.driver import STARTUP_TAINT
from vgpu_testkit.autoscaling.karpenter import KARPENTER, manuals_pool
from vgpu_testkit.autoscaling.nodes import INSTANCE_TYPES, KIND_LABEL, PLUGIN_TAINT
from vgpu_testkit.cluster.packing import Site
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu

PLAIN = {"nvidia.com/gpu": "1"}
TOLERATION = {"key": "nvidia.com/gpu", "operator": "Exists", "effect": "NoSchedule"}
WITH_DRA_PLUGIN = {"nvidia.com/gpu.deploy.client": "true"}
"""Gives a node a pod of our DaemonSet, by which `doctor` recognizes it."""
TIMEOUT_S = 900  # Karpenter disrupts one pool at a time, and validates each decision for 15 seconds


def share(gib: int) -> Object:
    return {"manager.nvidia.com/memory": f"{gib}Gi"}


class Scenario(Site):
    """A namespace under Karpenter. `launched` has the instance types of all nodes of all scenarios, by node."""

    def __init__(self, cluster: Cluster, stack: ExitStack, launched: Mapping[str, str]) -> None:
        super().__init__(cluster, stack)
        self.launched = launched
        self.replica_sets = f"/apis/apps/v1/namespaces/{self.name}/replicasets"

    def add_pool(self, short: str, *instance_types: str, labels: Mapping[str, str] | None = None, **spec: object) -> Pool:
        """Creates the manual's pool, by default with its instance type. Its nodes publish only shares."""
        return self._add(self._template(short, instance_types, {KIND_LABEL: "vgpu", **(labels or {})}, spec), short)

    def add_pool_for_both_kinds(self, short: str, *instance_types: str, labels: Mapping[str, str] | None = None) -> Pool:
        """Creates the manual's pool as it says to change it for plain pods."""
        document = self._template(short, instance_types, labels or {}, {})
        template = document["spec"]["template"]["spec"]
        template["startupTaints"].append(template["taints"].pop())
        return self._add(document, short)

    def add_control(self, short: str, *instance_types: str, labels: Mapping[str, str] | None = None, **spec: object) -> Pool:
        """Creates the manual's pool with a device plugin in our place. Without GPUs, it has no taint."""
        document = self._template(short, instance_types, labels or {}, spec)
        template = document["spec"]["template"]
        del template["metadata"]["labels"]["manager.nvidia.com/vgpu"]
        template["spec"]["startupTaints"] = [{"key": PLUGIN_TAINT, "effect": "NoSchedule"}]
        has_gpus = all(INSTANCE_TYPES[name].gpus for name in instance_types)
        template["spec"]["taints"] = [taint for taint in template["spec"]["taints"] if has_gpus and taint["key"] != STARTUP_TAINT]
        return self._add(document, short)

    def wait(self, condition: Callable[[], object], what: str, *, poll_s: float = 4.0) -> None:
        """Polls slowly, because many scenarios do so at once."""
        deadline = time.monotonic() + TIMEOUT_S
        while not condition():
            assert time.monotonic() < deadline, f"not within {TIMEOUT_S} s in {self.name}: {what}"
            time.sleep(poll_s)

    def doctor(self) -> str:
        """What `kubectl vgpu doctor` prints. Its exit status depends on the scenarios that run beside this one."""
        return kubectl_vgpu(self.cluster, "doctor", expected={0, 1})

    def _template(self, short: str, instance_types: Sequence[str], labels: Mapping[str, str], spec: Object) -> Object:
        document = manuals_pool(f"{self.name}-{short}")
        template = document["spec"]["template"]
        template["metadata"]["labels"] |= {"test/pool": f"{self.name}-{short}", **labels}
        if instance_types:
            template["spec"]["requirements"][0]["values"] = list(instance_types)
        document["spec"] |= {"limits": {"cpu": 1000}, **spec}  # so that no limit hides a surplus launch
        return document

    def _add(self, document: Object, short: str) -> Pool:
        self.create(f"{KARPENTER}/nodepools", document)
        return Pool(self, short, document["spec"]["template"]["metadata"]["labels"]["test/pool"])


class Pool:
    """A NodePool, and the pods that select it by the value of its label test/pool. Each pod has its own ReplicaSet."""

    def __init__(self, scenario: Scenario, short: str, label: str) -> None:
        self.name = f"{scenario.name}-{short}"
        self.path = f"{KARPENTER}/nodepools/{self.name}"
        self._scenario, self._api, self._short, self._label = scenario, scenario.api, short, label
        self._numbers = count()

    def submit(self, wanted: str | Object, *, cpu: str = "1", annotations: Object | None = None, **spec: object) -> str:
        """Starts a pod with these limits, or with a claim from the template of that name. Returns its ReplicaSet's name."""
        name = f"{self._short}-{next(self._numbers)}"
        resources = {
            "requests": {"cpu": cpu},
            **({"claims": [{"name": "gpu"}]} if isinstance(wanted, str) else {"limits": wanted}),
        }
        pod = {
            "containers": [{"name": "main", "image": "none", "resources": resources}],
            "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": wanted}] if isinstance(wanted, str) else [],
            "nodeSelector": {"test/pool": self._label},
            "tolerations": [TOLERATION],
            "terminationGracePeriodSeconds": 0,
            **spec,
        }
        labels = {"pool": self._short, "app": name}
        template = {"metadata": {"labels": labels, "annotations": annotations or {}}, "spec": pod}
        replicas = {"selector": {"matchLabels": labels}, "template": template}
        self._api.create(self._scenario.replica_sets, {"metadata": {"name": name}, "spec": replicas})
        return name

    def end(self, *names: str) -> None:
        for name in names:
            self._api.delete(f"{self._scenario.replica_sets}/{name}")

    def pods(self) -> dict[str, Object]:
        """The pods, by their ReplicaSets."""
        found = self._api.get(f"{self._scenario.pods}?labelSelector=pool={self._short}")["items"]
        return {pod["metadata"]["labels"]["app"]: pod for pod in found}

    def placement(self) -> dict[str, str]:
        """The node of each bound pod."""
        return {name: pod["spec"]["nodeName"] for name, pod in self.pods().items() if "nodeName" in pod["spec"]}

    def nodes(self) -> list[Object]:
        found: list[Object] = self._api.get(f"/api/v1/nodes?labelSelector=karpenter.sh/nodepool={self.name}")["items"]
        return found

    def node_claims(self) -> list[Object]:
        found: list[Object] = self._api.get(f"{KARPENTER}/nodeclaims?labelSelector=karpenter.sh/nodepool={self.name}")["items"]
        return found

    def wait_settled(self, *, pods: int, nodes: int | None = None) -> None:
        """Returns when exactly this many pods are bound, all nodes are initialized, and they are this many if that is given."""

        def is_settled() -> bool:
            states = [node["metadata"]["labels"].get("karpenter.sh/initialized") for node in self.nodes()]
            is_sized = nodes is None or len(states) == nodes
            return is_sized and all(states) and len(self.node_claims()) == len(states) and len(self.placement()) == pods

        try:
            self._scenario.wait(is_settled, f"{self._short} has {pods} bound pods on {nodes} initialized nodes")
        except AssertionError as error:
            error.add_note(f"It has {len(self.placement())} bound pods and {len(self.nodes())} nodes.")
            raise

    def allow_disruption(self, nodes: str) -> None:
        self._api.patch(self.path, {"spec": {"disruption": {"budgets": [{"nodes": nodes}]}}})

    def launches(self) -> list[str]:
        """The instance type of each node that was ever launched, in order, by the API server's audit log."""
        names = [about["name"] for about in self._created("nodes") if about["name"].startswith(f"kwok-{self.name}-")]
        return [self._scenario.launched.get(name, "unseen") for name in names]

    def evictions(self) -> Counter[str]:
        """How often the pod of each ReplicaSet was evicted."""
        evicted = (about for about in self._created("pods", "eviction") if about["namespace"] == self._scenario.name)
        return Counter(about["name"].rpartition("-")[0] for about in evicted if about["name"].startswith(f"{self._short}-"))

    def _created(self, resource: str, subresource: str | None = None) -> Iterator[Object]:
        *lines, _incomplete = self._scenario.cluster.audit_log.read_text().split("\n")
        for event in (json.loads(line) for line in lines if self._scenario.name in line and '"create"' in line):
            about, code = event.get("objectRef", {}), event.get("responseStatus", {}).get("code")
            if (event["verb"], code, about.get("resource"), about.get("subresource")) == ("create", 201, resource, subresource):
                yield about


Play = Callable[[Scenario], None]


@contextmanager
def side_by_side(
    cluster: Cluster, request: pytest.FixtureRequest, launched: Mapping[str, str]
) -> Iterator[dict[Play, Future[None]]]:
    """Starts the parameter `scenario` of each selected test of the module, and yields their results."""
    selected = (item for item in request.session.items if item.path == request.path and hasattr(item, "callspec"))
    plays = [item.callspec.params["scenario"] for item in selected if "scenario" in item.callspec.params]
    with ThreadPoolExecutor(len(plays)) as threads:
        yield {play: threads.submit(play_alone, play, cluster, launched) for play in plays}


def play_alone(play: Play, cluster: Cluster, launched: Mapping[str, str]) -> None:
    """Plays the scenario, and waits until its nodes are gone, even if it fails. Only Karpenter removes their finalizers."""
    with ExitStack() as stack:
        scenario = Scenario(cluster, stack, launched)
        try:
            play(scenario)
        except Exception as exc:
            # pytest would show printed text under whichever test runs now.
            lines = [line for line in cluster.log("autoscaler").read_text().splitlines() if scenario.name in line]
            exc.add_note("\n".join(["The autoscaler's log about this scenario:", *lines]))
            raise
        finally:
            cluster.api.delete(f"/apis/policy/v1/namespaces/{scenario.name}/poddisruptionbudgets")
            cluster.api.delete(scenario.replica_sets)
            cluster.api.delete(scenario.pods, grace_s=0)
            stack.close()
            scenario.wait(lambda: scenario.name not in str(cluster.api.get(f"{KARPENTER}/nodeclaims")), "its NodeClaims are gone")
