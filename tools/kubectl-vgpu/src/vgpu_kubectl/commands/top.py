"""`kubectl vgpu top`: the usage, allocation and pods of each GPU, the fullest first, and the totals of each namespace."""

import argparse
import dataclasses
from collections.abc import Iterator, Sequence

from rich.console import RenderableType

from vgpu_kube.documents import Document
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import summary
from vgpu_kubectl.model.cluster import Cluster
from vgpu_kubectl.model.devices.room import as_document
from vgpu_kubectl.model.source import Budgets, GpuSource
from vgpu_kubectl.model.summary import NamespaceUse
from vgpu_kubectl.output import tables
from vgpu_kubectl.output.arguments.references import NODE, POD
from vgpu_kubectl.output.arguments.selection import namespace_filter, select
from vgpu_kubectl.output.borrowing import borrowing_notes
from vgpu_kubectl.output.overruns import outside_notes, overrun_notes
from vgpu_kubectl.output.terminal.answer import CommandResult

_MAX_GPUS = 64
_MAX_NODES = _MAX_NAMESPACES = 30
_BUDGET_OMITS = "A budget omits the GPUs of a device plugin. Limit those with a ResourceQuota."
_DRAINS_UNKNOWN = markup(
    "An unallocated GPU may be drained: vgpuctl cannot see DeviceTaintRules or a cordon. `kubectl vgpu top` shows the rules."
)


def top(options: argparse.Namespace, source: GpuSource) -> CommandResult:
    """Shows each GPU, or the fullest nodes of a large cluster. A user who may not list ResourceSlices gets the pods instead."""
    whole, namespace, reference = source.read(with_published_use=True), namespace_filter(options), options.gpu
    cluster, budgets = whole, source.budgets_of(whole)
    lists_pods = reference in POD or (bool(cluster.gpus) and all(gpu.is_hidden for gpu in cluster.gpus))
    if reference not in ("", *NODE, *POD):
        cluster, notes = select(source, cluster, reference, namespace)
    elif len(cluster.gpus) > _MAX_GPUS and not (options.all or options.output or lists_pods):
        return _top_nodes(cluster, source, budgets, namespace)
    else:
        nodes = {*(gpu.node for gpu in cluster.gpus), *(node.node for node in cluster.classic)}
        cluster, notes = source.add_use(cluster, sorted(nodes))
    gpus = sorted(cluster.gpus, key=summary.fullness, reverse=True)
    symbols = tables.LEGEND
    if options.is_on_node:
        symbols, notes = tables.NODE_LEGEND, [_DRAINS_UNKNOWN, *notes]
    shown: list[RenderableType] = []
    if gpus and lists_pods:
        shown += [tables.PodTable(gpus, namespace), *overrun_notes(gpus, namespace)]
    elif gpus:
        shown += [tables.GpuTable(gpus, namespace), tables.legend(gpus, symbols)]
        shown += [*borrowing_notes(gpus, namespace), *overrun_notes(gpus, namespace), *outside_notes(gpus)]
        shown += [line for table in tables.dynamic_mig_tables(gpus) for line in ("", table)]
    if cluster.classic:
        shown.append(tables.device_plugin_table(cluster.classic, namespace))
    shown = shown or ["No node has GPUs that are visible to you."]
    uses = [] if options.is_on_node else _sum_namespaces(source, whole, cluster, budgets)
    totals = {
        "budgets": [{**dataclasses.asdict(use), "left": dataclasses.asdict(use.left)} for use in budgets.uses],
        "namespaces": [{**dataclasses.asdict(use), "budget": budgets.state_of(use.namespace)} for use in uses],
    }
    document = {**_describe(cluster), **totals, "notes": [*budgets.errors.values(), *notes]} if options.output else None
    if reference not in ("", *NODE):  # The user has requested particular GPUs or the pods, and a budget limits those.
        budgeted = budgets.namespaces
        uses = [use for use in uses if use.namespace in budgeted]
    of_namespaces = _show_namespaces([use for use in uses if namespace in ("", use.namespace)], budgets, whole)
    return CommandResult(document=document, shown=[*shown, *of_namespaces, *notes])


def _describe(cluster: Cluster) -> Document:
    return {"gpus": list(map(as_document, cluster.gpus)), "classic": list(map(dataclasses.asdict, cluster.classic))}


def _top_nodes(cluster: Cluster, source: GpuSource, budgets: Budgets, namespace: str) -> CommandResult:
    """Shows the GPUs by model, and the most allocated nodes. Usage is queried only on these nodes."""
    nodes = summary.by_node(cluster.gpus)
    fullest = sorted(nodes, key=summary.fullness, reverse=True)[:_MAX_NODES]
    names = [node.name for node in fullest]
    shown_gpus = [gpu for node in fullest for gpu in node.gpus]
    stopped = tuple(plugin for plugin in cluster.classic if plugin.node in names and not plugin.count)
    queried, notes = source.add_use(dataclasses.replace(cluster, gpus=tuple(shown_gpus), classic=stopped), names)
    uses = [use for use in _sum_namespaces(source, cluster, queried, budgets) if namespace in ("", use.namespace)]
    more = markup(
        t"Of {len(uses)} namespaces, these {_MAX_NAMESPACES} have the most unused memory. `kubectl vgpu top --all` shows all."
    )
    return CommandResult(
        document=None,
        shown=[
            tables.model_table(summary.by_model(cluster.gpus)),
            "",
            tables.node_table(sorted(summary.by_node(queried.gpus), key=summary.fullness, reverse=True)),
            tables.legend(cluster.gpus),
            *borrowing_notes(queried.gpus, namespace),
            *overrun_notes(queried.gpus, namespace),
            *outside_notes(queried.gpus),
            markup(
                t"Of {len(nodes)} nodes, these {len(fullest)} are the most allocated. Usage was queried only on them. "
                t"`kubectl vgpu top --all` shows every GPU, and `kubectl vgpu who {names[0]}` the pods of a node."
            ),
            *([tables.device_plugin_table(cluster.classic[:_MAX_NODES], namespace)] if cluster.classic else []),
            *_show_namespaces(uses[:_MAX_NAMESPACES], budgets, cluster),
            *([more] if uses[_MAX_NAMESPACES:] else []),
            *notes,
        ],
    )


def _sum_namespaces(source: GpuSource, whole: Cluster, queried: Cluster, budgets: Budgets) -> list[NamespaceUse]:
    """Returns the totals of the whole cluster. The usage outside the `queried` GPUs is from the claims' status."""
    gpus = {(gpu.node, gpu.number): gpu for gpu in (*whole.gpus, *queried.gpus)}
    cluster = dataclasses.replace(whole, gpus=tuple(gpus.values()))
    return summary.by_namespace(cluster, source.published_use(), source.count_waiting(), budgets.namespaces)


def _show_namespaces(uses: Sequence[NamespaceUse], budgets: Budgets, cluster: Cluster) -> Iterator[RenderableType]:
    names = {use.namespace for use in uses}
    charges = {use.budget.namespace: use for use in budgets.uses if use.budget.namespace in names}
    yield from ("", tables.namespace_table(uses, budgets)) if uses else ()
    yield from (use.note for use in charges.values() if use.note)
    yield from (error for name, error in budgets.errors.items() if name in names)
    if charges and any(node.count or node.pods for node in cluster.classic):
        yield _BUDGET_OMITS
