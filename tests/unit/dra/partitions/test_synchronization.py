"""What Synchronize finds when it compares the runtime's containers with the bindings."""

from collections.abc import Callable
from dataclasses import asdict, replace
from pathlib import Path

import pytest

from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.partitions.values import AssignedPartition, ListedContainer
from vgpu_state.files import vgpu_config
from vgpu_state.ids import RuntimeId
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import (
    CLAIM_UID,
    INVENTORY,
    OTHER_ID,
    PARTITION,
    POD,
    RUNTIME_ID,
    SESSION,
    h100,
)

RENUMBERED = replace(INVENTORY, gpus=(replace(h100(5), index=0), h100(1)))


def test_synchronize_tells_the_containers_that_run_without_a_binding(node: DraTree, facts: ContainerFacts) -> None:
    node.partitions.ensure(facts, session=SESSION)
    node.run_container(OTHER_ID, POD, [51])

    found = node.synchronization.synchronize(
        SESSION, [ListedContainer(runtime_id=RUNTIME_ID, facts=facts), ListedContainer(runtime_id=OTHER_ID, facts=None, pid=51)]
    )

    assert (found.unbound, found.drifted, found.released) == ((OTHER_ID,), (), ())


def test_container_that_never_ran_is_not_told_as_one_without_a_binding(node: DraTree) -> None:
    found = node.synchronization.synchronize(SESSION, [ListedContainer(runtime_id=OTHER_ID, facts=None)])

    assert found.unbound == ()


def test_container_that_ended_after_the_runtime_listed_it_has_no_fault(node: DraTree, facts: ContainerFacts) -> None:
    node.partitions.ensure(facts, session=SESSION)
    node.run_container(RuntimeId("e" * 64), POD, [52])  # the kernel has given the number of a process to another

    found = node.synchronization.synchronize(
        SESSION,
        [ListedContainer(runtime_id=RUNTIME_ID, facts=facts, pid=41), ListedContainer(runtime_id=OTHER_ID, facts=None, pid=52)],
    )

    assert (found.unbound, found.drifted, found.released) == ((), (), ())


def test_synchronize_tells_a_limits_file_that_differs_and_does_not_repair_it(node: DraTree, facts: ContainerFacts) -> None:
    node.partitions.ensure(facts, session=SESSION)
    limits = Path(node.agent.limits(CLAIM_UID, PARTITION))
    limits.write_bytes(b"\0" * 8192)

    found = node.synchronization.synchronize(SESSION, [ListedContainer(runtime_id=RUNTIME_ID, facts=facts)])

    assert found.drifted == (RUNTIME_ID,)
    assert limits.read_bytes() == b"\0" * 8192


def test_malformed_grants_mark_their_container_as_drifted(node: DraTree, facts: ContainerFacts) -> None:
    node.partitions.ensure(facts, session=SESSION)

    found = node.synchronization.synchronize(SESSION, [ListedContainer(runtime_id=RUNTIME_ID, facts=None)])

    assert found.drifted == (RUNTIME_ID,)


def _verdict(node: DraTree, facts: ContainerFacts, pid: int = 0) -> list[str]:
    found = node.synchronization.synchronize(SESSION, [ListedContainer(runtime_id=RUNTIME_ID, facts=facts, pid=pid)])
    return [name for name, containers in asdict(found).items() if containers]


def _rewrite_limits(node: DraTree, *, shares_loads: bool = False, **changes: int) -> None:
    file = Path(node.agent.limits(CLAIM_UID, PARTITION))
    limits = vgpu_config.decode_limits(file.read_bytes())
    slots = {index: replace(slot, **changes) for index, slot in limits.slots.items()}
    file.write_bytes(vgpu_config.encode_limits(replace(limits, slots=slots), shares_loads=shares_loads))


