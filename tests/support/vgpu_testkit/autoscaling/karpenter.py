"""The real Karpenter with its KWOK provider, which creates Node objects and calls no cloud. A thread plays their nodes."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_state.driver import STARTUP_TAINT
from vgpu_testkit.cluster.packing import DRA
from vgpu_testkit.dra.values import h100
from vgpu_testkit.examples import Kind, examples
from vgpu_testkit.kubectl.scheduling import published

KARPENTER = "/apis/karpenter.sh/v1"
NODES = "/api/v1/nodes?labelSelector=karpenter.sh/nodepool"

_MODULE_FILE = Path(__file__).parents[3] / "autoscalers/go.mod"
_NODE_CLASS = {"group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": "default"}
_OFFERING = {"karpenter.sh/capacity-type": "on-demand", "topology.kubernetes.io/zone": "a"}
# The manual's instance type, with two GPUs.
_INSTANCE_TYPE: Object = {
    "name": "p5.4xlarge",
    "architecture": "amd64",
    "operatingSystems": ["linux"],
    "resources": {"cpu": "16", "memory": "256Gi", "nvidia.com/gpu": "2"},
    "offerings": [
        {"Price": 1, "Requirements": [{"key": key, "operator": "In", "values": [value]} for key, value in _OFFERING.items()]}
    ],
}
_BOOT_S, _SECOND_TAINT_S, _LEASE_S, _POLL_S = 5.0, 30.0, 10.0, 0.5


def install_crds(cluster: Cluster) -> None:
    kubectl(cluster, "create", "-f", str(_find_build() / "crds"))
    kubectl(cluster, "wait", "--for=condition=Established", "crd", "--all")
    node_class = {"apiVersion": "karpenter.kwok.sh/v1alpha1", "kind": "KWOKNodeClass", "metadata": {"name": "default"}}
    cluster.api.create("/apis/karpenter.kwok.sh/v1alpha1/kwoknodeclasses", node_class)


def manuals_pool(name: str) -> Object:
    """The NodePool of the manual, for KWOK. It removes an empty node at once."""
    ((pool,),) = examples(Kind.NODE_POOL).values()
    pool["metadata"]["name"] = name
    pool["spec"]["template"]["spec"]["nodeClassRef"] = _NODE_CLASS
    pool["spec"]["disruption"] |= {"consolidateAfter": "0s", "budgets": [{"nodes": "100%"}]}
    return pool


def launches(cluster: Cluster) -> int:
    """How many NodeClaims were ever created, by the API server's audit log."""
    events = (event for event in cluster.audit_events() if event["verb"] == "create" and event["stage"] == "ResponseComplete")
    created = (event["objectRef"] for event in events if event.get("responseStatus", {}).get("code") == 201)
    return sum(about["resource"] == "nodeclaims" for about in created)


@contextmanager
def running_karpenter(cluster: Cluster, *arguments: str) -> Iterator[None]:
    """Karpenter listens on all addresses, so it runs in the cluster's network namespace, which has no route out."""
    types, log = cluster.root / "instance-types.json", cluster.log("karpenter")
    types.write_text(json.dumps([_INSTANCE_TYPE]))
    options = (f"--instance-types-file-path={types}", "--disable-leader-election=true", *arguments)
    environment = {"PATH": os.environ["PATH"], "KUBECONFIG": str(cluster.inner_kubeconfig), "GOMAXPROCS": "1"}
    with log.open("wb") as output:
        command = [*cluster.command_prefix, _find_build() / "karpenter", *options]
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
        self._api = cluster.api
        self._ready_s: dict[str, float] = {}
        self._serving_s: dict[str, float] = {}
        self._renewed_s: dict[str, float] = {}

    def serve(self, stop: threading.Event) -> None:
        while not stop.wait(_POLL_S):
            for node in self._api.get(NODES)["items"]:
                with suppress(ApiError):  # a conflict, or the node is gone
                    self._advance(node, time.monotonic())

    def _advance(self, node: Object, now_s: float) -> None:
        name = node["metadata"]["name"]
        if now_s - self._renewed_s.get(name, 0) > _LEASE_S:
            self._report_status(node)
            self._renewed_s[name] = now_s
            self._ready_s.setdefault(name, now_s)
        elif name in self._serving_s:
            if now_s - self._serving_s[name] > _SECOND_TAINT_S:
                self._remove_taint(node, "PreferNoSchedule")
        elif now_s - self._ready_s[name] > _BOOT_S and "karpenter.sh/registered" in node["metadata"]["labels"]:
            if not self._api.get(f"{DRA}/resourceslices?fieldSelector=spec.nodeName={name}")["items"]:
                for resource_slice in published(name, h100(0), h100(1), uid=node["metadata"]["uid"]):
                    self._api.create(f"{DRA}/resourceslices", resource_slice)
            self._remove_taint(node, "NoSchedule")
            self._serving_s[name] = now_s

    def _report_status(self, node: Object) -> None:
        """The provider copies nvidia.com/gpu into the Node. A real node has none, because no device plugin runs."""
        resources = {**_INSTANCE_TYPE["resources"], "pods": "110", "nvidia.com/gpu": None}
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")}
        status = {"capacity": resources, "allocatable": resources, "conditions": [ready]}
        self._api.patch(f"/api/v1/nodes/{node['metadata']['name']}/status", {"status": status})

    def _remove_taint(self, node: Object, effect: str) -> None:
        taints = node["spec"].get("taints", [])
        kept = [taint for taint in taints if (taint["key"], taint["effect"]) != (STARTUP_TAINT, effect)]
        if kept != taints:
            patch = {"metadata": {"resourceVersion": node["metadata"]["resourceVersion"]}, "spec": {"taints": kept}}
            self._api.patch(f"/api/v1/nodes/{node['metadata']['name']}", patch)


def _find_build() -> Path:
    (version,) = re.findall(r"sigs\.k8s\.io/karpenter (v\S+)", _MODULE_FILE.read_text())
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-karpenter", version)
    if not (folder / "BUILT").exists():
        raise FileNotFoundError(f"Karpenter {version} is not built: run make karpenter")
    return folder
