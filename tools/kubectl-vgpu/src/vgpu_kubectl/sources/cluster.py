"""Reads GPUs from the API server. `vgpu_kubectl.sources.node` does the same on a node."""

import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, UNSCHEDULED_PODS, GpuBudget
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.fields import claim_names
from vgpu_kubectl.advice.budgets import (
    charged_claims,
    explain_invalid,
    parse_budgets,
    read_fixed_charge,
    sum_charges,
    sum_fixed_charges,
)
from vgpu_kubectl.advice.waiting import count_waiting
from vgpu_kubectl.explain.scheduled.memory.overrun_events import OverrunHistory, summarize
from vgpu_kubectl.installation import removed_plugins
from vgpu_kubectl.markup import Command, markup
from vgpu_kubectl.model.cluster import Cluster, build_cluster
from vgpu_kubectl.model.devices.taint_rules import with_taint_rules
from vgpu_kubectl.model.documents import PluginDevices, nodes_in, read_plugin_devices, slices_in
from vgpu_kubectl.model.dra_objects import find_taint_rules
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_kubectl.model.owners import list_workload_pods
from vgpu_kubectl.model.pod_parts import (
    ContainerGpu,
    additions_of,
    implicit_parts,
    is_hotplug_claim,
    parts_of,
    unreported_parts,
    with_additions,
)
from vgpu_kubectl.model.pod_parts import with_use as parts_with_use
from vgpu_kubectl.model.requests import DEFAULT_CLASSES, DeviceClassIndex, read_listed_classes
from vgpu_kubectl.model.services import WITHOUT_CLAIM, read_uses
from vgpu_kubectl.model.source import Budgets, BudgetState, BudgetUse, HolderUsage, PodDescription, Waiting
from vgpu_kubectl.model.use import with_use
from vgpu_kubectl.sources.current_usage import CurrentUsage, claims_only_in, claims_with_usage_in, find_usage
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound
from vgpu_state.usage import NodeUsage

_MAX_NAMED_PODS = 5


