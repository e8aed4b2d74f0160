"""Workloads with ordinary scheduling rules, to run both on our nodes and on a control whose nodes have a device plugin.

Each case fills the nodes with ReplicaSets, and returns the options of the pods that then need a GPU.
"""

from collections.abc import Callable
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_testkit.preemption.rig import PLAIN, TIMEOUT_S, Site

GKE_SCHEDULER = "gke.io/optimize-utilization-scheduler"
GROUPS = "scheduling.k8s.io/v1beta1"
HOST, ZONE = "kubernetes.io/hostname", "example.com/zone"
PORT = {"ports": [{"containerPort": 80, "hostPort": 80}]}
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


class RuleSite(Site):
    """A site in which `nvidia.com/gpu` comes from our slices or, in the control, from a device plugin."""

    def __init__(self, rig, *, is_control=False) -> None:
        super().__init__(rig)
        self.is_control, self.driver = is_control, f"{self.name}.example.com"

    def add_zone(self, short, *, gpus=1, zone=None) -> str:
        """Adds a node, by default in a zone of its own."""
        name = self.add_node(short, gpus=0, **{PLAIN: str(gpus)}) if self.is_control else self.add_node(short, gpus=gpus)
        self.api.patch(f"/api/v1/nodes/{name}", {"metadata": {"labels": {ZONE: zone or short}}})
        return name

    def fill(self, *nodes, gpus=1, **options):
        """Adds full nodes. The pods, such as a0 and a1, rise in priority from the first node to the last."""
        for number, node in enumerate(nodes):
            self.add_zone(node, gpus=gpus)
            for gpu in range(gpus):
                self.occupy(f"{node}{gpu}", on=node, priority=number * gpus + gpu, **options)
        for app in (f"{node}{gpu}" for node in nodes for gpu in range(gpus)):
            self.wait_bound(app)

    def occupy(self, app, wanted=PLAIN, **options):
        """Creates a ReplicaSet whose replacements compete for room, but preempt no pod in turn."""
        self.replicate(app, wanted, preemptionPolicy="Never", **options)

    def add(self, version, kind, name, *, is_namespaced=False, annotations=None, **document):
        metadata = {"name": name, "annotations": annotations} | ({"namespace": self.name} if is_namespaced else {})
        return self.create({"apiVersion": version, "kind": kind, "metadata": metadata, **document})

    def add_class(self, **document):
        document = {"provisioner": self.driver, "volumeBindingMode": "WaitForFirstConsumer", **document}
        self.add("storage.k8s.io/v1", "StorageClass", self.name, **document)

    def add_volume(self, name, *, mode="ReadWriteOnce", **spec):
        spec |= {"accessModes": [mode], "storageClassName": self.name, "capacity": {"storage": "1Gi"}}
        path = self.add(
            "v1", "PersistentVolume", f"{self.name}-{name}", spec=spec | {"csi": {"driver": self.driver, "volumeHandle": name}}
        )
        self.api.patch(f"{path}/status", {"status": {"phase": "Available"}})

    def claim_volume(self, name, *, mode="ReadWriteOnce", is_bound=False, **volume):
        """Creates a PersistentVolumeClaim, and returns the options of a pod that uses it."""
        spec = {"accessModes": [mode], "storageClassName": self.name, "resources": {"requests": {"storage": "1Gi"}}}
        self.add("v1", "PersistentVolumeClaim", name, is_namespaced=True, spec=spec)
        if is_bound:
            self.add_volume(name, mode=mode, **volume)
            self._bind(name, f"{self.name}-{name}")
        return using_volume(name)

    def limit_volumes(self, short, count):
        drivers = [{"name": self.driver, "nodeID": short, "allocatable": {"count": count}}]
        self.add("storage.k8s.io/v1", "CSINode", f"{self.name}-{short}", spec={"drivers": drivers})

    def provision(self):
        """Stands in for the provisioner and the volume controller: binds each claim that the scheduler has decided."""
        for claim in self.api.get(f"{self.path}/persistentvolumeclaims")["items"]:
            name = claim["metadata"]["name"]
            if claim["spec"].get("volumeName"):
                continue
            if "volume.kubernetes.io/selected-node" in fields.annotations(claim):
                self.add_volume(name)
                self._bind(name, f"{self.name}-{name}")
            for volume in self.api.get("/api/v1/persistentvolumes")["items"]:
                if fields.mapping(volume, "spec", "claimRef").get("uid") == claim["metadata"]["uid"]:
                    self._bind(name, volume["metadata"]["name"])

    def add_group(self, name, *, priority, policy=None, preemption="PreemptLowerPriority", **spec):
        """Creates a PodGroup, and returns the options of its pods."""
        spec |= {"schedulingPolicy": policy or {"basic": {}}, "priorityClassName": self.rig.priority_class(priority, preemption)}
        self.add(GROUPS, "PodGroup", name, is_namespaced=True, spec=spec)
        return {"schedulingGroup": {"podGroupName": name}, "priority": priority}

    def path_of(self, app):
        return f"{self.path}/pods/{self.pods(app)[0]['metadata']['name']}"

    def _bind(self, claim, volume):
        change = {"metadata": {"annotations": {"pv.kubernetes.io/bind-completed": "yes"}}, "spec": {"volumeName": volume}}
        self.api.patch(f"{self.path}/persistentvolumeclaims/{claim}", change)


