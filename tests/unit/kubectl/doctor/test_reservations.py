"""`kubectl vgpu doctor` names containers that outlive their pod, and claims without their finalizer."""

from datetime import UTC, datetime, timedelta

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_testkit.kubectl.documents import claim, our_pod
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.messages import Mentions

IN_USE = "keeps gpu-2 reserved: a container of pod research/first is still running (PID 41)"
RELEASED = "is no longer in use, and was unprepared"


def ago(age_s):
    return (datetime.now(UTC) - timedelta(seconds=age_s)).strftime("%Y-%m-%dT%H:%M:%SZ")


def plugin_started(age_s):
    plugin = our_pod("dra-plugin", node="node-a", port=9401)
    plugin["status"]["containerStatuses"] = [{"name": "dra-plugin", "state": {"running": {"startedAt": ago(age_s)}}}]
    return plugin


def event(name, detail, *, age_s):
    return {
        "metadata": {"namespace": "default", "name": f"node-a.{name}.{age_s}"},
        "involvedObject": {"kind": "Node", "name": "node-a"},
        "reportingComponent": "vgpu-dra-plugin",
        "type": "Normal" if detail == RELEASED else "Warning",
        "reason": "VgpuClaimStillInUse",
        "message": f"claim research/{name} (uid-{name}) {detail}",
        "lastTimestamp": ago(age_s),
    }


def findings(terminal, words, *, node=""):
    return [finding for finding in json_output(terminal, doctor, node=node)["findings"] if words in finding["said"]]


@pytest.mark.parametrize("node", ["", "node-a"])
def test_container_that_outlives_its_pod_is_named(terminal, node):
    terminal.objects["nodes"] = [{"metadata": {"name": "node-a"}}]
    terminal.objects["events"] = [event("solver", IN_USE, age_s=60)]

    assert findings(terminal, "research/", node=node) == [
        {
            "verdict": "wrong",
            "said": f"on node-a, claim research/solver (uid-solver) {IN_USE}",
            "advice": Mentions("grace period", "docs/operate/failure-modes.md#containers-that-outlive-their-pod"),
        }
    ]


def test_only_claims_that_are_still_reserved_are_named(terminal):
    terminal.objects["events"] = [
        event("released", RELEASED, age_s=30),
        event("released", IN_USE, age_s=60),
        event("not-repeated", IN_USE, age_s=400),
        event("again", RELEASED, age_s=90),
        event("again", IN_USE, age_s=10),
    ]

    assert [finding["said"] for finding in findings(terminal, "research/")] == [
        f"on node-a, claim research/again (uid-again) {IN_USE}"
    ]


def test_warning_of_an_earlier_dra_plugin_is_dropped(terminal):
    """The successor repeats a warning that still applies."""
    terminal.objects["pods"] = [plugin_started(90)]
    terminal.objects["events"] = [event("before", IN_USE, age_s=120), event("after", IN_USE, age_s=60)]

    assert [finding["said"] for finding in findings(terminal, "research/")] == [Mentions("research/after")]


@pytest.mark.parametrize(("others", "expected"), [((), []), ((600,), [Mentions("PID 41")])], ids=["replaced", "on standby"])
def test_warning_that_was_repeated_during_a_rolling_update_ends_with_its_dra_plugin(terminal, others, expected):
    """The successor starts beside the old pod, which warns until it exits."""
    terminal.objects["pods"] = [plugin_started(age_s) for age_s in (150, *others)]
    terminal.objects["events"] = [event("solver", IN_USE, age_s=120) | {"firstTimestamp": ago(240)}]

    assert [finding["said"] for finding in findings(terminal, "research/")] == expected


def test_warning_is_dropped_while_the_next_dra_plugin_has_yet_to_start(terminal):
    plugin = our_pod("dra-plugin", node="node-a", port=9401)
    plugin["status"]["containerStatuses"] = [{"name": "dra-plugin", "state": {"waiting": {"reason": "ContainerCreating"}}}]
    terminal.objects["pods"] = [plugin]
    terminal.objects["events"] = [event("before", IN_USE, age_s=120)]

    assert findings(terminal, "research/") == []


def test_stale_allocation_is_named_until_its_end(terminal):
    stale = {"reason": "VgpuStaleAllocation"}
    end = event("ended", RELEASED, age_s=5) | stale | {"message": f"claim (uid-ended) {RELEASED}"}  # its name was lost
    terminal.objects["events"] = [
        event("solver", "is allocated gpu-2; delete pod research/web-0", age_s=20) | stale,
        event("solver", RELEASED, age_s=10),  # of another reason
        event("ended", "is allocated gpu-2", age_s=30) | stale,
        end,
    ]

    assert findings(terminal, "gpu-2") == [
        {
            "verdict": "wrong",
            "said": "on node-a, claim research/solver (uid-solver) is allocated gpu-2; delete pod research/web-0",
            "advice": Mentions("docs/operate/failure-modes.md#stale-allocations"),
        }
    ]


def test_reserved_claim_without_its_finalizer_is_named(terminal):
    protected, replaced = (claim(name, "train", device="vgpu-3") for name in ("protected", "replaced"))
    unreserved, foreign = claim("unreserved", device="vgpu-3"), claim("foreign", "train", device="nic")
    foreign["status"]["allocation"]["devices"]["results"][0]["driver"] = "nic.example.com"
    for document in (replaced, unreserved, foreign):
        document["metadata"]["finalizers"] = ["example.com/other"]
    terminal.objects["resourceclaims"] = [protected, replaced, unreserved, foreign]

    assert findings(terminal, "finalizer") == [
        {
            "verdict": "wrong",
            "said": "these claims have lost their finalizer, so Kubernetes will not release their GPUs when their pods "
            "terminate: default/replaced",
            "advice": Mentions("kubectl patch resourceclaim", '["resource.kubernetes.io/delete-protection"]', "kubectl replace"),
        }
    ]
