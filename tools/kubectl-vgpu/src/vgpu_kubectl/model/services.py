"""Queries the driver's pods for usage and readiness, through the API server's pod proxy and with the user's permissions."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import NamedTuple
from urllib.parse import urlencode

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.amounts import format_duration
from vgpu_kubectl.model.installed.location import VARIABLE, find_installation
from vgpu_kubectl.model.installed.pool import find_outside
from vgpu_kubectl.model.installed.remedies import RemedyAdapter
from vgpu_kubectl.model.installed.workloads import PLUGINS, is_ours
from vgpu_kubectl.model.messages.explanation import Explanation, Part, add_component
from vgpu_kubectl.model.objects import claim_usage
from vgpu_kubectl.model.objects.conditions import is_true
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden, GatewayTimeout, TimedOut
from vgpu_kubectl.transport.text import parse_object
from vgpu_kubectl.transport.watches import whole
from vgpu_state import usage
from vgpu_state.jsonshape import ShapeError
from vgpu_state.usage import NodeUsage

_MONITORS = "app.kubernetes.io/name=vgpu-manager,app.kubernetes.io/component=monitor"
_QUERY_TIMEOUT_S = 1.0
_MAX_SINGLE_LOOKUPS = 200  # A lookup doubles a node's requests. With more of them, monitors would miss the deadline.
_MAX_NAMED = 5
_NO_ROUTE = "error trying to reach service"  # Source: k8s.io/apimachinery, pkg/util/proxy/transport.go
_NOT_RESPONDING = "the monitor is not responding"
_NOT_PUBLISHED = (
    "no claim has recent usage in its status. It appears there about 15 s after a container starts, if the node has a monitor. "
    "Without it, "
)
WITHOUT_CLAIM = "Pods of the device plugin have no claim, so only the node's monitor has their usage."


@dataclass(frozen=True, slots=True)
class NoUsage:
    """Why a node's monitor has not given its usage. `error` is that of the request, if one has failed."""

    fact: str
    remedy: Part = ""
    error: str = ""
    is_network_failure: bool = False

    def describe(self, remedies: RemedyAdapter | None = None) -> str:
        """Returns it as text. Without `remedies`, its remedy has the form that holds for any installation."""
        remedy = remedies.adapt(self.remedy) if remedies else Explanation(self.remedy)
        return join("; ", [markup(t"{self.fact}: {self.error}") if self.error else self.fact, *map(str, remedy.clauses)])


OUTSIDE = NoUsage("no monitor runs outside the pool")
_ABSENT = NoUsage("no monitor runs there", add_component("monitor"))
_FORBIDDEN = NoUsage(
    "querying the monitors requires permission to list pods and to get pods/proxy in the namespace of vgpu-manager",
    f"if you have both, set {VARIABLE} to that namespace",
)
_NEEDS_ACCESS = NoUsage("for pods of a device plugin, only a monitor has it, and you lack access")
_TIMED_OUT = NoUsage("the request to the monitor timed out")
WITHOUT_MONITOR = (_ABSENT, _FORBIDDEN)
"""The results of `read_use` that do not indicate a faulty monitor."""


class NodeReport(NamedTuple):
    """A monitor's `answer`, or the reason why there is none. In that case, the claims may have `published` some usage."""

    answer: NodeUsage | NoUsage
    published: NodeUsage | None

    @property
    def use(self) -> NodeUsage | None:
        return self.answer if isinstance(self.answer, NodeUsage) else self.published


def read_uses(
    api: Api,
    nodes: Iterable[str],
    *,
    namespace: str = "",
    claims: Iterable[Document] | None = None,
    without_claims: Collection[str] = (),
) -> tuple[list[NodeUsage], list[str]]:
    """Returns the usage on these nodes, and notes on what is unknown or not current. The monitors get about a second to respond.

    If a node's monitor cannot be queried, its usage comes from the status of the claims that the user may list, or of those in
    `namespace`. It then has no `gpus`, may lack any container, and its parts have `age_s`. A caller that has listed those claims
    passes them as `claims`. On the nodes in `without_claims`, the caller knows only pods of a device plugin.
    """
    reports = read_reports(api, nodes, namespace=namespace, claims=claims, without_claims=without_claims)
    return [report.use for report in reports.values() if report.use], note_gaps(api, reports)


def read_reports(
    api: Api,
    nodes: Iterable[str],
    *,
    namespace: str = "",
    claims: Iterable[Document] | None = None,
    without_claims: Collection[str],
) -> dict[str, NodeReport]:
    """Returns a report for each node. The parameters are those of `read_uses`."""
    queried = sorted(dict.fromkeys(nodes), key=lambda node: node in without_claims)  # These may have no monitor, and be many.
    answers = _query_monitors(api, queried) if queried else {}
    unanswered = [node for node, answer in answers.items() if answer in (_ABSENT, _TIMED_OUT)]
    answers |= dict.fromkeys(find_outside(api, unanswered, services=(*PLUGINS, "monitor")), OUTSIDE)
    answers |= {node: _NEEDS_ACCESS for node in without_claims if answers.get(node) == _FORBIDDEN}
    final = (_ABSENT, OUTSIDE, _NEEDS_ACCESS)
    failed = [node for node, answer in answers.items() if isinstance(answer, NoUsage) and answer not in final]
    published = _read_claims(api, failed, namespace, claims) if failed else {}
    return {node: NodeReport(answer, published.get(node)) for node, answer in answers.items()}


