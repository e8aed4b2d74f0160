"""The deprecated `explain_waiting` lists the pods that wait for a GPU, and why."""

from __future__ import annotations

from vgpu_kubectl.cluster import read_cluster
from vgpu_kubectl.ui.waiting import explain_waiting, note_unserved
from vgpu_kubectl.why.requests import OURS
from vgpu_testkit.kubectl.documents import Object, claim, classic_node, classic_pod, share_device, slice_of, waiting_claim

CLAIMS = [waiting_claim(memory="200Gi"), claim("small", "starting", device="vgpu-0", gib=8, cores=30)]


def pending(name: str, *, claim: str = "", node: str = "", created: str = "") -> Object:
    """A pod that does not run yet."""
    return {
        "metadata": {"namespace": "default", "name": name, "creationTimestamp": created},
        "spec": {
            "containers": [],
            "nodeName": node,
            "resourceClaims": [{"name": "gpu", "resourceClaimName": claim}] if claim else [],
        },
        "status": {"phase": "Pending"},
    }


def warning(pod: str, message: str) -> Object:
    about = {"kind": "Pod", "namespace": "default", "name": pod}
    return {
        "metadata": {"namespace": "default", "name": f"{pod}.1"},
        "involvedObject": about,
        "type": "Warning",
        "reason": "Failed",
        "message": message,
    }


def shown(*pods: Object, events: tuple[Object, ...] = ()) -> dict[str, list[str]]:
    """The reasons by pod, in the order of the page."""
    unserved: dict[tuple[str, str], Object] = {}
    claims = note_unserved(CLAIMS, unserved)
    cluster = read_cluster([slice_of("node-a", share_device(0))], claims, [classic_node("node-b", 2)])
    return {one["pod"]: one["reasons"] for one in explain_waiting(pods, events, unserved, cluster, OURS)}


def test_the_oldest_pod_comes_first() -> None:
    young = pending("a", claim="waiting", created="2026-12-22T11:00:00Z")
    old = pending("b", claim="waiting", created="2026-12-22T10:00:00Z")

    assert list(shown(young, old)) == ["default/b", "default/a"]


def test_a_pod_waits_for_a_claim_or_for_a_resource() -> None:
    found = shown(pending("claims", claim="waiting"), classic_pod("classic", 8))

    assert {pod: reasons[0].partition(",")[0] for pod, reasons in found.items()} == {
        "default/claims": "request gpu needs 200.0 GiB of one GPU",
        "default/classic": "it requests 8 nvidia.com/gpu",
    }


def test_a_pod_that_requests_no_gpu_is_not_shown() -> None:
    assert shown(pending("other"), events=(warning("other", "no such image"),)) == {}


def test_a_pod_that_has_its_gpu_is_shown_only_if_something_keeps_it_from_starting() -> None:
    starting = pending("starting", claim="small", node="node-a")

    assert shown(starting) == {}
    assert shown(starting, events=(warning("starting", "no such image"),)) == {
        "default/starting": ["Kubernetes reports: Failed: no such image"]
    }
