"""`why` and `doctor` describe the present: what a pod waits for or holds now, and no Event whose cause is over."""

from datetime import UTC, datetime
from typing import Any

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.model.events import container_symptoms, current_events, latest_warnings
from vgpu_testkit.kubectl.documents import Object, claim, dra_metrics, share_device, slice_of
from vgpu_testkit.kubectl.extended import extension_claim, pod_with
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.scenes.notebook import (
    EARLIER,
    FUTURE,
    LABEL,
    LATER,
    RUNNING,
    add_notebook,
    condition,
    reasons,
    warning,
)
from vgpu_testkit.kubectl.terminal import EVENT, PENDING, Terminal
from vgpu_testkit.messages import Mentions

LOST = {"key": "manager.nvidia.com/gpu-lost", "effect": "NoSchedule"}
UNINSTALLED = "the DRA driver manager.nvidia.com is not installed; install it: docs/operate/setup.md"
UNPREPARE = "it stays Terminating until dra-plugin releases its GPU"
FORCE = "you can force its deletion once `crictl ps` on node-a shows that its containers have exited"


@pytest.fixture
def pod(terminal: Terminal) -> Object:
    return add_notebook(terminal)


def findings(terminal: Terminal, words: str) -> list[str]:
    return [
        f"{finding['verdict']}: {finding['said']}"
        for finding in json_output(terminal, doctor, node="")["findings"]
        if words in finding["said"]
    ]


def uninstall(terminal: Terminal) -> None:
    terminal.objects |= {"daemonsets": [], "deviceclasses": [], "resourceslices": [], "pods": terminal.objects["pods"][:1]}


@pytest.mark.parametrize(
    ("metadata", "phase", "expected"),
    [
        ({"deletionTimestamp": FUTURE}, "Running", [Mentions("container main to exit", FUTURE)]),
        ({"deletionTimestamp": LATER}, "Running", [Mentions("kubelet", "release its GPU", "doctor node-a"), FORCE]),
        ({"deletionTimestamp": LATER, "finalizers": ["a.io/b"]}, "Failed", [Mentions("finalizers", "a.io/b")]),
    ],
)
def test_terminating_pod_is_told_what_it_waits_for(
    terminal: Terminal, pod: Object, metadata: Object, phase: str, expected: list[str]
) -> None:
    pod["metadata"] |= metadata
    pod["status"]["phase"] = phase

    assert reasons(terminal) == expected


@pytest.mark.parametrize(
    ("nodes", "fact"),
    [
        ([], "no longer exists"),
        ([{"metadata": {"name": "node-a"}, "status": {"conditions": [condition("Ready", status="Unknown")]}}], "unreachable"),
    ],
)
def test_terminating_pod_waits_for_its_node(terminal: Terminal, pod: Object, nodes: list[Object], fact: str) -> None:
    pod["metadata"]["deletionTimestamp"] = LATER
    terminal.objects["nodes"] = nodes

    assert reasons(terminal) == [Mentions("kubelet", "node-a", fact)]


@pytest.mark.parametrize(
    ("error", "expected"),
    [("EROFS", [UNPREPARE, Mentions("node-a", "EROFS", "doctor"), FORCE]), ("ENOSPC", [Mentions("waits for kubelet"), FORCE])],
)
def test_terminating_pod_waits_for_a_read_only_disk_but_not_for_a_full_one(terminal, pod, error, expected) -> None:
    pod["metadata"]["deletionTimestamp"] = LATER
    taint = {"key": "manager.nvidia.com/disk-unwritable", "value": error, "effect": "NoSchedule"}
    terminal.objects["resourceslices"] = [slice_of("node-a", share_device(3, taints=(taint,)))]

    assert reasons(terminal) == expected


def test_terminating_companion_after_an_uninstall_names_the_driver_and_not_the_shrink(terminal: Terminal, pod: Object) -> None:
    pod["metadata"]["deletionTimestamp"] = LATER
    terminal.objects["resourceclaims"][0] = extension_claim("small")
    terminal.objects["events"] = [warning("VgpuShrinkPending", "claim default/small (uid) waits", at=FUTURE)]
    uninstall(terminal)

    assert reasons(terminal)[1:] == [UNPREPARE, UNINSTALLED]


