"""Shows a `Model` to `kubectl vgpu`, and returns what `why` and `recommend` print about it."""

from __future__ import annotations

import json
import re
import time
from argparse import Namespace
from collections.abc import Iterator
from dataclasses import replace

from vgpu_kube.extension import config_entry
from vgpu_kubectl.commands.why import why
from vgpu_kubectl.features.recommend.command import recommend
from vgpu_state.objects.claim_usage import ClaimReading, encode_data
from vgpu_state.units import MIB
from vgpu_state.usage import ContainerUsage, NodeUsage, encode_usage
from vgpu_testkit.advice.model import QUOTA_KEY, Model, Pod, Service
from vgpu_testkit.kubectl.documents import Object, claim, our_pod
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.used_machine import documents
from vgpu_testkit.used_machine.scene import NODE, UsedMachine, Workload

_COMMAND = re.compile(r"kubectl (?!vgpu (?:doctor|why|recommend))[^`\n]+")
_OF_THE_CLUSTER = ("nodes", "resourceslices", "deviceclasses", "devicetaintrules", "persistentvolumes")


def ask(terminal: Terminal, model: Model, pod: Pod | None = None) -> str:
    """Returns the text of `why` for the pod, or that of `recommend` without its table."""
    _show(terminal, model)
    with opened_api(terminal) as api:
        result = (
            why(Namespace(pod=pod.name), api) if pod else recommend(Namespace(all_namespaces=False, min_observation=3600), api)
        )
    return "\n".join(map(str, result.shown))


def commands_in(text: str) -> Iterator[tuple[str, str]]:
    """Yields each command that changes something, with the text between it and the previous one."""
    return zip(_COMMAND.findall(text), _COMMAND.split(text), strict=False)


def manifests_of(service: Service) -> list[Object]:
    """Returns the service's volumes, and last its Deployment."""
    workload = _workload(service, service.mib)
    deployment = workload.deployment()
    deployment["spec"] |= {"strategy": service.strategy, "replicas": service.replicas}
    return [*(_on(service.volume_node, volume) for volume in workload.volumes()), deployment]


def node_of(model: Model, name: str) -> Object:
    amounts = {"cpu": f"{model.millicores[name]}m", "memory": "16Gi", "pods": "110"}
    return {
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
        "status": {"allocatable": amounts, "capacity": amounts},
    }


def quotas_of(model: Model) -> list[Object]:
    spec = {"hard": {QUOTA_KEY: f"{model.quota_mib}Mi"}}
    return [{"metadata": {"namespace": "default", "name": "gpus"}, "spec": spec}] if model.quota_mib else []


def budget_of(model: Model) -> Object:
    return {"manager.nvidia.com/gpu-memory-budget": f"{model.budget_mib}Mi"} if model.budget_mib else {}


def _show(terminal: Terminal, model: Model) -> None:
    objects = documents.objects_of(UsedMachine(workloads=())) | {
        "pods": [],
        "nodes": [node_of(model, name) for name in model.millicores],
        "resourceslices": [part for name in model.millicores for part in model.slices(name)],
        "resourcequotas": quotas_of(model),
        "namespaces": [{"metadata": {"name": "default", "labels": budget_of(model)}}],
    }
    for service in model.services:
        for document in _documents(service):
            objects[f"{document['kind'].lower()}s"].append(document)
        for pod in service.pods:
            terminal.answers[f"/api/v1/namespaces/default/pods/{pod.name}/log"] = {"status": 200, "text": _log(service, pod)}
    for node in model.millicores:
        monitor = our_pod("monitor", node=node, port=9405)
        monitor["metadata"]["name"] = node
        objects["pods"] += [monitor, our_pod("dra-plugin", node=node, port=9401)]
        terminal.answers[proxied(node, 9405, "usage")] = encode_usage(_node_usage(model, node)).decode()
    terminal.objects = {kind: found for kind, found in objects.items() if not (model.is_tenant and kind in _OF_THE_CLUSTER)}
    terminal.hidden = [kind for kind in objects if model.is_tenant and kind != "namespaces"]


