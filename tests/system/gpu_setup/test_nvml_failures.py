"""What each NVML error of the calls that only gpu-setup makes costs."""

import pynvml
import pytest

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.gpu_setup import outcome, restart
from vgpu_testkit.node.mig_driver import MigDriver
from vgpu_testkit.nvidia.nvml_errors import SETUP_CALLS

GPU = GpuUuid("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000")
A, B = (ClaimUid(f"3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e1{index}") for index in range(2))
ONE_G, TWO_G = 19, 14
PLACEMENTS = "nvmlDeviceGetGpuInstancePossiblePlacements_v2"


@pytest.mark.parametrize("function", SETUP_CALLS)
def test_an_nvml_error_has_the_outcome_in_the_table_and_leaves_nothing_behind(
    setup: Daemon, client: SetupClient, driver: MigDriver, idle_bench: DraBench, function: str
) -> None:
    restart(setup)
    theirs = driver.create(GPU, ONE_G, 0)
    found = {}

    for error in SETUP_CALLS[function].outcomes:
        client.ensure_instance(B, GPU, profile_id=ONE_G, start=6)
        idle_bench.node.fail(function, getattr(pynvml, f"NVML_ERROR_{error}"))
        if function == PLACEMENTS:  # a process calls it once
            restart(setup, path="/livez")
            polling.wait_until(lambda: not outcome(client.claims), "gpu-setup serves")
        results = {
            "ensure": outcome(lambda: client.ensure_instance(A, GPU, profile_id=TWO_G, start=2)),
            "release": outcome(lambda: client.release(B)),
        }
        found[error] = {f"{call}={result}" for call, result in results.items() if result}
        idle_bench.node.heal()
        client.release(A)
        client.release(B)
        assert (driver.instances(), client.claims()) == ([theirs], frozenset()), error

    assert found == SETUP_CALLS[function].outcomes
