"""registry's calls: a rejection is counted and logged as that of any other call."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_daemon.workers import Workers
from vgpu_dra.calls import Calls
from vgpu_dra.events.recorder import NoRecorder
from vgpu_dra.metrics import Metrics
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.peers.registrations_service import RegistrationsService
from vgpu_gpus.process_view import ProcessView
from vgpu_proto import registrations
from vgpu_state.errors import VgpuError
from vgpu_state.files.pids import decode_pids
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import CLAIM_UID, PARTITION, POD, RUNTIME_ID, SESSION, TRAIN_PARTITION

PIDS = registrations.RecordPidsRequest(claim_uid=CLAIM_UID, partition=PARTITION, runtime_id=RUNTIME_ID)
REGISTRANT = registrations.BindPartitionRequest(
    register_uuid=TRAIN_PARTITION.register_uuid, runtime_id=RUNTIME_ID, pod_uid=POD.uid, pid=41
)


def service_of(node: DraTree, metrics: Metrics, *gpu_users: int) -> RegistrationsService:
    calls = Calls(Workers(), metrics, NoRecorder())
    return RegistrationsService(
        node.partitions,
        node.eager_bindings,
        lambda: frozenset(gpu_users),
        calls,
        on_registration=lambda _: asyncio.sleep(0, result=False),
        registered=None,
    )


@pytest.mark.parametrize(
    ("operation", "call"),
    [
        ("record_pids", lambda service: service.record_pids(PIDS)),
        ("bind_partition", lambda service: service.bind_partition(REGISTRANT)),
    ],
)
async def test_rejection_is_counted_and_logged_completely(
    node: DraTree, operation: str, call: Callable[[RegistrationsService], Awaitable[object]]
) -> None:
    metrics = Metrics()
    service = service_of(node, metrics)

    with capture_logs() as lines, pytest.raises(VgpuError) as rejection:
        await call(service)

    assert metrics.registry.get_sample_value("vgpu_dra_events_total", {"reason": f"{operation}_refused"}) == 1
    (line,) = [line for line in lines if line["event"] == f"{operation} rejected"]
    assert (line["outcome"], line["reason"]) == (type(rejection.value).__name__, str(rejection.value))
    assert line["container_id"] == RUNTIME_ID
    assert line["duration_ms"] >= 0


async def test_what_registry_says_of_processes_is_not_believed(node: DraTree, facts: ContainerFacts) -> None:
    node.partitions.ensure(facts, session=SESSION)
    node.run_container(RUNTIME_ID, POD, [7, 8])

    answer = await service_of(node, Metrics()).record_pids(PIDS)

    assert answer.changed is True
    assert listed(node) == b"7\n8\n"


@pytest.mark.parametrize(("registering", "expected"), [([], ([4711, 4890], [1, 12, 4711, 4890])), ([4890], ([], []))])
async def test_only_a_refresh_learns_which_processes_the_list_names(node, facts, registering, expected) -> None:
    node.inventory = replace(node.inventory, process_view=ProcessView.OWN_PIDS)
    node.partitions.ensure(facts, session=SESSION)
    for pid, own in ((4711, 1), (4890, 12)):
        (node.proc / str(pid)).mkdir()
        (node.proc / str(pid) / "status").write_text(f"Name:\tpython3\nNSpid:\t{pid}\t{own}\n")
    node.run_container(RUNTIME_ID, POD, [4890, 4711])

    answer = await service_of(node, Metrics()).record_pids(replace(PIDS, registering_pids=registering))

    assert (answer.processes, answer.pids) == expected


@pytest.mark.parametrize(
    ("view", "workers", "room"),
    [(ProcessView.OWN_PIDS, 600, 500), (ProcessView.OWN_PIDS, 3000, 500), (ProcessView.HOST_PIDS, 3000, 1000)],
)
async def test_old_process_is_listed_from_its_registration_on_beside_many_workers(node, facts, view, workers, room) -> None:
    node.inventory = replace(node.inventory, process_view=view)
    node.partitions.ensure(facts, session=SESSION)
    node.run_container(RUNTIME_ID, POD, [1, 2, 3, 4, *range(100, 100 + workers)])
    service = service_of(node, Metrics(), 1)

    async def older_than_the_workers(*registering: int) -> list[int]:
        answer = await service.record_pids(replace(PIDS, registering_pids=list(registering)))
        assert answer.max_processes == len(decode_pids(listed(node))) == room
        return [pid for pid in decode_pids(listed(node)) if pid < 100]

    assert await older_than_the_workers() == [1]
    assert await older_than_the_workers(2) == [1, 2]
    assert await older_than_the_workers(3, 50) == [1, 2, 3]  # 50 is in another container
    assert await older_than_the_workers() == [1, 2, 3]
    node.run_container(RUNTIME_ID, POD, [1, 3, 4, *range(100, 100 + workers)])
    assert await older_than_the_workers() == [1, 3]


def listed(node: DraTree) -> bytes:
    return Path(node.agent.pids(CLAIM_UID, PARTITION)).read_bytes()
