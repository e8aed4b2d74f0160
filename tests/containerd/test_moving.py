"""A node is switched between NRI and no NRI, at rest and during a burst of pods. The pods keep their limits."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path

import pytest
from grpclib.exceptions import GRPCError

from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.node.daemons import Stack
from vgpu_simulator.node.manifests import GIB, Consumer, Manifest, PodManifest, Share
from vgpu_simulator.pods import Pod
from vgpu_testkit.containerd.vgpu_node import Slice, VgpuNode, leftovers, until
from vgpu_testkit.node import ways
from vgpu_testkit.node.ways import Way

_BROUGHT_UP_S = 90.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Running:
    """A pod with one container, on a claim of its own."""

    number: int
    claim: Manifest
    pod: Pod
    container: str
    failures: tuple[str, ...] = ()


@pytest.fixture(scope="module")
def services(services: Stack, containerd_process: Containerd) -> Stack:
    return ways.set_up(services, containerd_process, ways.WITH_NRI)


@pytest.fixture(autouse=True)
async def moved_back(node: VgpuNode) -> AsyncIterator[None]:
    """Leaves a node with NRI to the next test, also when the test fails."""
    gates = dict(node.stack.dra.environment)
    yield
    if node.stack.dra.environment != gates:
        node.stack.dra.environment = gates
        node.stack.dra.kill()  # `node` starts what does not run


@pytest.mark.parametrize("nri_plugin", ["goes on", "is gone"])
async def test_pods_keep_their_limits_while_the_node_moves_and_moves_back(node: VgpuNode, nri_plugin: str) -> None:
    kept, removed, restarted = [await _bring_up(node, number) for number in range(3)]
    of_kept, of_removed = await _view(node, kept), await _view(node, removed)
    away = node
    if nri_plugin == "is gone":
        node.stack.nri.kill()
        away = replace(node, stack=replace(node.stack, has_nri=False))

    await _move(away, ways.BESIDE_NRI)
    eager = await _bring_up(away, 3)

    lazy = {running.claim.uid: "lazy" for running in (kept, removed, restarted)}
    assert await _modes(node) == lazy | {eager.claim.uid: "eager"}
    assert (await _view(node, kept), await _view(node, removed)) == (of_kept, of_removed)
    for running in (kept, removed, restarted, eager):
        assert (await node.load_library(running.container)).exit_code == 0
    await _remove(node, removed)
    if nri_plugin == "goes on":
        await _restart(node, restarted)
    else:
        with pytest.raises(GRPCError, match="created-without-nri"):
            await _restart(node, restarted)
    of_eager = await _view(node, eager)

    await _move(node, ways.WITH_NRI)
    again = await _bring_up(node, 4)

    assert await _modes(node) == {
        kept.claim.uid: "lazy",
        restarted.claim.uid: "lazy",
        eager.claim.uid: "eager",
        again.claim.uid: "lazy",
    }
    assert (await _view(node, kept), await _view(node, eager)) == (of_kept, of_eager)
    for running in (kept, eager, again):
        assert (await node.load_library(running.container)).exit_code == 0
        await _restart(node, running)
    await _restart(node, restarted, attempt=2)
    assert await _faults(node) == []
    for running in (kept, restarted, eager, again):
        await _remove(node, running)
    assert leftovers(node.stack) == []


async def test_each_pod_of_a_burst_through_which_nri_is_lost_has_its_limits_in_one_mode(node: VgpuNode) -> None:
    """Four pods with NRI, four right after its end, four once dra-plugin misses it, four while it comes back."""
    async with asyncio.TaskGroup() as burst:
        tasks = [burst.create_task(_bring_up(node, number)) for number in range(4)]
        await asyncio.wait(tasks)
        node.stack.nri.kill()
        tasks += [burst.create_task(_bring_up(node, number)) for number in range(4, 8)]
        await until(lambda: _misses_nri(node), "dra-plugin misses nri-plugin")
        tasks += [burst.create_task(_bring_up(node, number)) for number in range(8, 12)]
        await until(lambda: _eager_claims(node), "a claim is prepared without NRI")
        node.stack.nri.start()
        tasks += [burst.create_task(_bring_up(node, number)) for number in range(12, 16)]

    pods = [task.result() for task in tasks]
    modes = await _modes(node)
    assert [modes[running.claim.uid] for running in pods[:4]] == ["lazy"] * 4
    assert "eager" in {modes[running.claim.uid] for running in pods[8:12]}
    for number, running in enumerate(pods):
        assert await node.slices(running.container) == _slices(number)
        assert (await node.load_library(running.container)).exit_code == 0
        (partition,) = node.partitions(running.claim)
        assert partition.startswith("cg-") is (modes[running.claim.uid] == "eager")
        assert [failure for failure in running.failures if not _is_explained(failure)] == []
    of_records = [node.record(running.claim)["mode"] for running in pods]
    assert await _eager_claims(node) == of_records.count("eager")
    assert {reason for running in pods if (reason := node.record(running.claim).get("eager", {}).get("reason"))} == {"nri_lost"}
    await node.restart(node.stack.nri)
    assert await _faults(node) == []
    held = [entry["container_id"] for entry in await node.stack.dra.debug("partitions") if entry["state"] == "created"]
    assert sorted(held) == sorted(running.container for running in pods)


async def _bring_up(node: VgpuNode, number: int) -> _Running:
    """Starts a container as kubelet does: it is recreated until it runs."""
    name = f"pod-{number}"
    manifest = PodManifest(name=name, containers=(Consumer(uses={name: ()}),))
    share = Share(request="gpu", device=f"vgpu-{number % 8}", cores=str(number + 1), memory=f"{number + 1}Gi")
    claim = await node.prepare(share, name=name, pods=(manifest,))
    pod = await node.run(manifest)
    failures: list[str] = []
    async with asyncio.timeout(_BROUGHT_UP_S):
        for attempt in count():
            try:
                container = await node.cri.run_container(pod, node.spec(claim, attempt=attempt))
                break
            except GRPCError as rejection:
                failures.append(str(rejection.message))
                await asyncio.sleep(0.2)  # real time: kubelet's back-off between attempts
    return _Running(number=number, claim=claim, pod=pod, container=container, failures=tuple(failures))


def _is_explained(failure: str) -> bool:
    """Returns whether the error says that NRI, or NRI's report of the container, was missing."""
    return "created-without-nri" in failure or "EnsurePartition of claim" in failure