@dataclass(frozen=True)
class Case:
    """A workload, with the nodes of its pods and the victims that preemption must choose. Without nodes, it stays Pending."""

    build: Callable[[RuleSite], list[dict]]
    nodes: str
    victims: str
    needs_groups: bool


CASES: dict[str, Case] = {}


def _case(nodes, victims, *, needs_groups=False):
    def register(build):
        CASES[build.__name__.removeprefix("_")] = Case(build, nodes, victims, needs_groups)

    return register


def using_volume(claim):
    """Returns the options of a pod that uses this PersistentVolumeClaim."""
    return {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]}


def affinity(kind, *apps):
    """Returns the options of a pod with a required `podAffinity` or `podAntiAffinity` for the nodes of these apps."""
    return {"affinity": {kind: {_REQUIRED: [{"topologyKey": HOST, "labelSelector": _selector(apps)}]}}}


def spreading(key, *apps):
    """Returns the options of a pod that must spread evenly with the pods of these apps."""
    rule = {"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": _selector(apps)}
    return {"topologySpreadConstraints": [rule]}


def in_zones(*zones):
    """Returns the fields of a StorageClass that provisions only in these zones."""
    return {"allowedTopologies": [{"matchLabelExpressions": [{"key": ZONE, "values": list(zones)}]}]}


def _selector(apps):
    return {"matchExpressions": [{"key": "app", "operator": "In", "values": list(apps)}]}


def _run(site, app, wanted=None, **options):
    site.occupy(app, wanted, **options)
    site.wait_bound(app)


@_case("a b c", "a0 b0 c0")
def _spreading_over_zones(site):
    site.fill("a", "b", "c", gpus=2)
    site.add_zone("d", gpus=0, zone="a")
    return [spreading(ZONE, "new")] * 3


@_case("a b c", "a0 b0 c0")
def _spreading_over_hosts(site):
    site.fill("a", "b", "c", gpus=2)
    site.add_zone("d", gpus=0)
    return [spreading(HOST, "new")] * 3


@_case("a a", "a0 a1")
def _affinity_to_own_replicas(site):
    site.fill("a", "b", gpus=2)
    return [affinity("podAffinity", "new")] * 2


@_case("b b", "b0 b1")
def _affinity_to_another_pod(site):
    site.fill("a", "b", gpus=2)
    _run(site, "cache", on="b", priority=1000)
    return [affinity("podAffinity", "cache")] * 2


@_case("b", "b0")
def _new_volume_with_allowed_topologies(site):
    site.fill("a", "b")
    site.add_class(**in_zones("b"))
    return [site.claim_volume("data")]


@_case("b", "b0")
def _existing_local_volume(site):
    site.fill("a", "b")
    site.add_class(provisioner="kubernetes.io/no-provisioner")
    term = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["b"]}]}
    site.add_volume("local", nodeAffinity={"required": {"nodeSelectorTerms": [term]}})
    return [site.claim_volume("data")]


@_case("b", "b0")
def _storage_capacity(site):
    site.fill("a", "b")
    site.add_class()
    site.add("storage.k8s.io/v1", "CSIDriver", site.driver, spec={"storageCapacity": True})
    for zone, size in (("a", "1Mi"), ("b", "1Ti")):
        document = {"storageClassName": site.name, "capacity": size, "nodeTopology": {"matchLabels": {ZONE: zone}}}
        site.add("storage.k8s.io/v1", "CSIStorageCapacity", zone, is_namespaced=True, **document)
    return [site.claim_volume("data")]


@_case("b", "b0")
def _other_nodes_at_their_volume_limit(site):
    site.fill("a", "b")
    site.add_zone("d", gpus=0)
    for node in "ad":
        site.limit_volumes(node, 1)
        _run(site, f"disk-{node}", on=node, priority=1000, **site.claim_volume(node, is_bound=True))
    return [site.claim_volume("data", is_bound=True)]


