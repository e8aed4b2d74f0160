"""`kubectl vgpu doctor` during the drain of a cluster's only node, which the webhook's PodDisruptionBudget blocks."""

from datetime import UTC, datetime

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.messages import Mentions

BLOCKED = Mentions(
    "wrong: a drain of node-a cannot finish",
    "webhook.replicas=1",
    "kubectl delete poddisruptionbudget/vgpu-webhook -n vgpu-manager",
)
UNSCHEDULED = Mentions("wrong: the pod replacement", "it is not scheduled: 1 node(s) were unschedulable")


@pytest.fixture
def replacement(terminal):
    """The replacement of the replica that the drain has evicted. The other replica still runs on the cordoned node."""
    pod = our_pod("webhook", node="", port=9406)
    pod["metadata"] |= {"name": "replacement", "creationTimestamp": datetime.now(UTC).isoformat()}
    del pod["spec"]["nodeName"]
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "1 node(s) were unschedulable"}
    pod["status"] = {"phase": "Pending", "conditions": [condition]}
    budget = {"metadata": {"namespace": "vgpu-manager", "name": "vgpu-webhook"}, "status": {"disruptionsAllowed": 0}}
    terminal.objects |= {
        "pods": [our_pod("dra-plugin", node="node-a", port=9401), our_pod("webhook", node="node-a", port=9406), pod],
        "nodes": [{"metadata": {"name": "node-a"}, "spec": {"unschedulable": True}}],
        "poddisruptionbudgets": [budget],
    }
    return pod


def findings(terminal, node=""):
    reported = json_output(terminal, doctor, node=node)["findings"]
    lines = (f"{finding['verdict']}: {finding['said']} → {finding['advice']}" for finding in reported)
    return [line for line in lines if "drain" in line or "replacement" in line]


@pytest.mark.usefixtures("replacement")
def test_blocked_drain_is_reported_with_the_unschedulable_replica(terminal):
    assert findings(terminal) == [UNSCHEDULED, BLOCKED]
    assert findings(terminal, "node-a") == [BLOCKED]


@pytest.mark.usefixtures("replacement")
@pytest.mark.parametrize(
    "change",
    [{"poddisruptionbudgets": []}, {"poddisruptionbudgets": None}, {"nodes": [{"metadata": {"name": "node-a"}}]}],
    ids=["no-budget", "forbidden", "not-cordoned"],
)
def test_drain_is_reported_only_if_a_budget_is_known_to_block_it(terminal, change):
    terminal.objects |= change

    assert findings(terminal) == [UNSCHEDULED]


def test_drain_goes_on_once_the_replacement_has_a_node(terminal, replacement):
    replacement["spec"]["nodeName"], replacement["status"]["conditions"] = "node-b", []

    assert findings(terminal) == [Mentions("note: these pods are starting or terminating beside a ready one: replacement")]
    assert findings(terminal, "node-a") == []
