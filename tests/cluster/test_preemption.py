"""Which pods the alpha feature gate DRAPreemption can preempt. It exists from Kubernetes 1.38: `make test-cluster K8S=1.38`."""

from contextlib import ExitStack

import pytest

from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, claim_spec, only, pod, request

_WHOLE = only({"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}, "minor == 0")
_SHARE = only(request("gpu", memory="60Gi", cores="10"), "minor == 0")


@pytest.fixture(scope="module")
def running_cluster(cluster_with):
    with ExitStack() as stack:
        cluster = cluster_with(stack, DRAPreemption=True)
        kubectl(cluster, "create", "priorityclass", "high", "--value=1000")
        yield cluster


@pytest.fixture(scope="module")
def vgpu(processes):
    return processes


def _compete(namespace, *, holder, important):
    """Starts a pod, and then creates one of higher priority for the same GPU. Returns their names."""
    first = namespace.run(pod(namespace.template(claim_spec(holder)), Box(script=SLEEP)))
    second = pod(namespace.template(claim_spec(important)), Box(script=SLEEP))
    second["spec"]["priorityClassName"] = "high"
    return first, namespace.create(second)


@pytest.mark.parametrize("important", [_WHOLE, _SHARE], ids=["whole", "share"])
def test_pod_with_a_whole_gpu_is_preempted(namespace, important):
    _, second = _compete(namespace, holder=_WHOLE, important=important)

    namespace.wait_running(second)

    assert list(namespace.pods()) == [second]


@pytest.mark.parametrize("important", [_WHOLE, _SHARE], ids=["whole", "share"])
def test_pod_with_a_share_is_not_preempted(namespace, important):
    first, second = _compete(namespace, holder=_SHARE, important=important)

    namespace.wait_event(second, "preemption: 0/1 nodes are available")

    assert {name: pod["status"]["phase"] for name, pod in namespace.pods().items()} == {first: "Running", second: "Pending"}
