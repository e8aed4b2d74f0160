"""Runs ordinary workloads through a rollout, a preemption and a drain, and records what their owner can observe."""

import json
import re
from collections import Counter
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster, is_ready
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until

_WORKLOADS = str(Path(__file__).parents[3] / "cluster/ordinary-workloads.yaml")
_GENERATED_LABELS = re.compile(r"hash$|controller-uid$")
_WEBHOOK_CALLS = re.compile(r'^apiserver_admission_webhook_request_total\{.*?name="([^"]+)".*\} (\d+)$', re.M)


@dataclass(frozen=True, slots=True, kw_only=True)
class Observations:
    """What the owner of the workloads can observe."""

    pods: dict[str, list[Object]]
    """Each workload's stored pods after each step, without generated fields."""
    nodes: dict[str, list[str]]
    waiting: set[tuple[str, str]]
    """The workloads that could not create or schedule a pod, each with the Event's reason."""
    victims: int
    webhook_calls: Counter[str]


def observe(cluster: Cluster, namespace: str, *, drained: str) -> Observations:
    """Runs the workloads in an existing namespace, and removes them. The PriorityClass `low` must exist."""
    run = _Run(cluster, namespace)
    calls_before = _webhook_calls(cluster)
    wait_until(lambda: "default" in run.kubectl("get", "serviceaccounts"), "the namespace admits pods")
    try:
        run.start()
        run.roll_out()
        run.preempt()
        run.drain(drained)
    finally:
        run.remove()
    events = cluster.api.get(f"/api/v1/namespaces/{namespace}/events")["items"]
    reasons = [(event["involvedObject"]["name"].partition("-")[0], event["reason"]) for event in events]
    return Observations(
        pods=run.pods,
        nodes=run.nodes,
        waiting={(workload, reason) for workload, reason in reasons if reason in ("FailedCreate", "FailedScheduling")},
        victims=reasons.count(("low", "Preempted")),
        webhook_calls=_webhook_calls(cluster) - calls_before,
    )


class _Run:
    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self._cluster = cluster
        self._path = f"/api/v1/namespaces/{namespace}/pods"
        self.kubectl = partial(kubectl, cluster, f"--namespace={namespace}")
        self.pods: dict[str, list[Object]] = {}
        self.nodes: dict[str, list[str]] = {}

    def start(self) -> None:
        self._apply("start")
        self.kubectl("wait", "job/job", "--for=condition=Complete", "--timeout=120s")
        self.pods["job"] = [_stored(pod) for pod in self._list("job")]
        for app, count in (("cpu", 3), ("gpu", 2), ("agent", 3)):
            self._record(app, count, step="start")

    def roll_out(self) -> None:
        self.kubectl("set", "env", "deployment/gpu", "daemonset/agent", "VERSION=2")
        for workload, count in (("deployment/gpu", 2), ("daemonset/agent", 3)):
            self.kubectl("rollout", "status", workload, "--timeout=120s")
            self._record(workload.partition("/")[2], count, step="rollout")

    def preempt(self) -> None:
        self._apply("fill")
        self._record("low", 2, step="fill")
        self._apply("preempt")
        self.pods["urgent"] = [_stored(pod) for pod in self._wait_ready("urgent", 1)]
        wait_until(lambda: "FailedScheduling" in self._events_of("low"), "the victim's replacement waits")
        self.kubectl("delete", "deployment/low", "pod/urgent", "--cascade=foreground")

    def drain(self, node: str) -> None:
        try:
            kubectl(self._cluster, "drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=180s")
            self._record("gpu", 2, step="drain")
            self._wait_ready("cpu", 3)
        finally:
            kubectl(self._cluster, "uncordon", node)

    def remove(self) -> None:
        self.kubectl("delete", "-f", _WORKLOADS, "--ignore-not-found")
        wait_until(lambda: not self._cluster.api.get(self._path)["items"], "the pods are gone", timeout_s=120)

    def _apply(self, step: str) -> None:
        self.kubectl("apply", "-f", _WORKLOADS, f"--selector=step={step}")

    def _record(self, app: str, count: int, *, step: str) -> None:
        pods = self._wait_ready(app, count)
        self.pods[f"{app} after {step}"] = [_stored(pod) for pod in pods]
        self.nodes[f"{app} after {step}"] = [pod["spec"]["nodeName"] for pod in pods]

    def _wait_ready(self, app: str, count: int) -> list[Object]:
        def is_settled() -> bool:
            return [is_ready(pod) and "deletionTimestamp" not in pod["metadata"] for pod in self._list(app)] == [True] * count

        wait_until(is_settled, f"{app} has {count} Ready pods and no other", timeout_s=120)
        return sorted(self._list(app), key=lambda pod: pod["spec"]["nodeName"])

    def _list(self, app: str) -> list[Object]:
        return list(self._cluster.api.get(f"{self._path}?labelSelector=app={app}")["items"])

    def _events_of(self, app: str) -> list[str]:
        events = self._cluster.api.get(self._path.replace("/pods", "/events"))["items"]
        return [event["reason"] for event in events if event["involvedObject"]["name"].startswith(f"{app}-")]


def _stored(pod: Object) -> Object:
    metadata = pod["metadata"]
    stored = {
        "labels": {key: value for key, value in metadata["labels"].items() if not _GENERATED_LABELS.search(key)},
        "annotations": sorted(metadata.get("annotations", ())),
        "spec": {field: value for field, value in pod["spec"].items() if field != "nodeName"},
        "status": sorted(pod["status"]),
    }
    return dict(json.loads(re.sub(r"kube-api-access-\w+", "kube-api-access", json.dumps(stored))))


def _webhook_calls(cluster: Cluster) -> Counter[str]:
    """The API server's count of calls, failed ones included, by the name of the webhook."""
    calls = Counter[str]()
    for name, count in _WEBHOOK_CALLS.findall(kubectl(cluster, "get", "--raw", "/metrics")):
        calls[name] += int(count)
    return calls