class ApiSource:
    """A `GpuSource` that reads the API server, with the user's permissions, and the monitors of the nodes."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._published: CurrentUsage = {}

    def read(self, *, with_published_use: bool = False) -> Cluster:
        slices = self._api.read_everywhere("resourceslices", slices_in)
        claims = self._api.read_everywhere("resourceclaims", claims_with_usage_in if with_published_use else claims_only_in)
        nodes = self._api.read_everywhere("nodes", nodes_in)
        rules = find_taint_rules(self._api)
        self._published = {key: readings for _, usage in claims.result() for key, readings in usage.items()}
        allocations = (allocated for allocated, _ in claims.result())
        return with_taint_rules(build_cluster(slices.result(), allocations, nodes.result(), self._pods()), rules)

    def add_use(self, cluster: Cluster, nodes: Iterable[str]) -> tuple[Cluster, list[str]]:
        uses, notes = read_uses(self._api, nodes, without_claims=cluster.device_plugin_nodes)
        notes = [*removed_plugins.notes(cluster, self._api.hidden), *notes]
        if not _read_from_claims(uses).isdisjoint(row.node for row in cluster.classic if row.pods):
            notes.append(WITHOUT_CLAIM)
        if "resourceclaims" in self._api.hidden and any(gpu.holders for gpu in cluster.gpus):
            notes.append(f"Only namespace {self._api.namespace} is shown. Other namespaces may use the same GPUs.")
        elif self._api.hidden:
            notes.append(
                f"You lack permission to list all {', '.join(sorted(self._api.hidden))}, so some allocations may be missing."
            )
        return with_use(cluster, uses), notes

    def published_use(self) -> HolderUsage:
        return partial(find_usage, self._published, now_s=self._api.now().timestamp())

    def count_waiting(self) -> Mapping[str, Waiting] | None:
        with suppress(Forbidden):
            namespace = self._api.namespace if "resourceclaims" in self._api.hidden else ""  # those that can have a row
            pods = self._api.list_all("pods", namespace=namespace, fieldSelector="spec.nodeName=")
            return count_waiting(self._api, pods)
        return None

    def budgets_of(self, cluster: Cluster) -> Budgets:
        namespaces, others = self._read_namespaces()
        budgets, errors = {budget.namespace: budget for budget in parse_budgets(namespaces)}, explain_invalid(namespaces)
        try:
            uses, state = self._sum_charges(budgets, cluster) if budgets else (), BudgetState.SET
        except Forbidden:
            uses, state = (), BudgetState.FORBIDDEN
        states = {namespace["metadata"]["name"]: BudgetState.NONE for namespace in namespaces}
        states |= dict.fromkeys(budgets, state) | dict.fromkeys(errors, BudgetState.INVALID)
        return Budgets(uses=uses, states=states, others=others, errors=errors)

    def describe(self, pod: str) -> PodDescription:
        """Describes a pod, or one pod of a workload that is named as KIND/NAME."""
        kind, _, name = pod.rpartition("/")
        return self._describe_workload(kind, name) if kind else self._describe_pod(self._api.get_mine("pods", name))

    def _describe_workload(self, kind: str, name: str) -> PodDescription:
        pods, workload = list_workload_pods(self._api, kind, name), f"{kind.lower()}/{name}"
        if not pods:
            command = shlex.join(["kubectl", "vgpu", "why", workload, "-n", self._api.namespace])
            raise NotFound(markup(t"{workload} has no pods; see {Command(command)}"))
        chosen = max(pods, key=_usage_rank)
        description = self._describe_pod(chosen)
        others = [pod["metadata"]["name"] for pod in pods if pod is not chosen]
        if not others:
            return description
        listed = ", ".join(others[:_MAX_NAMED_PODS]) + (", ..." if len(others) > _MAX_NAMED_PODS else "")
        return replace(description, notes=(*description.notes, f"{workload} has {len(pods)} pods. Not shown: {listed}"))

    def _describe_pod(self, document: Document) -> PodDescription:
        claims = self._claims_of(document)
        additions = additions_of(document, self._api.list_mine("resourceclaims") if claims else ())
        parts = with_additions([*parts_of(document, claims), *self._implicit_parts(document)], additions)
        node, full_name = document["spec"].get("nodeName", ""), f"{self._api.namespace}/{document['metadata']['name']}"
        has_plugin_devices = bool(plugin_resources.held(document))
        nodes = [node] if node and (parts or has_plugin_devices) else []
        uses, notes = read_uses(self._api, nodes, namespace=self._api.namespace, without_claims=() if parts else nodes)
        if has_plugin_devices and _read_from_claims(uses):
            notes = [*(notes if parts else ()), WITHOUT_CLAIM]
        for use in uses:
            parts = list(parts_with_use(parts, use, pod=full_name))
        parts += list(unreported_parts(document, parts))
        if any(part.device.startswith("vgpu-") for part in parts):
            notes += self._overrun_notes(document)
        return PodDescription(
            pod=full_name, node=node, parts=tuple(parts), notes=(*notes, *self._extension_notes(claims.values()))
        )

    def _overrun_notes(self, pod: Document) -> list[str]:
        """Returns notes on overruns from the pod's Events. Those need no monitor, and also report other tenants' overruns."""
        selector = f"involvedObject.kind=Pod,involvedObject.name={pod['metadata']['name']}"
        return summarize(OverrunHistory(pod, self._api.list_mine("events", fieldSelector=selector)), self._api.now())

    def _implicit_parts(self, pod: Document) -> Iterator[ContainerGpu]:
        with suppress(NotFound):
            if name := fields.extended_claim_status(pod).get("resourceClaimName"):
                yield from implicit_parts(pod, self._api.get_mine("resourceclaims", name))

    def _extension_notes(self, claims: Iterable[Document]) -> Iterator[str]:
        for claim in claims:
            if target := target_of_claim(claim):
                yield f"It is a companion pod: its claim {claim['metadata']['name']} extends {target}."
            elif is_hotplug_claim(claim):
                yield markup(t"Its claim {claim['metadata']['name']} allows `kubectl vgpu attach`.")
        if "resourceclaims" in self._api.hidden:
            yield "You lack permission to list resourceclaims, so extensions may be missing."

    def _claims_of(self, pod: Document) -> dict[str, Document]:
        """Returns the pod's claims by its entries for them. A generated claim is missing after the pod has terminated."""
        claims = {}
        for entry, name in claim_names(pod).items():
            with suppress(NotFound):
                if name:
                    claims[entry] = self._api.get_mine("resourceclaims", name)
        return claims

    def _sum_charges(self, budgets: Mapping[str, GpuBudget], cluster: Cluster) -> tuple[BudgetUse, ...]:
        lists = {name: self._api.read_each("resourceclaims", read_fixed_charge, namespace=name) for name in budgets}
        split = {name: sum_fixed_charges(claims) for name, claims in lists.items()}
        charges = {name: self._charged(name, claims) for name, (_, claims) in split.items()}
        charged = chain.from_iterable(claims for claims, _ in charges.values())
        uses = sum_charges(budgets.values(), charged, cluster.gpus, self._classes(), self._slices())
        return tuple(
            replace(use, taken=use.taken + split[name][0], note=use.note or charges[name][1])
            for name, use in ((use.budget.namespace, use) for use in uses)
        )

    def _charged(self, namespace: str, claims: Sequence[Document]) -> tuple[Sequence[Document], str]:
        """Returns the claims that count against the budget, and a note if that is not known."""
        pods = partial(self._api.list_all, "pods", namespace=namespace, fieldSelector=UNSCHEDULED_PODS)
        try:
            return charged_claims(claims, pods), ""
        except Forbidden:
            return (
                claims,
                f"The charge for namespace {namespace} is an upper bound, because you lack permission to list its pods.",
            )

    def _read_namespaces(self) -> tuple[list[Document], BudgetState]:
        """Returns the namespaces with a budget, or only the user's own, and the state of the others."""
        if "resourceclaims" not in self._api.hidden:
            with suppress(Forbidden):
                lists = [self._api.list_all("namespaces", labelSelector=label) for label in (MEMORY_LABEL, CORES_LABEL)]
                return list(chain(*lists)), BudgetState.NONE
        with suppress(Forbidden, NotFound):
            return [self._api.get(f"/api/v1/namespaces/{self._api.namespace}")], BudgetState.FORBIDDEN
        return [], BudgetState.FORBIDDEN

    def _classes(self) -> DeviceClassIndex:
        with suppress(Forbidden):
            return read_listed_classes(self._api.list_all("deviceclasses"))
        return DEFAULT_CLASSES

    def _slices(self) -> Iterator[Document]:
        """Yields the ResourceSlices. Most budgets need none, so they are listed only on first use."""
        yield from self._api.list_everywhere("resourceslices")

    def _pods(self) -> Iterator[Sequence[PluginDevices]]:
        """Yields each pod's devices. Most clusters need none for this, so they are listed only on first use."""
        yield from self._api.read_each("pods", read_plugin_devices)


def _usage_rank(pod: Document) -> tuple[bool, bool, str]:
    """Ranks running pods first, because only they have usage. Then it prefers those that are not terminating, then the newest."""
    metadata = pod["metadata"]
    return fields.phase(pod) == "Running", "deletionTimestamp" not in metadata, metadata.get("creationTimestamp", "")


def _read_from_claims(uses: Iterable[NodeUsage]) -> set[str]:
    """Returns the nodes whose usage is from the claims' status."""
    return {
        use.node
        for use in uses
        for container in (*use.containers, *use.exited)
        if container.parts and container.parts[0].age_s is not None
    }
