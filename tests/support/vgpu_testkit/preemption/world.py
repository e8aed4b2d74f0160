"""A cluster in memory for the planner, with a clock that the test moves. No scheduler runs: the test binds pods."""

from datetime import UTC, datetime
from itertools import count

from vgpu_controller.preemption.policy import objects
from vgpu_controller.preemption.policy.holding.held_nodes import HoldRules
from vgpu_controller.preemption.policy.holding.steps import Explain, Hold, HoldDevices, Preempt, ReleaseDevices
from vgpu_controller.preemption.policy.inventory import Inventory, read_published
from vgpu_controller.preemption.policy.planner import Planner
from vgpu_kube.cluster.kept import keep_class, keep_metadata, keep_node
from vgpu_kube.scheduling import holds
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES
from vgpu_testkit.kubectl.scheduling import claim_for, published, request

WHOLE = request("gpu-manager")
NIC_CLASS = {"metadata": {"name": "nic"}, "spec": {"selectors": [{"cel": {"expression": "device.driver == 'dra.net'"}}]}}
PLAIN = {"nvidia.com/gpu": "1"}
SPREAD = [{"whenUnsatisfiable": "DoNotSchedule", "topologyKey": "host", "maxSkew": 1}]
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
NO_VICTIMS = "new: no node that it can use would have room without its pods of lower priority"


