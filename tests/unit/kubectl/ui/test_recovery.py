"""A page that has run through changes and outages equals a fresh one, and gives the causes of `why`.

VGPU_PAGE_SEEDS runs more random clusters.
"""

import os
from argparse import Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from itertools import count
from random import Random

import pytest

from vgpu_kubectl.commands.ui.reading import PageReader
from vgpu_kubectl.commands.why import why
from vgpu_kubectl.sources.cluster import ApiSource
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_simulator.polling import NotSettled, wait_until
from vgpu_testkit.kubectl.documents import CLASSES, Object, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.tenant import NO_ROOM, Tenant
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.kubectl.ui.watched import FailingApi, watching
from vgpu_testkit.kubectl.ui.zones import bind_volume, node_in

_STEPS, _OUTAGES = 6, 2
_TAINT = {"key": "team", "effect": "NoSchedule"}
_DENIAL = 'admission webhook "gpu-budget.manager.nvidia.com" denied the request: the claim of pod {} exceeds the budget'


class RandomCluster:
    """Pods of a few workloads that differ in one thing each. The nodes in zone b are full or tainted at times."""

    def __init__(self, random: Random, terminal: Terminal, *, nodes: int) -> None:
        self._random, self._numbers, self._tenant = random, count(), Tenant(terminal)
        tenant = self._tenant
        tenant.objects |= {"persistentvolumeclaims": [], "persistentvolumes": [], "devicetaintrules": []}
        web = tenant.workload("Deployment", "web", 50, replicas=2)
        self._owners = [None, *(tenant.revision(web, number, 50) for number in (1, 2))]
        self._owners += [tenant.workload(kind, name, 50) for kind, name in (("StatefulSet", "db"), ("Job", "train"))]
        names = ["node-a", *(f"node-{number}" for number in range(1, nodes))]
        objects = {kind: list(documents) for kind, documents in tenant.objects.items()} | {
            "nodes": [node_in("a" if name == "node-a" else "b", name) for name in names],
            "resourceslices": [slice_of(name, share_device(0, gib=80 if name == "node-a" else 24)) for name in names],
            "deviceclasses": list(CLASSES),
            "pods": [our_pod("dra-plugin", node="node-a", port=9401)],
        }
        self.server = FailingApi({"objects": objects, "answers": {}})

    def step(self) -> None:
        changes = (self._add_waiting, self._add_running, self._delete_pod, self._taint, self._set_budget, self._replace_gpu)
        self._random.choices(changes, (5, 2, 1, 1, 1, 1))[0]()

    def _add_waiting(self) -> None:
        random, tenant = self._random, self._tenant
        owner, gib = random.choice(self._owners), random.choice((50, 50, 70))
        with self._published():
            for variant in random.choices(("same", "volume", "volume", "toleration", "selector", "denied", "older"), k=2):
                name = f"pod-{next(self._numbers)}"
                pod = tenant.unclaimed(name, gib, owner) if variant == "denied" else tenant.pending(name, gib, NO_ROOM, owner)
                pod["metadata"]["creationTimestamp"] = f"2026-01-0{1 if variant == 'older' else 3}T00:00:00Z"
                pod["spec"] |= {"toleration": {"tolerations": [_TAINT]}, "selector": {"nodeSelector": {"zone": "b"}}}.get(
                    variant, {}
                )
                if variant == "volume":
                    bind_volume(tenant, pod, zone=random.choice("ac"), is_ephemeral=gib == 70)
                elif variant == "denied":
                    tenant.warn(pod, "FailedResourceClaimCreation", _DENIAL.format(name))

    def _add_running(self) -> None:
        if not any(claim.get("status") for claim in self.server.objects("resourceclaims")):
            with self._published():
                pod = self._tenant.running(f"pod-{next(self._numbers)}", 50, self._random.choice(self._owners))
                pod["metadata"]["creationTimestamp"] = "2026-01-02T00:00:00Z"

    def _delete_pod(self) -> None:
        ours = [pod["metadata"]["name"] for pod in self.server.objects("pods") if pod["metadata"]["namespace"] == "default"]
        for name in self._random.sample(ours, min(len(ours), 1)):
            for resource, deleted in (("pods", name), ("resourceclaims", f"{name}-main")):
                if document := self._find(resource, deleted):
                    self.server.change(resource, document, None)

    def _taint(self) -> None:
        node = self._find("nodes", "node-a")
        self.server.change("nodes", node, {**node, "spec": {} if node.get("spec") else {"taints": [_TAINT]}})

    def _set_budget(self) -> None:
        memory = self._random.choice(("40Gi", "120Gi", "1Ti", "much"))
        labels = {"manager.nvidia.com/gpu-memory-budget": memory}
        self.server.change("namespaces", self._find("namespaces", "default"), {"metadata": {"name": "default", "labels": labels}})

    def _replace_gpu(self) -> None:
        replaced = slice_of("node-1", share_device(0, gib=self._random.choice((24, 60, 140))))
        self.server.change("resourceslices", self._find("resourceslices", "node-1-x"), replaced)

    def _find(self, resource: str, name: str) -> Object:
        return next((document for document in self.server.objects(resource) if document["metadata"]["name"] == name), {})

    @contextmanager
    def _published(self) -> Iterator[None]:
        """Creates the objects on the server that the block adds to the tenant."""
        for documents in self._tenant.objects.values():
            documents.clear()
        yield
        for resource, documents in self._tenant.objects.items():
            for document in documents:
                if not self._find(resource, document["metadata"]["name"]):
                    self.server.change(resource, None, document)


