"""The Kubernetes objects of the benchmark: nodes with dra-plugin's ResourceSlices, pods and their claim templates. Pure."""

import json
import uuid
from collections.abc import Iterator, Sequence

from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import devices, pool
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.slice_documents import CreateSlice
from vgpu_placement.trace import GPUS_PER_NODE, Pod, Size
from vgpu_simulator.cluster.api import Object
from vgpu_state.claims import DeviceKind
from vgpu_state.ids import NodeName
from vgpu_testkit.dra.values import INVENTORY

_FEATURES = Features(has_counters=True, has_taints=True, has_informing_taints=True)
DEFAULT_OFFER = devices.plan_devices(INVENTORY, settings=PublishSettings(), features=_FEATURES, taints={}, used=())
SHARES_ONLY = devices.plan_devices(
    INVENTORY, settings=PublishSettings(kind=DeviceKind.VGPU), features=_FEATURES, taints={}, used=()
)

_GPU_MIB = INVENTORY.gpus[0].allocatable_bytes >> 20
_ONE_GPU = {"nvidia.com/gpu": "1"}


def node_name(number: int) -> str:
    return f"node-{number:05}"


def node(name: str, size: Size) -> Object:
    """A Ready node with the labels that kubelet sets, and without a zone."""
    labels = {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64"}
    resources = {**_resources(size), "pods": "110"}
    status = {"capacity": resources, "allocatable": resources, "conditions": [{"type": "Ready", "status": "True"}]}
    return {"metadata": {"name": name, "labels": labels}, "status": status}


def slices(created_node: Object, offer: devices.PublishedDevices) -> list[Object]:
    """The ResourceSlices that dra-plugin publishes on this node."""
    owner = pool.PoolOwner(node=NodeName(created_node["metadata"]["name"]), node_uid=created_node["metadata"]["uid"])
    plan = pool.plan_pool(pool.contents(offer.gpus, offer.counter_sets), stored=(), owner=owner)
    return [dict(one.document) for one in plan.writes if isinstance(one, CreateSlice)]


def claim_template(gpu_percent: int) -> Object:
    """Whole GPUs, or a share with the same percentage of compute and memory."""
    if gpu_percent >= 100:
        request: Object = {"deviceClassName": "gpu-manager", "count": gpu_percent // 100}
    else:
        amounts = {"cores": str(gpu_percent), "memory": f"{_GPU_MIB * gpu_percent // 100}Mi"}
        request = {"deviceClassName": "vgpu-manager", "capacity": {"requests": amounts}}
    claim = {"devices": {"requests": [{"name": "gpu", "exactly": request}]}}
    return {"metadata": {"name": _template_name(gpu_percent)}, "spec": {"spec": claim}}


def pod_spec(pod: Pod) -> Object:
    resources = {"requests": _resources(pod.size), "claims": [{"name": "gpu"}]}
    return {
        "containers": [{"name": "main", "image": "never-pulled", "resources": resources}],
        "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": _template_name(pod.gpu_percent)}],
    }


def deployment(pod: Pod, *, replicas: int) -> Object:
    labels = {"app": "replicas"}
    template = {"metadata": {"labels": labels}, "spec": pod_spec(pod)}
    return {
        "metadata": {"name": "replicas"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template},
    }


def device_plugin_pod_spec(size: Size) -> Object:
    """A pod with one GPU of a device plugin."""
    resources = {"requests": {**_resources(size), **_ONE_GPU}, "limits": _ONE_GPU}
    return {"containers": [{"name": "main", "image": "never-pulled", "resources": resources}]}


def full_device_plugin_node(size: Size, pod_size: Size) -> list[Object]:
    """Node 0 of a cluster without the driver, and a pod for each of its GPUs, as the API server stores them."""
    name = node_name(0)
    full = {"kind": "Node", **node(name, size)}
    full["status"]["allocatable"]["nvidia.com/gpu"] = str(GPUS_PER_NODE)
    spec = {**device_plugin_pod_spec(pod_size), "nodeName": name}
    pods = [
        {"kind": "Pod", "metadata": {"namespace": "default", "name": f"{name}-{number}"}, "spec": spec}
        for number in range(GPUS_PER_NODE)
    ]
    return [{**kept, "apiVersion": "v1", "metadata": {**kept["metadata"], "uid": str(uuid.uuid4())}} for kept in (full, *pods)]


def copies(objects: Sequence[Object], *, nodes: int) -> Iterator[Object]:
    """The objects of node 0 for each of that many nodes, with their own names and UIDs. Each name must contain the node's."""
    text = json.dumps([{**one, "metadata": {**one["metadata"], "resourceVersion": ""}} for one in objects])
    for number in range(nodes):
        copy = text.replace(node_name(0), node_name(number))
        for one in objects:
            copy = copy.replace(one["metadata"]["uid"], str(uuid.uuid5(uuid.UUID(one["metadata"]["uid"]), str(number))))
        yield from json.loads(copy)


def _template_name(gpu_percent: int) -> str:
    return f"gpu-{gpu_percent}"


def _resources(size: Size) -> Object:
    return {"cpu": f"{size.cpu_milli}m", "memory": f"{size.memory_mib}Mi"}
