"""How long pods take to start while our DaemonSet is updated or one of its processes is killed, as a table.

    python update_table.py [--containerd 1.7|2] [--pods 50] [--only "rollout restart"]

Each row is a burst of pods that are created one after the other, while a pod beside them ends slowly: it ignores SIGTERM. Pods
without a GPU must not notice us, so the first row is a cluster without us. Needs root, and the same as `make test-cluster`.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from on_cluster import running_cluster

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu import rollout
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit.cluster.pods import PODS, script_pod
from vgpu_testkit.cluster.vgpu import deployment
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster

_NATIVE = Path(__file__).parents[1] / "build/native"
_DAEMON_SET = ("daemonset/vgpu-manager", "-n", rollout.NAMESPACE)
_SERVICES = ("dra-plugin", "nri-plugin", "registry")
_NEXT_TAG = "next"

# One pod after the other, so that some are in each moment of the update, and none waits for another.
_PACE_S = 0.5
_SLOW_S = 60  # how long the pod that ignores SIGTERM takes to end
_DISTURBED_AFTER_S = 3.0
_LONGEST_S = 300.0
_POLL_S = 0.1
_CPU = "30m"  # 50 pods of this size fit on a node with two cores

_PLAIN, _SLICE = "plain", "with a slice"


@dataclass(frozen=True, kw_only=True)
class Row:
    """How long the pods of one burst took from their creation until the API server had them as running, ascending."""

    disturbance: str
    kind: str
    seconds: list[float]
    refused: int
    """Events that say that kubelet could not prepare a pod's claim, or start its container. It tries again after 10 s or more."""

    def __str__(self) -> str:
        values = (statistics.median(self.seconds), self.seconds[len(self.seconds) * 9 // 10], self.seconds[-1])
        return f"| {self.disturbance} | {self.kind} | {' | '.join(f'{value:.1f} s' for value in values)} | {self.refused} |"


class Node:
    """The cluster's node, with or without our services, and the bursts of pods on it."""

    def __init__(self, cluster: Cluster, *, pods: int) -> None:
        self._cluster = cluster
        self._pods = pods

    def burst(self, disturbance: str, disturb: Callable[[], object], document: Callable[[], Object], kind: str) -> Row:
        """Creates the pods, and disturbs once some of them run. The node is empty again afterwards."""
        slow = self._run_slow()
        created: dict[str, float] = {}
        running: dict[str, float] = {}
        began = time.monotonic()
        has_disturbed = False
        while len(running) < self._pods:
            now = time.monotonic()
            if not has_disturbed and now - began > _DISTURBED_AFTER_S:
                self._cluster.api.delete(f"{PODS}/{slow}")
                disturb()
                has_disturbed = True
            if len(created) < self._pods and now - began >= len(created) * _PACE_S:
                name = self._cluster.api.create(PODS, _with_cpu(document()))["metadata"]["name"]
                created[name] = now
            self._note_running(created, running)
            if now - began > _LONGEST_S:
                sys.exit(f"after {_LONGEST_S:g} s these pods do not run: {', '.join(created.keys() - running.keys())}")
            time.sleep(_POLL_S)
        refused = sum("FailedPrepareDynamicResources" in one or " Failed: " in one for one in self._cluster.api.events("default"))
        self._clear()
        seconds = sorted(running[name] - created[name] for name in created)
        return Row(disturbance=disturbance, kind=kind, seconds=seconds, refused=refused)

    def _note_running(self, created: dict[str, float], running: dict[str, float]) -> None:
        found = self._cluster.api.get(PODS)["items"]
        now = time.monotonic()
        for one in found:
            name = one["metadata"]["name"]
            if name in created and one["status"].get("phase") == "Running":
                running.setdefault(name, now)

    def _run_slow(self) -> str:
        """A pod that will take `_SLOW_S` seconds to end."""
        slow = script_pod("trap '' TERM; while :; do sleep 1; done")
        slow["spec"]["terminationGracePeriodSeconds"] = _SLOW_S
        name: str = self._cluster.api.create(PODS, slow)["metadata"]["name"]
        self._cluster.api.wait_for(f"{PODS}/{name}", lambda found: found["status"].get("phase") == "Running", timeout_s=60)
        return name

    def _clear(self) -> None:
        for one in self._cluster.api.get(PODS)["items"]:
            self._cluster.api.delete(f"{PODS}/{one['metadata']['name']}", grace_s=1)
        wait_until(lambda: not self._cluster.api.get(PODS)["items"], "the pods are gone", timeout_s=_LONGEST_S)
        self._cluster.api.delete("/api/v1/namespaces/default/events")


def _with_cpu(document: Object) -> Object:
    """The pod with a claim to CPU time, as pods with GPUs have. Without one it gets next to none while others start."""
    for container in document["spec"]["containers"]:
        container.setdefault("resources", {})["requests"] = {"cpu": _CPU}
    return document


def _plain() -> Object:
    return script_pod(SLEEP)


def _disturbances(vgpu: VgpuCluster) -> dict[str, Callable[[], object]]:
    """What may happen to the DaemonSet, by its name in the table."""
    cluster = vgpu.cluster

    def kill(service: str) -> Callable[[], object]:
        daemon = next(one for one in vgpu.stack.daemons if one.name == service)
        return lambda: os.kill(daemon.kept_pid, signal.SIGKILL)

    def kill_nri_plugin() -> None:
        # Of the two in the pod, the one that serves.
        os.kill(asyncio.run(vgpu.stack.nri.debug("session"))["pid"], signal.SIGKILL)

    def change_images() -> None:
        (current,) = cluster.api.get(rollout.PODS)["items"]
        images = {one["name"]: one["image"].partition(":") for one in current["spec"]["containers"]}
        tags = {__version__: _NEXT_TAG, _NEXT_TAG: __version__}
        kubectl(
            cluster, "set", "image", *_DAEMON_SET, *(f"{name}={image}:{tags[tag]}" for name, (image, _, tag) in images.items())
        )

    return {
        "nothing": lambda: None,
        "rollout restart": lambda: kubectl(cluster, "rollout", "restart", *_DAEMON_SET),
        "other images": change_images,
        "kill -9 dra-plugin": kill("dra-plugin"),
        "kill -9 nri-plugin": kill_nri_plugin,
        "kill -9 registry": kill("registry"),
    }


def _rows(cluster: Cluster, *, pods: int, only: str) -> Iterator[Row]:
    node = Node(cluster, pods=pods)
    yield node.burst("without us", lambda: None, _plain, _PLAIN)
    with deployment.deployed(cluster, _NATIVE) as vgpu:
        for name in _SERVICES:
            cluster.containerd.tag_image(
                f"docker.io/library/vgpu-{name}:{__version__}", f"docker.io/library/vgpu-{name}:{_NEXT_TAG}"
            )
        namespace = Namespace(vgpu=vgpu)
        for disturbance, disturb in _disturbances(vgpu).items():
            if only not in disturbance and disturbance != "nothing":
                continue
            used = namespace.template(claim_spec(request("gpu", memory="1Gi", cores="1")))
            kinds: dict[str, Callable[[], Object]] = {
                _PLAIN: _plain,
                _SLICE: partial(pod, used, Box(script=SLEEP), restart="Always"),
            }
            for kind, document in kinds.items():
                yield node.burst(disturbance, disturb, document, kind)
                rollout.wait_rolled_out(cluster)
                vgpu.settle()
        namespace.clear()


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the cluster is stopped then too
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--containerd", choices=("1.7", "2"), action="append", help="one version only")
    parser.add_argument("--pods", type=int, default=50, help="how many start in each row")
    parser.add_argument("--only", default="", help="only the disturbances with these words in their name, and `nothing`")
    chosen = parser.parse_args()
    for version in chosen.containerd or ("1.7", "2"):
        with running_cluster(version) as cluster:
            print(f"\n{cluster.containerd.version_text}, Kubernetes {cluster.version}, {chosen.pods} pods a row\n")
            print("| what happens | pods | median | 90 % | slowest | refused |\n|---|---|---|---|---|---|", flush=True)
            for row in _rows(cluster, pods=chosen.pods, only=chosen.only):
                print(row, flush=True)


if __name__ == "__main__":
    main()
