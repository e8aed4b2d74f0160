"""Who may register, as a table of all cases with their messages."""

from dataclasses import replace

import pytest

from vgpu_daemon.kernel.cgroup import AmbiguousCgroup, ContainerCgroup
from vgpu_registry import policy
from vgpu_registry.policy import (
    Accept,
    BindRequest,
    BoundPartition,
    Caller,
    CgroupSnapshot,
    Denied,
    NotYet,
    PartitionRef,
    ProcessSnapshot,
    ReportedIdentity,
)
from vgpu_state.claims import Binding, HolderState, PodRef
from vgpu_state.ids import ClaimUid, ContainerName, GrantKey, PartitionName, PodUid, RegisterUuid, RuntimeId
from vgpu_testkit.messages import Mentions

POD = PodUid("11111111-1111-4111-8111-111111111111")
OTHER_POD = PodUid("22222222-2222-4222-8222-222222222222")
ID = RuntimeId("a" * 64)
REF = PartitionRef(ClaimUid("33333333-3333-4333-8333-333333333333"), PartitionName(f"{POD}_main"))
BINDING = Binding(
    pod=PodRef(uid=POD, namespace="team-a", name="train-0"),
    container=ContainerName("main"),
    runtime_id=ID,
    session=1,
    cgroup=f"/kubepods/pod{POD}/{ID}",
    state=HolderState.CREATED,
    grants=(GrantKey("0123456789abcdef"),),
)
HOLDING = BoundPartition(partition=REF, binding=BINDING)
CALLER = Caller(pid=42, started_ticks=7000, pod_uid=POD, container_id=ID)
SAID = ReportedIdentity(pod_uid=POD, container=ContainerName("main"))
SEEN = CgroupSnapshot(pids=(40, 42), caller_ticks=7000)
TAKING_TURNS = BoundPartition(partition=REF, binding=replace(BINDING, container=ContainerName("")))
UUID = RegisterUuid("55555555-5555-4555-8555-555555555555")
REJECTED = "dra-plugin rejected the register_uuid: it is of another pod"
PLACE = ContainerCgroup(pod_uid=POD, container_id=ID, path=f"/kubepods/pod{POD}/{ID}")


@pytest.mark.parametrize(
    ("look", "expected"),
    [
        (
            ProcessSnapshot(pid=42, ticks_before=7000, place=PLACE, ticks_after=7000),
            CALLER,
        ),
        (
            ProcessSnapshot(pid=0, ticks_before=None, place=None, ticks_after=None),
            Denied(reason="registry cannot see the caller's process: its pod needs the host's PID namespace (hostPID: true)"),
        ),
        (
            ProcessSnapshot(pid=42, ticks_before=None, place=None, ticks_after=None),
            Denied(reason="process 42 is not in /proc: it has exited, or --proc-root is not the host's /proc"),
        ),
        (
            ProcessSnapshot(pid=42, ticks_before=7000, place=PLACE, ticks_after=9000),
            Denied(reason="process 42 exited while registry was inspecting it; its PID may have been reused"),
        ),
        (
            ProcessSnapshot(pid=42, ticks_before=7000, place=None, ticks_after=None),
            Denied(reason="process 42 exited while registry was inspecting it; its PID may have been reused"),
        ),
        (
            ProcessSnapshot(pid=42, ticks_before=7000, place=None, ticks_after=7000),
            Denied(reason="process 42 is not in a container of a pod"),
        ),
        (
            ProcessSnapshot(pid=42, ticks_before=7000, place=AmbiguousCgroup(("/a", "/b")), ticks_after=7000),
            Denied(reason="the cgroups of process 42 belong to different containers: /a, /b"),
        ),
        (
            ProcessSnapshot(pid=42, ticks_before=7000, place=replace(PLACE, container_id=None), ticks_after=7000),
            NotYet(reason="process 42 is in pod 11111111-1111-4111-8111-111111111111, but not yet in the cgroup of a container"),
        ),
    ],
)
def test_caller_validation_trusts_only_the_kernel_and_a_single_process(look: ProcessSnapshot, expected: object) -> None:
    assert policy.validate_caller(look) == expected


