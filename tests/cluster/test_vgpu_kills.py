"""Each process of the node and the API server is killed while pods come and go. No pod is stuck, and nothing is left or lost.

One round of ten pods each; `make kill-table` has ten of 30. Later rounds kill later in the pods' lives. At the end is a table.
"""

import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster import cgroups
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS, container_ids
from vgpu_testkit.cluster.vgpu.burst import Burst
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, only, opened, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, installed

_KILLED = ("dra-plugin", "nri-plugin", "registry", "kubelet", "containerd", "kube-apiserver")
_ROUNDS = int(os.environ.get("VGPU_KILL_ROUNDS") or 1)
_PODS = int(os.environ.get("VGPU_KILL_PODS") or 10)
# From the first claim that is prepared on, the pods of a burst pass all stages within about this time.
_SPREAD_S = 3.0


@pytest.fixture(scope="module")
def vgpu(running_cluster: Cluster, native: Path) -> Iterator[VgpuCluster]:
    """The services on the cluster's node, started again whenever one ends."""
    with installed(running_cluster, native) as running, running.supervised():
        yield running


@pytest.fixture
def namespace(vgpu: VgpuCluster, cluster: Cluster) -> Iterator[Namespace]:
    """A namespace without pods and claims, on a node that is at rest, and comes to rest again."""
    vgpu.settle()
    with opened(vgpu) as found:
        yield found


@pytest.mark.parametrize("turn", range(_ROUNDS))
@pytest.mark.parametrize("killed", _KILLED)
def test_pods_run_or_fail_with_a_reason_when_a_process_is_killed(
    namespace: Namespace, record_property: Callable[[str, object], None], killed: str, turn: int
) -> None:
    vgpu = namespace.vgpu
    # A kubelet that was down while pods vanished needs its own minute to see what they left: the first round has that.
    grace_s = 0 if turn == 0 else 1
    burst = Burst(namespace)
    burst.create(_PODS * 2 // 5)
    wait_until(vgpu.claims, "the first claim of the burst is prepared")
    time.sleep(turn / _ROUNDS * _SPREAD_S)  # real time: later rounds of `make kill-table` kill at other moments

    vgpu.kill(killed)
    if killed != "kube-apiserver":
        burst.create(_PODS * 2 // 5)
        burst.delete(_PODS // 5, grace_s=grace_s)
    if killed in vgpu.cluster.components:
        vgpu.cluster.restart(killed)
    if killed == "kube-apiserver":
        burst.create(_PODS * 2 // 5)
        burst.delete(_PODS // 5, grace_s=grace_s)
    burst.create(_PODS // 5)

    fates = burst.fates()
    record_property("round", {"killed": killed, "seconds": burst.settled_s, **Counter(fate.kind for fate in fates)})
    assert [fate.story for fate in fates if fate.kind == "stuck"] == []
    assert burst.wrong_limits() == []


def test_pod_behind_a_claim_that_kubelet_has_forgotten_starts_as_why_says(namespace: Namespace) -> None:
    def look_for_deleted_claims() -> None:
        """dra-plugin looks at its start, and then after five to ten minutes."""
        killed = vgpu.stack.dra.process
        vgpu.kill("dra-plugin")
        wait_until(lambda: vgpu.stack.dra.process is not killed, "dra-plugin has started again")
        vgpu.settle()

    vgpu, cluster = namespace.vgpu, namespace.vgpu.cluster
    look_for_deleted_claims()  # so that the next look is not due during the test
    used = namespace.template(claim_spec(only(request("gpu", memory="60Gi", cores="10"), "minor == 0")))
    first = namespace.run(pod(used, Box(script=SLEEP)))
    (container_id,) = container_ids(namespace.pod(first))
    vgpu.kill("kubelet")
    cgroups.kill_container(cluster.machine.settings.cgroup, container_id)
    namespace.delete(first, grace_s=0)
    cluster.api.wait_for(CLAIMS, lambda claims: not claims["items"])
    (cluster.kubelet_root / "dra_manager_state").unlink()
    cluster.restart("kubelet")

    second = namespace.create(pod(used, Box(script=SLEEP)))

    promise = "If that pod no longer exists, dra-plugin releases the capacity by itself, normally within ten minutes"
    wait_until(lambda: promise in kubectl_vgpu(cluster, "why", second), "`why` explains the wait", timeout_s=120)
    assert namespace.pod(second)["status"]["phase"] == "Pending"
    look_for_deleted_claims()
    cluster.api.wait_for(f"{PODS}/{second}", lambda found: found["status"]["phase"] == "Running", timeout_s=180)