def note_gaps(api: Api, reports: Mapping[str, NodeReport]) -> list[str]:
    """Returns notes on the usage that is unknown or not current, one for each cause."""
    answers = {node: report.answer for node, report in reports.items()}
    published = {node: report.published for node, report in reports.items() if report.published}
    return [*_fault_notes(_with_one_error(answers), published, RemedyAdapter(api)), *_age_notes(published.values())]


def pods_on(api: Api, node: str, labels: str = "", *, namespace: str = "") -> list[Document]:
    """Returns the driver's pods on a node that have not terminated. `namespace` is the installation's, if it is already known.

    Raises:
        Forbidden: the user may not see them.
    """
    query = urlencode({"labelSelector": labels, "fieldSelector": f"spec.nodeName={node}"})
    pods: list[Document] = api.get(f"/api/v1/namespaces/{namespace or find_installation(api)}/pods?{query}")["items"]
    return [pod for pod in pods if is_active(pod) and is_ours(pod)]


def pod_path(pod: Document) -> str:
    return f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"


def http_endpoints(pod: Document, page: str) -> Iterator[tuple[str, str]]:
    """Yields each running container that serves probes and metrics, with the path of its `page` through the pod proxy.

    The path has the pod's UID as its key, without which a service shows nothing about tenants.
    """
    query = urlencode({"key": pod["metadata"].get("uid", "")})
    status = pod.get("status") or {}
    states = {container["name"]: container.get("state") or {} for container in status.get("containerStatuses") or ()}
    for container in pod["spec"]["containers"]:
        is_running = "running" in states.get(container["name"], ()) if states else status.get("phase") == "Running"
        for port in container.get("ports") or ():
            if is_running and (port.get("name") or "").startswith("http"):
                yield container["name"], f"{pod_path(pod)}:{port['containerPort']}/proxy{page}?{query}"


def is_active(pod: Document) -> bool:
    """Returns whether the pod has neither succeeded nor failed."""
    return not fields.has_terminated(pod)


def is_ready(pod: Document) -> bool:
    """Returns whether all containers of the pod are ready."""
    return is_true(pod, "Ready")


def read_faults(api: Api, pods: Iterable[Document]) -> dict[str, str]:
    """Returns the errors that `/readyz` of our containers reports, by "pod/container". It omits late responses."""
    paths = {f"{pod['metadata']['name']}/{name}": path for pod in pods for name, path in http_endpoints(pod, "/readyz")}
    faults = api.run_concurrently(lambda name: _fault(api, paths[name]), paths, within_s=2 * _QUERY_TIMEOUT_S)
    return {name: fault for name, fault in faults.items() if fault is not None}


def read_use(api: Api, node: str, *, timeout_s: float, namespace: str = "") -> NodeUsage | NoUsage:
    """Returns a node's usage, or the reason why it is unknown."""
    monitors_on = partial(pods_on, api, labels=_MONITORS, namespace=namespace)
    return _decode_response(node, _query_monitor(api, monitors_on, node, timeout_s=timeout_s))


def _query_monitor(api: Api, monitors_on: Callable[[str], list[Document]], node: str, *, timeout_s: float) -> bytes | NoUsage:
    try:
        monitors = monitors_on(node)
        if not monitors:
            return _ABSENT
        paths = [path for pod in monitors for name, path in http_endpoints(pod, usage.PATH) if name == "monitor"]
        if not paths:
            return NoUsage("the monitor is not running", markup("see `kubectl vgpu doctor`"))
        return api.read(paths[-1], timeout_s=timeout_s)
    except Forbidden:
        return _FORBIDDEN
    except ApiFailed as failure:
        # A firewall that drops packets causes a timeout.
        is_network_failure = isinstance(failure, TimedOut | GatewayTimeout) or _NO_ROUTE in str(failure)
        return NoUsage(_NOT_RESPONDING, error=str(failure), is_network_failure=is_network_failure)


def _decode_response(node: str, response: bytes | NoUsage) -> NodeUsage | NoUsage:
    if isinstance(response, NoUsage):
        return response
    try:
        use = usage.decode_usage(response)
    except ShapeError as fault:
        return NoUsage(f"the monitor has an incompatible version: {fault}")
    return use if use.node == node else NoUsage("the monitor reports a different node")


