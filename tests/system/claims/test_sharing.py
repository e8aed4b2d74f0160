"""Time-slicing and MPS by a claim's configuration, with the real dra-plugin, gpu-setup and MPS processes."""

import asyncio
import os
import shutil
import uuid
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from vgpu_device.mps.daemons import MpsDaemons
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Manifest, PodManifest, whole
from vgpu_simulator.polling import until
from vgpu_testkit import gpu_setup
from vgpu_testkit.device.mps import H100, MpsPod, device, shared
from vgpu_testkit.dra.bench import Container, DraBench, kubelet_claim
from vgpu_testkit.dra.calls import ConnectionBroke
from vgpu_testkit.faults.crash_control import CrashControl
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.sharing import config, mps, time_slicing
from vgpu_testkit.zygote.daemon import ForkedDaemon

pytestmark = pytest.mark.privileged

LIMITS = mps(defaultActiveThreadPercentage=50, defaultPinnedDeviceMemoryLimit="10Gi")
CLAIM = Manifest(
    name="both",
    shares=(whole("sliced", "gpu-1"), whole("served", "gpu-2"), whole("plain", "gpu-3")),
    config=(config(time_slicing("Long"), "sliced"), config(LIMITS, "served")),
)
MPS_ONLY = Manifest(name="mps", shares=(whole("gpu", "gpu-4"),), config=(config(mps()),))
DAEMON = f"dra/{CLAIM.uid}-0"
APPLIED = ({1: "Long"}, [2], [DAEMON])
NOTHING: tuple[dict[int, str], list[int], list[str]] = ({}, [], [])


@dataclass
class SharingNode:
    bench: DraBench
    setup: ForkedDaemon
    pod: MpsPod

    def state(self) -> tuple[dict[int, str], list[int], list[str]]:
        """The time slices that are not the default, the GPUs in exclusive mode, and the daemons."""
        slices = enumerate(map(MigDriver(self.bench.node).time_slice, H100))
        return (
            {gpu: interval for gpu, interval in slices if interval != "Default"},
            self.pod.inside.exclusive_gpus(),
            self.pod.daemons(),
        )

    async def start_components(self) -> None:
        self.setup.start()
        await self.pod.start()
        await self.setup.ready()

    async def prepare_error(self, claim: Manifest) -> str:
        return (await self.bench.answers(kubelet_claim(claim)))[claim.uid].error

    async def unprepare_error(self, claim: Manifest) -> str:
        return (await self.bench.unprepare_answers(kubelet_claim(claim)))[claim.uid]


async def eventually(condition: Callable[[], object]) -> None:
    await until(lambda: asyncio.to_thread(lambda: bool(condition())))


@pytest.fixture
async def node(bench: DraBench, native: Path, short_dir: Path) -> AsyncIterator[SharingNode]:
    """gpu-setup and the MPS pod run. The test starts dra-plugin."""
    setup = gpu_setup.make_gpu_setup(bench.node, proc_root=bench.host.proc_root, native=native, poll_s=1)
    node = SharingNode(bench, setup, MpsPod(bench.node, short_dir / "m"))
    bench.dra.environment |= gpu_setup.peer_environment(bench.node)
    bench.dra.environment |= {"VGPU_MPS_DIR": str(node.pod.root), "VGPU_HOST_MPS_DIR": "/run/nvidia/mps"}
    for claim in (CLAIM, MPS_ONLY):
        claim.write(bench.claims)
    await node.start_components()
    yield node
    setup.kill()
    node.pod.power_off()


async def test_prepare_applies_both_strategies_and_unprepare_undoes_them(node: SharingNode) -> None:
    await node.bench.start()
    await node.bench.prepare(CLAIM)

    assert node.state() == APPLIED
    assert node.pod.ask(DAEMON, "get_default_active_thread_percentage", "get_default_device_pinned_mem_limit 0") == [
        "50.0",
        "10G",
    ]
    edits = {device["name"].removeprefix(f"{CLAIM.uid}-"): device["containerEdits"] for device in node.bench.cdi_devices(CLAIM)}
    mps_mounts = {
        name: {mount["containerPath"]: mount["hostPath"] for mount in edit["mounts"] if "/mps/" in mount["hostPath"]}
        for name, edit in edits.items()
    }
    assert mps_mounts == {
        "sliced-gpu-1": {},
        "served-gpu-2": {
            f"/mps/{DAEMON}/pipe": f"/run/nvidia/mps/{DAEMON}/pipe",
            "/tmp/nvidia-mps": f"/run/nvidia/mps/{DAEMON}/pipe",
            "/dev/shm": f"/run/nvidia/mps/{DAEMON}/shm",
        },
        "plain-gpu-3": {},
    }
    assert [mount["options"][0] for mount in edits["served-gpu-2"]["mounts"][-2:]] == ["ro", "rw"]
    assert [name for name in edits if f"CUDA_MPS_PIPE_DIRECTORY=/mps/{DAEMON}/pipe" in edits[name]["env"]] == ["served-gpu-2"]

    await node.bench.unprepare(CLAIM)

    assert node.state() == NOTHING


