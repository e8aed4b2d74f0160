"""A cluster for the tests of node hints. The tests act as its scheduler."""

import asyncio
from copy import deepcopy
from dataclasses import replace

from vgpu_kube.cluster.leader import Election
from vgpu_testkit.dra.values import MIG, h100
from vgpu_testkit.kubectl.scheduling import claim_for, published, request, share
from vgpu_testkit.webhook.api_server import patch_status
from vgpu_webhook.admission import Review
from vgpu_webhook.metrics import Metrics
from vgpu_webhook.packing.hints.service import NodeHints

DRIVER = "manager.nvidia.com"
PREFERRED, REQUIRED = "preferredDuringSchedulingIgnoredDuringExecution", "requiredDuringSchedulingIgnoredDuringExecution"
TERM = {"labelSelector": {"matchLabels": {f"{DRIVER}/packing": "binpack"}}, "topologyKey": "kubernetes.io/hostname"}
THIRD, MOST, WHOLE = share(24, 30), share(60, 70), request("gpu-manager")
VOLUME = {"volumes": [{"name": "model", "persistentVolumeClaim": {"claimName": "model"}}]}
ON_A, ON_B, NO_GPU = {"nodeSelector": {"name": "a"}}, {"nodeSelector": {"name": "b"}}, {"resourceClaims": []}
NO_VICTIMS = "0/2 nodes are available. preemption: 0/2 nodes are available: 2 No preemption victims found for incoming pod."


class Site:
    """Nodes, pods and claims on the in-memory API server. Each pod has a claim with its own name."""

    def __init__(self, bench):
        self.bench, self.server, self.metrics = bench, bench.server, Metrics()
        self.replicas = {}

    async def start(self, identity="one"):
        """Returns the task of a new replica."""
        election = Election(self.bench.api, namespace="ours", name="hints", identity=identity)
        self.replicas[identity] = NodeHints(self.bench.api, self.bench.view, election, self.metrics)
        await self.bench.start({identity: self.replicas[identity].serve()})
        return next(task for task in asyncio.all_tasks() if task.get_name() == identity)

    async def add_node(self, name, *, gpus=1, cpus=64, tainted_gpus=0, mig_gpus=0, settings=None, **spec):
        """The node has 512 GiB of memory. `tainted_gpus` are some of `gpus`, and `mig_gpus` are additional ones."""
        devices = [h100(index) for index in range(gpus)]
        devices += [replace(h100(gpus + index), is_mig=True, mig_devices=(MIG,)) for index in range(mig_gpus)]
        for number, document in enumerate(published(name, *devices, tainted=devices[:tainted_gpus], settings=settings)):
            self.server.put("resourceslices", {**document, "metadata": {"name": f"{name}-{number}"}})
        status = {"allocatable": {"cpu": str(cpus), "memory": "512Gi", "pods": "110"}}
        await self.bench.put("nodes", {"metadata": {"name": name, "labels": {"name": name}}, "spec": spec, "status": status})

    def put_pod(self, name, *, cpus=1, memory="1Gi", metadata=None, **spec):
        container = {"name": "main", "resources": {"requests": {"cpu": str(cpus), "memory": memory}}}
        defaults = {"containers": [container], "schedulerName": "default-scheduler"}
        defaults["resourceClaims"] = [{"name": "gpu", "resourceClaimName": name}]
        identity = {"namespace": "default", "name": name, "labels": {f"{DRIVER}/packing": "binpack"}}
        self.server.put("pods", {"metadata": identity | (metadata or {}), "spec": defaults | spec})

    async def queue(self, name, *requests, **fields):
        """A waiting pod with a claim of its name. Returns its hint."""
        self.server.put("resourceclaims", claim_for(*(requests or [THIRD]), name=name))
        self.put_pod(name, **fields)
        return await self.hint(name)

    def create_from_template(self, name, *requests, **fields):
        """Stores a pod with a template, and its claim. Returns the review of the status update that names the claim."""
        self.put_pod(name, resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "share"}], **fields)
        self.server.put("resourceclaims", claim_for(*(requests or [THIRD]), name=name))
        return self.naming_review(name)

    def naming_review(self, name):
        stored, status = self.pod(name), {"resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": name}]}
        updated = patch_status(stored, status, manager="ResourceClaimController")
        return Review(
            uid=name, resource="pods/status", operation="UPDATE", namespace="default", object=updated, old_object=stored
        )

    async def admit(self, review, replica="one"):
        """Returns the pod as the replica's patch leaves it. It is not stored."""
        pod = deepcopy(review.object)
        for operation in (await self.replicas[replica].review(review)).patch:
            _, parent, field = operation["path"].split("/")
            assert operation["op"] == "add"
            pod[parent][field] = operation["value"]
        return pod

    async def early_hint(self, name, *requests, replica="one", **fields):
        """Creates a pod with a template, and names its claim. Returns the hint that this update has."""
        pod = await self.admit(self.create_from_template(name, *requests, **fields), replica)
        await self.bench.put("pods", pod)
        return pod["status"].get("nominatedNodeName", "")

    async def hint(self, name):
        await self.bench.settle()
        return self.pod(name).get("status", {}).get("nominatedNodeName", "")

    def pod(self, name):
        return self.server.get("pods", name, "default")

    async def allocate(self, name, node, *, percent=30, gpu=0):
        consumed = {"cores": str(percent), "memory": f"{percent * 800}Mi", "spread": "0"}
        result = {"driver": DRIVER, "pool": node, "device": f"vgpu-{gpu}", "consumedCapacity": consumed}
        status = {"allocation": {"devices": {"results": [result]}}, "reservedFor": [{"uid": self.pod(name)["metadata"]["uid"]}]}
        await self.bench.put("resourceclaims", {**claim_for(THIRD, name=name), "status": status})

    async def allocate_devices(self, name, *results):
        """Stores a claim with these results of an allocation. No pod has reserved it."""
        status = {"allocation": {"devices": {"results": list(results)}}}
        await self.bench.put("resourceclaims", {**claim_for(THIRD, name=name), "status": status})

    async def bind(self, name, node, **share):
        await self.allocate(name, node, **share)
        pod = self.pod(name)
        await self.bench.put("pods", {**pod, "spec": {**pod["spec"], "nodeName": node}, "status": {}})

    async def run(self, name, node, *, percent=30, gpu=0, **fields):
        self.put_pod(name, nodeName=node, **fields)
        await self.allocate(name, node, percent=percent, gpu=gpu)

    def report(self, name, *, message=None, reason="Unschedulable", **status):
        if message is not None:
            status["conditions"] = [{"type": "PodScheduled", "status": "False", "reason": reason, "message": message}]
        self.server.put("pods", patch_status(self.pod(name), status, manager="kube-scheduler"))

    def results(self):
        value = self.metrics.registry.get_sample_value
        return {result: value("vgpu_webhook_node_hints_total", {"result": result}) for result in ("followed", "missed")}
