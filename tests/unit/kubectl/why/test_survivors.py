"""`why` explains pods that wait for a process that has not exited."""

import pytest

from vgpu_kubectl.commands.why import why
from vgpu_testkit.kubectl.documents import NOTEBOOK_UID, our_pod
from vgpu_testkit.kubectl.extended import pod_with
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import EVENT
from vgpu_testkit.messages import Mentions

PAST, FUTURE = "2026-01-01T00:00:00Z", "2999-01-01T00:00:00Z"
POD, CLAIM = {"kind": "Pod", "name": "notebook"}, {"kind": "ResourceClaim", "name": "small"}


@pytest.fixture
def pod(terminal):
    found = pod_with("notebook", "small") | {"status": {"phase": "Pending"}}
    found["metadata"]["uid"] = NOTEBOOK_UID
    terminal.objects["pods"] = [found, our_pod("dra-plugin", node="node-a", port=9401)]
    terminal.objects["nodes"] = [{"metadata": {"name": "node-a"}}]
    return found


def reasons(terminal, about, reason, message, *, at=FUTURE):
    terminal.objects["events"] = [EVENT | {"involvedObject": about, "reason": reason, "message": message, "lastTimestamp": at}]
    return json_output(terminal, why, pod="notebook")["reasons"]


@pytest.mark.parametrize(("about", "reason"), [(POD, "FailedKillPod"), (CLAIM, "VgpuClaimStillInUse")])
def test_terminating_pod_names_the_process_that_survives(terminal, pod, about, reason):
    pod["metadata"]["deletionTimestamp"] = PAST

    assert reasons(terminal, about, reason, "PID 41") == [
        Mentions("stays Terminating", "a process"),
        f"Kubernetes reports: {reason}: PID 41",
        *([Mentions("waiting does not help", "kill it")] if about is CLAIM else []),
    ]
    assert reasons(terminal, about, reason, "PID 41", at=PAST)[0] == Mentions("waits for kubelet to stop it")


def test_pod_behind_a_deleted_one_learns_whom_to_ask(terminal, pod):
    message = "gpu-2 by a claim of another namespace (4a1d), whose pod was deleted but is still running"

    assert reasons(terminal, POD, "VgpuPrepareRefused", message) == [
        Mentions("a deleted pod still runs", "until the container has exited", "administrator", "kubectl vgpu doctor"),
        f"Kubernetes reports: VgpuPrepareRefused: {message}",
    ]


@pytest.mark.parametrize("ending", ["the pod starts when enough is free", "it is released when the pods of that claim terminate"])
def test_pod_behind_an_orphaned_claim_learns_when_that_is_released(terminal, pod, ending):
    lingering = f"gpu-2 by claim default/old, whose pod was deleted but is still running; {ending}"

    assert reasons(terminal, POD, "VgpuPrepareRefused", ending)[0] == Mentions("an earlier pod", "within ten minutes", "twenty")
    assert Mentions("ten minutes") not in reasons(terminal, POD, "VgpuPrepareRefused", lingering)


@pytest.mark.parametrize("phase", ["Pending", "Running"])
def test_pod_with_a_stale_allocation_is_told_first_and_once(terminal, pod, phase):
    pod["status"]["phase"] = phase
    message = "claim default/small is allocated gpu-2, but is still prepared with gpu-3; delete pod default/notebook"

    found = reasons(terminal, POD | {"uid": NOTEBOOK_UID}, "VgpuStaleAllocation", message)

    assert [reason for reason in found if "gpu-3" in reason] == found[:1] == [f"its {message}"]
    assert "gpu-3" not in str(reasons(terminal, POD | {"uid": "of an earlier pod"}, "VgpuStaleAllocation", message))