@pytest.mark.parametrize(
    ("said", "holding", "seen", "expected"),
    [
        (SAID, HOLDING, SEEN, Accept(partition=REF)),
        (SAID, HOLDING, replace(SEEN, pids=tuple(range(1, 5001))), Accept(partition=REF)),
        (
            replace(SAID, pod_uid=OTHER_POD),
            HOLDING,
            SEEN,
            Denied(
                reason=(
                    "the request specifies pod 22222222-2222-4222-8222-222222222222, but process 42 is in pod "
                    "11111111-1111-4111-8111-111111111111"
                )
            ),
        ),
        (
            SAID,
            replace(HOLDING, binding=replace(BINDING, pod=replace(BINDING.pod, uid=OTHER_POD))),
            SEEN,
            Denied(
                reason=f"the binding of container {'a' * 64} is for pod 22222222-2222-4222-8222-222222222222, "
                "but process 42 is in pod 11111111-1111-4111-8111-111111111111"
            ),
        ),
        (
            replace(SAID, container=ContainerName("sidecar")),
            HOLDING,
            SEEN,
            Denied(reason="the request specifies container sidecar, but process 42 is in container main"),
        ),
        (ReportedIdentity(register_uuid=UUID), HOLDING, SEEN, Accept(partition=REF)),
        (ReportedIdentity(pod_uid=POD, register_uuid=UUID), HOLDING, SEEN, Accept(partition=REF)),
        (ReportedIdentity(pod_uid=POD, register_uuid=UUID), TAKING_TURNS, SEEN, Accept(partition=REF)),
        (replace(SAID, container=ContainerName("sidecar")), TAKING_TURNS, SEEN, Accept(partition=REF)),
        (SAID, TAKING_TURNS, replace(SEEN, pids=()), NotYet(reason=f"the cgroup of container {'a' * 64} has no process")),
        (
            SAID,
            replace(HOLDING, binding=replace(BINDING, state=HolderState.STOPPED)),
            SEEN,
            NotYet(reason="container main is stopped"),
        ),
        (
            SAID,
            replace(HOLDING, binding=replace(BINDING, cgroup="")),
            SEEN,
            NotYet(reason="the start of container main is not recorded yet"),
        ),
        (SAID, HOLDING, replace(SEEN, caller_ticks=7001), Denied(reason="the calling process 42 has exited")),
        (SAID, HOLDING, replace(SEEN, caller_ticks=None), Denied(reason="the calling process 42 has exited")),
        (SAID, HOLDING, replace(SEEN, pids=()), NotYet(reason="the cgroup of container main has no process")),
        (SAID, HOLDING, replace(SEEN, pids=(40,)), NotYet(reason="process 42 is not in the cgroup of container main")),
    ],
)
def test_registration_validation_returns_each_verdict_with_its_reason(
    said: ReportedIdentity, holding: BoundPartition, seen: CgroupSnapshot, expected: object
) -> None:
    assert policy.validate_registration(said, caller=CALLER, holding=holding, seen=seen) == expected


@pytest.mark.parametrize(
    ("said", "uuid_rejection", "expected"),
    [
        (SAID, None, NotYet(reason=f"no partition is bound to container {'a' * 64}")),
        (ReportedIdentity(register_uuid=UUID), None, NotYet(reason=f"no partition is bound to container {'a' * 64}")),
        (ReportedIdentity(register_uuid=UUID), "it is of another pod", Denied(reason=REJECTED)),
        (ReportedIdentity(pod_uid=POD, register_uuid=UUID), "it is of another pod", Denied(reason=REJECTED)),
        (ReportedIdentity(container=ContainerName("main"), register_uuid=UUID), "it is of another pod", Denied(reason=REJECTED)),
        (
            replace(SAID, register_uuid=UUID),
            "it is of another pod",
            NotYet(reason=f"no partition is bound to container {'a' * 64}; {REJECTED}"),
        ),
    ],
)
def test_rejected_uuid_fails_a_call_without_names_and_lets_a_call_with_names_wait(
    said: ReportedIdentity, uuid_rejection: str | None, expected: object
) -> None:
    assert policy.validate_unbound(said, caller=CALLER, uuid_rejection=uuid_rejection) == expected


def test_a_register_uuid_is_never_shown() -> None:
    said = ReportedIdentity(pod_uid=POD, container=None, register_uuid=UUID)

    assert said.question == BindRequest(register_uuid=UUID, container=None)
    assert UUID not in f"{said} {said.question}"


def test_calls_of_a_container_with_very_many_processes_are_validated_quickly() -> None:
    """Up to 1024 calls are validated at once on the event loop. Searching the list for each would take a minute here."""
    seen = CgroupSnapshot(pids=tuple(range(43, 4_000_043)), caller_ticks=7000)

    for _ in range(1024):
        verdict = policy.validate_registration(SAID, caller=CALLER, holding=HOLDING, seen=seen)

    assert verdict == NotYet(reason=Mentions("process 42", "not in the cgroup", "container main"))
