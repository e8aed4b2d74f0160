"""What `kubectl vgpu doctor` may not read, it reports neither as ok nor as wrong. The control is an administrator's result."""

import pytest

from vgpu_testkit.kubectl import program
from vgpu_testkit.kubectl.documents import claim, our_pod
from vgpu_testkit.messages import Mentions

LONG_AGO = "2026-01-01T00:00:00Z"


def healthy(mixed):
    assert mixed.findings() == []


def unused_claim_of_another_team(mixed, *pods):
    unused = claim("unused", *pods, device="vgpu-3", gib=1, cores=1)
    unused["metadata"]["namespace"] = "other"
    unused["status"]["allocation"]["allocationTimestamp"] = LONG_AGO
    mixed.objects["resourceclaims"].append(unused)


def claim_of_a_deleted_pod(mixed):
    unused_claim_of_another_team(mixed, "gone")


def drained_gpu(mixed):
    spec = {"deviceSelector": {"pool": "node-a"}, "taint": {"key": "example.com/drain", "effect": "NoSchedule"}}
    mixed.objects["devicetaintrules"] = [{"metadata": {"name": "repair"}, "spec": spec}]


def pool_without_nodes(mixed):
    mixed.objects["daemonsets"][0]["spec"]["template"]["spec"]["nodeSelector"] = {"pool": "gpus"}
    mixed.objects |= {"pods": [], "nodes": [], "resourceslices": [], "resourceclaims": []}


def old_kubernetes(mixed):
    mixed.answers["/version"] = {"gitVersion": "v1.33.0"}


@pytest.mark.parametrize(
    "arrange", [healthy, unused_claim_of_another_team, claim_of_a_deleted_pod, drained_gpu, pool_without_nodes, old_kubernetes]
)
def test_missing_permission_adds_no_verdict(mixed, arrange):
    arrange(mixed)
    known, added = set(mixed.findings(verdicts="ok wrong")), {}

    for hidden in [*([resource] for resource in mixed.objects), list(mixed.objects)]:
        mixed.hidden = hidden
        added |= dict.fromkeys(set(mixed.findings(verdicts="ok wrong")) - known, hidden)

    added.pop("ok: all vgpu-manager services are ready", None)  # it is true, but any failure hides it
    assert added == {}


@pytest.mark.parametrize(
    ("resource", "subject"),
    [
        ("resourceclaims", "unused claims"),
        ("pods", "unused claims"),
        ("devicetaintrules", "DeviceTaintRules"),
        ("resourcequotas", "ResourceQuotas"),
    ],
)
def test_note_names_what_was_not_checked(mixed, resource, subject):
    mixed.hidden = [resource]

    assert Mentions("note:", subject, "not checked", "permission") in mixed.findings()


def test_container_whose_probe_is_forbidden_is_not_blamed(mixed):
    mixed.objects["pods"].append(our_pod("registry", node="node-a", port=9403, is_ready=False))
    denial = {"kind": "Status", "code": 403, "reason": "Forbidden", "message": 'cannot get resource "pods/proxy"'}
    mixed.answers[program.proxied("registry", 9403, "readyz")] = denial

    assert mixed.findings() == [Mentions("wrong: the pod registry on node-a is not ready", "see its log")]
