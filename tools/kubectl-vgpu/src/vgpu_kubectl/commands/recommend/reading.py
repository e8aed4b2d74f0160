"""Reads what running containers hold of GPUs, with their usage, grouped by the workload whose manifest sizes them."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kube.pods.short_form import MEMORY, PERCENT, written_limits
from vgpu_kubectl.advice.changes import Controller
from vgpu_kubectl.advice.controllers import find_controllers
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.replicas import TemplateKey, template_of
from vgpu_kubectl.commands.recommend.allocations import Kind, ObservedAllocation, PodAllocations, find_pod_allocations, observe
from vgpu_kubectl.commands.recommend.plan import Workload
from vgpu_kubectl.explain.reading import converts_short_form
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.documents import PublishedGpu, slices_in
from vgpu_kubectl.model.services import OUTSIDE, WITHOUT_CLAIM, note_gaps, read_reports
from vgpu_kubectl.transport.api import Api
from vgpu_state.usage import NodeUsage

_NO_SHARES = "Whole GPUs get no size where no node publishes a share that is large enough."
_NO_SHORT_FORM = (
    "Whole GPUs get no size, because the short form needs the webhook; add components/webhook (Helm: components.webhook=true)."
)
_HOW_TO_MEASURE = markup("To size the pods outside the pool, see docs/use/right-size.md#pods-outside-the-pool.")
_UNCHECKED = "You lack permission to check that this cluster serves the short form. Try it with one pod first."


def observe_workloads(api: Api, facts: Facts, namespace: str, *, min_observed_s: float) -> tuple[list[Workload], list[str]]:
    """Returns the workloads of a namespace, or of all if it is "", and notes on what is unknown.

    Raises:
        Forbidden: the user cannot list the pods or the claims.
    """
    claims, pods = facts.list_all("resourceclaims"), facts.list_all("pods")
    holdings = list(find_pod_allocations(pods, claims))
    uses, notes = _read_uses(api, holdings, namespace, claims)
    by_node = {use.node: use for use in uses}
    grouped: dict[TemplateKey, Workload] = {}
    for holding, controller in zip(holdings, find_controllers(api, [holding.pod for holding in holdings]), strict=True):
        node = by_node.get(holding.pod["spec"]["nodeName"])
        observed = observe(holding, node, min_observed_s=min_observed_s, is_oversubscribed=facts.is_oversubscribed)
        grouped.setdefault(_template(holding.pod, controller), Workload(controller=controller)).allocations.extend(observed)
    workloads = [workload for workload in grouped.values() if workload.allocations]
    everything = [held for workload in workloads for held in workload.allocations]
    without_monitor = {use.node for use in uses if not use.gpus}
    if any(holding.has_plugin_devices and holding.pod["spec"]["nodeName"] in without_monitor for holding in holdings):
        notes.append(WITHOUT_CLAIM)
    workloads, share_notes = _within_published_shares(api, workloads, holdings)
    return workloads, [*notes, *share_notes, *_explain_full_share(api, everything)]


def _template(pod: Document, controller: Controller | None) -> TemplateKey:
    """Returns the key of the pod's template. A built-in workload has only one, and an operator's object can have several."""
    return (pod["metadata"]["namespace"], str(controller), "") if controller and controller.document else template_of(pod)


def _read_uses(
    api: Api, holdings: Sequence[PodAllocations], namespace: str, claims: Sequence[Document]
) -> tuple[list[NodeUsage], list[str]]:
    nodes = {holding.pod["spec"]["nodeName"] for holding in holdings}
    with_claims = {holding.pod["spec"]["nodeName"] for holding in holdings if holding.targets or holding.parts}
    reports = read_reports(api, sorted(nodes), namespace=namespace, claims=claims, without_claims=nodes - with_claims)
    has_outside = any(report.answer is OUTSIDE for report in reports.values())
    return [report.use for report in reports.values() if report.use], [*note_gaps(api, reports), *[_HOW_TO_MEASURE] * has_outside]


def _explain_full_share(api: Api, observed: Iterable[ObservedAllocation]) -> Iterator[str]:
    """Yields a note if a container needs its whole GPU, and some GPUs are published only as shares."""
    if not any(held.kind is Kind.GPU and held.need.is_conclusive and not _could_be_share(held) for held in observed):
        return
    gpus = list(_read_with_shares(api))
    if largest := max((gpu.memory_bytes for gpu in gpus if not gpu.whole_bytes), default=0):
        has_one_size = len({gpu.memory_bytes + gpu.held_back_bytes for gpu in gpus}) == 1  # a percentage takes any size
        share = markup(t"`{PERCENT}: 100`") if has_one_size else markup(t"`{MEMORY}: {format_quantity(largest)}`")
        yield markup(t"A pod that needs a whole GPU can use the pool with a full share, {share}: docs/use/claims.md#full-share.")


def _within_published_shares(
    api: Api, workloads: list[Workload], holdings: Iterable[PodAllocations]
) -> tuple[list[Workload], list[str]]:
    """Keeps the size of whole GPUs whose suggested share could not be allocated, and returns notes with the reason."""
    wanted = [held.need.size.memory_bytes for workload in workloads for held in workload.allocations if _could_be_share(held)]
    if not wanted:
        return workloads, []
    has_short_form = any(written_limits(holding.pod) for holding in holdings) or converts_short_form(api)
    if has_short_form is False:
        return _within(workloads, 0), [_NO_SHORT_FORM]
    notes = [] if has_short_form else [_UNCHECKED]
    largest = max((gpu.memory_bytes for gpu in _read_with_shares(api)), default=0)
    if "resourceslices" in api.hidden or max(wanted) <= largest:
        return workloads, notes
    return _within(workloads, largest), [_NO_SHARES, *(notes if min(wanted) <= largest else ())]


def _could_be_share(held: ObservedAllocation) -> bool:
    return held.kind is Kind.GPU and held.need.size != held.share.limit


def _read_with_shares(api: Api) -> list[PublishedGpu]:
    """Returns the GPUs of which a node publishes shares."""
    pages = api.read_everywhere("resourceslices", slices_in).result()
    return [gpu for page in pages for gpu in page.values() if not (gpu.is_whole_only or gpu.mig_bytes)]


def _within(workloads: Iterable[Workload], largest_bytes: int) -> list[Workload]:
    def limited(held: ObservedAllocation) -> ObservedAllocation:
        is_too_large = _could_be_share(held) and held.need.size.memory_bytes > largest_bytes
        return replace(held, need=replace(held.need, size=held.share.limit)) if is_too_large else held

    return [replace(workload, allocations=list(map(limited, workload.allocations))) for workload in workloads]
