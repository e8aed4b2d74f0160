"""Our three services are replaced as by a DaemonSet with maxSurge, while pods come and go."""

import asyncio
import signal
import time
import uuid

import pytest

from vgpu_dra.kubelet.paths import socket_uid
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.burst import Burst
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.services import SLICES, VgpuCluster
from vgpu_testkit.containerd.vgpu_node import Slice, by_all_pids


@pytest.fixture(scope="module")
def vgpu(processes: VgpuCluster) -> VgpuCluster:
    return processes


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGKILL], ids=["terminated", "killed"])
def test_no_pod_is_stuck_and_no_slice_changes_while_the_services_are_replaced(namespace: Namespace, end: signal.Signals) -> None:
    vgpu = namespace.vgpu
    lasting = namespace.run(pod(namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30")))))
    namespace.seen(lasting)
    of_slices, generations = len(_writes_of_slices(vgpu)), _generations(vgpu)
    burst = Burst(namespace)
    burst.create(3)
    wait_until(lambda: len(vgpu.claims()) > 1, "the first claim of the burst is prepared")

    for _ in range(3):
        asyncio.run(vgpu.stack.roll(pod_uid=str(uuid.uuid4()), end=end))
        burst.create(3)
        burst.delete(1, grace_s=1)
    vgpu.settle()

    fates = burst.fates()
    assert [fate.story for fate in fates if fate.kind == "stuck"] == []
    assert burst.wrong_limits() == []
    # New shares change only an annotation. kubelet would wipe the slices of a driver that it has not seen for 30 s.
    assert [write for write in _writes_of_slices(vgpu)[of_slices:] if write["verb"] != "update"] == []
    assert _generations(vgpu) == generations
    assert list(namespace.slices_now(lasting).values()) == [Slice(memory_bytes=8 * GIB, cores_percent=30)]
    (pid,) = namespace.processes(lasting)
    wait_until(lambda: namespace.recorded(lasting) == by_all_pids([pid]), "the PID list holds the lasting process only")
    assert len(_registration_sockets(vgpu)) <= 2  # those of the last two pods


def test_slices_stay_if_kubelet_reconnects_before_its_old_connection_ends(namespace: Namespace) -> None:
    """kubelet then counts the endpoint as disconnected, and deletes the slices after 30 s unless it has another one."""
    vgpu = namespace.vgpu
    api, whole = vgpu.cluster.api, {"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}
    first, second = (namespace.claim(claim_spec(whole)) for _ in range(2))
    namespace.run(pod(first, Box(script=SLEEP)))
    # With the same GPU, the second claim's Prepare waits for ten seconds, and keeps kubelet's connection open.
    allocated, path = api.get(f"{CLAIMS}/{first['resourceClaimName']}"), f"{CLAIMS}/{second['resourceClaimName']}"
    api.patch(path, {"metadata": {"finalizers": allocated["metadata"]["finalizers"]}})
    api.patch(f"{path}/status", {"status": {"allocation": allocated["status"]["allocation"]}})
    earlier = len(_writes_of_slices(vgpu))
    old = vgpu.stack.dra.succeed(VGPU_POD_UID=str(uuid.uuid4()))
    asyncio.run(vgpu.stack.dra.stands_by())
    stops = _count_stops(old)
    namespace.create(pod(second, Box(script=SLEEP)))
    checkpoint = vgpu.cluster.kubelet_root / "dra_manager_state"
    wait_until(lambda: second["resourceClaimName"] in checkpoint.read_text(), "kubelet calls Prepare")

    try:
        old.process.send_signal(signal.SIGTERM)
        wait_until(lambda: _count_stops(old) > stops, "the old instance drains")
        time.sleep(0.1)  # real time: within its drain of 0.5 s, after the GOAWAY
        old.process.send_signal(signal.SIGSTOP)
        time.sleep(7)  # real time: as on a busy node, while kubelet reconnects for its health stream
    finally:
        old.process.send_signal(signal.SIGCONT)
    old.end(signal.SIGTERM)

    def wipes() -> list[Object]:
        return [write for write in _writes_of_slices(vgpu)[earlier:] if write["verb"] == "deletecollection"]

    def is_retired() -> bool:
        names = {file.name for file in (vgpu.cluster.kubelet_root / "plugins/manager.nvidia.com").iterdir()}
        return names == {f"dra-{socket_uid(vgpu.stack.dra.environment['VGPU_POD_UID'])}.sock", "next.sock"}

    wait_until(lambda: bool(wipes()) or is_retired(), "the inherited sockets are retired", timeout_s=120)
    assert wipes() == []
    namespace.run(pod(namespace.template(claim_spec(request("gpu", memory="8Gi", cores="30")))))


def _count_stops(daemon: Daemon) -> int:
    return sum(entry["event"] == "stopping" for entry in daemon.entries())


def _registration_sockets(vgpu: VgpuCluster) -> list[str]:
    return [path.name for path in (vgpu.cluster.kubelet_root / "plugins_registry").iterdir()]


def _generations(vgpu: VgpuCluster) -> dict[str, int]:
    """Returns the generation of each slice by its UID. Only a change of the spec increments it."""
    return {stored["metadata"]["uid"]: stored["metadata"]["generation"] for stored in vgpu.cluster.api.get(SLICES)["items"]}


def _writes_of_slices(vgpu: VgpuCluster) -> list[Object]:
    """Every change to a slice by any client, as the audit log has it. A dry run, which a new process sends, stores nothing."""
    events = (event for event in vgpu.cluster.audit_events() if "dryRun=All" not in event["requestURI"])
    return [event for event in events if event.get("objectRef", {}).get("resource") == "resourceslices"]
