"""The one-node page's examples take turns on the used machine's card, with the component `borrowing` and the shipped timers.

The card has 7786 MiB. `llm` has 1Gi and `photos` 512Mi, each with a maximum of 6Gi, and `media` has 1Gi. The desktop
uses 600 MiB, and 384 stay free for a context. So `llm` can reach 5266 MiB, and `photos` 4754. Sizes include contexts.
"""

import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.one_node import builds
from vgpu_testkit.cluster.one_node.borrowing import cuda_process, run_idle_pod, wait_for_limit
from vgpu_testkit.cluster.one_node.installed import PAGE, import_build, used_cluster
from vgpu_testkit.cluster.one_node.node import OneNode
from vgpu_testkit.cluster.pods import assert_no_restarts
from vgpu_testkit.kubectl.live import wait_for_why
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.scene import TAKING_TURNS

_CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
_MAINTENANCE = "docs/operate/one-node-maintenance.md"

# It takes all that its context leaves of 3 GiB in one allocation, and does not retry.
_NEWCOMER = """
import ctypes, sys
cuda, handle = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p()
assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(ctypes.byref(handle), 0) == cuda.cuCtxSetCurrent(handle) == 0
print("result", cuda.cuMemAlloc_v2(ctypes.byref(handle), ctypes.c_size_t(3072 - 300 << 20)))
"""


@pytest.fixture(scope="module")
def node(containerd_program: Path, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OneNode]:
    with used_cluster(containerd_program, native, tmp_path_factory.mktemp("build"), TAKING_TURNS) as started:
        started.paste(manual.step_with(PAGE, "kubectl apply -f examples/one-node/shares.yaml"))
        yield started


def test_changing_limit_writes_nothing_and_raises_no_event(node: OneNode) -> None:
    """It runs first, because a change of usage in an earlier test would be written to the claims later."""
    api = node.cluster.api
    wait_until(lambda: all(claim["status"].get("devices") for claim in api.get(_CLAIMS)["items"]), "each claim has its usage")
    (llm_claim,) = (status["resourceClaimName"] for status in node.pods()["llm"]["status"]["resourceClaimStatuses"])
    earlier = len(_our_writes(node))

    with cuda_process(node, "llm") as llm:
        # Each limit takes one poll, and the usage is above the share in all of them.
        for used_mib, left_mib in ((2048, 3730), (3072, 2706), (4096, 1682), (5120, 658)):
            assert llm.grow_to(used_mib) == used_mib
            wait_for_limit(node, "photos", left_mib)
        # The monitor samples usage at its own pace, so the limits can change before it has seen any.
        wait_until(lambda: _our_writes(node)[earlier:], "the rising peak is written", timeout_s=60)

    assert set(_our_writes(node)[earlier:]) == {f"resourceclaims/{llm_claim}"}
    _assert_undisturbed(node)


def test_services_take_turns_and_each_share_keeps_its_guarantee(node: OneNode) -> None:
    with cuda_process(node, "llm") as llm, cuda_process(node, "photos") as photos, cuda_process(node, "media") as media:
        assert llm.grow_to(5120) == 5120
        wait_for_limit(node, "photos", 658)
        assert (photos.grow_to(5120), media.grow_to(5120)) == (656, 1024)
        assert (llm.total_mib(), photos.total_mib(), media.total_mib()) == (5266, 4754, 1024)

        llm.free()
        wait_for_limit(node, "photos", 4754)
        assert photos.grow_to(4608) == 4608
        wait_for_limit(node, "llm", 1170)
        assert (llm.grow_to(5120), photos.held_mib(), media.held_mib()) == (1168, 4608, 1024)

    _assert_undisturbed(node)


def test_restart_of_our_pod_stops_no_borrower(node: OneNode) -> None:
    with cuda_process(node, "llm") as llm, cuda_process(node, "photos"):
        assert llm.grow_to(5120) == 5120
        wait_for_limit(node, "photos", 658)

        node.shell(
            "kubectl delete pod --namespace vgpu-manager --selector app.kubernetes.io/component=node && "
            "kubectl rollout status daemonset/vgpu-manager --namespace vgpu-manager --timeout=3m"
        )

        assert llm.grow_to(5200) == 5200
        wait_for_limit(node, "photos", 578)  # the new dra-plugin has polled
        assert llm.held_mib() == 5200

    _assert_undisturbed(node)