def page_of(api: Api) -> PageReader:
    """The page's clock stands still, so nothing is right only because it has expired."""
    return PageReader(api, find_budgets=ApiSource(api).budgets_of, clock=lambda: 0)


@contextmanager
def fresh(running: Api) -> Iterator[Api]:
    with ThreadPoolExecutor(8) as threads, closing(Api(running._http.route, threads, lambda: "default")) as api:
        yield api


def interrupt(cluster: RandomCluster, page: PageReader, random: Random) -> None:
    """The page reads while the API server fails, denies, or both in turn. The cluster changes meanwhile."""
    for state in random.choice((["is_down"], ["is_denying"], ["is_down", "is_denying"])):
        setattr(cluster.server, state, True)
        cluster.server.drop_watches(compacts=random.random() < 0.5)
        for _ in range(2):
            cluster.step()
            with suppress(ApiFailed):
                page.read(())
        setattr(cluster.server, state, False)


def causes_of_why(running: Api, page: Object) -> dict[str, str]:
    def cause(pod: str) -> str:
        with fresh(running) as api:
            return str(why(Namespace(output="json", pod=pod.partition("/")[2]), api).document["reasons"][0])

    return {entry["pod"]: cause(entry["pod"]).partition("; ")[0] for entry in page["waiting"]}


@pytest.mark.parametrize("seed", range(int(os.environ.get("VGPU_PAGE_SEEDS") or 3)))
def test_running_page_equals_a_fresh_one_and_agrees_with_why(seed: int, terminal: Terminal) -> None:
    random = Random(seed)
    cluster = RandomCluster(random, terminal, nodes=random.choice((2, 32)))
    with watching(cluster.server) as api:
        running = page_of(api)
        for _ in range(_OUTAGES):
            for _ in range(random.randrange(_STEPS)):
                cluster.step()
                running.read(())
            interrupt(cluster, running, random)
            with fresh(api) as new:
                expected = page_of(new).read(())

            with suppress(NotSettled):  # A watch can be behind. The assertion shows what still differs.
                wait_until(lambda expected=expected: running.read(()) == expected, "the pages are equal")

            assert running.read(()) == expected
            causes = {entry["pod"]: entry["reasons"][0].partition("; ")[0] for entry in expected["waiting"]}
            assert causes == causes_of_why(api, expected)