async def test_both_strategies_stay_until_the_container_of_a_deleted_pod_exits(node: SharingNode) -> None:
    container = Container()
    replace(CLAIM, reserved_for=(PodManifest(uid=container.pod_uid),)).write(node.bench.claims)
    await node.bench.start()
    await node.bench.prepare(CLAIM)
    node.bench.host.populate(container.cgroup, [container.pid])

    assert "a container of pod research/pod is still running" in await node.unprepare_error(CLAIM)
    assert node.state() == APPLIED

    node.bench.end(container)
    assert (await node.unprepare_error(CLAIM), node.state()) == ("", NOTHING)


async def test_each_daemon_has_its_own_shared_memory_and_lifetime(node: SharingNode) -> None:
    await node.bench.start()
    await node.bench.prepare(CLAIM, MPS_ONLY)
    other = f"dra/{MPS_ONLY.uid}-0"
    pids = [node.pod.inside.pid(daemon) for daemon in (DAEMON, other)]

    (node.pod.inside.root / DAEMON / "shm/mine").touch()

    assert ["mine" in os.listdir(f"/proc/{pid}/root/dev/shm") for pid in pids] == [True, False]
    await node.bench.unprepare(CLAIM)
    assert (node.state(), node.pod.inside.pid(other)) == (({}, [4], [other]), pids[1])


async def test_multi_user_reaches_the_control_program(node: SharingNode) -> None:
    replace(MPS_ONLY, config=(config(mps(multiUser=True)),)).write(node.bench.claims)
    await node.bench.start()

    await node.bench.prepare(MPS_ONLY)

    assert "Multi-user mode" in (node.pod.root / f"dra/{MPS_ONLY.uid}-0/log/control.log").read_text()


async def test_claim_and_device_plugin_leave_each_others_daemons_alone(node: SharingNode) -> None:
    node.bench.dra.environment["VGPU_DEVICE_PLUGIN_GPUS"] = "7"
    of_plugin = MpsDaemons(node.pod.root, node.pod.inside.program)
    of_plugin.ensure([shared(device(4))])
    await eventually(node.pod.inside.has_marker)
    await node.bench.start()
    await node.bench.prepare(CLAIM)

    assert "still belongs to the MPS daemon of nvidia.com/gpu" in await node.prepare_error(MPS_ONLY)
    assert node.pod.inside.exclusive_gpus() == [2, 4]
    of_plugin.ensure([])
    await eventually(lambda: node.state() == APPLIED)


async def test_daemons_of_an_uninstalled_device_plugin_release_their_gpus(node: SharingNode) -> None:
    MpsDaemons(node.pod.root, node.pod.inside.program).ensure([shared(device(2))])
    await eventually(node.pod.inside.has_marker)

    await node.bench.start()

    await eventually(lambda: node.state() == NOTHING)
    await node.bench.prepare(CLAIM)
    assert node.state() == APPLIED


async def test_restart_of_dra_plugin_needs_neither_component_and_keeps_the_daemon(node: SharingNode) -> None:
    await node.bench.start()
    devices = await node.bench.prepare(CLAIM)
    daemon = node.pod.inside.pid(DAEMON)
    node.setup.kill()

    node.bench.dra.kill()
    await node.bench.start()

    assert await node.bench.prepare(CLAIM) == devices
    assert (node.state(), node.pod.inside.pid(DAEMON)) == (APPLIED, daemon)
    node.pod.stop()
    assert await node.bench.prepare(CLAIM) == devices


async def test_daemon_returns_after_it_or_its_pod_was_killed(node: SharingNode) -> None:
    await node.bench.start()
    await node.bench.prepare(CLAIM)

    def serves() -> bool:
        return bool(node.pod.inside.pid(DAEMON)) and node.pod.inside.has_marker(DAEMON)

    node.pod.inside.kill(DAEMON)
    await eventually(serves)
    node.pod.kill()
    await node.pod.start()
    await eventually(serves)

    assert node.pod.ask(DAEMON, "get_default_active_thread_percentage") == ["50.0"]


async def test_after_a_reboot_the_next_prepare_applies_them_again(node: SharingNode) -> None:
    await node.bench.start()
    devices = await node.bench.prepare(CLAIM)
    node.bench.dra.kill()
    node.setup.kill()
    node.pod.power_off()
    shutil.rmtree(gpu_setup.directory(node.bench.node))
    node.bench.node.update_nvml(lambda state: state["gpus"][1].pop("time_slice"))
    node.bench.host.boot(str(uuid.uuid4()))
    node.pod.boot()
    await node.bench.start()

    assert "gpu-setup" in await node.prepare_error(CLAIM)
    await node.start_components()
    assert node.state() == NOTHING
    assert await node.bench.prepare(CLAIM) == devices
    assert node.state() == APPLIED


