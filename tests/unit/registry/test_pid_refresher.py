"""The periodic check of PID lists, with a real claims tree and a stand-in for dra-plugin on a real socket."""

import asyncio
import os
import time
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from structlog.testing import capture_logs

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_registry.batches import Batches
from vgpu_registry.containers.index import Index
from vgpu_registry.containers.processes import Processes
from vgpu_registry.metrics import Metrics
from vgpu_registry.pid_refresher import PidRefresher
from vgpu_registry.registrations_client import RegistrationsClient
from vgpu_state.claims import HolderState
from vgpu_state.ids import ContainerName, PartitionName
from vgpu_testkit.host import deep_cgroups
from vgpu_testkit.registry import file_reads
from vgpu_testkit.registry.dra_plugin import DraStandIn
from vgpu_testkit.registry.node import RegistryNode, node_container

pytestmark = pytest.mark.usefixtures("virtual_time")

ONE = node_container(1)
TWO = node_container(2)


@pytest.fixture
def metrics() -> Metrics:
    return Metrics()


@pytest.fixture
async def reread(node: RegistryNode, metrics: Metrics) -> AsyncIterator[PidRefresher]:
    index = Index(node.layout)
    processes = Processes(Procfs(proc_root=node.proc, cgroup_root=node.cgroups))
    path = str(node.run_dir / "registrations" / "claims.sock")
    async with PeerSocket(path, peer="dra-plugin", clock=time.monotonic) as dra:
        client = RegistrationsClient(dra)
        batches = Batches(index=index, processes=processes, dra=client)
        yield PidRefresher(index=index, processes=processes, dra=client, batches=batches, metrics=metrics)
    index.close()
    processes.close()


def _count(metrics: Metrics, outcome: str) -> float:
    return metrics.registry.get_sample_value("vgpu_pid_rereads_total", {"outcome": outcome}) or 0.0


async def test_a_changed_list_is_recorded_and_an_equal_one_is_not(
    node: RegistryNode, dra: DraStandIn, reread: PidRefresher, metrics: Metrics
) -> None:
    node.bind(ONE)
    node.populate(ONE.cgroup, [30, 4])
    await reread.refresh()
    assert node.recorded(ONE) == (4, 30)
    await reread.refresh()
    assert len(dra.requests) == 1

    node.populate(ONE.cgroup, [4, 30, 31])
    await reread.refresh()

    assert node.recorded(ONE) == (4, 30, 31)
    assert (_count(metrics, "changed"), _count(metrics, "same")) == (2.0, 1.0)


async def test_a_list_with_more_than_what_was_sent_is_not_sent_again(
    node: RegistryNode, dra: DraStandIn, reread: PidRefresher
) -> None:
    """dra-plugin also lists the PIDs that the processes have in their container."""
    dra.own_pids = {4: 1, 30: 7, 31: 8}
    node.bind(ONE)
    node.populate(ONE.cgroup, [4, 30])
    await reread.refresh()
    assert node.recorded(ONE) == (1, 4, 7, 30)

    await reread.refresh()
    assert len(dra.requests) == 1
    node.populate(ONE.cgroup, [4, 31])
    await reread.refresh()

    assert node.recorded(ONE) == (1, 4, 8, 31)


@pytest.mark.parametrize("exits_during_the_call", [False, True])
async def test_process_that_only_dra_plugin_has_seen_leaves_the_list(node, dra, reread, monkeypatch, exits_during_the_call):
    """It starts after registry has read the cgroup. Once it has exited, the cgroup is again as registry knew it."""
    dra.own_pids, listed = {4: 1, 30: 7}, DraStandIn._listed

    def list_with_child(*arguments):
        node.populate(ONE.cgroup, [4, 30])
        found = listed(*arguments)
        if exits_during_the_call:
            node.populate(ONE.cgroup, [4])
        return found

    node.bind(ONE)
    node.populate(ONE.cgroup, [4])
    with monkeypatch.context() as patched:
        patched.setattr(DraStandIn, "_listed", list_with_child)
        await reread.refresh()
    assert node.recorded(ONE) == (1, 4, 7, 30)
    node.populate(ONE.cgroup, [4])

    await reread.refresh()

    assert node.recorded(ONE) == (1, 4)


async def test_a_container_bound_by_its_register_uuid_is_read_again_like_any(
    node: RegistryNode, dra: DraStandIn, reread: PidRefresher
) -> None:
    container = replace(ONE, component=PartitionName("cg-0123456789ab"))
    dra.prepare(container, register_uuid="55555555-5555-4555-8555-555555555555", containers=["warm", "serve"])
    await reread.refresh()
    node.bind(container, container=ContainerName(""))
    node.populate(container.cgroup, [30, 4])

    await reread.refresh()

    assert node.recorded(container) == (4, 30)


async def test_an_empty_list_is_never_recorded(node: RegistryNode, dra: DraStandIn, reread: PidRefresher) -> None:
    node.bind(ONE)
    node.populate(ONE.cgroup, [4])
    await reread.refresh()
    node.populate(ONE.cgroup, [])

    await reread.refresh()

    assert node.recorded(ONE) == (4,)
    assert len(dra.requests) == 1


async def test_stopped_and_not_started_containers_are_left_alone(
    node: RegistryNode, dra: DraStandIn, reread: PidRefresher
) -> None:
    for container in (ONE, TWO):
        node.populate(container.cgroup, [4])
    node.bind(ONE, state=HolderState.STOPPED)
    node.bind(TWO, cgroup="")

    await reread.refresh()

    assert dra.requests == []