@pytest.mark.parametrize(("uid", "is_recent", "is_pending"), [("u-1", True, True), ("u-0", True, False), ("u-1", False, False)])
def test_shrink_is_pending_only_while_its_event_is_repeated(
    terminal: Terminal, pod: Object, uid: str, is_recent: bool, is_pending: bool
) -> None:
    pod["metadata"]["deletionTimestamp"] = LATER
    terminal.objects["resourceclaims"][0] = extension = extension_claim("small")
    extension["metadata"]["uid"] = "u-1"
    at = datetime.now(UTC).isoformat() if is_recent else LATER
    terminal.objects["events"] = [warning("VgpuShrinkPending", f"claim default/small ({uid}) waits", at=at)]

    assert ("free GPU memory" in " ".join(reasons(terminal))) == is_pending


@pytest.mark.parametrize(
    ("labels", "advice"),
    [
        ({}, Mentions("two stacks", "kubectl label node node-a manager.nvidia.com/vgpu=true")),
        (LABEL, Mentions("run `kubectl vgpu doctor node-a`")),
    ],
)
def test_running_pod_is_told_that_its_node_has_no_driver(terminal: Terminal, pod: Object, labels: Object, advice: str) -> None:
    terminal.objects["nodes"][0]["metadata"]["labels"] = labels
    terminal.objects["pods"] = [pod]

    (found,) = reasons(terminal)[:-1]

    assert found.partition("; ") == ("no vgpu-manager pod with dra-plugin runs on node-a", "; ", advice)


def test_tenant_learns_of_a_missing_driver_from_the_slices(terminal: Terminal, pod: Object) -> None:
    pod["metadata"]["deletionTimestamp"] = LATER
    uninstall(terminal)

    shown = terminal.type("why", "notebook", hidden=["pods", "daemonsets", "nodes"]).stdout

    assert shown == Mentions(UNPREPARE.removeprefix("it "), "node-a has no ResourceSlices", "administrator")


@pytest.mark.usefixtures("pod")
def test_unscheduled_pod_is_told_that_the_driver_is_uninstalled(terminal: Terminal) -> None:
    uninstall(terminal)
    terminal.objects["pods"] = [PENDING]

    assert reasons(terminal, "trainer")[0] == UNINSTALLED


@pytest.mark.parametrize(("at", "fact"), [(EARLIER, "nothing is known"), (FUTURE, "not registered")])
def test_unregistered_driver_is_reported_unless_it_became_ready_since(
    terminal: Terminal, pod: Object, at: str, fact: str
) -> None:
    pod["status"] = {"phase": "Pending"}
    terminal.objects["events"] = [
        warning("FailedPrepareDynamicResources", "DRA driver manager.nvidia.com is not registered", at=at)
    ]

    assert reasons(terminal)[-1] == Mentions(fact)


@pytest.mark.parametrize(
    "event",
    [
        warning("Failed", uid="an-earlier-pod"),
        warning("Failed", kind="Deployment"),
        warning("Failed", at="2026-01-01T00:09:59.900000Z"),
        warning("FailedPrepareDynamicResources"),
        warning("FailedResourceClaimCreation"),
        warning("VgpuShrinkPending"),
        warning("VgpuClaimQuarantined", kind="ResourceClaim", name="small", uid="an-earlier-claim"),
    ],
)
def test_event_of_another_object_or_of_a_passed_step_is_omitted(terminal: Terminal, pod: Object, event: Object) -> None:
    pod["status"] = {"phase": "Pending", "conditions": [condition("PodReadyToStartContainers")]}
    terminal.objects["events"] = [event, warning("Current")]

    assert reasons(terminal) == ["Kubernetes reports: Current: no"]


def test_scheduler_is_quoted_by_its_latest_message() -> None:
    unscheduled = PENDING | {"status": {"conditions": [condition("PodScheduled", status="False") | {"message": "now"}]}}

    assert latest_warnings(current_events(unscheduled, [EVENT])) == ["FailedScheduling: now"]


