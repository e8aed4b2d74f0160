"""Which objects `kubectl vgpu why` consults for a pod in each stage of its life."""

from typing import Any

import pytest

from vgpu_kubectl.commands.why import why
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import (
    Object,
    classic_node,
    classic_pod,
    our_pod,
    share_device,
    slice_of,
    waiting_claim,
)
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.kubectl.terminal import EVENT, NOTEBOOK, PENDING, Terminal
from vgpu_testkit.messages import Mentions

FROM_TEMPLATE = [{"name": "gpu", "resourceClaimTemplateName": "template"}]
CORDONED = {"metadata": {"name": "node-b"}, "spec": {"unschedulable": True}}
STARTING = {**NOTEBOOK, "status": {"phase": "Pending"}}


def reasons(terminal: Terminal, pod: Object = PENDING, *events: Object, **spec: Any) -> Any:
    """node-a has one GPU with 72 GiB free. The claim `waiting` requests 200 GiB."""
    terminal.objects["pods"].insert(0, {**pod, "spec": pod["spec"] | spec})
    terminal.objects["events"] = list(events)
    return json_output(terminal, why, pod=pod["metadata"]["name"])["reasons"]


@pytest.mark.parametrize(
    ("phase", "fact"), [("Succeeded", "Succeeded"), ("Failed", "has failed"), ("Running", "running on node-a")]
)
def test_pod_that_is_not_pending_has_its_phase_as_the_reason(terminal: Terminal, phase: str, fact: str) -> None:
    terminal.objects["pods"] = [{**NOTEBOOK, "status": {"phase": phase}}, our_pod("dra-plugin", node="node-a", port=9401)]

    assert json_output(terminal, why, pod="notebook") == {"phase": phase, "node": "node-a", "reasons": [Mentions(fact)]}


def test_scheduled_pod_gets_the_events_of_its_claim_and_the_errors_of_its_node(terminal: Terminal) -> None:
    terminal.objects["pods"] = [our_pod("dra-plugin", node="node-a", port=9401, is_ready=False)]
    terminal.answers[proxied("dra-plugin", 9401, "readyz")] = {"status": 503, "text": "no driver"}
    of_claim = {**EVENT, "involvedObject": {"kind": "ResourceClaim", "name": "small"}, "reason": "PrepareFailed"}

    assert reasons(terminal, STARTING, EVENT, of_claim) == [
        Mentions("dra-plugin on node-a", "no driver"),
        Mentions("PrepareFailed"),
    ]


def test_node_without_the_driver_matters_only_to_a_pod_with_claims(terminal: Terminal) -> None:
    assert reasons(terminal, STARTING, nodeName="node-b") == [Mentions("vgpu-manager", "node-b")]
    assert reasons(terminal, STARTING, nodeName="node-b", resourceClaims=[]) == [Mentions("node-b", "nothing")]


def test_scheduling_gate_and_missing_objects_are_named(terminal: Terminal) -> None:
    claims = [*FROM_TEMPLATE, {"name": "more", "resourceClaimName": "typo"}]

    found = reasons(terminal, resourceClaims=claims, schedulingGates=[{"name": "quota"}])

    assert found == [Mentions("ResourceClaimTemplate template"), Mentions("ResourceClaim typo"), Mentions("gate quota")]


def test_generated_template_is_not_the_users_to_create(terminal: Terminal) -> None:
    claims = [{"name": "gpu", "resourceClaimTemplateName": "vgpu-0123456789abcdef"}]

    assert reasons(terminal, resourceClaims=claims) == [Mentions("vgpu-0123456789abcdef", "the webhook recreates it")]


