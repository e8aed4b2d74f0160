"""Plays the nodes whose Node objects an autoscaler's KWOK provider creates, and runs that autoscaler."""

import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from vgpu_dra.settings import DeviceKind, PublishSettings
from vgpu_gpus.inventory import Gpu
from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_state.driver import STARTUP_TAINT
from vgpu_testkit.autoscaling.topology import CSI_ZONE
from vgpu_testkit.autoscaling.world import ZONE
from vgpu_testkit.cluster.packing import DRA
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import l4, published

BOOT_LABEL = "test/boot-seconds"
KIND_LABEL = "test/device-kind"
"""What dra-plugin publishes: `vgpu`, or by default `both`. A node without our label has a device plugin instead."""
PLUGIN_TAINT = "test/device-plugin-starting"
"""A control's startup taint. Without it, pods would be bound at once, because a new Node lists nvidia.com/gpu."""

_CSI_NODES = "/apis/storage.k8s.io/v1/csinodes"
_BOOT_S, _SECOND_TAINT_S, _LEASE_S, _POLL_S = 5.0, 30.0, 15.0, 2.0
_THREADS = 8
_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
_UNSTARTED_PODS = "/api/v1/pods?fieldSelector=status.phase=Pending,spec.nodeName!="


@dataclass(frozen=True)
class InstanceType:
    """A type of node. A device plugin advertises each of its GPUs `replicas` times, as with time-slicing."""

    gpus: Sequence[Gpu] = ()
    cpus: int = 16
    price: float = 1
    replicas: int = 1

    @property
    def resources(self) -> dict[str, str]:
        """What the provider expects of a node."""
        gpus = {"nvidia.com/gpu": str(len(self.gpus) * self.replicas)} if self.gpus else {}
        return {"cpu": str(self.cpus), "memory": "256Gi", "pods": "110", **gpus}


INSTANCE_TYPES = {
    "m6.4xlarge": InstanceType(),
    "g6.4xlarge": InstanceType((l4(0),), price=2),
    "p5.4xlarge": InstanceType((h100(0),), price=7),
    "p5.sliced": InstanceType((h100(0),), price=7, replicas=3),
    "p5.12xlarge": InstanceType((h100(0), h100(1)), price=14),
    "p5.48xlarge": InstanceType(tuple(map(h100, range(8))), cpus=192, price=56),
}


def launched_nodes(cluster: Cluster) -> list[Object]:
    """The provider's nodes that exist now."""
    return [node for node in cluster.api.get("/api/v1/nodes")["items"] if node["spec"].get("providerID", "").startswith("kwok")]


def creations(cluster: Cluster, resource: str, subresource: str | None = None) -> int:
    """How many such objects were ever created, by the API server's audit log."""
    events = (event for event in cluster.audit_events() if event["verb"] == "create" and event["stage"] == "ResponseComplete")
    created = (event["objectRef"] for event in events if event.get("responseStatus", {}).get("code") == 201)
    return sum((about["resource"], about.get("subresource")) == (resource, subresource) for about in created)


@contextmanager
def running_autoscaler(cluster: Cluster, program: Path, options: Sequence[str], **variables: str) -> Iterator[dict[str, str]]:
    """Yields the instance type of each node that it launches, by the node's name.

    Autoscalers listen on all addresses, so it runs in the cluster's network namespace, which has no route out.
    """
    log = cluster.log("autoscaler")
    environment = {"PATH": os.environ["PATH"], "KUBECONFIG": str(cluster.inner_kubeconfig), "GOMAXPROCS": "1", **variables}
    with log.open("wb") as output:
        command = [*cluster.command_prefix, str(program), *options]
        process = subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
    stop, played = threading.Event(), _Nodes(cluster)
    nodes = threading.Thread(target=played.serve, args=(stop,))
    nodes.start()
    try:
        yield played.types
    finally:
        stop.set()
        nodes.join()
        process.kill()
        process.wait()
        sys.stdout.write(log.read_text())


