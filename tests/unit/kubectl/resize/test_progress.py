"""When the command keeps waiting for a companion, and when it gives up."""

import pytest

from vgpu_kubectl.extensions.progress import describe_wait, is_prepared, messages_about
from vgpu_kubectl.transport.errors import Rejected
from vgpu_testkit.kubectl.documents import Object

_FULL = "0/1 nodes are available: 1 cannot allocate all claims."
_BOUND = {"spec": {"nodeName": "node-a"}, "status": {"phase": "Pending"}}
_KUBELET = "FailedPrepareDynamicResources"


def _unschedulable(message: str, **status: str) -> Object:
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}
    return {"spec": {}, "status": {"conditions": [condition], **status}}


def _warning(reason: str, message: str) -> Object:
    return {"type": "Warning", "reason": reason, "message": message}


@pytest.mark.parametrize(
    ("companion", "elapsed_s"),
    [
        (_unschedulable(_FULL), 9),  # it may have counted a neighbor twice
        ({"spec": {}, "status": {}}, 60),
        (_unschedulable("Insufficient cpu", nominatedNodeName="node-a"), 60),
        (_unschedulable('could not find ResourceClaim "default/more"'), 60),
    ],
)
def test_scheduler_gets_time_to_retry(companion: Object, elapsed_s: int) -> None:
    assert describe_wait(companion, [], elapsed_s=elapsed_s, no_room="full").startswith("waiting for the scheduler")


@pytest.mark.parametrize(("message", "shown"), [("1 Too many pods", ": 1 Too many pods"), (_FULL, ""), ("", "")])
def test_schedulers_message_is_shown_unless_it_is_about_claims(message: str, shown: str) -> None:
    assert describe_wait(_unschedulable(message), [], elapsed_s=0, no_room="full") == f"waiting for the scheduler{shown}"


def test_scheduling_failure_is_not_shown_once_the_companion_has_a_node() -> None:
    assert _FULL not in describe_wait(_BOUND, [_warning("FailedScheduling", _FULL)], elapsed_s=60, no_room="full")


def test_transient_prepare_error_is_shown_and_awaited() -> None:
    waiting = describe_wait(_BOUND, [_warning(_KUBELET, "not registered")], elapsed_s=60, no_room="full")

    assert waiting == "waiting for node node-a to apply the limit: FailedPrepareDynamicResources: not registered"


@pytest.mark.parametrize(
    ("companion", "events", "message"),
    [
        (_unschedulable(_FULL), [], "^full$"),
        (_unschedulable("1 Too many pods"), [], "the companion pod cannot be scheduled: 1 Too many pods"),
        (_BOUND, [_warning(_KUBELET, "cannot extend"), _warning("VgpuPrepareRefused", "eager")], "rejected the change: eager"),
        (_BOUND, [_warning(_KUBELET, "cannot extend main")], "cannot extend main"),
    ],
)
def test_rejection_ends_the_wait(companion: Object, events: list[Object], message: str) -> None:
    with pytest.raises(Rejected, match=message):
        describe_wait(companion, events, elapsed_s=10, no_room="full")


@pytest.mark.parametrize(("status", "expected"), [("True", True), ("False", False)])
def test_sandbox_proves_prepare_even_if_the_image_fails(status: str, expected: bool) -> None:
    conditions = [{"type": "PodReadyToStartContainers", "status": status}]

    assert is_prepared({"status": {"phase": "Pending", "conditions": conditions}}) is expected


def test_running_companion_is_prepared_without_the_sandbox_condition() -> None:
    assert is_prepared({"status": {"phase": "Running"}})


def test_events_are_matched_by_the_whole_claim_name() -> None:
    events = [{"message": f"claim default/{name}: added"} for name in ("more", "more-2", "one-more", "more.x")]

    assert messages_about("more", events) == ["claim default/more: added"]