def test_recreated_neighbor_stops_no_borrower_and_gets_its_share_back(node: OneNode) -> None:
    node.shell("kubectl scale deployment/media --replicas=0 && kubectl wait pod --selector app=media --for=delete --timeout=2m")

    with cuda_process(node, "llm") as llm:  # it registers, so its limit is computed while `media` has no claim
        assert llm.grow_to(6144) == 5264
        node.shell("kubectl scale deployment/media --replicas=1")
        node.wait_ready("media")
        with cuda_process(node, "media") as media:
            assert (media.grow_to(6144), llm.held_mib()) == (1024, 5264)

        # The ReplicaSet creates the successor at once, while the old pod still has its share.
        node.shell("kubectl delete pod --selector app=media --grace-period=10")
        node.wait_ready("media")
        with cuda_process(node, "media") as media:
            assert (media.grow_to(6144), llm.held_mib()) == (1024, 5264)

    _assert_undisturbed(node)


def test_borrower_runs_through_updates_until_a_program_needs_its_memory(node: OneNode, tmp_path: Path) -> None:
    """It runs last, because it restarts a container and changes what is left to lend."""
    with cuda_process(node, "llm") as llm, cuda_process(node, "photos") as photos:
        assert (llm.grow_to(4400), photos.grow_to(512)) == (4400, 512)

        node.shell(
            """kubectl patch deployment/media --patch '{"spec": {"strategy": {"type": "RollingUpdate"}}}' && """
            "kubectl rollout restart deployment/media && kubectl rollout status deployment/media --timeout=3m"
        )
        with cuda_process(node, "llm") as second, cuda_process(node, "media") as media:
            assert media.grow_to(1024) == 1024
            import_build(node, builds.assemble(tmp_path / "next", "next"))
            node.paste(manual.step_with(_MAINTENANCE, "helm upgrade vgpu"))
            tested = node.paste(manual.step_with(_MAINTENANCE, "selftest"))
            assert tested == Mentions("SKIP pod borrowers", "enforcement was not tested")
            run_idle_pod(node, "newcomer", "3Gi")
            assert node.shell("kubectl exec newcomer -- nvidia-smi") == Mentions("3072MiB")
            wait_for_limit(node, "llm", 2194)
            assert (llm.held_mib(), second.held_mib()) == (4400, 300)
            _assert_undisturbed(node)

            assert node.shell(f"kubectl exec newcomer -- python -c {shlex.quote(_NEWCOMER)}") == Mentions("result 0")

            assert (llm.wait_for_exit(), photos.held_mib(), media.held_mib()) == (137, 512, 1024)

    wait_until(lambda: _status(node, "llm")["restartCount"] and _status(node, "llm")["ready"], "the borrower has restarted")
    assert _status(node, "llm")["lastState"]["terminated"]["exitCode"] == 137
    wait_until(lambda: _our_warnings(node), "the borrower's pod has an Event")
    cause = "container main of pod newcomer started to use its share"
    facts = "4700 MiB", "a share of 1024 MiB", cause, "had 950 MiB free", "could still allocate 3072 MiB"
    assert _our_warnings(node) == [Mentions("Pod/llm", "VgpuBorrowerStopped", *facts)]
    wait_for_why(node.cluster, node.pods()["llm"]["metadata"]["name"], cause)
    assert_no_restarts(node.cluster, [pod for name, pod in node.pods().items() if name != "llm"])
    with cuda_process(node, "llm") as llm:
        assert llm.grow_to(6144) == 2192


def _status(node: OneNode, name: str) -> dict:
    return node.pods()[name]["status"]["containerStatuses"][0]


def _our_writes(node: OneNode) -> list[str]:
    """Omits the webhook's paths, which it replaces on a timer."""
    return [
        f"{event['objectRef']['resource']}/{event['objectRef'].get('name')}"
        for event in node.cluster.audit_events()
        if event["user"]["username"].startswith("system:serviceaccount:vgpu-manager:")
        and not event["objectRef"]["resource"].endswith("webhookconfigurations")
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
