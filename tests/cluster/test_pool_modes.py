"""The real scheduler while a node switches between both kinds, whole GPUs only and shares only, under allocated claims."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.api import slice_rules
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, only, pod, request
from vgpu_testkit.cluster.vgpu.services import SLICES, VgpuCluster

SHARE = request("gpu", memory="1Gi", cores="10")
WHOLE = {"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}
RETIRED = {"key": "manager.nvidia.com/retired-kind", "operator": "Exists"}
# With the scheduler's allocations stored before each switch, no result depends on these periods.
_IMPATIENT = """
from vgpu_dra import app
from vgpu_testkit.zygote import timers
timers.apply({"vgpu_dra.pools.kind_switch:_IN_FLIGHT_S": 1.0, "vgpu_dra.pools.kind_switch:_POLL_S": 0.5})
app.main()
"""


@pytest.fixture(scope="module")
def vgpu(processes: VgpuCluster) -> VgpuCluster:
    return processes


@pytest.fixture
def configuration(vgpu: VgpuCluster, tmp_path: Path) -> Path:
    """The file of the node's configuration."""
    file = tmp_path / "default"
    file.write_text("deviceKind: both")
    dra = vgpu.stack.dra
    dra.program = _IMPATIENT
    dra.environment |= {"VGPU_CONFIG_DIR": str(tmp_path), "PYTHONPATH": str(Path(__file__).parents[1] / "support")}
    restart(vgpu)
    return file


def restart(vgpu: VgpuCluster) -> None:
    vgpu.stack.dra.kill()
    vgpu.stack.dra.start()
    vgpu.wait_published()


def start(namespace: Namespace, asked: Any, **spec: Any) -> str:
    document = pod(namespace.template(claim_spec(asked)), Box(script=SLEEP))
    document["spec"] |= spec
    return namespace.create(document)


def device_of(namespace: Namespace, name: str) -> str:
    wait_until(lambda: "nodeName" in namespace.pod(name)["spec"], f"{name} is scheduled")
    return str(namespace.claim_of(name)["status"]["allocation"]["devices"]["results"][0]["device"])


def wait_for_devices(vgpu: VgpuCluster, expected: str) -> None:
    """Waits for the expected devices. `+` marks counters, and `!` a taint."""

    def shown() -> str:
        return " ".join(f"{d['name']}{'+' * ('consumesCounters' in d)}{'!' * ('taints' in d)}" for d in vgpu.devices())

    wait_until(lambda: shown() == expected, f"the node publishes {expected}")
    assert slice_rules.pool_faults(vgpu.cluster.api.get(SLICES)["items"]) == []


def test_no_switch_allocates_a_gpu_twice(configuration: Path, namespace: Namespace) -> None:
    vgpu = namespace.vgpu
    running = start(namespace, SHARE)
    namespace.wait_running(running)
    # kubelet prepares a claim only after it has mounted the pod's volumes.
    unprepared = start(namespace, only(SHARE, "minor == 1"), volumes=[{"name": "missing", "configMap": {"name": "missing"}}])
    assert (device_of(namespace, running), device_of(namespace, unprepared), len(vgpu.claims())) == ("vgpu-0", "vgpu-1", 1)

    configuration.write_text("deviceKind: gpu")
    two_held = "vgpu-0+! gpu-0+ vgpu-1+! gpu-1+ gpu-2 gpu-3 gpu-4 gpu-5 gpu-6 gpu-7"
    wait_for_devices(vgpu, two_held)
    restart(vgpu)
    wait_for_devices(vgpu, two_held)
    whole = start(namespace, WHOLE)
    assert device_of(namespace, whole) == "gpu-2"
    waiting_for = asyncio.run(vgpu.stack.dra.debug("state"))["device_kind_switch"]["waiting_for"]
    assert sorted(waiting_for.values()) == [["vgpu-0"], ["vgpu-1"]]
    # The toleration is that of a resize.
    grown = start(namespace, {**SHARE, "exactly": {**SHARE["exactly"], "tolerations": [RETIRED]}})
    namespace.wait_running(running, whole, grown)
    for name in (running, unprepared, grown):
        namespace.delete(name)
    wait_for_devices(vgpu, "gpu-0 gpu-1 gpu-2 gpu-3 gpu-4 gpu-5 gpu-6 gpu-7")
    assert len(vgpu.cluster.api.get(SLICES)["items"]) == 1

    configuration.write_text("deviceKind: vgpu")
    wait_for_devices(vgpu, "vgpu-0 vgpu-1 vgpu-2+ gpu-2+! vgpu-3 vgpu-4 vgpu-5 vgpu-6 vgpu-7")
    share = start(namespace, only(SHARE, "minor == 2"))
    namespace.wait_event(share, "cannot allocate all claims")
    namespace.delete(whole)
    namespace.wait_running(share)
    wait_for_devices(vgpu, "vgpu-0 vgpu-1 vgpu-2 vgpu-3 vgpu-4 vgpu-5 vgpu-6 vgpu-7")

    configuration.write_text("deviceKind: both")
    assert device_of(namespace, start(namespace, only(WHOLE, "minor >= 2"))) == "gpu-3"
