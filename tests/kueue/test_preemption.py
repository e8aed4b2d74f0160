"""components/preemption beside Kueue: a queued pod can be a victim, and an admitted one can preempt."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from vgpu_kube.scheduling import holds
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.kueue import QUEUED
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, claim_spec, only, pod, request
from vgpu_testkit.logs.watched import watch_process

_SHARE = claim_spec(only(request("gpu", memory="60Gi", cores="10"), "minor == 0"))


@pytest.fixture(scope="module", autouse=True)
def controller(vgpu):
    cluster = vgpu.cluster
    kubectl(cluster, "create", "priorityclass", "production", "--value=1000")
    watch_process("controller", log := Path(cluster.root, "controller.log"))
    options = (f"--run-dir={cluster.root}", "--controller-namespace=default", "--preemption=true")
    with log.open("ab") as output:
        process = subprocess.Popen(
            [*cluster.command_prefix, sys.executable, "-m", "vgpu_controller", *options],
            env={**os.environ, "KUBECONFIG": str(cluster.inner_kubeconfig)},
            stdout=output,
            stderr=output,
        )
    yield
    process.kill()
    process.wait()
    kubectl(cluster, "delete", "priorityclass", "production")


def _pod(namespace, **spec):
    document = pod(namespace.template(_SHARE), Box(script=SLEEP))
    document["spec"] |= spec
    return document


def test_admitted_pod_preempts_a_pod_outside_the_queue_and_stays_admitted(namespace, kueue):
    low = namespace.run(_pod(namespace))
    queued = _pod(namespace, priorityClassName="production")
    queued["metadata"]["labels"] = QUEUED

    namespace.wait_running(high := namespace.create(queued))

    assert list(namespace.pods()) == [high] != [low]
    assert len(holds.attempts(namespace.pod(high))) == 1
    conditions = {condition["type"]: condition["status"] for condition in kueue.workload(high)["status"]["conditions"]}
    assert (conditions["Admitted"], "Evicted" in conditions, "Finished" in conditions) == ("True", False, False)


def test_pod_of_a_queued_job_is_preempted_and_replaced(namespace, kueue):
    kueue.submit("batch", _pod(namespace))
    (first,) = kueue.wait_pods("batch")
    namespace.wait_running(first)

    namespace.wait_running(high := namespace.create(_pod(namespace, priorityClassName="production")))
    namespace.delete(high)

    wait_until(lambda: set(kueue.wait_pods("batch")) - {first}, "the Job has replaced its pod", timeout_s=120)
    namespace.wait_running(*set(kueue.wait_pods("batch")) - {first})
