"""Reads what containers have borrowed, so that the self-test's share can avoid it."""

from collections.abc import Collection
from functools import partial

from vgpu_kubectl.commands.selftest import offers
from vgpu_kubectl.commands.selftest.monitor import REQUEST_TIMEOUT_S
from vgpu_kubectl.commands.selftest.policy import loans
from vgpu_kubectl.installation.reading import on_node
from vgpu_kubectl.model import services
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.transport.api import Api
from vgpu_state.usage import NodeUsage


def choose_gpus(api: Api, node: str, limit_bytes: int) -> loans.GpuPlan:
    """Returns the GPUs of the node, or of any if it is empty, on which a share takes no borrowed memory."""
    if not (lenders := offers.read_lending_nodes(api, node)):
        return loans.GpuPlan()
    slices = list(api.list_everywhere("resourceslices", **on_node(node)))
    most_lent = loans.max_loans(api.list_everywhere("resourceclaims"))
    if api.hidden & {"resourceslices", "resourceclaims"}:
        return loans.plan_without_lists(_read_uses(api, lenders), limit_bytes=limit_bytes)
    uses = _read_uses(api, lenders & {name for name, _ in most_lent})
    # A second list needs less memory than keeping the first.
    return loans.plan_gpus(slices, api.list_everywhere("resourceclaims"), most_lent, uses, limit_bytes=limit_bytes)


def _read_uses(api: Api, nodes: Collection[str]) -> dict[str, NodeUsage | str]:
    read = partial(services.read_use, api, timeout_s=REQUEST_TIMEOUT_S, namespace=find_installation(api))
    answers = api.run_concurrently(read, nodes, within_s=2 * REQUEST_TIMEOUT_S)
    uses = {node: answer if isinstance(answer, NodeUsage) else answer.describe() for node, answer in answers.items()}
    return {node: uses.get(node, f"the monitor of {node} is slow; retry, or name a node") for node in sorted(nodes)}