async def test_gpu_stays_occupied_until_its_compute_mode_is_restored(node: SharingNode) -> None:
    successor = Manifest(name="next", shares=MPS_ONLY.shares)
    successor.write(node.bench.claims)
    await node.bench.start()
    await node.bench.prepare(MPS_ONLY)
    node.pod.kill()

    assert "has not released its GPUs: this node's vgpu-mps pod is not running" in await node.unprepare_error(MPS_ONLY)
    assert "is in use" in await node.prepare_error(successor)

    await node.pod.start()
    await node.bench.unprepare(MPS_ONLY)
    assert (node.state(), await node.prepare_error(successor)) == (NOTHING, "")


async def test_unprepare_of_mps_needs_no_component_once_the_pod_has_restored_the_gpus(node: SharingNode) -> None:
    await node.bench.start()
    await node.bench.prepare(MPS_ONLY)
    node.pod.stop()
    node.setup.kill()

    assert (await node.unprepare_error(MPS_ONLY), node.pod.inside.exclusive_gpus()) == ("", [])

    assert "vgpu-mps pod is not running" in await node.prepare_error(MPS_ONLY)
    await node.pod.start()
    await node.bench.prepare(MPS_ONLY)
    assert node.pod.inside.exclusive_gpus() == [4]


async def test_daemon_that_cannot_start_fails_prepare_and_leaves_nothing(node: SharingNode) -> None:
    (node.bench.node.smi.parent / "nvidia-cuda-mps-control").unlink()
    await node.bench.start()

    assert "the MPS control daemon cannot start: no nvidia-cuda-mps-control under" in await node.prepare_error(CLAIM)
    assert (node.state(), node.bench.claim_dir(CLAIM).exists()) == (NOTHING, False)


async def test_pod_that_has_never_run_is_named(node: SharingNode) -> None:
    node.pod.stop()
    (node.pod.root / ".claims.lock").unlink()
    await node.bench.start()

    assert "vgpu-mps pod is not running" in await node.prepare_error(CLAIM)
    assert node.state() == NOTHING


async def test_gpu_without_time_slices_fails_prepare_and_leaves_nothing(node: SharingNode) -> None:
    node.bench.node.fail("compute-policy", 3)
    await node.bench.start()

    assert f"cannot set the time slice of GPU {H100[1]} to Long" in await node.prepare_error(CLAIM)
    assert (node.state(), node.bench.claim_dir(CLAIM).exists()) == (NOTHING, False)


async def test_quarantined_claim_keeps_its_settings_until_unprepare(node: SharingNode) -> None:
    await node.bench.start()
    await node.bench.prepare(CLAIM)
    node.bench.dra.kill()
    (node.bench.claim_dir(CLAIM) / "claim.json").write_text("{")
    await node.bench.start()
    await node.bench.prepare(MPS_ONLY)  # releases orphans first
    await node.bench.unprepare(MPS_ONLY)

    assert node.state() == APPLIED
    await node.bench.unprepare(CLAIM)
    assert node.state()[1:] == ([], [])


@pytest.mark.parametrize("operation", ["prepare", "unprepare"])
async def test_crash_at_any_step_leaves_all_or_nothing(node: SharingNode, control: CrashControl, operation: str) -> None:
    bench = node.bench
    bench.dra.environment |= control.variables((*bench.roots, node.pod.root / "dra"))
    act, undo = (bench.prepare, bench.unprepare) if operation == "prepare" else (bench.unprepare, bench.prepare)
    await bench.start()

    async def arrange() -> None:
        await undo(CLAIM)
        await bench.until_trash_is_empty()

    await arrange()
    control.count()
    await act(CLAIM)
    # Background tasks empty the trash, and save the GPUs' health, which also syncs the manager directory.
    background = (".trash/", "health.json")
    calls = [call for call in control.disarm() if not any(part in call.path for part in background)]
    calls = [call for call in calls if call.path != str(bench.node.manager_dir)]
    assert any("plan.json" in call.path for call in calls)
    for number, call in enumerate(calls, start=1):
        print(number, call)
        await arrange()
        control.kill_before(number)
        with suppress(KubeletRefusal, ConnectionBroke):
            await act(CLAIM)
        await eventually(lambda: bench.dra.has_ended)
        control.disarm()
        await bench.start()
        if not bench.claim_dir(CLAIM).exists():
            await eventually(lambda: node.state() == NOTHING)
        await act(CLAIM)
        assert node.state() == (APPLIED if operation == "prepare" else NOTHING)