def _documents(service: Service) -> Iterator[Object]:
    *volumes, deployment = manifests_of(service)
    deployment["metadata"] = documents._metadata(service.name)
    metadata = documents._metadata(f"{service.name}-{documents._TEMPLATE_HASH}", deployment)
    replica_set = deployment | {"kind": "ReplicaSet", "metadata": metadata}
    yield from (*volumes, deployment, replica_set)
    for pod in service.pods:
        running, template = documents._converted_pod(pod.name, replica_set, pod.card.gpu)
        allocated = documents._allocated_claim(running, template, pod.card.gpu)
        allocated["status"]["devices"] = [_status(service, pod)]
        yield from (_on(pod.card.node, document) for document in (running, allocated, *_extensions(pod, running)))


def _node_usage(model: Model, node: str) -> NodeUsage:
    cards = [card for card in model.cards if card.node == node]
    pods = [(service, pod) for service in model.services for pod in service.pods if pod.card in cards]
    workloads = tuple(replace(_workload(service, pod.mib), gpu_index=pod.card.gpu.index) for service, pod in pods)
    machine = UsedMachine(gpus=tuple(card.gpu for card in cards), workloads=workloads, desktop_mib=cards[0].desktop_mib)
    return replace(documents.usage_of(machine), node=node, containers=tuple(_usage(service, pod) for service, pod in pods))


def _usage(service: Service, pod: Pod) -> ContainerUsage:
    return documents._container_usage(_workload(service, pod.mib), pod.name, pod.card.gpu)


def _status(service: Service, pod: Pod) -> Object:
    """Returns the entry that dra-plugin writes to the claim's status."""
    usage = _usage(service, pod)
    part = replace(usage.parts[0], gpu_memory_bytes=pod.card.gpu.memory_bytes)
    reading = ClaimReading(pod=pod.name, pod_uid=usage.pod_uid, container="main", part=part, capacity_bytes=pod.card.mib * MIB)
    return {
        "driver": "manager.nvidia.com",
        "pool": NODE,
        "device": part.device,
        "data": json.loads(encode_data([reading], time_s=time.time())),
    }


def _extensions(pod: Pod, target: Object) -> Iterator[Object]:
    for number, mib in enumerate(pod.extensions_mib):
        name = f"{pod.name}-vgpu-{number}"
        extension = claim(name, name, node=NODE, device=pod.card.gpu.vgpu_device, cores=1)
        extension["status"]["allocation"]["devices"]["results"][0]["consumedCapacity"]["memory"] = f"{mib}Mi"
        config = config_entry(pod=pod.name, pod_uid=target["metadata"]["uid"], container="main")
        yield extension | {"kind": "ResourceClaim", "spec": {"devices": {"config": [config]}}}
        spec = {"nodeName": NODE, "containers": [], "resourceClaims": [{"name": "extension", "resourceClaimName": name}]}
        yield {"kind": "Pod", "metadata": documents._metadata(name, target), "spec": spec, "status": {"phase": "Running"}}


def _log(service: Service, pod: Pod) -> str:
    if service.need_mib <= pod.mib or not service.logs_errors:
        return "ready"
    return (
        f"torch.OutOfMemoryError: CUDA out of memory. Tried to allocate {service.need_mib - pod.mib + 8}.00 MiB. "
        f"GPU 0 has a total capacity of {pod.mib}.00 MiB of which 8.00 MiB is free."
    )


def _workload(service: Service, mib: int) -> Workload:
    return Workload(
        name=service.name, share_mib=mib, used_mib=min(service.need_mib, mib - 8), has_volume=bool(service.volume_node)
    )


def _on(node: str, document: Object) -> Object:
    return dict(json.loads(json.dumps(document).replace(NODE, node)))
