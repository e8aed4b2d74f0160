"""Reads what `doctor` needs to check the nodes for Cluster Autoscaler and Karpenter."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.optional_apis import KARPENTER
from vgpu_kube.scheduling.nodes import has_startup_taint
from vgpu_kubectl.commands.doctor.finding import Finding, note
from vgpu_kubectl.commands.doctor.gpu_requests import is_served
from vgpu_kubectl.commands.doctor.nodes import read_node_warnings
from vgpu_kubectl.commands.doctor.policy import autoscaler_checks, node_checks, workload_checks
from vgpu_kubectl.commands.doctor.policy.neighbors import gpu_stacks, karpenter
from vgpu_kubectl.installation.reading import find, items, on_node
from vgpu_kubectl.model.dra_objects import find_taint_rules
from vgpu_kubectl.model.installed.workloads import Installation
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden

_STATUS = "/api/v1/namespaces/kube-system/configmaps/cluster-autoscaler-status"  # the autoscaler's default


def examine_autoscaling(api: Api, installation: Installation, only: str) -> Iterator[Finding]:
    """Reports what an autoscaler gets wrong because of this driver."""
    services = node_checks.services_by_node(installation.pods)
    labelled: list[Document] = []
    tainted: list[Document] = []
    uninitialized: set[str] = set()
    for node in _read_nodes(api, only):
        running = services.get(node["metadata"]["name"], ())
        if "dra-plugin" in running and autoscaler_checks.misleading_label(node):
            labelled.append(node)
        if "dra-plugin" in running and "device-plugin" not in running and autoscaler_checks.is_uninitialized(node):
            uninitialized.add(node["metadata"]["name"])
        if has_startup_taint(node):
            tainted.append(node)
    if labelled:
        status = _read_status(api)
        yield from autoscaler_checks.check_labels(labelled, has_autoscaler=status is not None, status=status or "")
    if tainted:
        yield from autoscaler_checks.check_startup_taints(tainted, installation, _events(api, only), now=api.now())
    yield from () if only else _examine_plain_pods(api)
    if uninitialized:
        yield from autoscaler_checks.check_node_claims(items(api, f"{KARPENTER}/nodeclaims"), uninitialized)


def examine_karpenter(api: Api, installation: Installation, only: str) -> Iterator[Finding]:
    """Reports the nodes that Karpenter launches or keeps without need. For one node, it checks only its drift and its GPUs."""
    if "dra-plugin" not in installation.services or not is_served(api, KARPENTER):
        return
    pools = items(api, f"{KARPENTER}/nodepools")
    if not only:
        yield from _examine_node_pools(api, installation, pools)
    ours = node_checks.nodes_with("dra-plugin", installation.pods)
    drifted = karpenter.find_drifted(items(api, f"{KARPENTER}/nodeclaims"), pools, now=api.now())
    if drifted := {node: name for node, name in drifted.items() if node in ours}:
        yield from karpenter.check_drift(drifted, api.list_all("resourceclaims"))
    yield from _examine_false_room(api, installation, pools, only)


def _examine_node_pools(api: Api, installation: Installation, pools: Sequence[Document]) -> Iterator[Finding]:
    ours = node_checks.nodes_with("dra-plugin", installation.pods)
    by_pool: defaultdict[str, list[str]] = defaultdict(list)
    for node in api.list_all("nodes"):
        if node["metadata"]["name"] in ours and (pool := fields.labels(node).get(karpenter.POOL_LABEL)):
            by_pool[pool].append(node["metadata"]["name"])
    if "device-plugin" not in installation.services:
        our_pools = karpenter.select_our_pools(pools, workload_checks.node_selectors(installation), by_pool)
        yield from karpenter.check_limits(our_pools)
        if our_pools and not gpu_stacks.serves_plain_pods(api.list_all("deviceclasses")):
            yield from karpenter.check_open_to_plain_pods(our_pools)
    if consolidating := karpenter.select_consolidating(pools, by_pool):
        with_counters = karpenter.nodes_with_counters(api.in_full().list_all("resourceslices"))
        has_dra = karpenter.reads_claims(api.list_everywhere("deployments"))
        yield from karpenter.check_consolidation(consolidating, by_pool, with_counters, has_dra=has_dra)
        nodes = {name for pool in consolidating for name in by_pool[pool["metadata"]["name"]]}
        yield from karpenter.check_unmovable_claims(api.in_full().list_all("resourceclaims"), nodes)


def _examine_false_room(api: Api, installation: Installation, pools: Sequence[Document], only: str) -> Iterator[Finding]:
    """Checks all open nodes, because Karpenter also moves pods to nodes that it does not manage."""
    ours = node_checks.nodes_with("dra-plugin", installation.pods)
    pool_by_open_node = {
        node["metadata"]["name"]: fields.labels(node).get(karpenter.POOL_LABEL, "")
        for node in _read_nodes(api, only)
        if node["metadata"]["name"] in ours and not fields.mapping(node, "spec").get("unschedulable")
    }
    our_pools = karpenter.select_our_pools(pools, workload_checks.node_selectors(installation), set(pool_by_open_node.values()))
    if not any(map(karpenter.moves_pods, our_pools)):
        return
    slices = api.in_full().list_all("resourceslices", **on_node(only))
    if gpus := karpenter.find_false_room(slices, find_taint_rules(api) or (), pool_by_open_node):
        has_dra = karpenter.reads_claims(api.list_everywhere("deployments"))
        for finding in karpenter.check_false_room(gpus, has_dra=has_dra):
            yield note(finding.said, finding.advice) if has_dra is None and "deployments" in api.hidden else finding


def _read_nodes(api: Api, only: str) -> Iterable[Document]:
    return [api.get(f"/api/v1/nodes/{only}")] if only else api.list_all("nodes")


def _examine_plain_pods(api: Api) -> Iterator[Finding]:
    if _read_status(api) is not None:
        yield from autoscaler_checks.check_plain_pods(api.list_everywhere("deviceclasses"))


def _read_status(api: Api) -> str | None:
    """Returns the text of Cluster Autoscaler's status, or None if none is found."""
    with suppress(Forbidden):
        if config_map := find(api, _STATUS):
            return str(fields.mapping(config_map, "data").get("status", ""))
    return None


def _events(api: Api, only: str) -> list[Document]:
    with suppress(Forbidden):  # the check of the Events reports the missing permission
        return read_node_warnings(api, only)
    return []
