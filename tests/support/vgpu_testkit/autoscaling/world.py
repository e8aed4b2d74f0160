"""A cluster in memory for the planner of placeholders, with a clock that the test moves."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime, timedelta

from vgpu_controller.placeholders.policy.attempts import decode_attempts, encode_attempts
from vgpu_controller.placeholders.policy.demand import read_budget, read_pod
from vgpu_controller.placeholders.policy.planner import Cluster, Planner, keep_node
from vgpu_kube.cluster.kept import keep_claim, keep_class
from vgpu_kube.requests.hardware import Hardware, read_slice
from vgpu_state.units import GIB
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES
from vgpu_testkit.kubectl.scheduling import claim_for, pod_for, published, request, share
from vgpu_testkit.preemption.world import NIC_CLASS

OURS = {"manager.nvidia.com/vgpu": "true"}
STARTUP = {"key": "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager", "effect": "NoSchedule"}
WHOLE = request("gpu-manager")
ON_A100 = share(8, 10, "device.attributes['manager.nvidia.com'].productName == 'NVIDIA A100'")
DISTINCT = [{"distinctAttribute": "manager.nvidia.com/uuid"}]


class World:
    """A cluster as the controller's caches have it."""

    def __init__(self, *, gib=80, has_karpenter=True):
        self.now = datetime(2026, 1, 1, tzinfo=UTC)
        self.pods, self.claims, self.nodes, self.budget, self._slices = {}, {}, {}, {}, {}
        self._hardware, self._gib, self._has_karpenter = Hardware(), gib, has_karpenter
        self._planner = Planner(self._hardware, {}, gpu_bytes=gib * GIB)

    def restart(self):
        self._planner = Planner(
            self._hardware, decode_attempts(encode_attempts(self._planner.attempts)), gpu_bytes=self._gib * GIB
        )

    def add(self, *wanted, count=1, cpu=0, memory=0, constraints=(), **spec):
        for _ in range(count):
            name = f"pod-{len(self.claims):04}"
            self.claims[name] = claim_for(*wanted, name=name, constraints=constraints)
            pod = self.pods[name] = pod_for(name, self.claims[name], limits={"cpu": str(cpu), "memory": str(memory)}, **spec)
            pod["metadata"] |= {"uid": name, "creationTimestamp": self.now.isoformat()}
            pod["status"] = {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}
        return pod

    def add_claim(self, pod, *wanted, constraints=()):
        """Gives the pod a further claim."""
        name = f"claim-{len(self.claims):04}"
        self.claims[name] = claim_for(*wanted, name=name, constraints=constraints)
        pod["spec"]["resourceClaims"].append({"name": name, "resourceClaimName": name})

    def add_node(self, name, *taints, gib=80, gpus=2, labels=None, rules=None):
        labels = OURS | ({"karpenter.sh/nodepool": "gpus"} if labels is None else labels)
        metadata = {"name": name, "labels": labels, "creationTimestamp": self.now.isoformat()}
        status = {"allocatable": {"cpu": "16", "memory": "64Gi"}}
        self.nodes[name] = {"metadata": metadata, "spec": {"taints": list(taints)}, "status": status}
        self.publish(name, *(replace(h100(index), memory_bytes=gib * GIB) for index in range(gpus)), rules=rules)

    def publish(self, name, *gpus, rules=None):
        """Replaces the node's ResourceSlices."""
        for before in self._slices.pop(name, ()):
            self._hardware.note(None, before, None)
        self._slices[name] = [read_slice(document) for document in published(name, *gpus, rules=rules)] if gpus else []
        for now in self._slices[name]:
            self._hardware.note(None, None, now)
        self.plan(0)

    def bind(self, pod, node, *, gib=8, **changes):
        name = self.pods.pop(pod["metadata"]["name"])["metadata"]["name"]
        result = {"driver": "manager.nvidia.com", "pool": node, "device": "vgpu-0", "request": "r0", **changes}
        result["consumedCapacity"] = {"memory": f"{gib}Gi", "cores": "10"}
        self.claims[name]["status"] = {"allocation": {"devices": {"results": [result]}}}

    def plan(self, after_s=5):
        """Returns the plan after this many seconds without a change."""
        classes = {document["metadata"]["name"]: keep_class(document) for document in (*CLASSES, NIC_CLASS)}
        for step_s in (0, after_s):
            self.now += timedelta(seconds=step_s)
            cluster = Cluster(
                pods=list(filter(None, map(read_pod, self.pods.values()))),
                nodes=list(map(keep_node, self.nodes.values())),
                claims=map(keep_claim, self.claims.values()),
                find_budget=lambda name: read_budget({"metadata": {"name": name, "labels": self.budget}}),
                find_class=classes.get,
                node_selector=OURS,
                has_karpenter=self._has_karpenter,
                now=self.now,
            )
            plan = self._planner.advance(cluster)
        return plan

    def requests(self, after_s=5):
        return [placeholder["resources"]["requests"] for placeholder in self.plan(after_s).placeholders.values()]

    def gpus(self, after_s=5):
        return [int(requests["nvidia.com/gpu"]) for requests in self.requests(after_s) if "nvidia.com/gpu" in requests]

    def denials(self, after_s=5):
        return {pod.name: reason for pod, reason in self.plan(after_s).denials.items()}
