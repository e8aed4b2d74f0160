"""Services take turns on the used machine's card, with the component `borrowing` and the shipped timers.

The card publishes 6851 MiB. `llm` and `photos` have 512Mi with a maximum of 6Gi, and `media` has 1Gi. So a borrower's limit is
5315 MiB while the other is within its share. Sizes include the CUDA context.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_state.files.vgpu_config import decode_limits
from vgpu_testkit.cluster.one_node.borrowing import PROGRAM, cuda_process
from vgpu_testkit.cluster.one_node.installed import apply, used_cluster
from vgpu_testkit.cluster.one_node.node import OneNode
from vgpu_testkit.cluster.pods import assert_no_restarts
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.scene import IMAGE, TAKING_TURNS

_CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"


@pytest.fixture(scope="module")
def node(containerd_program: Path, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OneNode]:
    with used_cluster(containerd_program, native, tmp_path_factory.mktemp("build"), TAKING_TURNS) as started:
        yield started


def test_changing_limit_writes_nothing_and_raises_no_event(node: OneNode) -> None:
    """It runs first, because a change of usage in an earlier test would be written to the claims later."""
    api = node.cluster.api
    wait_until(lambda: all(claim["status"].get("devices") for claim in api.get(_CLAIMS)["items"]), "each claim has its usage")
    (llm_claim,) = (status["resourceClaimName"] for status in node.pods()["llm"]["status"]["resourceClaimStatuses"])
    earlier = len(_our_writes(node))

    with cuda_process(node, "llm") as llm:
        # Each limit takes one poll, and the usage is above the share in all of them.
        for used_mib, left_mib in ((1024, 4803), (2048, 3779), (3072, 2755), (4096, 1731), (5120, 707)):
            assert llm.grow_to(used_mib) == used_mib
            wait_until(lambda left_mib=left_mib: _limit_mib(node, "photos") == left_mib, f"photos has a limit of {left_mib} MiB")
        # The monitor samples usage at its own pace, so the limits can change before it has seen any.
        wait_until(lambda: _our_writes(node)[earlier:], "the rising peak is written", timeout_s=60)

    assert set(_our_writes(node)[earlier:]) == {f"resourceclaims/{llm_claim}"}
    _assert_undisturbed(node)


def test_services_take_turns_and_each_share_keeps_its_guarantee(node: OneNode) -> None:
    with cuda_process(node, "llm") as llm, cuda_process(node, "photos") as photos, cuda_process(node, "media") as media:
        assert llm.grow_to(5120) == 5120
        photos.wait_for_limit(707)
        assert (photos.grow_to(5120), media.grow_to(5120)) == (704, 1024)

        llm.free()
        photos.wait_for_limit(5315)
        assert photos.grow_to(5120) == 5120
        llm.wait_for_limit(707)
        assert (llm.grow_to(5120), photos.held_mib(), media.held_mib()) == (704, 5120, 1024)

    _assert_undisturbed(node)


def test_restart_of_our_pod_stops_no_borrower(node: OneNode) -> None:
    with cuda_process(node, "llm") as llm, cuda_process(node, "photos") as photos:
        assert llm.grow_to(5120) == 5120
        photos.wait_for_limit(707)

        node.shell(
            "kubectl delete pod --namespace vgpu-manager --selector app.kubernetes.io/component=node && "
            "kubectl rollout status daemonset/vgpu-manager --namespace vgpu-manager --timeout=3m"
        )

        assert llm.grow_to(5200) == 5200
        photos.wait_for_limit(627)  # the new dra-plugin has polled
        assert llm.held_mib() == 5200

    _assert_undisturbed(node)


def test_recreated_neighbor_stops_no_borrower_and_gets_its_share_back(node: OneNode) -> None:
    node.shell("kubectl scale deployment/media --replicas=0 && kubectl wait pod --selector app=media --for=delete --timeout=2m")

    with cuda_process(node, "llm") as llm:  # it registers, so its limit is computed while `media` has no claim
        assert llm.grow_to(6144) == 5312
        node.shell("kubectl scale deployment/media --replicas=1")
        node.wait_ready("media")
        with cuda_process(node, "media") as media:
            assert (media.grow_to(6144), llm.held_mib()) == (1024, 5312)

        # The ReplicaSet creates the successor at once, while the old pod still has its share.
        node.shell("kubectl delete pod --selector app=media --grace-period=10")
        node.wait_ready("media")
        with cuda_process(node, "media") as media:
            assert (media.grow_to(6144), llm.held_mib()) == (1024, 5312)

    _assert_undisturbed(node)


def test_new_share_stops_the_borrower_before_its_container_starts(node: OneNode) -> None:
    """It runs last, because it restarts a container and changes what is left to lend."""
    container = {
        "name": "main",
        "image": IMAGE,
        "command": ["python", "-c", PROGRAM, "3072"],  # it allocates at once, and does not retry
        "stdin": True,
        "resources": {"limits": {"manager.nvidia.com/memory": "3Gi"}},
    }
    newcomer = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "newcomer"}, "spec": {"containers": [container]}}
    with cuda_process(node, "llm") as llm, cuda_process(node, "photos") as photos, cuda_process(node, "media") as media:
        assert (photos.grow_to(512), media.grow_to(1024), llm.grow_to(5120)) == (512, 1024, 5120)

        apply(node, [newcomer])
        node.wait_ready("newcomer")

        wait_until(lambda: "holds" in node.cluster.api.log("default", "newcomer"), "the new container has allocated")
        assert node.cluster.api.log("default", "newcomer") == Mentions("holds 3072 of 3072")
        assert (llm.wait_for_exit(), photos.held_mib(), media.held_mib()) == (137, 512, 1024)

    wait_until(lambda: _status(node, "llm")["restartCount"] and _status(node, "llm")["ready"], "the borrower has restarted")
    assert _status(node, "llm")["lastState"]["terminated"]["exitCode"] == 137
    wait_until(lambda: _our_warnings(node), "the borrower's pod has an Event")
    assert _our_warnings(node) == [
        Mentions("Pod/llm", "VgpuBorrowerStopped", "5120 MiB", "a share of 512 MiB", "a new or larger share")
    ]
    # kubelet would retry a rejected Prepare only after more than a minute.
    assert [event for event in node.cluster.api.events("default") if "FailedPrepareDynamicResources" in event] == []
    assert_no_restarts(node.cluster, [pod for name, pod in node.pods().items() if name != "llm"])
    with cuda_process(node, "llm") as llm:
        assert llm.grow_to(6144) == 2240


def _limit_mib(node: OneNode, name: str) -> int:
    """Reads the limit without a CUDA process, which would change the container's usage."""
    encoded = node.shell(f"kubectl exec deployment/{name} -- base64 --wrap=0 /etc/vgpu-manager/config/vgpu.config")
    (slot,) = decode_limits(base64.b64decode(encoded)).slots.values()
    return slot.memory_bytes >> 20


def _status(node: OneNode, name: str) -> dict:
    return node.pods()[name]["status"]["containerStatuses"][0]


def _our_writes(node: OneNode) -> list[str]:
    return [
        f"{event['objectRef']['resource']}/{event['objectRef'].get('name')}"
        for event in node.cluster.audit_events()
        if event["user"]["username"].startswith("system:serviceaccount:vgpu-manager:")
    ]


def _our_warnings(node: OneNode) -> list[str]:
    """Returns those of pods."""
    events = node.cluster.api.get("/api/v1/events?fieldSelector=type=Warning,involvedObject.kind=Pod")["items"]
    return [
        f"{event['involvedObject']['kind']}/{event['involvedObject']['name']} {event['reason']}: {event['message']}"
        for event in events
        if event["reason"].startswith("Vgpu")
    ]


def _assert_undisturbed(node: OneNode) -> None:
    assert_no_restarts(node.cluster, list(node.pods().values()))
    assert _our_warnings(node) == []
