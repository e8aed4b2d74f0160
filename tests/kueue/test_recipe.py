"""The files of recipes/kueue, unchanged: quotas and preemption for whole GPUs and shares, also beside a GPU budget."""

from collections import Counter
from collections.abc import Iterator

import pytest

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.kueue import QUEUED, RECIPE, Kueue
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.containerd.vgpu_node import Slice

_BUDGET = "manager.nvidia.com/gpu-memory-budget"
_JOB = "batch.kubernetes.io/job-name"
_LOW = {"low-whole": 4, "low-shares": 8}
_HALF = {"resourceClaimTemplateName": "half-gpu"}


def _wait_jobs(namespace: Namespace, expected: dict[str, int]) -> None:
    """Returns when exactly so many pods of these jobs exist, and all run."""

    def holds() -> bool:
        pods = namespace.pods().values()
        found = Counter((pod["metadata"]["labels"][_JOB], pod["status"]["phase"]) for pod in pods)
        return found == {(job, "Running"): count for job, count in expected.items()}

    wait_until(holds, f"the running pods are {expected}", timeout_s=180)


def _queue_pod(namespace: Namespace, used: dict[str, str], priority: str) -> str:
    document = pod(used, Box(script=SLEEP))
    document["metadata"]["labels"] = {**QUEUED, "kueue.x-k8s.io/priority-class": priority}
    return namespace.create(document)


@pytest.fixture
def budget(cluster: Cluster) -> Iterator[None]:
    """The namespace's GPU budget equals the queue's quota for shares."""
    kubectl(cluster, "label", "namespace", "default", f"{_BUDGET}=304Gi")
    yield
    kubectl(cluster, "label", "namespace", "default", f"{_BUDGET}-")


def test_high_priority_jobs_preempt_on_a_full_node_and_the_others_resume_afterwards(namespace: Namespace, kueue: Kueue) -> None:
    kubectl(kueue.cluster, "apply", "-f", str(RECIPE / "low-priority.yaml"))
    _wait_jobs(namespace, _LOW)
    assert kueue.usage("low-whole") == {"cpu": "40m", "memory": "64Mi", "nvidia.com/gpu": "4"}
    assert kueue.usage("low-shares") == {"cpu": "80m", "memory": "128Mi", "manager.nvidia.com/gpu-memory": "304Gi"}

    kubectl(kueue.cluster, "apply", "-f", str(RECIPE / "high-priority.yaml"))

    _wait_jobs(namespace, {"high-whole": 1, "high-shares": 1})
    (share,) = [name for name in namespace.pods() if name.startswith("high-shares")]
    assert list(namespace.slices_now(share).values()) == [Slice(memory_bytes=38 * GIB, cores_percent=50)]
    assert "manager.nvidia.com/packing" in namespace.pod(share)["metadata"]["labels"]
    kueue.wait_condition("low-whole", "Preempted", "due to prioritization in the ClusterQueue")
    kueue.wait_condition("low-whole", "QuotaReserved", "insufficient unused quota for nvidia.com/gpu")
    kueue.wait_condition("low-shares", "QuotaReserved", "insufficient unused quota for manager.nvidia.com/gpu-memory")

    kubectl(kueue.cluster, "delete", "-f", str(RECIPE / "high-priority.yaml"))

    _wait_jobs(namespace, _LOW)


def test_short_form_preempts_only_shares_and_they_resume_afterwards(namespace: Namespace, kueue: Kueue) -> None:
    kubectl(kueue.cluster, "apply", "-f", str(RECIPE / "low-priority.yaml"))
    _wait_jobs(namespace, _LOW)

    kubectl(kueue.cluster, "apply", "-f", str(RECIPE / "short-form.yaml"))

    _wait_jobs(namespace, {"low-whole": 4, "short-form": 1})
    (share,) = kueue.wait_pods("short-form")
    assert [share.memory_bytes for share in namespace.slices_now(share).values()] == [8 * GIB]

    kubectl(kueue.cluster, "delete", "-f", str(RECIPE / "short-form.yaml"))

    _wait_jobs(namespace, _LOW)


def test_job_waits_for_quota_beside_free_gpus_also_after_kueue_restarts(namespace: Namespace, kueue: Kueue) -> None:
    three = namespace.template(claim_spec({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager", "count": 3}}))
    kueue.submit("first", pod(three, Box(script=SLEEP)))
    _wait_jobs(namespace, {"first": 1})
    kueue.restart()

    kueue.submit("second", pod(three, Box(script=SLEEP)))

    kueue.wait_condition("second", "QuotaReserved", "insufficient unused quota for nvidia.com/gpu in flavor gpu-nodes, 2 more")
    kubectl(kueue.cluster, "delete", "job", "first")
    _wait_jobs(namespace, {"second": 1})


@pytest.mark.usefixtures("budget")
def test_queued_work_leaves_the_budget_to_admitted_work(namespace: Namespace, kueue: Kueue) -> None:
    all_four = namespace.template(claim_spec(request("gpu", memory="76Gi", cores="100", count=4)))
    low = _queue_pod(namespace, all_four, "low")
    namespace.wait_running(low)
    kueue.submit("suspended", pod(all_four, Box(script=SLEEP)))
    gated = [_queue_pod(namespace, all_four, "low") for _ in range(2)]
    kueue.cluster.api.wait_for(CLAIMS, lambda claims: len(claims["items"]) == 3)
    assert "It waits for Kueue in the queue gpus" in kubectl_vgpu(kueue.cluster, "why", gated[0])

    high = _queue_pod(namespace, _HALF, "high")

    namespace.wait_running(high)
    wait_until(lambda: namespace.pods().keys() == {high, *gated}, "the preempted pod is gone")
    assert [bool(namespace.pod(name)["spec"].get("schedulingGates")) for name in gated] == [True, True]
    assert "38.0 GiB 304.0 GiB" in kubectl_vgpu(kueue.cluster, "top")
    assert "manager.nvidia.com/packing" in namespace.pod(high)["metadata"]["labels"]

    kubectl(kueue.cluster, "delete", "job", "suspended")
    namespace.delete(gated[1])
    namespace.delete(high)

    namespace.wait_running(gated[0])


@pytest.mark.usefixtures("budget")
def test_budget_holds_for_a_pod_that_kueue_admits(namespace: Namespace, kueue: Kueue) -> None:
    three = namespace.template(claim_spec(request("gpu", memory="76Gi", cores="100", count=3)))
    outside = namespace.run(pod(three, Box(script=SLEEP)))

    queued = _queue_pod(namespace, three, "high")

    assert kueue.usage(queued) == {"manager.nvidia.com/gpu-memory": "228Gi"}
    namespace.wait_event(queued, "is limited to 304Gi of GPU memory")
    namespace.delete(outside)
    namespace.wait_running(queued)