async def test_of_more_than_a_thousand_dra_plugin_chooses_which_are_listed(
    node: RegistryNode, dra: DraStandIn, reread: PidRefresher, metrics: Metrics
) -> None:
    node.bind(ONE)
    node.populate(ONE.cgroup, range(1, 10101))
    dra.gpu_users = (7, 1200)

    with capture_logs() as logged:
        await reread.refresh()
        await reread.refresh()

    assert len(dra.requests) == 2
    assert node.recorded(ONE) == (7, 1200, *range(9103, 10101))
    assert metrics.registry.get_sample_value("vgpu_pid_lists_cut_total") == 2.0
    assert (_count(metrics, "changed"), _count(metrics, "same")) == (1.0, 1.0)
    assert [(line["event"], line["processes"]) for line in logged if line["log_level"] == "warning"] == [
        ("PID list truncated", 10100)
    ]


@pytest.mark.parametrize(("own_pids", "cut"), [({}, 0), ({1600: 1}, 1)])
async def test_600_processes_count_as_cut_only_if_each_takes_two_entries(node, dra, reread, metrics, own_pids, cut) -> None:
    node.bind(ONE)
    node.populate(ONE.cgroup, range(1001, 1601))
    dra.own_pids = own_pids

    await reread.refresh()

    assert (_count(metrics, "changed"), metrics.registry.get_sample_value("vgpu_pid_lists_cut_total")) == (1, cut)


async def test_a_list_that_cannot_be_recorded_is_tried_again_and_stops_no_other(
    node: RegistryNode, dra: DraStandIn, reread: PidRefresher, metrics: Metrics
) -> None:
    for container in (ONE, TWO):
        node.bind(container)
        node.populate(container.cgroup, [4])
    dra.rejection = GRPCError(Status.INTERNAL, "cannot write: ENOSPC")
    await reread.refresh()
    assert _count(metrics, "failed") == 2.0

    dra.rejection = None
    await reread.refresh()

    assert (node.recorded(ONE), node.recorded(TWO)) == ((4,), (4,))


async def test_round_stops_when_dra_plugin_is_unavailable_for_three_containers_in_a_row(
    node: RegistryNode, reread: PidRefresher, metrics: Metrics
) -> None:
    for container in map(node_container, range(1, 6)):
        node.bind(container)
        node.populate(container.cgroup, [4])

    await reread.refresh()

    assert _count(metrics, "unavailable") == 3.0


async def test_a_list_that_dra_plugin_cannot_take_now_stops_no_other(
    node: RegistryNode, dra: DraStandIn, reread: PidRefresher, metrics: Metrics
) -> None:
    containers = [node_container(number) for number in range(1, 6)]
    for container in containers:
        node.bind(container)
        node.populate(container.cgroup, [4])
    dra.busy_with = {ONE.claim_uid, TWO.claim_uid}

    await reread.refresh()

    assert (_count(metrics, "unavailable"), _count(metrics, "changed")) == (2.0, 3.0)


@pytest.mark.usefixtures("dra")
async def test_unexpected_error_blocks_no_other_container(node: RegistryNode, reread: PidRefresher, metrics: Metrics) -> None:
    for container in (ONE, TWO):
        node.bind(container)
        node.populate(container.cgroup, [4])
    (node.cgroups / ONE.cgroup.lstrip("/") / "cgroup.procs").write_text("not a number\n")

    with capture_logs() as logged:
        await reread.refresh()
        await reread.refresh()

    assert node.recorded(TWO) == (4,)
    assert (_count(metrics, "failed"), _count(metrics, "same")) == (2.0, 1.0)
    assert [line["event"] for line in logged if line["log_level"] == "warning"] == ["PID list not recorded"]


@pytest.mark.usefixtures("dra")
async def test_cgroups_nested_too_deep_for_a_path_are_read(node: RegistryNode, reread: PidRefresher) -> None:
    node.bind(ONE)
    node.populate(ONE.cgroup, [4])
    with deep_cgroups.made() as deep:
        deep.below(node.cgroups / ONE.cgroup.lstrip("/"), 3000, pid=50)

        await reread.refresh()

    assert node.recorded(ONE) == (4, 50)


@pytest.mark.usefixtures("dra")
async def test_a_round_without_changes_opens_no_binding_and_needs_few_thread_calls(
    node: RegistryNode, reread: PidRefresher, metrics: Metrics, monkeypatch: pytest.MonkeyPatch
) -> None:
    for container in map(node_container, range(1, 71)):
        node.bind(container)
        node.populate(container.cgroup, [4])
    await reread.refresh()
    for folder, _, _ in os.walk(node.layout.claims):
        os.utime(folder, (1_600_000_000, 1_600_000_000))  # a recent mtime proves nothing
    await reread.refresh()
    reads = file_reads.watch(monkeypatch, node.layout.claims)
    thread_calls: list[object] = []
    loop = asyncio.get_running_loop()
    run = loop.run_in_executor
    monkeypatch.setattr(loop, "run_in_executor", lambda *call: thread_calls.append(call) or run(*call))

    await reread.refresh()

    assert Counter(Path(path).name for function, path in reads if function != "lstat") == {"pids.config": 70}
    assert len(thread_calls) == 5  # the scan, and the lists and the cgroups of two groups
    assert _count(metrics, "same") == 140.0


async def test_a_list_that_was_lost_is_recorded_again_though_the_processes_are_the_same(
    node: RegistryNode, dra: DraStandIn, reread: PidRefresher
) -> None:
    dra.own_pids = {4: 1}
    node.bind(ONE)
    node.populate(ONE.cgroup, [4])
    await reread.refresh()
    os.unlink(node.layout.pids(ONE.claim_uid, ONE.partition))

    await reread.refresh()

    assert node.recorded(ONE) == (1, 4)
