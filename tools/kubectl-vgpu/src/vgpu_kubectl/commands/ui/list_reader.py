"""Reads what explains the pending pods during one refresh of the page. Its requests do not grow with the pods.

It reads no logs, and not the facts that make an edit safe. So its reasons have no command that edits a workload's pods.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cache, cached_property, partial

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, owning_pod
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kubectl.advice.budgets import charged_claims, parse_budgets
from vgpu_kubectl.advice.changes import Controller
from vgpu_kubectl.advice.controllers import find_controllers
from vgpu_kubectl.commands.ui import likeness
from vgpu_kubectl.explain.reader import PodReader
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.scheduled.measurements import Measurement
from vgpu_kubectl.explain.scheduled.memory.out_of_memory import container_status
from vgpu_kubectl.explain.scheduled.node import NodeFaults
from vgpu_kubectl.explain.unscheduled.limits import read_namespace
from vgpu_kubectl.explain.unscheduled.obstacles import explain_limits, explain_missing_devices
from vgpu_kubectl.explain.unscheduled.pending import Fit, evaluate_pending
from vgpu_kubectl.explain.unscheduled.tenant.limits import denying_quota, is_budget_denial, quota_that_cannot_count
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import Reported
from vgpu_kubectl.model.snapshot import read_pod, workload_of
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound

# One refresh evaluates at most this many different pods, and the room for fewer on a large cluster.
_MAX_EVALUATIONS = 100
_MAX_NODE_VISITS = 5000
_MAX_NODES = 5  # whose driver it checks; each costs a watch of its driver pods and one of its ResourceSlices
_NORMAL_START = timedelta(minutes=1)  # a younger pod without errors is not worth those watches
_DENIALS = (denying_quota, quota_that_cannot_count, is_budget_denial)
_SHOW_CAPACITY = ("resourceslices", "nodes", "deviceclasses")
_TOO_MANY = Reason(
    Cause.UNDECIDED, "too many different pods are pending to evaluate all", markup("run `kubectl vgpu why` for this one")
)
_REMEDY = Reason(Cause.OBSTACLE_REMEDY, markup("`kubectl vgpu why` prints the remedy"))

_Name = tuple[str, str]
"""A namespace, and a name or a UID."""


class ListReader(PodReader):
    """Serves the `pending` pods of any namespace. Its bounds favor the pods that come first, so explain the oldest first."""

    def __init__(self, api: Api, pending: Sequence[Document]) -> None:
        super().__init__(api)
        self._pending = pending
        self._can_list_own = cache(self._try_list)
        self._events = cache(self._read_events)
        self._view_of = cache(lambda namespace: replace(read_namespace(self.api, namespace), has_remedies=False))
        self._charged_in = cache(self._read_charged)
        self._missing = likeness.SharedAnswers[list[Reason]](limit=_MAX_EVALUATIONS)
        self._limits = likeness.SharedAnswers[list[Reason]](limit=_MAX_EVALUATIONS)
        self._nodes: dict[str, NodeFaults] = {}

    def get(self, resource: str, namespace: str, name: str) -> Document:
        if found := self.api.find_listed(resource, namespace, name):
            return found
        is_own = namespace == self.api.namespace
        is_listed = resource not in self.api.hidden or (is_own and self._can_list_own(resource))
        raise NotFound if is_listed else Forbidden  # without a message, because a note of the page names the permission

    def events_of(self, kind: str, namespace: str, name: str) -> Sequence[Document]:
        return self._events(kind).get((namespace, name), ())

    def victims_in(self, namespace: str) -> Iterable[Document]:
        return self._victims.get(namespace, ())

    def pods_in(self, namespace: str) -> Sequence[Document]:
        return self._view_of(namespace).pods()

    def evaluate(self, pod: Document, claims: Sequence[Document], reports: Sequence[Reported]) -> Fit:
        """Evaluates pods that are alike once, because thousands may wait."""
        obstacles = self._find_obstacles(pod, claims, reports)
        return Fit(reasons=obstacles) if obstacles else self._evaluate_room(pod, claims)

    def explain_logs(self, pod: Document) -> list[Reason]:
        """Points to `why` for each failed container with a claim, because its log may have the cause."""
        names = (spec["name"] for spec in fields.containers(pod) if fields.claim_references(pod, spec))
        return [
            Reason(
                Cause.UNREAD_LOG,
                f"container {name} has failed",
                markup("`kubectl vgpu why` checks its log for a lack of GPU memory"),
            )
            for name in names
            if _has_failed(container_status(pod, name))
        ]

    def measure(self, pod: Document) -> list[Measurement]:
        return []

    def faults_of_node(self, pod: Document, *, is_troubled: bool) -> NodeFaults | None:
        node, created = pod["spec"]["nodeName"], pod["metadata"].get("creationTimestamp")
        if not is_troubled and created and self.api.now() - datetime.fromisoformat(created) < _NORMAL_START:
            return None
        if node not in self._nodes and len(self._nodes) < _MAX_NODES:
            self._nodes[node] = NodeFaults(self.api, node)
        return self._nodes.get(node)

    def _find_obstacles(self, pod: Document, claims: Sequence[Document], reports: Sequence[Reported]) -> list[Reason]:
        found = self._missing.find(pod, claims, partial(explain_missing_devices, self.api, snapshot=self.snapshot))
        denials = [report for report in reports if any(parse(report.message) for parse in _DENIALS)]
        if found == [] and (denials or _namespace(pod) in self._budgeted):
            # A pod's own charge does not count against it. Without a denial, pending claims count only for a claim to be created.
            is_charged = denials or not all(fields.claim_names(pod).values())
            charged = self._charged_in(_namespace(pod)).get(pod["metadata"].get("uid", ""), ()) if is_charged else ()
            given = *charged, *(likeness.without_names(str(denial), pod, claims) for denial in denials)
            found = self._limits.find(pod, claims, partial(self._explain_limits, reports=denials), given=given)
        return [_TOO_MANY] if found is None else found

    def _explain_limits(self, pod: Document, claims: Sequence[Document], reports: Sequence[Reported]) -> list[Reason]:
        """Returns only the cause. The remedies depend on the pod's controller."""
        view = self._view_of(_namespace(pod))
        reasons = explain_limits(self.api, pod, claims, reports=reports, snapshot=self.snapshot, view=view)
        return [*(reason for reason in reasons if reason.cause in (Cause.BUDGET, Cause.OBSTACLE)), _REMEDY] if reasons else []

    def _evaluate_room(self, pod: Document, claims: Sequence[Document]) -> Fit:
        if (ties := self.snapshot.ties_of(pod, claims)).node:
            return Fit()
        view = self._find_view(pod)
        evaluate = partial(evaluate_pending, snapshot=self.snapshot, view=view, ties=ties)
        given = ties, view and (_owner_of(pod) if view.controller else _namespace(pod))
        return self._fits.find(pod, claims, evaluate, given=given) or Fit(reasons=[_TOO_MANY])

    def _find_view(self, pod: Document) -> NamespaceView | None:
        """Returns a view for causes only, or None if the user sees the free capacity, and so needs no inference."""
        if self.snapshot.hidden.isdisjoint(_SHOW_CAPACITY):
            return None
        return replace(self._view_of(_namespace(pod)), controller=self._controllers.get(_owner_of(pod)))

    def _read_charged(self, namespace: str) -> Mapping[str, Sequence[str]]:
        """Returns the generated claims that count against the namespace's budget, by the UID of their pod."""
        view = self._view_of(namespace)
        waiting = (pod for pod in view.pods() if not pod["spec"].get("nodeName") and not fields.has_terminated(pod))
        charged: defaultdict[str, list[str]] = defaultdict(list)
        for claim in charged_claims(view.claims(), lambda: waiting):
            if owner := owning_pod(claim):
                charged[owner["uid"]].append(claim["metadata"]["name"])
        return charged

    def _try_list(self, resource: str) -> bool:
        """Tells a namespace without such objects from one in which the user may not list them."""
        with suppress(Forbidden):
            next(self.api.list_all(resource, namespace=self.api.namespace), None)
            return True
        return False

    def _read_events(self, kind: str) -> Mapping[_Name, Sequence[Document]]:
        """Returns the warnings about the objects of a kind. That a pod preempts others is no warning."""
        selectors = [f"type=Warning,involvedObject.kind={kind}", *[f"reason={holds.REASON_PREEMPTING}"] * (kind == "Pod")]
        events: defaultdict[_Name, list[Document]] = defaultdict(list)
        for event in (event for selector in selectors for event in self.api.list_everywhere("events", fieldSelector=selector)):
            events[_namespace(event), event["involvedObject"]["name"]].append(event)
        return events

    @cached_property
    def _victims(self) -> Mapping[str, Sequence[Document]]:
        victims: defaultdict[str, list[Document]] = defaultdict(list)
        for (namespace, _), events in self._events("Pod").items():
            victims[namespace] += (event for event in events if event.get("reason") == holds.REASON_PREEMPTED)
        return victims

    @cached_property
    def _budgeted(self) -> set[str]:
        namespaces: list[Document] = []
        try:
            for label in (MEMORY_LABEL, CORES_LABEL):
                namespaces += self.api.list_all("namespaces", labelSelector=label)
        except Forbidden, NotFound:
            with suppress(Forbidden, NotFound):
                namespaces.append(self.api.get(f"/api/v1/namespaces/{self.api.namespace}"))
        return {budget.namespace for budget in parse_budgets(namespaces)}

    @cached_property
    def _fits(self) -> likeness.SharedAnswers[Fit]:
        return likeness.SharedAnswers(limit=min(_MAX_EVALUATIONS, math.ceil(_MAX_NODE_VISITS / max(len(self.snapshot.nodes), 1))))

    @cached_property
    def _controllers(self) -> dict[_Name, Controller | None]:
        """The controllers of the pending pods whose workload has several revisions. Only a rollout's cause depends on one."""
        neighbors = (pod for namespace in set(map(_namespace, self._pending)) for pod in self.pods_in(namespace))
        revisions: defaultdict[str, set[str]] = defaultdict(set)
        for facts in map(read_pod, (*self._pending, *neighbors)):
            if facts.workload:
                revisions[facts.workload].add(facts.revision)
        updated = {_owner_of(pod): pod for pod in self._pending if len(revisions[workload_of(pod)]) > 1}
        return dict(zip(updated, find_controllers(self.api, list(updated.values())), strict=True))


def _has_failed(status: Document) -> bool:
    return any(fields.mapping(status, state, "terminated").get("exitCode") for state in ("state", "lastState"))


def _namespace(document: Document) -> str:
    return str(document["metadata"]["namespace"])


def _owner_of(pod: Document) -> _Name:
    return _namespace(pod), (fields.controller(pod) or {}).get("uid", "")
