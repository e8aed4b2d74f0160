"""Plays the nodes whose Node objects an autoscaler's KWOK provider creates, and runs that autoscaler."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_state.driver import STARTUP_TAINT
from vgpu_testkit.cluster.packing import DRA
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import published

RESOURCES = {"cpu": "16", "memory": "256Gi", "nvidia.com/gpu": "2"}
"""What the provider expects of a node."""

_CSI_NODES = "/apis/storage.k8s.io/v1/csinodes"
_BOOT_S, _SECOND_TAINT_S, _LEASE_S, _POLL_S = 5.0, 30.0, 10.0, 0.5


def launched_nodes(cluster: Cluster) -> list[Object]:
    """The provider's nodes that exist now."""
    return [node for node in cluster.api.get("/api/v1/nodes")["items"] if node["spec"].get("providerID", "").startswith("kwok")]


def creations(cluster: Cluster, resource: str, subresource: str | None = None) -> int:
    """How many such objects were ever created, by the API server's audit log."""
    events = (event for event in cluster.audit_events() if event["verb"] == "create" and event["stage"] == "ResponseComplete")
    created = (event["objectRef"] for event in events if event.get("responseStatus", {}).get("code") == 201)
    return sum((about["resource"], about.get("subresource")) == (resource, subresource) for about in created)


@contextmanager
def running_autoscaler(cluster: Cluster, program: Path, options: Sequence[str], **variables: str) -> Iterator[None]:
    """Autoscalers listen on all addresses, so it runs in the cluster's network namespace, which has no route out."""
    log = cluster.log("autoscaler")
    environment = {"PATH": os.environ["PATH"], "KUBECONFIG": str(cluster.inner_kubeconfig), "GOMAXPROCS": "1", **variables}
    with log.open("wb") as output:
        command = [*cluster.command_prefix, str(program), *options]
        process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    stop = threading.Event()
    nodes = threading.Thread(target=_Nodes(cluster).serve, args=(stop,))
    nodes.start()
    try:
        yield
    finally:
        stop.set()
        nodes.join()
        process.kill()
        process.wait()
        sys.stdout.write(log.read_text())


class _Nodes:
    """Does what kubelet and dra-plugin do on each new node, with dra-plugin's delay between the two startup taints."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._api = cluster, cluster.api
        self._ready_s: dict[str, float] = {}
        self._serving_s: dict[str, float] = {}
        self._renewed_s: dict[str, float] = {}

    def serve(self, stop: threading.Event) -> None:
        while not stop.wait(_POLL_S):
            for node in launched_nodes(self._cluster):
                with suppress(ApiError):  # a conflict, or the node is gone
                    self._advance(node, time.monotonic())

    def _advance(self, node: Object, now_s: float) -> None:
        name = node["metadata"]["name"]
        if now_s - self._renewed_s.get(name, 0) > _LEASE_S:
            self._report_status(node)
            if not self._api.exists(f"{_CSI_NODES}/{name}"):  # without it, Cluster Autoscaler silently skips every iteration
                self._api.create(_CSI_NODES, {"metadata": {"name": name}, "spec": {"drivers": []}})
            self._renewed_s[name] = now_s
            self._ready_s.setdefault(name, now_s)
        elif name in self._serving_s:
            if now_s - self._serving_s[name] > _SECOND_TAINT_S:
                self._remove_taint(node, "PreferNoSchedule")
        elif now_s - self._ready_s[name] > _BOOT_S and _is_registered(node):
            if not self._api.get(f"{DRA}/resourceslices?fieldSelector=spec.nodeName={name}")["items"]:
                for resource_slice in published(name, h100(0), h100(1), uid=node["metadata"]["uid"]):
                    self._api.create(f"{DRA}/resourceslices", resource_slice)
            self._remove_taint(node, "NoSchedule")
            self._serving_s[name] = now_s

    def _report_status(self, node: Object) -> None:
        """The provider copies nvidia.com/gpu into the Node. A real node has none, because no device plugin runs.

        The condition has no lastTransitionTime, which spares the minute until Cluster Autoscaler copies the node.
        """
        resources = {**RESOURCES, "pods": "110", "nvidia.com/gpu": None}
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")}
        status = {"capacity": resources, "allocatable": resources, "conditions": [ready]}
        self._api.patch(f"/api/v1/nodes/{node['metadata']['name']}/status", {"status": status})

    def _remove_taint(self, node: Object, effect: str) -> None:
        taints = node["spec"].get("taints", [])
        kept = [taint for taint in taints if (taint["key"], taint["effect"]) != (STARTUP_TAINT, effect)]
        if kept != taints:
            patch = {"metadata": {"resourceVersion": node["metadata"]["resourceVersion"]}, "spec": {"taints": kept}}
            self._api.patch(f"/api/v1/nodes/{node['metadata']['name']}", patch)


def _is_registered(node: Object) -> bool:
    """Karpenter adds the startup taints only when it registers the node."""
    return all(taint["key"] != "karpenter.sh/unregistered" for taint in node["spec"].get("taints", ()))
