"""A cluster in memory for the planner of placeholders, with a clock that the test moves."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

from vgpu_controller.placeholders.policy.attempts import decode_attempts, encode_attempts
from vgpu_controller.placeholders.policy.demand import read_budget, read_pod
from vgpu_controller.placeholders.policy.node_pools import read_node_pool
from vgpu_controller.placeholders.policy.node_types import decode_types, encode_types
from vgpu_controller.placeholders.policy.planner import Cluster, Planner, keep_node
from vgpu_controller.placeholders.policy.zone_rules import read_neighbor
from vgpu_kube.cluster.kept import keep_claim, keep_class, keep_slice
from vgpu_kube.requests.hardware import Hardware, read_slice
from vgpu_kube.scheduling.nodes import REQUIRED, obstacle
from vgpu_kube.scheduling.volumes import Storage, keep_storage_object, keep_volume, keep_volume_claim
from vgpu_state.units import GIB
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES
from vgpu_testkit.kubectl.scheduling import claim_for, l4, pod_for, published, request, share
from vgpu_testkit.preemption.world import NIC_CLASS

OURS = {"manager.nvidia.com/vgpu": "true"}
STARTUP = {"key": "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager", "effect": "NoSchedule"}
WHOLE = request("gpu-manager")
ON_A100 = share(8, 10, "device.attributes['manager.nvidia.com'].productName == 'NVIDIA A100'")
DISTINCT = [{"distinctAttribute": "manager.nvidia.com/uuid"}]
SAME = [{"matchAttribute": "manager.nvidia.com/uuid"}]
GPU_TAINT = {"key": "nvidia.com/gpu", "effect": "NoSchedule"}
POOL, TYPE = "karpenter.sh/nodepool", "node.kubernetes.io/instance-type"
ZONE = "topology.kubernetes.io/zone"
INSTANCE_TYPES = {
    "g6.4xlarge": (l4(0),),
    "g6.8xlarge": (l4(0),),
    "g6.12xlarge": tuple(map(l4, range(4))),
    "p5.4xlarge": (h100(0),),
    "p5.48xlarge": tuple(map(h100, range(8))),
}
"""Their GPUs, the cheapest type first."""


class World:
    """A cluster as the controller's caches have it."""

    def __init__(self, *, gib=80, has_karpenter=True):
        self.now = datetime(2026, 1, 1, tzinfo=UTC)
        self.pods, self.claims, self.nodes, self.budget, self._slices = {}, {}, {}, {}, {}
        self.pools, self.preempting, self.launches, self._texts, self._settings = {}, set(), [], {}, {}
        self.bound, self.volume_claims, self.volumes, self.storage_classes = {}, {}, {}, {}
        self._hardware, self._gib, self._has_karpenter = Hardware(), gib, has_karpenter
        self._planner = Planner(self._hardware, {}, gpu_bytes=gib * GIB)

    def restart(self, stored=None):
        """Starts a new planner from this data of the ConfigMap, by default from what the last one would have stored."""
        stored = stored or self.stored()
        attempts, types = decode_attempts(stored["attempts"]), decode_types(stored.get("types") or encode_types({}))
        self._planner = Planner(self._hardware, attempts, gpu_bytes=self._gib * GIB, types=types)

    def stored(self):
        """Returns the data of the ConfigMap."""
        return {"attempts": encode_attempts(self._planner.attempts), "types": encode_types(self._planner.types)}

    def add_pool(self, *instance_types, name="gpus", labels=OURS, taints=(), requirements=(), settings=None):
        """Adds a NodePool. Without `instance_types`, it allows all."""
        listed = [{"key": TYPE, "operator": "In", "values": list(instance_types)}] if instance_types else []
        template = {"metadata": {"labels": labels}, "spec": {"requirements": [*listed, *requirements], "taints": list(taints)}}
        self.pools[name] = read_node_pool({"metadata": {"name": name}, "spec": {"template": template}})
        self._settings[name] = settings

    def launch(self, instance_type, *taints, pool="gpus", gpus=None, zone=None):
        """Adds a node of a NodePool, and returns its name."""
        name = f"node-{len(self.launches)}"
        self.launches.append(instance_type)
        labels = {**self.pools[pool].labels, POOL: pool, TYPE: instance_type} | ({ZONE: zone} if zone else {})
        self.add_node(name, *taints, gpus=0, labels=labels)
        self.publish(name, *(gpus or INSTANCE_TYPES[instance_type]), settings=self._settings[pool])
        return name

    def choices(self, after_s=5):
        """Returns the pool and the type that Karpenter would launch for each placeholder with GPUs: the first that matches."""
        plan = self.plan(after_s)
        launching = (entry for name, entry in plan.placeholders.items() if name not in plan.fillers)
        offers = (self.offer(entry, self.pools.values()) for entry in launching if "limits" in entry["resources"])
        return [choice for offer in offers if (choice := next(offer, None))]

    def offer(self, placeholder, pools):
        """Yields each pool and type that the placeholder's selectors and number of GPUs allow."""
        for pool in pools:
            for name in pool.instance_types or INSTANCE_TYPES:
                node = {"metadata": {"name": "new", "labels": {**pool.labels, POOL: pool.name, TYPE: name}}}
                has_gpus = len(INSTANCE_TYPES.get(name, "1")) >= int(placeholder["resources"]["limits"]["nvidia.com/gpu"])
                if has_gpus and obstacle(placeholder, node) is None:
                    yield pool.name, name

    def zones(self, after_s=5, offered="abc"):
        """Returns the zones from which Karpenter would pick for each placeholder: those of the first term that allows any."""
        placeholders = self.plan(after_s).placeholders.values()
        return sorted(next(filter(None, _zones_by_term(placeholder["spec"], offered)), "") for placeholder in placeholders)

    def remove_node(self, name):
        del self.nodes[name]
        self.publish(name)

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

    def add_node(self, name, *taints, gib=80, gpus=2, labels=None, settings=None):
        labels = OURS | ({"karpenter.sh/nodepool": "gpus"} if labels is None else labels)
        metadata = {"name": name, "labels": labels, "creationTimestamp": self.now.isoformat()}
        status = {"allocatable": {"cpu": "16", "memory": "64Gi"}}
        self.nodes[name] = {"metadata": metadata, "spec": {"taints": list(taints)}, "status": status}
        cards = map(h100, range(gpus))
        self.publish(name, *(replace(gpu, memory_bytes=gib * GIB + gpu.reserved_bytes) for gpu in cards), settings=settings)

    def publish(self, name, *gpus, settings=None, tainted=()):
        """Replaces the node's ResourceSlices."""
        for before in self._slices.pop(name, ()):
            self._hardware.note(None, before, None)
        documents = published(name, *gpus, settings=settings, tainted=tainted) if gpus else []
        self._slices[name] = [read_slice(document) for document in documents]
        self._texts[name] = [keep_slice(document).text for document in documents]
        for now in self._slices[name]:
            self._hardware.note(None, None, now)
        self.plan(0)

    def bind(self, pod, node, *, gib=8, **changes):
        name = self.pods.pop(pod["metadata"]["name"])["metadata"]["name"]
        self.bound[name] = {**pod, "spec": {**pod["spec"], "nodeName": node}}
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
                slices=self._texts,
                node_pools=list(self.pools.values()),
                preempting=self.preempting,
                storage=Storage(
                    volumes={name: keep_volume(volume) for name, volume in self.volumes.items()},
                    classes={name: keep_storage_object(document) for name, document in self.storage_classes.items()},
                ),
                find_volume_claim=lambda _, name: (claim := self.volume_claims.get(name)) and keep_volume_claim(claim),
                find_neighbors=lambda _: map(read_neighbor, self.bound.values()),
            )
            plan = self._planner.advance(cluster)
        return plan

    def requests(self, after_s=5):
        return [placeholder["resources"]["requests"] for placeholder in self.plan(after_s).placeholders.values()]

    def gpus(self, after_s=5):
        return [int(requests["nvidia.com/gpu"]) for requests in self.requests(after_s) if "nvidia.com/gpu" in requests]

    def denials(self, after_s=5):
        return {pod.name: reason for pod, reason in self.plan(after_s).denials.items()}


def _zones_by_term(spec, offered):
    required = spec["affinity"].get("nodeAffinity", {}).get(REQUIRED, {"nodeSelectorTerms": [None]})
    for term in required["nodeSelectorTerms"]:
        pod = {"spec": {**spec, "affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}} if term else {}}}
        nodes = {zone: {"metadata": {"name": "new", "labels": {**OURS, POOL: "gpus", ZONE: zone}}} for zone in offered}
        yield "".join(zone for zone, node in nodes.items() if obstacle(pod, node) is None)
