"""While part of the create path is unavailable, no vGPU container runs without limits, and other containers are unaffected."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from vgpu_simulator.host import cgroup_trees
from vgpu_simulator.node.manifests import GIB, Share
from vgpu_simulator.pods import ContainerSpec, ContainerState, Mount, Pod
from vgpu_testkit.containerd.rejections import assert_stopped_by_hook, start_error
from vgpu_testkit.containerd.vgpu_node import Slice, VgpuNode, freeze, thaw, until
from vgpu_testkit.nri.fake_partitions import FakePartitions, serving

_HALF = {5: Slice(memory_bytes=8 * GIB, cores_percent=50)}
_RAN = ("/bin/sh", "-c", "touch /marker/ran; sleep 1000000")


async def _create_with_nri_killed(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    node.stack.nri.kill()
    return await node.cri.create_container(pod, spec)


async def _create_with_nri_hung(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    """The runtime waits two seconds, then closes the connection and makes the container without an answer."""
    freeze(node.stack.nri)
    return await node.cri.create_container(pod, spec)


async def _create_with_nri_killed_in_the_request(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    """Kills nri-plugin while it waits for dra-plugin, whose socket has a listener that never responds."""
    node.stack.dra.kill()
    silent = FakePartitions()
    silent.hung["EnsurePartition"] = asyncio.Event()
    async with serving(silent, node.stack.node.run_dir / "partitions/claims.sock"):
        await silent.wait_for("Synchronize")  # nri-plugin has found it
        creating = asyncio.create_task(node.cri.create_container(pod, spec))
        await silent.wait_for("EnsurePartition")
        node.stack.nri.kill()
        return await creating


async def _create_with_nri_never_started(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    """No plugin has ever connected to the runtime."""
    node.stack.nri.kill()
    await asyncio.to_thread(node.containerd.restart)
    await until(lambda: _answers(node), "the runtime answers again")
    return await node.cri.create_container(pod, spec)


async def _create_with_all_killed(node: VgpuNode, pod: Pod, spec: ContainerSpec) -> str:
    for daemon in node.stack.daemons:
        daemon.kill()
    return await node.cri.create_container(pod, spec)


Absence = Callable[[VgpuNode, Pod, ContainerSpec], Awaitable[str]]
_ABSENCES: dict[str, Absence] = {
    "killed": _create_with_nri_killed,
    "hung": _create_with_nri_hung,
    "killed in the request": _create_with_nri_killed_in_the_request,
    "never started": _create_with_nri_never_started,
    "every service killed": _create_with_all_killed,
}


@pytest.mark.parametrize("absence", _ABSENCES)
async def test_container_made_without_nri_never_runs_and_its_retry_does(
    node: VgpuNode, tmp_path: Path, absence: str, is_crio: bool
) -> None:
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    pod = await node.run_pod()
    mounts = (Mount("/marker", tmp_path),)

    with pytest.raises(GRPCError, match=f"claims/{claim.uid}/created-without-nri"):
        await node.cri.start(await _ABSENCES[absence](node, pod, node.spec(claim, command=_RAN, mounts=mounts)))

    statuses = [await node.cri.status(entry.id) for entry in await node.cri.list()]
    shown_by_kubelet = [
        (status.state, status.reason, status.exit_code, "created-without-nri" in status.message) for status in statuses
    ]
    # CRI-O mounts when it creates the container, so no container exists.
    assert shown_by_kubelet == ([] if is_crio else [(ContainerState.EXITED, "StartError", 128, True)])
    assert not (tmp_path / "ran").exists()
    await _bring_back(node)
    retry = await node.cri.run_container(pod, node.spec(claim, attempt=1, command=_RAN, mounts=mounts))
    assert await node.slices(retry) == _HALF
    assert (tmp_path / "ran").exists()


@pytest.mark.parametrize("absence", ["killed", "hung"])
async def test_container_made_with_nri_and_started_without_has_its_limits(node: VgpuNode, absence: str, is_crio: bool) -> None:
    """The container's start is recorded when nri-plugin is back, so that the container can register.

    On CRI-O the start hook stops it instead, and its next attempt runs.
    """
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    pod = await node.run_pod()
    container = await node.cri.create_container(pod, node.spec(claim))
    if absence == "killed":
        node.stack.nri.kill()
    else:
        freeze(node.stack.nri)

    await node.cri.start(container)

    if is_crio:
        await assert_stopped_by_hook(node, pod, node.spec(claim), container)
        await _bring_back(node)
        container = await node.cri.run_container(pod, node.spec(claim, attempt=1))
    assert await node.slices(container) == _HALF
    await _bring_back(node)
    assert (await node.load_library(container)).exit_code == 0


@pytest.mark.parametrize("containerd_process", ["1.7", "2", "newest"], indirect=True)  # CRI-O does not create it
async def test_container_created_without_nri_and_started_with_it_is_rejected(node: VgpuNode, tmp_path: Path) -> None:
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    pod = await node.run_pod()
    node.stack.nri.kill()
    container = await node.cri.create_container(pod, node.spec(claim, command=_RAN, mounts=(Mount("/marker", tmp_path),)))
    await _bring_back(node)

    with pytest.raises(GRPCError, match="created-without-nri"):
        await node.cri.start(container)

    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize("containerd_process", ["1.7", "2", "newest"], indirect=True)
async def test_container_with_unrequested_gpus_that_was_created_without_nri_starts_only_without_them(node, tmp_path) -> None:
    pod = await node.run_declared_pod("pod", runtime_handler="nvidia")
    driver = Mount("/usr/lib64/libnvidia-ml.so.1", Path("/bin/busybox"))  # as NVIDIA's runtime adds it
    spec = node.spec(None, command=_RAN, mounts=(Mount("/marker", tmp_path), driver), env={"NVIDIA_VISIBLE_DEVICES": "all"})
    container = await _create_with_nri_killed(node, pod, spec)
    await _bring_back(node)

    async def has_exited() -> bool:
        return (await node.cri.status(container)).state is ContainerState.EXITED

    with suppress(GRPCError):  # the runtime may notice that the container was killed
        await node.cri.start(container)

    await until(has_exited, "the container has exited")
    assert not (tmp_path / "ran").exists()
    successor = await node.cri.run_container(pod, replace(spec, attempt=1))
    assert (await node.cri.sh(successor, "echo $NVIDIA_VISIBLE_DEVICES")).strip() == "void"


@pytest.mark.parametrize("absence", ["killed", "hung"])
async def test_vgpu_container_is_rejected_in_time_while_dra_plugin_is_unavailable(
    node: VgpuNode, tmp_path: Path, absence: str
) -> None:
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    pod = await node.run_pod()
    spec = node.spec(claim, command=_RAN, mounts=(Mount("/marker", tmp_path),))
    _take_away(node, absence)

    for _ in range(2):
        with pytest.raises(GRPCError) as rejection:
            await node.cri.create_container(pod, spec)
        # The runtime's own wait would have made the container; this is nri-plugin's answer.
        assert rejection.value.status is Status.UNAVAILABLE
        assert f"EnsurePartition of claim {claim.uid} for container research/pod/main: dra-plugin " in str(
            rejection.value.message
        )

    assert [entry for entry in await node.cri.list() if entry.pod_id == pod.id] == []
    await _bring_back(node)
    container = await node.cri.run_container(pod, spec)
    assert await node.slices(container) == _HALF


async def test_container_does_not_start_while_dra_plugin_is_unavailable(node: VgpuNode, tmp_path: Path) -> None:
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    pod = await node.run_pod()
    spec = node.spec(claim, command=_RAN, mounts=(Mount("/marker", tmp_path),))
    container = await node.cri.create_container(pod, spec)
    node.stack.dra.kill()

    assert "dra-plugin " in str(await start_error(node, pod, spec, container))
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize("absence", ["killed", "hung"])
async def test_foreign_containers_are_created_without_a_call_while_dra_plugin_is_unavailable(
    node: VgpuNode, absence: str
) -> None:
    pod = await node.run_pod()
    _take_away(node, absence)
    before = await _hooks(node)

    for number in range(50):
        await node.cri.create_container(pod, ContainerSpec(name=f"foreign-{number}"))

    after = await _hooks(node)
    assert {hook: after[hook] - before.get(hook, 0) for hook in after if after[hook] != before.get(hook, 0)} == {
        ("create", "not_ours"): 50
    }
    created = [call for call in await node.stack.nri.debug("calls") if call["hook"] == "create"][:50]
    # A call to dra-plugin would have waited for one second, or failed at once as unavailable and rejected the container.
    assert max(call["duration_ms"] for call in created) < 500


async def test_foreign_containers_start_and_stop_while_dra_plugin_is_hung(node: VgpuNode) -> None:
    pod = await node.run_pod()
    freeze(node.stack.dra)

    container = await node.cri.run_container(pod)
    await node.cri.stop(container)
    await node.cri.remove(container)

    assert await node.cri.list() == ()


async def test_log_names_the_timeout_after_the_runtime_has_dropped_a_late_nri_plugin(node: VgpuNode) -> None:
    async def drops() -> list[str]:
        return [entry["reason"] for entry in node.stack.nri.entries() if entry["event"] == "runtime dropped nri-plugin"]

    async def is_logged() -> bool:
        return len(await drops()) > len(before)

    pod, before = await node.run_pod(), await drops()
    await _create_with_nri_hung(node, pod, ContainerSpec(name="foreign"))
    await _bring_back(node)

    await until(is_logged, "nri-plugin logs why it was disconnected")
    assert "raise plugin_request_timeout" in (await drops())[-1]


async def test_start_fails_while_dra_plugin_is_hung_and_the_next_attempt_runs(node: VgpuNode, tmp_path: Path) -> None:
    """The runtime would not wait longer, and an unvalidated container could run without limits."""
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    pod, mounts = await node.run_pod(), (Mount("/marker", tmp_path),)
    spec = node.spec(claim, command=_RAN, mounts=mounts)
    container = await node.cri.create_container(pod, spec)
    freeze(node.stack.dra)

    assert "dra-plugin did not respond within" in str(await start_error(node, pod, spec, container))
    assert not (tmp_path / "ran").exists()

    await _bring_back(node)
    retry = await node.cri.run_container(pod, node.spec(claim, attempt=1, command=_RAN, mounts=mounts))
    assert await node.slices(retry) == _HALF


async def test_registration_waits_for_dra_plugin_and_its_caller_is_where_the_kernel_says(node: VgpuNode) -> None:
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    pod = await node.run_pod()
    container = await node.cri.run_container(pod, node.spec(claim))
    freeze(node.stack.dra)

    registering = asyncio.create_task(node.load_library(container))
    await until(lambda: _held_calls(node), "the registration is held")

    (call,) = await _held_calls(node)
    peer = Path("/proc", str(call["peer_pid"]))
    assert _first_word(peer) == "/bin/cuda-shell"
    assert pod.cgroup_of(container) in _cgroups(peer)
    assert call["peer_pid"] in cgroup_trees.processes(pod.cgroup_of(container))
    assert call["container_id"] == container
    assert not registering.done()
    thaw(node.stack.dra)
    assert (await registering).exit_code == 0
    assert call["peer_pid"] in node.recorded_pids(claim, pod)


async def test_registration_outlasts_a_restart_of_dra_plugin(node: VgpuNode) -> None:
    claim = await node.prepare(Share(request="gpu", device="vgpu-5"))
    pod = await node.run_pod()
    container = await node.cri.run_container(pod, node.spec(claim))
    node.stack.dra.kill()

    registering = asyncio.create_task(node.load_library(container))
    await until(lambda: _held_calls(node), "the registration is held")
    node.stack.dra.start()

    assert (await registering).exit_code == 0


def _take_away(node: VgpuNode, absence: str) -> None:
    if absence == "killed":
        node.stack.dra.kill()
    else:
        freeze(node.stack.dra)


async def _bring_back(node: VgpuNode) -> None:
    for daemon in node.stack.daemons:
        thaw(daemon)
        if daemon.process is None or daemon.process.poll() is not None:
            daemon.start()
    await node.settle()


async def _answers(node: VgpuNode) -> bool:
    try:
        await node.cri.version()
    except GRPCError:
        return False
    return True


async def _hooks(node: VgpuNode) -> dict[tuple[str, str], int]:
    """The number of the runtime's calls that were answered, by hook and outcome."""
    counted = {}
    for sample, value in (await node.stack.nri.metrics()).items():
        if sample.startswith("vgpu_nri_hook_seconds_count{"):
            hook, outcome = (part.split('"')[1] for part in sample.partition("{")[2].split(","))
            counted[hook, outcome] = int(value)
    return counted


async def _held_calls(node: VgpuNode) -> list[dict[str, object]]:
    held: list[dict[str, object]] = await node.stack.registry.debug("held")
    return [call for call in held if call["container_id"] is not None]


def _first_word(process: Path) -> str:
    return (process / "cmdline").read_bytes().split(b"\0")[0].decode()


def _cgroups(process: Path) -> set[str]:
    return {line.split(":", 2)[2] for line in (process / "cgroup").read_text().splitlines()}
