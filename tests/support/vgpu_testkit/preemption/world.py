"""A cluster in memory for the planner, with a clock that the test moves. No scheduler runs: the test binds pods."""

from __future__ import annotations

from datetime import UTC, datetime
from itertools import count

from vgpu_controller.preemption.policy import objects
from vgpu_controller.preemption.policy.inventory import Inventory, read_published
from vgpu_controller.preemption.policy.planner import Explain, Hold, Planner, Preempt, Release
from vgpu_kube.cluster.kept import keep_class, keep_node
from vgpu_kube.scheduling import holds
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES
from vgpu_testkit.kubectl.scheduling import claim_for, published, request

WHOLE = request("gpu-manager")


class World:
    """A model of a cluster whose nodes have 16 CPUs, and H100s with 79 GiB.

    `log` has the steps that were applied, such as "hold a for new".
    """

    def __init__(self, *nodes, gpus=1):
        self.now_s, self.inventory, self.log = 1_800_000_000.0, Inventory(), []
        self.pods, self.nodes, self._kept, self._values = {}, {}, {}, count()
        self.restart()
        for device_class in CLASSES:
            plain = {"extendedResourceName": "nvidia.com/gpu"} if device_class["metadata"]["name"] == "gpu-manager" else {}
            self.put(self.inventory.classes.note, keep_class, {**device_class, "spec": device_class["spec"] | plain})
        for name in nodes:
            self.add_node(name, gpus=gpus)

    def restart(self):
        self.planner = Planner(self.inventory, lambda: self.now_s)

    def put(self, note, keep, document, *, exists=True):
        key = (document["metadata"].get("namespace", ""), document["metadata"]["name"])
        before, now = self._kept.get((note, key)), keep(document) if exists else None
        self._kept[note, key] = now
        note(key, before, now)

    def add_node(self, name, *, gpus=1, labels=None, tainted=(), **spec):
        metadata = {"name": name, "labels": {"host": name, **(labels or {})}}
        self.nodes[name] = {"metadata": metadata, "spec": spec, "status": {"allocatable": {"cpu": "16", "pods": "110"}}}
        self.put(self.inventory.note_node, keep_node, self.nodes[name])
        self.publish(name, gpus=gpus, tainted=tainted)

    def publish(self, name, *, gpus=1, tainted=()):
        slices = published(name, *map(h100, range(gpus)), tainted=[h100(number) for number in tainted]) if gpus else ()
        for number, document in enumerate(slices):
            self.put(self.inventory.note_slice, read_published, {**document, "metadata": {"name": f"{name}-{number}"}})

    def run(self, name, node, gib=None, *, gpu=0, priority=0, users=None, target="", **fields):
        """Adds a bound pod with a share of `gib` GiB and 10 % of the compute, or with the whole GPU."""
        self._put_pod(name, priority, nodeName=node, resourceClaims=[{"name": "gpu", "resourceClaimName": name}], **fields)
        result = {"driver": "manager.nvidia.com", "pool": node, "device": f"{'vgpu' if gib else 'gpu'}-{gpu}"}
        result |= {"consumedCapacity": {"memory": f"{gib}Gi", "cores": "10"}} if gib else {}
        claim = claim_for(WHOLE, name=name)
        if target:
            parameters = {"apiVersion": "manager.nvidia.com/v1", "kind": "Extension", "container": "main"}
            parameters |= {"pod": target, "podUID": uid_of(target)}
            claim["spec"]["devices"]["config"] = [{"opaque": {"driver": "manager.nvidia.com", "parameters": parameters}}]
        reserved = [{"resource": "pods", "name": user, "uid": uid_of(user)} for user in users or (name,)]
        claim["status"] = {"allocation": {"devices": {"results": [result]}}, "reservedFor": reserved}
        self.put(self.inventory.note_claim, objects.read_claim, claim)

    def run_without_gpu(self, name, node, *, priority=0, **fields):
        self._put_pod(name, priority, nodeName=node, **fields)

    def wait(self, name, *requests, priority=100, rejected=None, **fields):
        """Adds an unschedulable pod. The scheduler has `rejected` that many nodes for their GPUs, by default all."""
        if requests:
            fields["resourceClaims"] = [{"name": "gpu", "resourceClaimName": name}]
            self.put(self.inventory.note_claim, objects.read_claim, claim_for(*requests, name=name))
        message = f"0/9 nodes are available: {len(self.nodes) if rejected is None else rejected} cannot allocate all claims."
        condition = {"type": "PodScheduled", "reason": "Unschedulable", "message": message}
        self._put_pod(name, priority, status={"conditions": [condition], **fields.pop("status", {})}, **fields)

    def terminate(self, name):
        pod = self.pods[name]
        pod["metadata"]["deletionTimestamp"] = self._stamp(pod["spec"].get("terminationGracePeriodSeconds", 30))
        self.put(self.inventory.note_pod, objects.read_pod, pod)

    def remove(self, *names):
        for name in names:
            self.put(self.inventory.note_pod, objects.read_pod, self.pods.pop(name), exists=False)
            self.put(self.inventory.note_claim, objects.read_claim, claim_for(name=name), exists=False)

    def advance(self, seconds=1.0, *, every_s=0.5):
        """Runs a round at this interval, and returns the new entries of the log."""
        known, end_s = len(self.log), self.now_s + seconds
        while self.now_s < end_s:
            for step in filter(None, self.planner.plan_round()):
                self._apply(step)
            self.now_s = min(self.now_s + every_s, end_s)
        return self.log[known:]

    def _apply(self, step):
        match step:
            case Hold(pod, node, is_deferred):
                taint = self.inventory.holds.get(node) or self._set_hold(node, f"hold-{next(self._values)}")
                effect = holds.DEFERRED_EFFECT if is_deferred else "NoSchedule"
                self.pods[pod.name]["spec"].setdefault("tolerations", []).append({**taint, "effect": effect})
                self.put(self.inventory.note_pod, objects.read_pod, self.pods[pod.name])
                self.log.append(f"hold {node} for {pod.name}")
            case Preempt(pod, _, victims):
                for victim in victims:
                    self.terminate(victim.name)
                self.planner.note_deleted(pod)
                self.log.append(f"delete {' '.join(sorted(victim.name for victim in victims))}")
            case Explain(pod, reason):
                self.log.append(f"{pod.name}: {reason}")
            case Release(node):
                self.planner.note_released(node, holds.held_since_s(self.inventory.holds[node]))
                self._set_hold(node, None)
                self.log.append(f"release {node}")

    def _set_hold(self, node, value):
        taint = {"key": holds.KEY, "value": value, "effect": "NoSchedule", "timeAdded": self._stamp()}
        self.nodes[node]["spec"] = {"taints": [taint] if value else []}
        self.put(self.inventory.note_node, keep_node, self.nodes[node])
        return taint

    def _put_pod(self, name, priority, *, cpu=1, limits=None, labels=None, ports=(), status=None, **spec):
        metadata = {"namespace": "default", "name": name, "uid": uid_of(name), "labels": labels or {"app": name}}
        container = {"name": "main", "ports": ports, "resources": {"limits": {"cpu": str(cpu), **(limits or {})}}}
        spec = {"containers": [container], "priority": priority, "schedulerName": "default-scheduler", **spec}
        self.pods[name] = {"metadata": {**metadata, "creationTimestamp": self._stamp()}, "spec": spec, "status": status or {}}
        self.put(self.inventory.note_pod, objects.read_pod, self.pods[name])

    def _stamp(self, later_s=0):
        return datetime.fromtimestamp(self.now_s + later_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def uid_of(name):
    return f"00000000-0000-0000-0000-{name.encode().hex():0>12.12}" if len(name) <= 6 else f"uid-of-{name}"
