"""`kubectl vgpu doctor` names the running pods that have lost a claim."""

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_testkit.kubectl.api_server import ApiServer
from vgpu_testkit.kubectl.documents import claim, waiting_claim
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import NOTEBOOK, Terminal
from vgpu_testkit.messages import Mentions

RUNNING = {"phase": "Running"}


def _pod(name, *, namespace="default", node="node-a", status=RUNNING):
    """Its claim has the same name."""
    spec = NOTEBOOK["spec"] | {"nodeName": node, "resourceClaims": [{"name": "gpu", "resourceClaimName": name}]}
    return {"metadata": {"namespace": namespace, "name": name, "uid": name}, "spec": spec, "status": status}


def _findings(terminal, pods, claims=()):
    """The pod `lost` shows that the check ran."""
    terminal.objects |= {"pods": [_pod("lost"), *pods], "resourceclaims": list(claims)}
    return [
        finding for finding in json_output(terminal, doctor, node="")["findings"] if "lost a ResourceClaim" in finding["said"]
    ]


def _named(terminal, pods, claims=()):
    (finding,) = _findings(terminal, pods, claims)
    return [entry.split()[0] for entry in finding["said"].rpartition(": ")[2].split(", ")]


def test_running_pod_whose_claim_was_deleted_is_wrong(terminal: Terminal) -> None:
    assert _findings(terminal, [_pod("kept")], [claim("kept", "kept", device="vgpu-3")]) == [
        {
            "verdict": "wrong",
            "said": "these running pods have lost a ResourceClaim, so the scheduler, budgets and `kubectl vgpu top` do not count "
            "its devices: default/lost (claim lost)",
            "advice": Mentions("delete these pods", "docs/operate/security.md#claims-of-running-pods"),
        }
    ]


def test_claim_that_was_created_again_is_not_the_pods(terminal: Terminal) -> None:
    pending = waiting_claim() | {"metadata": {"namespace": "default", "name": "a"}}
    claims = [pending, claim("b", "another", device="vgpu-3"), claim("c", "c", device="vgpu-3")]

    named = _named(terminal, [_pod("a"), _pod("b"), _pod("c", namespace="lab")], claims)

    assert named == ["default/a", "default/b", "default/lost", "lab/c"]


def test_generated_claims_and_init_containers_count(terminal: Terminal) -> None:
    generated = _pod("a", status=RUNNING | {"resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "a-gpu-x"}]})
    generated["spec"]["resourceClaims"] = [{"name": "gpu", "resourceClaimTemplateName": "small"}]
    extended = _pod("b", status=RUNNING | {"extendedResourceClaimStatus": {"resourceClaimName": "b-extended-x"}})
    del extended["spec"]["resourceClaims"]
    starting = _pod("c", status={"phase": "Pending", "initContainerStatuses": [{"name": "init", "state": {"running": {}}}]})

    assert _named(terminal, [generated, extended, starting]) == ["default/a", "default/b", "default/c", "default/lost"]


def test_pods_that_hold_no_gpu_without_a_claim_are_not_named(terminal: Terminal) -> None:
    of_group, foreign = claim("group", device="vgpu-3"), claim("nic", "nic", device="nic-0")
    of_group["status"]["reservedFor"] = [{"apiGroup": "scheduling.k8s.io", "resource": "podgroups", "name": "g", "uid": "g"}]
    foreign["status"]["allocation"]["devices"]["results"][0]["driver"] = "nic.example.com"
    pods = [_pod(phase.lower(), status={"phase": phase}) for phase in ("Pending", "Succeeded", "Failed")]
    pods += [_pod("group"), _pod("nic"), _pod("elsewhere", node="without-gpus")]

    assert _named(terminal, pods, [of_group, foreign]) == ["default/lost"]


def test_claims_that_the_user_cannot_see_are_not_lost(terminal: Terminal) -> None:
    terminal.objects |= {"pods": [_pod("lost"), _pod("unseen", namespace="lab")], "resourceclaims": [], "resourceslices": None}

    shown = terminal.type("doctor", "-ojson", hidden=["resourceclaims"]).stdout

    assert ("default/lost (claim lost)" in shown, "lab/unseen" in shown) == (True, False)


def test_user_who_can_list_no_claims_gets_no_such_finding(terminal: Terminal) -> None:
    terminal.objects |= {"pods": [_pod("lost")]}
    del terminal.objects["resourceclaims"]

    said = [finding["said"] for finding in json_output(terminal, doctor, node="")["findings"]]

    assert Mentions("were not checked") in said
    assert Mentions("lost a ResourceClaim") not in said


def test_pod_that_ends_between_the_lists_is_not_named(terminal: Terminal, monkeypatch: pytest.MonkeyPatch) -> None:
    replaced = _pod("replaced")
    replaced["metadata"]["uid"] = "new"
    later, answer = [_pod("lost"), _pod("finished", status={"phase": "Succeeded"}), replaced], ApiServer.answer

    def end_pods(server: ApiServer, path: str) -> tuple[int, bytes]:
        if "/resourceclaims" in path:
            server.objects("pods")[:] = later
        return answer(server, path)

    monkeypatch.setattr(ApiServer, "answer", end_pods)

    assert _named(terminal, [_pod("deleted"), _pod("finished"), _pod("replaced")]) == ["default/lost"]