@_case("a", "a0")
def _victim_fills_the_volume_limit(site):
    site.fill("a", **site.claim_volume("old", is_bound=True))
    site.limit_volumes("a", 1)
    return [site.claim_volume("data", is_bound=True)]


@_case("b", "holder")
def _victim_has_the_exclusive_volume(site):
    site.fill("a")
    site.add_zone("b")
    volume = site.claim_volume("data", mode="ReadWriteOncePod", is_bound=True)
    _run(site, "holder", PLAIN, on="b", priority=10, **volume)
    return [volume]


def _with_rival(site, **options):
    """Adds a node on which the rival has one GPU, and a cheaper victim the other."""
    site.add_zone("a", gpus=2)
    _run(site, "cheap", PLAIN, on="a")
    _run(site, "rival", PLAIN, on="a", **{"priority": 10} | options)


@_case("a", "rival")
def _victim_has_the_host_port(site):
    _with_rival(site, container=PORT)
    return [{"container": PORT}]


@_case("a", "rival")
def _anti_affinity_to_the_victim(site):
    _with_rival(site)
    return [affinity("podAntiAffinity", "rival")]


@_case("a", "rival")
def _anti_affinity_of_the_victim(site):
    _with_rival(site, **affinity("podAntiAffinity", "new"))
    return [{}]


@_case("a", "rival")
def _victim_exceeds_the_skew(site):
    _with_rival(site)
    site.add_zone("d", gpus=0)
    return [spreading(HOST, "new", "rival")]


@_case("", "")
def _anti_affinity_to_a_pod_of_equal_priority(site):
    _with_rival(site, priority=100)
    return [affinity("podAntiAffinity", "rival")]


@_case("a", "a0 proxy")
def _pod_without_gpu_has_the_host_port(site):
    site.fill("a")
    _run(site, "proxy", on="a", container=PORT)
    return [{"container": PORT}]


@_case("b", "b0")
def _incomplete_resize(site):
    site.fill("a", "b")
    _run(site, "shrinking", on="a", priority=1000)
    status = {"name": "main", "allocatedResources": {"cpu": "1"}, "resources": {"requests": {"cpu": "15"}}}
    site.api.patch(f"{site.path_of('shrinking')}/status", {"status": {"containerStatuses": [status]}})
    return [{"cpu": 2}]


@_case("b", "b0")
def _declared_feature(site):
    site.fill("a", "b")
    status = {"declaredFeatures": ["RestartAllContainersOnContainerExits"]}
    site.api.patch(f"/api/v1/nodes/{site.name}-b/status", {"status": status})
    rule = {"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}}
    return [{"container": {"restartPolicy": "Never", "restartPolicyRules": [rule]}}]


@_case("b", "b0")
def _comparing_toleration(site):
    site.fill("a", "b")
    for node, value in (("a", "900"), ("b", "950")):
        taint = {"key": "example.com/sla", "value": value, "effect": "NoSchedule"}
        site.api.patch(f"/api/v1/nodes/{site.name}-{node}", {"spec": {"taints": [taint]}})
    return [{"tolerations": [{"key": "example.com/sla", "operator": "Gt", "value": "900"}]}]


@_case("a", "a0")
def _scheduler_of_gke(site):
    site.fill("a")
    return [{"schedulerName": GKE_SCHEDULER}]


@_case("a", "notebook")
def _replica_that_drains_for_minutes(site):
    site.add_zone("a", gpus=2)
    _run(site, "notebook", PLAIN, on="a")
    path = site.submit("draining", PLAIN, grace_s=600)
    site.wait_bound("draining")
    site.api.delete(path)
    site.api.wait_for(path, lambda pod: "deletionTimestamp" in pod["metadata"], timeout_s=TIMEOUT_S)
    return [{}]


@_case("a a", "a0 a1", needs_groups=True)
def _basic_group(site):
    site.fill("a", "b", gpus=2)
    return [site.add_group("job", priority=100)] * 2


@_case("a", "rival", needs_groups=True)
def _basic_group_with_the_victims_host_port(site):
    _with_rival(site, container=PORT)
    return [site.add_group("job", priority=100) | {"container": PORT}]


@_case("b", "costly", needs_groups=True)
def _all_or_nothing_group(site):
    for node in "ab":
        site.add_zone(node)
    group = site.add_group("gang", priority=0, policy={"gang": {"minCount": 1}}, disruptionMode={"all": {}})
    site.replicate("member", PLAIN, on="a", **group)
    site.wait_bound("member")
    _run(site, "costly", PLAIN, on="b", priority=10)
    return [{}]