def _query_monitors(api: Api, nodes: Sequence[str]) -> dict[str, NodeUsage | NoUsage]:
    try:
        monitors_on = _find_monitors(api, find_installation(api), len(nodes))
    except ApiFailed as failure:
        return dict.fromkeys(nodes, _FORBIDDEN if isinstance(failure, Forbidden) else NoUsage(str(failure)))
    results = api.run_concurrently(
        partial(_query_monitor, api, monitors_on, timeout_s=_QUERY_TIMEOUT_S), nodes, within_s=_QUERY_TIMEOUT_S
    )
    # Decoding in the threads would use up the time that the monitors have.
    return {node: _decode_response(node, results.get(node, _TIMED_OUT)) for node in nodes}


def _find_monitors(api: Api, namespace: str, node_count: int) -> Callable[[str], list[Document]]:
    """Returns a function that finds a node's monitor pods. For a few nodes, a command that runs once does not list all."""
    if node_count <= _MAX_SINGLE_LOOKUPS and not api.is_watching:
        return partial(pods_on, api, labels=_MONITORS, namespace=namespace)
    by_node: defaultdict[str, list[Document]] = defaultdict(list)
    for pod in filter(is_ours, filter(is_active, api.read_each("pods", whole, namespace=namespace, labelSelector=_MONITORS))):
        by_node[pod["spec"].get("nodeName", "")].append(pod)
    return lambda node: by_node.get(node, [])


def _read_claims(api: Api, nodes: Collection[str], namespace: str, listed: Iterable[Document] | None) -> dict[str, NodeUsage]:
    try:
        if listed is not None:
            published = claim_usage.read_published(listed)
        elif namespace:
            published = claim_usage.read_published(api.list_all("resourceclaims", namespace=namespace))
        elif api.is_watching:
            published = [entry for entries in api.read_each("resourceclaims", claim_usage.published_by) for entry in entries]
        else:
            published = [
                entry for page in api.read_everywhere("resourceclaims", claim_usage.published_in).result() for entry in page
            ]
    except ApiFailed:  # the notes have the monitor's failure
        return {}
    wanted = set(nodes)
    return claim_usage.node_uses((entry for entry in published if entry.node in wanted), now_s=api.now().timestamp())


def _with_one_error(answers: Mapping[str, NodeUsage | NoUsage]) -> Mapping[str, NodeUsage | NoUsage]:
    """Gives all monitors that do not respond the error of the first. Their own errors differ by the pod's name and address."""
    failed = {node: answer for node, answer in answers.items() if isinstance(answer, NoUsage) and answer.error}
    if len(set(failed.values())) < 2:
        return answers
    node, first = next(iter(failed.items()))
    return {**answers, **dict.fromkeys(failed, replace(first, fact=markup(t"{first.fact}; on {node}")))}


def _fault_notes(answers: Mapping[str, NodeUsage | NoUsage], published: Collection[str], remedies: RemedyAdapter) -> list[str]:
    """Returns a note for each failure. It omits missing permissions for nodes whose claims have the usage."""
    nodes_by_fault: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    describe = cache(partial(NoUsage.describe, remedies=remedies))
    for node, answer in answers.items():
        state = "not current" if node in published else "unknown"
        if isinstance(answer, NodeUsage):
            for reason in answer.unknown:  # The monitor's message starts like the note.
                nodes_by_fault[state, remedies.adapt_message(reason.removeprefix("GPU usage is unknown: "))].append(node)
        elif answer != _FORBIDDEN:
            nodes_by_fault["not measured" if answer == OUTSIDE else state, describe(answer)].append(node)
        elif node not in published:
            nodes_by_fault[state, _NOT_PUBLISHED + describe(answer)].append(node)
    return [
        markup(t"GPU usage{_where(nodes, len(answers))} is {state}: {fault}.") for (state, fault), nodes in nodes_by_fault.items()
    ]


def _age_notes(published: Iterable[NodeUsage]) -> list[str]:
    ages_s = [part.age_s or 0 for use in published for container in (*use.containers, *use.exited) for part in container.parts]
    if not ages_s:
        return []
    age = format_duration(max(*ages_s, 1))
    return [f"Usage is from the claims' status and up to {age} old. Nodes update it when it changes."]


def _where(nodes: Sequence[str], asked: int) -> str:
    more = f" and {len(nodes) - _MAX_NAMED} more nodes" if len(nodes) > _MAX_NAMED else ""
    return "" if len(nodes) == asked and asked > 1 else f" on {', '.join(nodes[:_MAX_NAMED])}{more}"


def _fault(api: Api, path: str) -> str | None:
    try:
        status, body = api.request(path, timeout_s=_QUERY_TIMEOUT_S)
    except ApiFailed as failure:
        return str(failure)
    if status in (200, 403):  # a missing permission says nothing about the container
        return None
    text = body.decode(errors="replace").strip()
    try:
        message = parse_object(body).get("message")
    except ApiFailed:
        return text
    return message if isinstance(message, str) else text
