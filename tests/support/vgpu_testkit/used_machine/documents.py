"""The used machine as the API server and the monitor show it. The slices are dra-plugin's, and the webhook converts the pods."""

import uuid
from collections import defaultdict
from collections.abc import Iterator
from copy import deepcopy
from datetime import date

from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_dra.slices.policy.host_memory import HeldBack
from vgpu_gpus.inventory import Gpu
from vgpu_kube.pods.short_form import DEFAULT_CORES_PERCENT
from vgpu_state.claims import DeviceKind
from vgpu_state.units import MIB
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage, encode_usage
from vgpu_testkit.kubectl.documents import CLASSES, Object, our_pod
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.used_machine.scene import NODE, UsedMachine, Workload
from vgpu_testkit.webhook.bare import conversion_context
from vgpu_testkit.webhook.legacy import patched
from vgpu_webhook.conversion.policy.pod_changes import plan_changes
from vgpu_webhook.conversion.policy.short_form import SETTINGS

_MILLICORES, _MEMORY_MIB = 4000, 15_872
_TEMPLATE_HASH = "7c9d8f6b54"
_STARTED = "2026-01-01T00:00:00Z"
_EMPTY = ("events", "daemonsets", "statefulsets", "configmaps", "resourcequotas", "devicetaintrules")
_OF_WORKLOADS = ("deployments", "replicasets", "resourceclaims", "resourceclaimtemplates")
_OF_VOLUMES = ("persistentvolumes", "persistentvolumeclaims")


def show(terminal: Terminal, machine: UsedMachine) -> None:
    """Replaces the terminal's cluster with the machine."""
    terminal.objects = objects_of(machine)
    terminal.answers[proxied("monitor", 9405, "usage")] = encode_usage(usage_of(machine)).decode()


def pod_name(workload: Workload, replica: int = 0) -> str:
    return f"{workload.name}-{_TEMPLATE_HASH}-x7k{replica:02}"


def objects_of(machine: UsedMachine) -> dict[str, list[Object]]:
    """Returns the documents by resource. All pods run. Of ours there is only the monitor."""
    objects: dict[str, list[Object]] = defaultdict(list, {name: [] for name in (*_EMPTY, *_OF_WORKLOADS, *_OF_VOLUMES)})
    for workload in machine.workloads:
        for document in _workload_documents(workload, machine.gpus[workload.gpu_index]):
            if document not in (found := objects[f"{document['kind'].lower()}s"]):  # equal shares have one template
                found.append(document)
    objects["pods"] += [_database(machine), our_pod("monitor", node=NODE, port=9405)]
    return {**objects, "nodes": [_node()], "resourceslices": slices_of(machine), "deviceclasses": deepcopy(list(CLASSES))}


def slices_of(machine: UsedMachine) -> list[Object]:
    """Returns the ResourceSlices of an installation with `sharesOnly`."""
    settings = PublishSettings(kind=DeviceKind.VGPU, ratios=Ratios(memory_percent=machine.memory_percent))
    held = {machine.gpus[0]: HeldBack(held_bytes=machine.held_back_mib * MIB, allocated_bytes=0)} if machine.held_back_mib else {}
    return published(NODE, *machine.gpus, settings=settings, held=held)


def usage_of(machine: UsedMachine) -> NodeUsage:
    """Returns the monitor's report after a day of constant usage."""
    containers = tuple(
        _container_usage(workload, pod_name(workload, replica), machine.gpus[workload.gpu_index])
        for workload in machine.workloads
        for replica in range(workload.replicas)
    )
    return NodeUsage(node=NODE, gpus=tuple(_gpu_usage(machine, gpu) for gpu in machine.gpus), containers=containers)


def _workload_documents(workload: Workload, gpu: Gpu) -> Iterator[Object]:
    yield from (volume | {"status": {"phase": "Bound"}} for volume in workload.volumes())
    status = dict.fromkeys(("replicas", "readyReplicas", "availableReplicas"), workload.replicas)
    deployment = workload.deployment() | {"metadata": _metadata(workload.name), "status": status}
    replica_set = deepcopy(deployment) | {"kind": "ReplicaSet"}
    replica_set["metadata"] = _metadata(f"{workload.name}-{_TEMPLATE_HASH}", deployment)
    del replica_set["spec"]["strategy"]
    if workload.strategy == "RollingUpdate":
        deployment["spec"]["strategy"]["rollingUpdate"] = {"maxSurge": "25%", "maxUnavailable": "25%"}
    yield from (deployment, replica_set)
    for replica in range(workload.replicas):
        pod, template = _converted_pod(pod_name(workload, replica), replica_set, gpu)
        yield from (pod, template, _allocated_claim(pod, template, gpu))


