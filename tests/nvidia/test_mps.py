"""The daemons of claims, with NVIDIA's real nvidia-cuda-mps-control. Without a GPU its server exits, but it stores limits."""

import asyncio
from dataclasses import replace
from functools import partial

import pytest

from vgpu_dra.claims.hardware.sharing import SharingSetup
from vgpu_gpus.mps import paths
from vgpu_simulator.node.folders import build_node
from vgpu_state.errors import PreconditionFailed
from vgpu_state.objects.sharing import ClaimSharing, DaemonPlan
from vgpu_testkit.device import mps_clients, mps_injection
from vgpu_testkit.device.mps import H100, MpsPod, is_running
from vgpu_testkit.dra.values import RECORD
from vgpu_testkit.nvidia import real_driver

pytestmark = pytest.mark.nvidia

PLAN = DaemonPlan(gpus=(H100[2], H100[0]), memory_mib=(10240, 512), thread_percent=50)
DAEMON = f"dra/{RECORD.claim.uid}-0"


@pytest.fixture(params=["535", "550"])
def node(request, native, tmp_path_factory):
    node = build_node(tmp_path_factory.mktemp("mps") / "node", native=native)
    real_driver.install_driver(node, request.param)
    return node


@pytest.fixture
def driver_root(node):
    return node.driver_root


@pytest.fixture
async def pod(node, short_dir):
    pod = MpsPod(node, short_dir / "m")
    await pod.start()
    yield pod
    pod.power_off()


async def set_up(pod, plan):
    await asyncio.to_thread(SharingSetup(None, pod.root).set_up, replace(RECORD, sharing=ClaimSharing(mps=(plan,))))


async def test_daemon_has_the_claims_limits_until_it_is_released(pod):
    await set_up(pod, PLAN)

    questions = ("get_default_active_thread_percentage", *(f"get_default_device_pinned_mem_limit {gpu}" for gpu in (0, 1)))
    assert pod.ask(DAEMON, *questions) == ["50.0", "10G", "512M"]
    assert pod.inside.exclusive_gpus() == [0, 2]

    await asyncio.to_thread(SharingSetup(None, pod.root).release, RECORD.claim.uid)

    assert (pod.daemons(), pod.inside.exclusive_gpus()) == ([], [])


async def test_daemon_whose_lock_a_client_has_deleted_ends_with_its_claim(pod):
    await set_up(pod, PLAN)
    pid = pod.inside.pid(DAEMON)
    (paths.pipes(pod.inside.root, DAEMON) / "control_lock").unlink()

    await asyncio.to_thread(SharingSetup(None, pod.root).release, RECORD.claim.uid)

    assert (is_running(pid), pod.daemons(), pod.inside.exclusive_gpus()) == (False, [], [])


async def test_driver_without_multi_user_mode_rejects_it(pod):
    with pytest.raises(PreconditionFailed, match="has no multi-user mode; remove multiUser from the claim"):
        await set_up(pod, replace(PLAN, is_multi_user=True))


class TestLibraryInjection:
    """libcuda loads the library that /dev/shm/cuda_injection_path_shm names, before it looks for a GPU."""

    @pytest.fixture
    def inject(self, driver_root, short_dir):
        return partial(mps_injection.inject, root=short_dir, driver_root=driver_root)

    def test_unconfined_server_loads_a_library_of_the_client(self, inject):
        result = inject(daemon="plain", through_proc=True)

        assert result["is_named"]
        assert result["loaded_with"] is not None

    def test_root_client_cannot_name_a_library(self, inject):
        result = inject(daemon="confined", through_proc=False)

        assert (result["is_named"], result["loaded_with"]) == (False, None)
        assert "Linux 6.0" not in result["log"]

    def test_server_cannot_reach_files_of_the_client_on_an_old_kernel(self, inject):
        result = inject(daemon="confined", through_proc=True, has_immutable_files=False)

        assert (result["is_named"], result["loaded_with"]) == (True, None)
        assert "upgrade to Linux 6.0 or newer, or run MPS clients as non-root" in result["log"]

    def test_server_of_a_root_client_has_only_setuid_and_kill(self, inject):
        result = inject(daemon="confined", through_proc=False, has_immutable_files=False)

        assert result["loaded_with"] == "00000000000000a0"


class TestSignals(mps_clients.Signals):
    pass


class TestFiles(mps_clients.Files):
    pass