@pytest.mark.parametrize("now", [{"ready": True, "state": {"running": {}}}, {"state": {"terminated": {"exitCode": 0}}}])
def test_container_that_has_recovered_is_not_reported(now: Object) -> None:
    status = {"name": "main", "lastState": {"terminated": {"exitCode": 1}}, **now}

    assert list(container_symptoms({"status": {"containerStatuses": [status]}})) == []


def test_claim_that_no_container_references_is_reported(terminal: Terminal, pod: Object) -> None:
    assert (reasons(terminal)[1:], findings(terminal, "a GPU")) == ([], ["ok: no unused claim holds a GPU"])
    pod["spec"]["containers"][0]["resources"] = {}

    assert reasons(terminal)[:-1] == [Mentions("small", "no container references it", "resources.claims")]
    assert findings(terminal, "a GPU") == [
        "wrong: these claims hold a GPU, but no container references them: default/small (pod notebook)"
    ]


def test_claim_of_an_extended_resource_is_referenced_by_its_mapping(terminal: Terminal, pod: Object) -> None:
    pod["spec"] |= {"resourceClaims": [], "containers": [{"name": "main"}]}
    mapping = {"containerName": "main", "requestName": "gpu"}
    pod["status"]["extendedResourceClaimStatus"] = {"resourceClaimName": "small", "requestMappings": [mapping]}

    assert findings(terminal, "a GPU") == ["ok: no unused claim holds a GPU"]


@pytest.mark.usefixtures("pod")
def test_lost_gpu_is_reported_with_the_claim_that_holds_it(terminal: Terminal) -> None:
    terminal.objects["resourceslices"] = [slice_of("node-a", share_device(3, taints=(LOST,)))]

    assert reasons(terminal)[:-1] == [Mentions("GPU 3", "small", "lost", "delete the pod")]
    assert findings(terminal, "hold a GPU") == [Mentions("wrong:", "lost", "default/small")]


@pytest.mark.parametrize(
    ("metadata", "status", "expected"),
    [
        ({"uid": "a-later-pod"}, RUNNING, [Mentions("wrong:", "no longer exist")]),
        ({"deletionTimestamp": LATER}, RUNNING, [Mentions("wrong:", "Terminating")]),
        ({"deletionTimestamp": FUTURE}, RUNNING, []),
        ({}, {"phase": "Succeeded", "conditions": [condition("Ready", status="False")]}, [Mentions("wrong:", "finished")]),
        ({}, {"phase": "Pending", "conditions": [condition("PodScheduled")]}, [Mentions("note:", "running")]),
        ({}, {"phase": "Pending", "conditions": [condition("PodScheduled", FUTURE)]}, []),
    ],
)
def test_doctor_finds_a_gpu_whose_pod_cannot_use_it(
    terminal: Terminal, pod: Object, metadata: Object, status: Object, expected: list[str]
) -> None:
    pod |= {"metadata": pod["metadata"] | metadata, "status": status}

    assert findings(terminal, "hold a GPU") == expected


def test_claim_is_in_use_if_one_of_its_pods_uses_it(terminal: Terminal, pod: Object) -> None:
    shared = claim("small", "gone", pod["metadata"]["name"], device="vgpu-3")
    terminal.objects["resourceclaims"][0]["status"] = shared["status"]

    assert findings(terminal, "hold a GPU") == []


@pytest.mark.usefixtures("pod")
def test_doctor_after_an_uninstall_names_the_claims_that_need_the_driver(terminal: Terminal) -> None:
    uninstall(terminal)

    assert [finding for finding in findings(terminal, "") if finding.startswith("wrong")] == [
        "wrong: these claims hold a GPU, but dra-plugin does not run on their nodes: default/small (pod notebook)",
        "wrong: neither dra-plugin nor device-plugin is installed, so this driver serves no GPU",
    ]