class World:
    """A model of a cluster whose nodes have 16 CPUs, and H100s with 79 GiB.

    `log` has the steps that were applied: "hold a for new" and "release a" for a node's taint, and "hold gpu-0 on a for new" and
    "free gpu-0 on a" for DeviceTaintRules, if it `has_rules`. The API server denies deleting the `undeletable` pods.
    """

    def __init__(self, *nodes, gpus=1, has_rules=False):
        self.now_s, self.inventory, self.log = 1_800_000_000.0, Inventory(), []
        self.pods, self.nodes, self._kept, self._values = {}, {}, {}, count()
        self.claims, self.undeletable = {}, set()
        self.rules = HoldRules(is_usable=has_rules)
        self.restart()
        for device_class in (*CLASSES, NIC_CLASS):
            plain = {"extendedResourceName": "nvidia.com/gpu"} if device_class["metadata"]["name"] == "gpu-manager" else {}
            self.put(self.inventory.classes.note, keep_class, {**device_class, "spec": device_class["spec"] | plain})
        for name in nodes:
            self.add_node(name, gpus=gpus)

    def restart(self):
        self.planner = Planner(self.inventory, lambda: self.now_s, self.rules)

    def put(self, note, keep, document, *, exists=True):
        key = (document["metadata"].get("namespace", ""), document["metadata"]["name"])
        before, now = self._kept.get((note, key)), keep(document) if exists else None
        self._kept[note, key] = now
        note(key, before, now)

    def add_node(self, name, *, gpus=1, labels=None, tainted=(), allocatable=None, **spec):
        metadata = {"name": name, "labels": {"host": name, **(labels or {})}}
        status = {"allocatable": {"cpu": "16", "pods": "110", **(allocatable or {})}}
        self.nodes[name] = {"metadata": metadata, "spec": spec, "status": status}
        self.put(self.inventory.note_node, keep_node, self.nodes[name])
        self.publish(name, gpus=gpus, tainted=tainted)

    def change_node(self, name, **spec):
        self.nodes[name]["spec"] |= spec
        self.put(self.inventory.note_node, keep_node, self.nodes[name])

    def remove_node(self, name):
        self.put(self.inventory.note_node, keep_node, self.nodes.pop(name), exists=False)

    def unpublish(self, name):
        for note, key in [entry for entry, kept in self._kept.items() if kept and entry[0] == self.inventory.note_slice]:
            if key[1].startswith(f"{name}-"):
                self.put(note, read_published, {"metadata": {"name": key[1]}}, exists=False)

    def label_namespace(self, name, labels):
        self.put(self.inventory.namespaces.note, keep_metadata, {"metadata": {"name": name, "labels": labels}})

    def set_budget(self, memory):
        self.label_namespace("default", {"manager.nvidia.com/gpu-memory-budget": memory})

    def protect(self, app, *, selector=None, **status):
        """Adds a PodDisruptionBudget for the pods with this label `app`."""
        spec = {"selector": {"matchLabels": {"app": app}} if selector is None else selector}
        budget = {"metadata": {"namespace": "default", "name": app}, "spec": spec, "status": status}
        self.put(self.inventory.disruption_budgets.note, objects.read_disruption_budget, budget)

    def publish(self, name, *, gpus=1, tainted=()):
        slices = published(name, *map(h100, range(gpus)), tainted=[h100(number) for number in tainted]) if gpus else ()
        for number, document in enumerate(slices):
            self.put(self.inventory.note_slice, read_published, {**document, "metadata": {"name": f"{name}-{number}"}})

    def run(self, name, node, gib=None, *, gpu=0, priority=0, users=None, target="", **fields):
        """Adds a bound pod with a share of `gib` GiB and 10 % of the compute, or with the whole GPU."""
        self._put_pod(name, priority, nodeName=node, resourceClaims=[{"name": "gpu", "resourceClaimName": name}], **fields)
        self.allocate(name, node, gib, gpu=gpu, users=users, target=target)

    def allocate(self, name, node, gib=None, *, gpu=0, users=None, target=""):
        """Allocates the claim of this name. By default, it is owned by and reserved for the pod of that name."""
        result = {"driver": "manager.nvidia.com", "pool": node, "device": f"{'vgpu' if gib else 'gpu'}-{gpu}"}
        result |= {"consumedCapacity": {"memory": f"{gib}Gi", "cores": "10"}} if gib else {}
        claim = self._claim(name, WHOLE)
        if users is None:
            owner = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid_of(name), "controller": True}
            claim["metadata"]["ownerReferences"] = [owner]
        if target:
            parameters = {"apiVersion": "manager.nvidia.com/v1", "kind": "Extension", "container": "main"}
            parameters |= {"pod": target, "podUID": uid_of(target)}
            claim["spec"]["devices"]["config"] = [{"opaque": {"driver": "manager.nvidia.com", "parameters": parameters}}]
        reserved = [{"resource": "pods", "name": user, "uid": uid_of(user)} for user in ((name,) if users is None else users)]
        claim["status"] = {"allocation": {"devices": {"results": [result]}}, "reservedFor": reserved}
        self.put_claim(claim)

    def put_claim(self, claim):
        self.claims[claim["metadata"]["name"]] = claim
        self.put(self.inventory.note_claim, objects.read_claim, claim)

    def remove_claim(self, name):
        self.put(self.inventory.note_claim, objects.read_claim, self.claims.pop(name), exists=False)

    def run_without_gpu(self, name, node, *, priority=0, **fields):
        self._put_pod(name, priority, nodeName=node, **fields)

    def wait(self, name, *requests, priority=100, rejected=None, **fields):
        """Adds an unschedulable pod. The scheduler has `rejected` that many nodes for their GPUs, by default all."""
        if requests:
            fields["resourceClaims"] = [{"name": "gpu", "resourceClaimName": name}]
        message = f"0/9 nodes are available: {len(self.nodes) if rejected is None else rejected} cannot allocate all claims."
        condition = {"type": "PodScheduled", "reason": "Unschedulable", "message": message}
        self._put_pod(name, priority, status={"conditions": [condition], **fields.pop("status", {})}, **fields)
        if requests:
            self.put_claim(self._claim(name, *requests))

    def change_pod(self, name, part, **fields):
        """Sets fields in the pod's metadata, spec or status."""
        self.pods[name][part] |= fields
        self.put(self.inventory.note_pod, objects.read_pod, self.pods[name])

    def terminate(self, name):
        pod = self.pods[name]
        grace_s = pod["spec"].get("terminationGracePeriodSeconds", 30)
        self.change_pod(name, "metadata", deletionTimestamp=self._stamp(grace_s), deletionGracePeriodSeconds=grace_s)

    def remove(self, *names):
        """Removes the pods, and the claims of the same names."""
        for name in names:
            self.remove_pod(name)
            if name in self.claims:
                self.remove_claim(name)

    def remove_pod(self, name):
        self.put(self.inventory.note_pod, objects.read_pod, self.pods.pop(name), exists=False)

    def advance(self, seconds=1.0, *, every_s=0.5, is_current=True):
        """Runs a round at this interval, and returns the new entries of the log."""
        known, end_s = len(self.log), self.now_s + seconds
        while self.now_s < end_s:
            for step in filter(None, self.planner.plan_round(is_current=is_current)):
                self.log += self._apply(step)
            self.now_s = min(self.now_s + every_s, end_s)
        return self.log[known:]

    def _apply(self, step):
        """Applies a step, and returns its entries for the log."""
        match step:
            case HoldDevices(pod, node, devices):
                for device in devices:
                    name = f"{pod.name}-{node}-{device}"
                    self.rules.note(
                        None, holds.HoldRule(name=name, node=node, device=device, pod_uid=pod.uid, since_s=self.now_s)
                    )
                return [f"hold {_names(devices)} on {node} for {pod.name}"]
            case ReleaseDevices(node, rules):
                for rule in rules:
                    self.rules.note(rule, None)
                return [f"free {_names(rule.device for rule in rules)} on {node}"]
            case Hold():
                return self._hold(step)
            case Preempt():
                return self._preempt(step)
            case Explain(pod, reason):
                return [f"{pod.name}: {reason}"]
        self.planner.note_released(step.node, holds.held_since_s(self.inventory.holds[step.node]))
        self._set_hold(step.node, None)
        return [f"release {step.node}"]

    def _hold(self, step):
        taint = None if step.replaces else self.inventory.holds.get(step.node)
        taint = taint or self._set_hold(step.node, f"hold-{next(self._values)}")
        toleration = {**taint, "effect": holds.DEFERRED_EFFECT if step.is_deferred else "NoSchedule"}
        self.change_pod(step.pod.name, "spec", tolerations=[*self.pods[step.pod.name]["spec"].get("tolerations", ()), toleration])
        return [f"hold {step.node} for {step.pod.name}"]

    def _preempt(self, step):
        denied = [victim for victim in step.victims if victim.name in self.undeletable]
        for victim in denied:
            self.planner.note_denied(victim)
        if denied:
            return [f"denied {victim.name}" for victim in denied]
        for victim in step.victims:
            self.change_pod(victim.name, "status", conditions=[{"type": "DisruptionTarget", "reason": holds.REASON_PREEMPTED}])
            self.terminate(victim.name)
        self.planner.note_deleted(step.pod)
        return [f"delete {' '.join(sorted(victim.name for victim in step.victims))}"]

    def _set_hold(self, node, value):
        taint = {"key": holds.KEY, "value": value, "effect": "NoSchedule", "timeAdded": self._stamp()}
        others = [other for other in self.nodes[node]["spec"].get("taints") or () if not holds.is_hold(other)]
        self.change_node(node, taints=[*others, taint] if value else others)
        return taint

    def _claim(self, name, *requests):
        claim = claim_for(*requests, name=name)
        if name in self.pods:
            claim["metadata"]["namespace"] = self.pods[name]["metadata"]["namespace"]
        return claim

    def _put_pod(self, name, priority, *, cpu=1, limits=None, labels=None, ports=(), status=None, **spec):
        labels = {"app": name} if labels is None else labels
        metadata = {"namespace": spec.pop("namespace", "default"), "name": name, "uid": uid_of(name), "labels": labels}
        container = {"name": "main", "ports": ports, "resources": {"limits": {"cpu": str(cpu), **(limits or {})}}}
        spec = {"containers": [container], "priority": priority, "schedulerName": "default-scheduler", **spec}
        self.pods[name] = {"metadata": {**metadata, "creationTimestamp": self._stamp()}, "spec": spec, "status": status or {}}
        self.put(self.inventory.note_pod, objects.read_pod, self.pods[name])

    def _stamp(self, later_s=0):
        return datetime.fromtimestamp(self.now_s + later_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _names(devices):
    return " ".join(device or "all" for device in devices)


def pod_term(app, **changes):
    """Returns a required pod affinity or anti-affinity for the pods with this label `app`."""
    return {REQUIRED: [{"topologyKey": "host", "labelSelector": {"matchLabels": {"app": app}}, **changes}]}


def uid_of(name):
    return f"00000000-0000-0000-0000-{name.encode().hex():0>12.12}" if len(name) <= 6 else f"uid-of-{name}"