async def _move(node: VgpuNode, way: Way) -> None:
    """Restarts dra-plugin with the feature gates of the way, and starts every service that should run."""
    ways.set_gates(node.stack.dra, way)
    if node.stack.has_nri and node.stack.nri.process is not None and node.stack.nri.process.poll() is not None:
        node.stack.nri.start()
    await node.restart(node.stack.dra)


async def _restart(node: VgpuNode, running: _Running, *, attempt: int = 1) -> None:
    """The next attempt of its container has the limits of the first, and registers."""
    await node.cri.stop(running.container)
    following = await node.cri.run_container(running.pod, node.spec(running.claim, attempt=attempt))
    assert await node.slices(following) == _slices(running.number)
    assert (await node.load_library(following)).exit_code == 0


def _slices(number: int) -> dict[int, Slice]:
    """The limits of the pod with that number. No two pods have the same."""
    return {number % 8: Slice(memory_bytes=(number + 1) * GIB, cores_percent=number + 1)}


async def _remove(node: VgpuNode, running: _Running) -> None:
    """Removes the pod and its claim, and checks that nothing of them is left."""
    await node.cri.remove_pod(running.pod)
    await node.unprepare(running.claim)
    assert [name for name in leftovers(node.stack) if running.claim.uid in name] == []


async def _view(node: VgpuNode, running: _Running) -> tuple[object, ...]:
    """What must not change: the limits file on the host, and what a program inside finds there."""
    on_disk = _on_disk(node.sole_partition(running.claim) / "config/vgpu.config")
    inside = await node.cri.sh(running.container, "cd /etc/vgpu-manager/config; ls -i vgpu.config; sha256sum < vgpu.config")
    return (*on_disk, inside)


def _on_disk(file: Path) -> tuple[object, ...]:
    status = file.stat()
    return status.st_ino, status.st_mtime_ns, file.read_bytes()


async def _modes(node: VgpuNode) -> dict[str, str]:
    return {uid: claim["mode"] for uid, claim in (await node.stack.dra.debug("claims")).items()}


async def _misses_nri(node: VgpuNode) -> bool:
    return not (await node.stack.dra.debug("state"))["is_nri_alive"]


async def _eager_claims(node: VgpuNode) -> int:
    metrics = await node.stack.dra.metrics()
    return int(sum(value for name, value in metrics.items() if name.startswith("vgpu_dra_eager_claims{")))


async def _faults(node: VgpuNode) -> list[str]:
    """The kinds of faults that the current nri-plugin's Synchronize has found in containers."""
    metrics = await node.stack.nri.metrics()
    return [name for name, value in metrics.items() if name.startswith("vgpu_nri_synchronize_faults_total{") and value]