@pytest.mark.parametrize(
    ("reason", "message", "at", "node", "is_current"),
    [
        ("VgpuConfigurationRejected", "no", FUTURE, "node-a", False),
        ("VgpuOtherGpuStack", "no", EARLIER, "node-a", False),
        ("VgpuOtherGpuStack", "no", FUTURE, "node-without-driver", False),
        ("VgpuResourceSlicesRefused", "no", FUTURE, "node-a", False),
        ("VgpuGpuUnhealthy", "GPU GPU-0003 is unhealthy", FUTURE, "node-a", False),
        ("VgpuGpuUnhealthy", "GPU GPU-0004 is unhealthy", EARLIER, "node-a", True),
        ("VgpuClaimQuarantined", "no", FUTURE, "node-a", False),
        ("VgpuOtherGpuStack", "no", FUTURE, "node-a", True),
    ],
)
@pytest.mark.usefixtures("pod")
def test_doctor_omits_the_event_of_a_node_once_its_cause_is_over(
    terminal: Terminal, reason: str, message: str, at: str, node: str, is_current: bool
) -> None:
    terminal.objects["pods"][1]["status"]["containerStatuses"] = [
        {"name": "dra-plugin", "state": {"running": {"startedAt": LATER}}}
    ]
    terminal.answers[proxied("dra-plugin", 9401, "metrics")] = dra_metrics() + (
        "# TYPE vgpu_dra_quarantined_claims gauge\nvgpu_dra_quarantined_claims 0.0\n"
        "# TYPE vgpu_dra_configuration_rejected gauge\nvgpu_dra_configuration_rejected 0.0\n"
        '# TYPE vgpu_dra_other_gpu_stacks gauge\nvgpu_dra_other_gpu_stacks{name="nvidia.com/gpu"} 1.0\n'
    )
    terminal.objects["events"] = [
        warning(reason, message, at=at, kind="Node", name=node) | {"reportingComponent": "vgpu-dra-plugin"}
    ]

    assert findings(terminal, reason) == ([f"note: node {node} reported {reason} at {at}: {message}"] if is_current else [])


@pytest.mark.parametrize(("others", "is_current"), [([], False), ([{"name": "side", "state": {"waiting": {}}}], True)])
def test_rejection_is_over_once_each_failing_container_has_started(others: list[Object], is_current: bool) -> None:
    crashing = {"name": "main", "state": {"waiting": {}}, "lastState": {"terminated": {"exitCode": 2, "startedAt": LATER}}}
    pod = pod_with("notebook") | {"status": {"containerStatuses": [crashing, *others]}}

    assert any(current_events(pod, [warning("VgpuPartitionRefused", at=EARLIER)])) == is_current


def rejected_on_cri_o(*, ran_until: str = "2026-01-01T00:10:01Z") -> Object:
    return {"terminated": {"exitCode": 1, "reason": "Error", "startedAt": "2026-01-01T00:10:01Z", "finishedAt": ran_until}}


def test_failed_pod_is_told_why_its_start_was_rejected(terminal: Terminal, pod: Object) -> None:
    pod["status"] = {"phase": "Failed", "containerStatuses": [{"name": "main", "state": rejected_on_cri_o()}]}
    terminal.objects["events"] = [
        warning("VgpuStartRefused", "remove the symlink"),
        warning("VgpuStartRefused", "of an earlier pod", at=FUTURE, uid="other"),
        warning("FailedMount"),
    ]

    assert reasons(terminal) == [
        "it has failed",
        "Kubernetes reports: VgpuStartRefused: remove the symlink",
    ]


@pytest.mark.parametrize(
    ("ran_until", "expected"),
    [
        ("2026-01-01T00:10:02Z", ["Kubernetes reports: VgpuStartRefused: no", Mentions("exited with code 1")]),
        ("2026-01-01T00:10:09Z", [Mentions("exited with code 1")]),
    ],
    ids=["stopped by its hook", "ran after an earlier rejection"],
)
def test_rejection_that_precedes_the_start_is_current(terminal: Terminal, pod: Object, ran_until: str, expected: Any) -> None:
    """On CRI-O a rejected container starts, after the Event, and exits at once."""
    pod["status"]["containerStatuses"] = [{"name": "main", "state": {}, "lastState": rejected_on_cri_o(ran_until=ran_until)}]
    terminal.objects["events"] = [warning("VgpuStartRefused")]

    assert reasons(terminal) == expected
