"""`kubectl vgpu who`: the pods that have a part of a GPU, or of the GPUs of a node."""

from __future__ import annotations

import argparse
import dataclasses

from rich.console import RenderableType

from vgpu_kubectl import tables
from vgpu_kubectl.cluster import Cluster, Gpu
from vgpu_kubectl.commands.answer import Answer
from vgpu_kubectl.commands.source import Source
from vgpu_kubectl.errors import NotFound

_MOST_NAMED = 10


def who(options: argparse.Namespace, source: Source) -> Answer:
    """The pods, with what they may use and what they use.

    Raises:
        NotFound: there is no such GPU or node.
    """
    named: str = options.gpu
    everything = source.read()
    nodes = {gpu.node for gpu in everything.gpus if _is_meant(gpu, named)}
    nodes |= {node.node for node in everything.classic if node.node == named.partition("/")[0]}
    found, notes = source.add_use(_only(everything, nodes), nodes)
    gpus = [gpu for gpu in found.gpus if _is_meant(gpu, named)]
    classic = [node for node in found.classic if node.node == named]
    if not gpus and not classic:
        known = sorted({gpu.node for gpu in everything.gpus} | {node.node for node in everything.classic})
        raise NotFound(f"no GPU or node {named} is visible to you; nodes with GPUs: {', '.join(known[:_MOST_NAMED]) or 'none'}")
    shown: list[RenderableType] = []
    if any(gpu.holders for gpu in gpus):
        shown.append(tables.holder_table(gpus))
    elif gpus:
        shown.append(f"Nothing is allocated on {named}.")
    if classic:
        shown.append(tables.classic_table(classic))
    document = {"gpus": [dataclasses.asdict(gpu) for gpu in gpus], "classic": [dataclasses.asdict(node) for node in classic]}
    return Answer(document={**document, "notes": notes}, shown=[*shown, *notes])


def _only(cluster: Cluster, nodes: set[str]) -> Cluster:
    return Cluster(
        gpus=tuple(gpu for gpu in cluster.gpus if gpu.node in nodes),
        classic=tuple(node for node in cluster.classic if node.node in nodes),
    )


def _is_meant(gpu: Gpu, text: str) -> bool:
    return text in (gpu.node, f"{gpu.node}/{gpu.number}") or (len(text) > 4 and gpu.uuid.lower().startswith(text.lower()))
