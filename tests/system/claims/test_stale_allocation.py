"""After a forced deletion, a claim can be allocated again while kubelet still has it prepared, and does not call Prepare."""

from dataclasses import replace

import pytest
from grpclib.exceptions import GRPCError

from vgpu_proto import partitions
from vgpu_simulator import polling
from vgpu_simulator.kubelet.pod_resources import KubeletPod
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Manifest, PodManifest, Share, whole
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench
from vgpu_testkit.dra.reservations import node_events, tainted

OLD, NEW = PodManifest(name="web-0"), PodManifest(name="web-0")
WHOLE = Manifest(name="solver", shares=(whole("gpu", "gpu-3"),), reserved_for=(OLD,))
SHARE = Manifest(name="solver", shares=(Share(request="gpu", device="vgpu-3"),), reserved_for=(OLD,))
STALE = "VgpuStaleAllocation"


async def reapply(bench: DraBench, server: ApiServer, claim: Manifest, result: Share) -> None:
    """Prepares the claim for OLD, and then allocates it this result for NEW."""
    server.claims.put(claim.document())
    await bench.start()
    await bench.prepare(claim)
    server.claims.put(replace(claim, shares=(result,), reserved_for=(NEW,)).document())


async def create_with_gpu_3(bench: DraBench, pod: PodManifest) -> None:
    node = partitions.Device(path="/dev/nvidia3", type="c", major=195, minor=3)
    named = partitions.Pod(uid=pod.uid, namespace=pod.namespace, name=pod.name)
    await bench.calls.check_allocation(partitions.Container(name="main", pod=named, devices=[node]))


@pytest.mark.parametrize("restarts", [False, True], ids=["same process", "after a restart"])
@pytest.mark.parametrize("other", [{"device": "vgpu-2"}, {"memory": "4Gi"}], ids=["another GPU", "another size"])
async def test_container_with_a_stale_share_is_rejected(bench: DraBench, server: ApiServer, other, restarts: bool) -> None:
    await reapply(bench, server, SHARE, replace(SHARE.shares[0], **other))
    if restarts:
        bench.dra.kill()
        await bench.start()

    for attempt in range(2):
        with pytest.raises(GRPCError, match=r"still prepared with vgpu-3.*delete pod research/web-0"):
            await bench.ensure(SHARE, Container(pod_uid=NEW.uid, attempt=attempt))


async def test_equal_share_of_the_same_gpu_is_not_stale(bench: DraBench, server: ApiServer) -> None:
    await reapply(bench, server, SHARE, Share(request="gpu", device="vgpu-3"))  # only its share ID differs

    assert (await bench.ensure(SHARE, Container(pod_uid=NEW.uid))).claim_uid == SHARE.uid


async def test_only_a_joining_pod_waits_for_the_api_server(bench: DraBench, server: ApiServer) -> None:
    await reapply(bench, server, SHARE, SHARE.shares[0])
    server.fail_next("get claim", 503, times=100)

    with pytest.raises(GRPCError, match="UNAVAILABLE"):
        await bench.ensure(SHARE, Container(pod_uid=NEW.uid))
    assert (await bench.ensure(SHARE, Container(pod_uid=OLD.uid))).claim_uid == SHARE.uid


async def test_container_with_a_stale_whole_gpu_is_rejected_also_after_a_restart(bench: DraBench, server: ApiServer) -> None:
    await reapply(bench, server, WHOLE, whole("gpu", "gpu-2"))
    await create_with_gpu_3(bench, OLD)

    for _ in range(2):
        with pytest.raises(GRPCError, match="is allocated gpu-2, but is still prepared with gpu-3"):
            await create_with_gpu_3(bench, NEW)
        await create_with_gpu_3(bench, PodManifest(name="with-admin-access"))
        bench.dra.kill()
        await bench.start()


@pytest.mark.parametrize("end", ["pod is deleted", "claim is unprepared"])
async def test_pod_that_started_without_the_check_is_named_until_the_end(bench: DraBench, server: ApiServer, end: str) -> None:
    bench.dra.timers["vgpu_dra.claims.pod_tracker:POLL_S"] = 0.05
    bench.dra.timers["vgpu_dra.claims.pod_tracker:REPEAT_S"] = 0.05
    await reapply(bench, server, WHOLE, whole("gpu", "gpu-2"))
    bench.kubelet.pod_resources.note(KubeletPod(namespace="research", name="web-0", containers={"main": ("solver",)}))
    bench.host.populate(Container(pod_uid=NEW.uid).cgroup, [4_000_001])

    await server.until(lambda: bool(server.events.of("Pod")) and tainted(server) == ["gpu-3", "vgpu-3"])
    message = (
        f"claim research/solver ({WHOLE.uid}) is allocated gpu-2, but is still prepared with gpu-3 for an earlier pod; delete "
        "pod research/web-0, or scale its controller to 0, and wait a minute before you create it again"
    )
    (event,) = server.events.of("Pod")
    assert (event["involvedObject"]["uid"], event["reason"], event["message"]) == (NEW.uid, STALE, message)
    assert node_events(server, STALE) == [("Warning", message)]

    bench.dra.kill()
    bench.host.remove_cgroup(f"/kubepods/burstable/pod{NEW.uid}")
    if end == "pod is deleted":
        server.claims.put({**WHOLE.document(), "status": {}})
    await bench.start()
    if end == "claim is unprepared":
        await bench.unprepare(WHOLE)

    await server.until(lambda: node_events(server, STALE)[-1][0] == "Normal" and tainted(server) == [])


async def test_pod_that_replaces_a_running_one_of_its_name_is_recorded(bench: DraBench, server: ApiServer) -> None:
    bench.dra.timers["vgpu_dra.claims.pod_tracker:POLL_S"] = 0.05
    await reapply(bench, server, WHOLE, WHOLE.shares[0])
    bench.kubelet.pod_resources.note(KubeletPod(namespace="research", name="web-0", containers={"main": ("solver",)}))
    for pid, pod in enumerate((OLD, NEW), start=4_000_000):
        bench.host.populate(Container(pod_uid=pod.uid).cgroup, [pid])

    async def is_recorded() -> bool:
        return NEW.uid in (bench.claim_dir(WHOLE) / "pods.json").read_text()

    await polling.until(is_recorded)
    bench.host.populate(Container(pod_uid=OLD.uid).cgroup, [])
    with pytest.raises(KubeletRefusal, match=r"pod research/web-0 is still running \(PID 4000001\)"):
        await bench.unprepare(WHOLE)


async def test_pod_that_kubelet_has_not_started_is_neither_named_nor_trusted(bench: DraBench, server: ApiServer) -> None:
    """kubelet may still unprepare the claim first, and then prepare it for this pod."""
    await reapply(bench, server, WHOLE, whole("gpu", "gpu-2"))

    await create_with_gpu_3(bench, PodManifest(name="with-admin-access"))

    assert (server.count("get claim"), list(bench.node.manager_dir.glob("reported/*"))) == (2, [])
    with pytest.raises(GRPCError, match="still prepared with gpu-3"):
        await create_with_gpu_3(bench, NEW)


async def test_pods_of_a_recreated_claim_do_not_count_for_the_old_one(bench: DraBench, server: ApiServer) -> None:
    await reapply(bench, server, WHOLE, WHOLE.shares[0])
    server.claims.put(Manifest(name="solver", shares=WHOLE.shares, reserved_for=(NEW,)).document())  # with another UID

    await create_with_gpu_3(bench, NEW)

    assert server.count("get claim") == 2
    assert NEW.uid not in (bench.claim_dir(WHOLE) / "pods.json").read_text()