def _converted_pod(name: str, replica_set: Object, gpu: Gpu) -> tuple[Object, Object]:
    """Returns a running pod and its ResourceClaimTemplate."""
    written = {"apiVersion": "v1", "kind": "Pod", **deepcopy(replica_set["spec"]["template"])}
    written["metadata"] |= _metadata(name, replica_set)
    written["metadata"]["labels"]["pod-template-hash"] = _TEMPLATE_HASH
    context = conversion_context(day=date(2026, 1, 1), gpu_memories=[gpu.allocatable_bytes], unit_mib=1, settings=SETTINGS)
    changes = plan_changes(written, "default", context)
    assert changes is not None
    pod = patched(written, changes.patch)
    pod["spec"]["nodeName"] = NODE
    pod["status"] = _running() | {"resourceClaimStatuses": [{"name": "main", "resourceClaimName": _claim_name(name)}]}
    return pod, dict(changes.templates[0])


def _allocated_claim(pod: Object, template: Object, gpu: Gpu) -> Object:
    claim, name = deepcopy(template["spec"]), pod["metadata"]["name"]
    metadata = claim.get("metadata", {}) | _metadata(_claim_name(name), pod)
    metadata.setdefault("annotations", {})["resource.kubernetes.io/pod-claim-name"] = "main"
    metadata["finalizers"] = ["resource.kubernetes.io/delete-protection"]
    (request,) = claim["spec"]["devices"]["requests"]
    result = {"driver": "manager.nvidia.com", "pool": NODE, "device": gpu.vgpu_device, "request": request["name"]}
    result |= {"shareID": metadata["uid"], "consumedCapacity": dict(request["exactly"]["capacity"]["requests"])}
    on_node = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [NODE]}]}
    status = {
        "allocation": {"devices": {"results": [result]}, "nodeSelector": {"nodeSelectorTerms": [on_node]}},
        "reservedFor": [{"resource": "pods", "name": name, "uid": _uid(name)}],
    }
    return {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", **claim, "metadata": metadata, "status": status}


def _database(machine: UsedMachine) -> Object:
    """Returns the pod without a GPU that fills the node."""
    pods = sum(workload.replicas for workload in machine.workloads)
    requests = {
        "cpu": f"{_MILLICORES - 50 * pods - machine.unrequested_millicores}m",
        "memory": f"{_MEMORY_MIB - 64 * pods - machine.unrequested_mib}Mi",
    }
    spec = {"nodeName": NODE, "containers": [{"name": "main", "resources": {"requests": requests}}]}
    return {"metadata": _metadata("database"), "spec": spec, "status": _running()}


def _node() -> Object:
    labels = {"kubernetes.io/hostname": NODE, "kubernetes.io/os": "linux", "manager.nvidia.com/vgpu": "true"}
    allocatable = {"cpu": f"{_MILLICORES}m", "memory": f"{_MEMORY_MIB}Mi", "pods": "110"}
    status = {"allocatable": allocatable, "conditions": [{"type": "Ready", "status": "True"}]}
    return {"metadata": {"name": NODE, "labels": labels}, "spec": {}, "status": status}


def _container_usage(workload: Workload, pod: str, gpu: Gpu) -> ContainerUsage:
    at_limit_s = 86_400 if workload.used_mib >= 0.95 * workload.share_mib else 0
    part = DeviceUsage(
        gpu_uuid=gpu.uuid,
        device=gpu.vgpu_device,
        claim=_claim_name(pod),
        memory_limit_bytes=workload.share_mib * MIB,
        memory_used_bytes=workload.used_mib * MIB,
        memory_peak_bytes=workload.used_mib * MIB,
        compute_used_percent=8,
        compute_peak_percent=8,
        processes=1,
        observed_s=86_400,
        idle_s=0,
        at_limit_s=at_limit_s,
        at_memory_limit_s=at_limit_s,
    )
    return ContainerUsage(namespace="default", pod=pod, pod_uid=_uid(pod), container="main", parts=(part,))


def _gpu_usage(machine: UsedMachine, gpu: Gpu) -> PhysicalGpuUsage:
    shares = [workload for workload in machine.workloads if workload.gpu_index == gpu.index for _ in range(workload.replicas)]
    desktop_mib = machine.desktop_mib if gpu.index == 0 else 0
    return PhysicalGpuUsage(
        index=gpu.index,
        number=gpu.minor,
        uuid=gpu.uuid,
        model=gpu.name,
        memory_bytes=gpu.memory_bytes,
        memory_given_bytes=sum(share.share_mib for share in shares) * MIB,
        memory_used_bytes=(desktop_mib + sum(share.used_mib for share in shares)) * MIB,
        compute_given_percent=DEFAULT_CORES_PERCENT * len(shares),
        compute_used_percent=8 * len(shares),
    )


def _metadata(name: str, *owners: Object) -> Object:
    references = [
        {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": True}
        | {key: owner["metadata"][key] for key in ("name", "uid")}
        for owner in owners
    ]
    return {"namespace": "default", "name": name, "uid": _uid(name), "creationTimestamp": _STARTED, "ownerReferences": references}


def _running() -> Object:
    container = {"name": "main", "ready": True, "restartCount": 0, "state": {"running": {"startedAt": _STARTED}}}
    ready = {"type": "Ready", "status": "True", "lastTransitionTime": _STARTED}
    return {"phase": "Running", "conditions": [ready], "containerStatuses": [container]}


def _claim_name(pod: str) -> str:
    return f"{pod}-main-q4w9z"


def _uid(name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, name))