def test_template_is_explained_until_its_claim_exists(terminal: Terminal) -> None:
    template = {"metadata": {"namespace": "default", "name": "template"}, "spec": waiting_claim(memory="100Gi")}
    terminal.objects["resourceclaimtemplates"] = [template]
    status = {"phase": "Pending", "resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "waiting"}]}

    assert reasons(terminal, resourceClaims=FROM_TEMPLATE) == [Mentions("has not been created"), Mentions("100Gi")]
    assert reasons(terminal, {**PENDING, "status": status}, resourceClaims=FROM_TEMPLATE) == [Mentions("200Gi")]


@pytest.mark.parametrize(
    ("memory", "expected"),
    [
        ("1Gi", [Mentions("nothing")]),
        ("75Gi", [Mentions("default/notebook"), Mentions("node-b", "cordoned")]),
        ("200Gi", [Mentions("200Gi")]),
    ],
)
def test_excluded_node_is_named_only_if_it_would_help(terminal: Terminal, memory: str, expected: list[str]) -> None:
    terminal.objects["resourceclaims"][1] = waiting_claim(memory=memory, cores="10")
    terminal.objects["resourceslices"].append(slice_of("node-b", share_device(0)))
    terminal.objects["nodes"] = [CORDONED]

    assert reasons(terminal) == expected


def test_allocated_claim_ties_the_pod_to_its_node(terminal: Terminal) -> None:
    terminal.objects["resourceclaims"][1] = waiting_claim(memory="75Gi", cores="10")
    terminal.objects["resourceslices"].append(slice_of("node-b", share_device(0)))

    found = reasons(terminal, resourceClaims=[{"name": name, "resourceClaimName": name} for name in ("small", "waiting")])

    assert found == [Mentions("72Gi"), Mentions("node-b", "claims", "node-a")]


def test_cluster_without_gpus_is_distinguished_from_excluded_and_forbidden_gpus(terminal: Terminal) -> None:
    terminal.objects |= {"resourceclaims": [waiting_claim()], "nodes": [CORDONED]}

    for slices, fact in (([], "doctor"), ([slice_of("node-b", share_device(0))], "cordoned"), (None, "permission")):
        terminal.objects["resourceslices"] = slices
        assert reasons(terminal) == [Mentions(fact)]


def test_selector_that_matches_no_gpu_is_explained(terminal: Terminal) -> None:
    terminal.objects["resourceslices"][0]["spec"]["devices"][0]["attributes"]["type"] = {"string": "vgpu"}
    terminal.objects["resourceclaims"][1] = waiting = waiting_claim(memory="1Gi", cores="10")
    selector = {"cel": {"expression": "device.attributes['manager.nvidia.com'].productName == 'H200'"}}
    waiting["spec"]["devices"]["requests"][0]["exactly"]["selectors"] = [selector]

    assert reasons(terminal) == [Mentions("NVIDIA H100 80GB HBM3")]


def test_device_plugin_request_is_explained_by_the_pods_that_hold_the_gpus(terminal: Terminal) -> None:
    terminal.objects |= {"nodes": [classic_node("node-c", 1)], "pods": [classic_pod("holder", 1, node="node-c")]}

    assert reasons(terminal, classic_pod("new", 1)) == [
        Mentions("0 of 1", "node-c", "default/holder"),
        Mentions("manager.nvidia.com/memory: 8Gi", "recreate pod new"),
    ]


def test_extended_resource_is_explained_by_its_device_class(terminal: Terminal) -> None:
    selector = {"cel": {"expression": "device.attributes['manager.nvidia.com'].type == 'gpu'"}}
    terminal.objects["deviceclasses"] = [
        {"metadata": {"name": "own"}, "spec": {"selectors": [selector], "extendedResourceName": "nvidia.com/gpu"}}
    ]
    terminal.objects["resourceslices"] = published("node-a", h100(3), h100(4))

    assert reasons(terminal, classic_pod("new", 2)) == [Mentions("nvidia.com/gpu", "2 times a whole GPU", "1")]


def test_pod_tied_to_a_cordoned_node_is_told_so(terminal: Terminal) -> None:
    terminal.objects["nodes"] = [{**CORDONED, "metadata": {"name": "node-a"}}]

    found = reasons(terminal, resourceClaims=[{"name": name, "resourceClaimName": name} for name in ("small", "waiting")])

    assert found == [Mentions("node-a", "cordoned")]


def test_node_name_bypasses_the_allocation(terminal: Terminal) -> None:
    assert reasons(terminal, nodeName="node-a") == [Mentions("ResourceClaim waiting", "spec.nodeName", "nodeSelector")]


@pytest.mark.parametrize(("minor", "fact"), [("35+", "nothing is known"), ("36", "no node has more than 1")])
def test_only_older_schedulers_allocate_one_gpu_twice_to_a_request(terminal: Terminal, minor: str, fact: str) -> None:
    terminal.answers["/version"] = {"major": "1", "minor": minor}
    terminal.objects["resourceclaims"][1] = waiting_claim(memory="1Gi", cores="10", count=2)

    assert reasons(terminal) == [Mentions(fact)]


@pytest.mark.parametrize(
    ("selector", "fact"),
    [({"pool": "node-a"}, "GPU 3 (drain)"), ({}, "drain"), ({"device": "vgpu-4"}, "nothing"), (None, "nothing")],
)
def test_device_taint_rules_apply(terminal: Terminal, selector: Object | None, fact: str) -> None:
    spec = {"deviceSelector": selector, "taint": {"key": "example.com/drain", "effect": "NoSchedule"}}
    terminal.objects["devicetaintrules"] = [{"metadata": {"name": "drain"}, "spec": spec}]
    terminal.objects["resourceclaims"][1] = waiting_claim(memory="1Gi", cores="10")

    assert reasons(terminal)[-1] == Mentions(fact)


@pytest.mark.parametrize(
    ("configurations", "fact"),
    [
        ([], "add components/old-names"),
        ([{"metadata": {"name": "vgpu-manager"}, "webhooks": [{"name": "old-names.manager.nvidia.com"}]}], "is older than"),
        (None, "or that is not installed"),
    ],
)
def test_advice_on_legacy_names_depends_on_the_installation(terminal: Terminal, configurations: Any, fact: str) -> None:
    terminal.objects["mutatingwebhookconfigurations"] = configurations
    container = {"name": "main", "resources": {"limits": {"nvidia.com/gpu": "1", "nvidia.com/gpumem": "3k"}}}

    assert reasons(terminal, classic_pod("new", 1), containers=[container]) == [
        Mentions("nvidia.com/gpumem", fact),
        Mentions("`manager.nvidia.com/memory: 3000Mi`"),
    ]


@pytest.mark.parametrize(("uid", "fact"), [("new", "FailedScheduling"), ("old", "nothing is known")])
def test_events_of_an_earlier_pod_with_the_same_name_are_ignored(terminal: Terminal, uid: str, fact: str) -> None:
    terminal.objects["resourceclaims"][1] = waiting_claim(memory="1Gi", cores="10")
    pod = {**PENDING, "metadata": {"namespace": "default", "name": "trainer", "uid": "new"}}

    assert reasons(terminal, pod, {**EVENT, "involvedObject": {"kind": "Pod", "name": "trainer", "uid": uid}}) == [Mentions(fact)]


def test_failed_scheduling_is_no_reason_once_the_pod_has_a_node(terminal: Terminal) -> None:
    event = {**EVENT, "involvedObject": {"kind": "Pod", "name": "notebook"}}

    assert reasons(terminal, STARTING, event, resourceClaims=[]) == [Mentions("scheduled to node-a")]