@pytest.mark.parametrize(
    ("inventory", "if_correct", "if_changed"),
    [
        pytest.param(INVENTORY, [], ["drifted"], id="control"),
        pytest.param(RENUMBERED, [], ["drifted"], id="renumbered"),
        pytest.param(replace(INVENTORY, cuda_version=None), [], ["drifted"], id="unknown CUDA version"),
        pytest.param(replace(INVENTORY, gpus=(h100(1),)), ["unchecked"], ["unchecked"], id="GPU missing"),
        pytest.param(None, ["unchecked"], ["unchecked"], id="GPUs unknown"),
    ],
)
def test_only_limits_that_are_known_to_differ_are_drift(node, facts, inventory, if_correct, if_changed) -> None:
    node.partitions.ensure(facts, session=SESSION)
    node.inventory = inventory

    assert _verdict(node, facts) == if_correct
    _rewrite_limits(node, memory_bytes=1 << 40)
    assert _verdict(node, facts) == if_changed


def test_renumbered_gpu_is_drift_if_the_container_reads_shared_utilization(node: DraTree, facts: ContainerFacts) -> None:
    node.partitions.ensure(facts, session=SESSION)
    _rewrite_limits(node, shares_loads=True)
    assert _verdict(node, facts) == []

    node.inventory = RENUMBERED

    assert _verdict(node, facts) == ["drifted"]


def test_missing_limits_file_is_drift_although_the_gpus_are_unknown(node: DraTree, facts: ContainerFacts) -> None:
    node.partitions.ensure(facts, session=SESSION)
    Path(node.agent.limits(CLAIM_UID, PARTITION)).unlink()
    node.inventory = None

    assert _verdict(node, facts) == ["drifted"]


def test_container_of_a_quarantined_claim_is_unchecked(node: DraTree, facts: ContainerFacts, start) -> None:
    start(node.partitions.ensure(facts, session=SESSION), RUNTIME_ID)
    node.partitions.record_start(RUNTIME_ID, 41)
    Path(node.agent.record(CLAIM_UID)).write_text("{")
    node.restart()

    assert _verdict(node, facts, pid=41) == ["unchecked"]


def test_comparison_is_outdated_once_an_unchecked_container_can_be_checked(node: DraTree, facts: ContainerFacts) -> None:
    node.partitions.ensure(facts, session=SESSION)
    node.inventory = None
    assert (_verdict(node, facts), node.synchronization.is_outdated) == (["unchecked"], False)

    node.inventory = INVENTORY

    assert node.synchronization.is_outdated
    assert (_verdict(node, facts), node.synchronization.is_outdated) == ([], False)


def test_binding_of_an_earlier_session_whose_container_is_gone_is_released(
    node: DraTree, facts: ContainerFacts, start: Callable[[AssignedPartition, RuntimeId], None]
) -> None:
    start(node.partitions.ensure(facts, session=SESSION), RUNTIME_ID)
    node.partitions.record_start(RUNTIME_ID, 41)
    node.end_container(RUNTIME_ID, POD)

    assert node.synchronization.synchronize(SESSION + 1, []).released == (RUNTIME_ID,)
    assert node.reader.partitions(CLAIM_UID) == []


def test_binding_is_not_released_while_it_may_live(
    node: DraTree, facts: ContainerFacts, start: Callable[[AssignedPartition, RuntimeId], None]
) -> None:
    start(node.partitions.ensure(facts, session=SESSION), RUNTIME_ID)
    node.partitions.record_start(RUNTIME_ID, 41)

    assert node.synchronization.synchronize(SESSION + 1, []).released == ()  # its cgroup has processes
    node.end_container(RUNTIME_ID, POD)
    replayed = [ListedContainer(runtime_id=RUNTIME_ID, facts=facts)]
    assert node.synchronization.synchronize(SESSION + 1, replayed).released == ()  # the runtime has it
    assert node.synchronization.synchronize(SESSION, []).released == ()  # it is of this session


def test_synchronized_session_is_the_last_one(node: DraTree) -> None:
    assert node.partitions.synchronized_session == 0

    node.synchronization.synchronize(SESSION, [])

    assert node.partitions.synchronized_session == SESSION