class _Nodes:
    """Does what kubelet, and dra-plugin or a device plugin, do on each new node, including the delay between the two taints."""

    def __init__(self, cluster: Cluster) -> None:
        self.types: dict[str, str] = {}
        self._cluster, self._api = cluster, cluster.api
        self._ready_s: dict[str, float] = {}
        self._serving_s: dict[str, float] = {}
        self._renewed_s: dict[str, float] = {}

    def serve(self, stop: threading.Event) -> None:
        with ThreadPoolExecutor(_THREADS) as threads:  # real nodes do not wait for each other either
            while not stop.wait(_POLL_S):
                list(threads.map(self._play, launched_nodes(self._cluster)))
                list(threads.map(self._start, self._api.get(_UNSTARTED_PODS)["items"]))

    def _play(self, node: Object) -> None:
        name, now_s = node["metadata"]["name"], time.monotonic()
        self.types[name] = node["metadata"]["labels"]["node.kubernetes.io/instance-type"]
        with suppress(ApiError):  # a conflict, or the node is gone
            if now_s - self._renewed_s.get(name, 0) > _LEASE_S:
                self._renew_lease(node)
                self._renewed_s[name] = now_s
            self._advance(node, now_s)

    def _renew_lease(self, node: Object) -> None:
        name, spec = node["metadata"]["name"], {"renewTime": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")}
        if name in self._renewed_s or self._api.exists(f"{_LEASES}/{name}"):
            self._api.patch(f"{_LEASES}/{name}", {"spec": spec})
        else:
            self._api.create(_LEASES, {"metadata": {"name": name}, "spec": spec})

    def _advance(self, node: Object, now_s: float) -> None:
        name, labels = node["metadata"]["name"], node["metadata"]["labels"]
        if name not in self._ready_s:
            self._report_status(node, is_serving=False)
            if ZONE in labels:  # as a CSI driver does
                self._api.patch(f"/api/v1/nodes/{name}", {"metadata": {"labels": {CSI_ZONE: labels[ZONE]}}})
            if not self._api.exists(f"{_CSI_NODES}/{name}"):  # without it, Cluster Autoscaler silently skips every iteration
                self._api.create(_CSI_NODES, {"metadata": {"name": name}, "spec": {"drivers": []}})
            self._ready_s[name] = now_s
        elif name in self._serving_s:
            if now_s - self._serving_s[name] > _SECOND_TAINT_S:
                self._remove_taint(node, STARTUP_TAINT, "PreferNoSchedule")
        elif now_s - self._ready_s[name] > float(labels.get(BOOT_LABEL, _BOOT_S)) and _is_registered(node):
            if _has_dra_plugin(node):
                self._publish(node)
                self._remove_taint(node, STARTUP_TAINT, "NoSchedule")
            else:
                self._remove_taint(node, PLUGIN_TAINT, "NoSchedule")
                self._report_status(node, is_serving=True)
            self._serving_s[name] = now_s

    def _publish(self, node: Object) -> None:
        name, kind = node["metadata"]["name"], node["metadata"]["labels"].get(KIND_LABEL)
        if not self._api.get(f"{DRA}/resourceslices?fieldSelector=spec.nodeName={name}")["items"]:
            settings = PublishSettings(kind=DeviceKind.VGPU if kind == "vgpu" else None)
            for resource_slice in published(
                name, *INSTANCE_TYPES[self.types[name]].gpus, settings=settings, uid=node["metadata"]["uid"]
            ):
                self._api.create(f"{DRA}/resourceslices", resource_slice)

    def _report_status(self, node: Object, *, is_serving: bool) -> None:
        """The provider copies nvidia.com/gpu into the Node. A real node has it only once a device plugin runs.

        The condition has no lastTransitionTime, which spares the minute until Cluster Autoscaler copies the node.
        """
        name = node["metadata"]["name"]
        hidden = {} if is_serving and not _has_dra_plugin(node) else {"nvidia.com/gpu": None}
        resources = INSTANCE_TYPES[self.types[name]].resources | hidden
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")}
        status = {"capacity": resources, "allocatable": resources, "conditions": [ready]}
        self._api.patch(f"/api/v1/nodes/{name}/status", {"status": status})

    def _start(self, pod: Object) -> None:
        """Reports the pod as ready, which a PodDisruptionBudget counts."""
        if pod["spec"]["nodeName"] in self.types:
            conditions = [*pod["status"].get("conditions", ()), {"type": "Ready", "status": "True"}]
            path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}/status"
            with suppress(ApiError):  # the pod is gone
                self._api.patch(path, {"status": {"phase": "Running", "conditions": conditions}})

    def _remove_taint(self, node: Object, key: str, effect: str) -> None:
        taints = node["spec"].get("taints", [])
        kept = [taint for taint in taints if (taint["key"], taint["effect"]) != (key, effect)]
        if kept != taints:
            patch = {"metadata": {"resourceVersion": node["metadata"]["resourceVersion"]}, "spec": {"taints": kept}}
            self._api.patch(f"/api/v1/nodes/{node['metadata']['name']}", patch)


def _is_registered(node: Object) -> bool:
    """Karpenter adds the startup taints only when it registers the node."""
    return all(taint["key"] != "karpenter.sh/unregistered" for taint in node["spec"].get("taints", ()))


def _has_dra_plugin(node: Object) -> bool:
    return "manager.nvidia.com/vgpu" in node["metadata"]["labels"]
