"""Selects the GPUs that an argument of `top` or `who` refers to."""

import argparse
from collections.abc import Callable, Iterable

from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.cluster import Cluster, DevicePluginNode, Gpu
from vgpu_kubectl.model.source import GpuSource
from vgpu_kubectl.output.arguments.references import NODE, POD, without_kind
from vgpu_kubectl.transport.errors import NotFound

_MAX_NAMED = 10


def namespace_filter(options: argparse.Namespace) -> str:
    """Returns the namespace whose pods the tables name, or "" for all.

    GPUs are not namespaced, so the context's does not apply.
    """
    return "" if options.all_namespaces else options.namespace or ""


def select(source: GpuSource, everything: Cluster, reference: str, namespace: str) -> tuple[Cluster, list[str]]:
    """Returns the GPUs of a node, NODE/NUMBER, UUID prefix or pod/NAME, with their usage and notes on what is unknown.

    Raises:
        NotFound: nothing matches.
    """
    nodes = _nodes(everything)
    is_literal = reference.partition("/")[0] in nodes and reference.partition("/")[2].isdecimal()  # a node may be called "node"
    if not is_literal and (pod := without_kind(reference, POD)) != reference:
        return _of_pod(source, everything, pod, namespace)
    name = reference if is_literal else without_kind(reference, NODE)
    queried = _nodes(_filter(everything, lambda gpu: _matches(gpu, name), lambda row: row.node == name.partition("/")[0]))
    if not queried and name.lower().startswith("gpu-"):  # only the monitors know the UUIDs of a device plugin's GPUs
        queried = {row.node for row in everything.classic}
    used, notes = _with_use(source, everything, queried)
    selected = _filter(used, lambda gpu: _matches(gpu, name), lambda row: row.node == name)
    if not _nodes(selected):
        known = ", ".join(sorted(nodes)[:_MAX_NAMED]) or "none"
        raise NotFound(join(". ", [markup(t"no GPU or node {name} is visible to you; nodes with GPUs: {known}"), *notes[:1]]))
    return selected, notes


def _of_pod(source: GpuSource, everything: Cluster, pod: str, namespace: str) -> tuple[Cluster, list[str]]:
    def has_pod(names: Iterable[str]) -> bool:
        return any(pod in (name, name.partition("/")[2]) and namespace in ("", name.partition("/")[0]) for name in names)

    def held(cluster: Cluster) -> Cluster:
        return _filter(cluster, lambda gpu: any(has_pod(holder.names) for holder in gpu.holders), lambda row: has_pod(row.pods))

    nodes = _nodes(held(everything))
    if not nodes:
        raise NotFound(f"no pod {pod} with a GPU is visible to you{f' in namespace {namespace}' if namespace else ''}")
    used, notes = _with_use(source, everything, nodes)
    return held(used), notes


def _with_use(source: GpuSource, cluster: Cluster, nodes: set[str]) -> tuple[Cluster, list[str]]:
    return source.add_use(_filter(cluster, lambda gpu: gpu.node in nodes, lambda row: row.node in nodes), sorted(nodes))


def _filter(cluster: Cluster, keeps_gpu: Callable[[Gpu], bool], keeps_row: Callable[[DevicePluginNode], bool]) -> Cluster:
    return Cluster(gpus=tuple(filter(keeps_gpu, cluster.gpus)), classic=tuple(filter(keeps_row, cluster.classic)))


def _nodes(cluster: Cluster) -> set[str]:
    return {gpu.node for gpu in cluster.gpus} | {row.node for row in cluster.classic}


def _matches(gpu: Gpu, text: str) -> bool:
    return text in (gpu.node, f"{gpu.node}/{gpu.number}") or (len(text) > 4 and gpu.uuid.lower().startswith(text.lower()))
