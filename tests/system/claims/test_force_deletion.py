"""kubelet calls Unprepare for a force-deleted pod while its containers still run."""

from dataclasses import replace

import pytest

from vgpu_simulator import polling
from vgpu_simulator.kubelet.pod_resources import KubeletPod
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Manifest, PodManifest, whole
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench
from vgpu_testkit.dra.reservations import node_events, tainted

FIRST, SECOND = PodManifest(name="first"), PodManifest(name="second")
CLAIM = Manifest(name="solver", shares=(whole("gpu", "gpu-2"),), reserved_for=(FIRST,))


def set_processes(bench: DraBench, pod: PodManifest, *pids: int) -> None:
    bench.host.populate(Container(pod_uid=pod.uid).cgroup, pids)


async def test_events_name_the_running_pod_and_then_the_release(bench: DraBench, server: ApiServer) -> None:
    server.claims.put(CLAIM.document())
    await bench.start()
    await bench.prepare(CLAIM)
    set_processes(bench, FIRST, 4_000_000)
    bench.dra.kill()
    await bench.start()

    with pytest.raises(KubeletRefusal, match="is still running"):
        await bench.unprepare(CLAIM)
    set_processes(bench, FIRST)
    await bench.unprepare(CLAIM)

    await server.until(lambda: len(server.events.of("Node")) == 2)
    claim = f"claim research/solver ({CLAIM.uid})"
    in_use = f"{claim} keeps gpu-2 reserved: a container of pod research/first is still running (PID 4000000)"
    assert [(event["type"], event["reason"], event["message"]) for event in server.events.of("Node")] == [
        ("Warning", "VgpuClaimStillInUse", in_use),
        ("Normal", "VgpuClaimStillInUse", f"{claim} is no longer in use, and was unprepared"),
    ]
    assert [event["message"] for event in server.events.of("ResourceClaim")] == [in_use]


@pytest.mark.parametrize("remover", ["kubelet", "dra-plugin"])
async def test_taint_and_warning_end_after_a_restart(bench: DraBench, server: ApiServer, remover: str) -> None:
    server.claims.put(CLAIM.document())
    await bench.start()
    await bench.prepare(CLAIM)
    set_processes(bench, FIRST, 4_000_000)
    with pytest.raises(KubeletRefusal, match="is still running"):
        await bench.unprepare(CLAIM)
    await server.until(lambda: tainted(server) == ["gpu-2", "vgpu-2"] and bool(server.events.of("Node")))

    bench.dra.kill()
    set_processes(bench, FIRST)
    server.wipe()
    if remover == "kubelet":
        await bench.start()
        await server.until(lambda: tainted(server) == ["gpu-2", "vgpu-2"])
        await bench.unprepare(CLAIM)
    else:
        server.claims.stored.clear()
        bench.dra.timers["vgpu_dra.claims.vanished:VanishedClaims.serve.pace.settle_s"] = 0
        await bench.start()

    end = ("Normal", f"claim research/solver ({CLAIM.uid}) is no longer in use, and was unprepared")
    await server.until(lambda: node_events(server, "VgpuClaimStillInUse")[1:] == [end])
    await server.until(lambda: bool(server.slices) and tainted(server) == [])


@pytest.mark.parametrize("name", ["second", "first"], ids=["another name", "recreated"])
async def test_pod_that_joins_a_prepared_claim_keeps_it_reserved(bench: DraBench, server: ApiServer, name: str) -> None:
    """kubelet calls Prepare only for a claim's first pod."""
    joined = replace(SECOND, name=name)
    bench.dra.timers["vgpu_dra.claims.pod_tracker:POLL_S"] = 0.05
    server.claims.put(CLAIM.document())
    await bench.start()
    await bench.prepare(CLAIM)

    server.claims.put(replace(CLAIM, reserved_for=(joined,)).document())
    bench.kubelet.pod_resources.note(KubeletPod(namespace="research", name=name, containers={"main": ("solver",)}))
    set_processes(bench, joined, 4_000_001)

    async def is_recorded() -> bool:
        return joined.uid in (bench.claim_dir(CLAIM) / "pods.json").read_text()

    await polling.until(is_recorded)
    with pytest.raises(KubeletRefusal, match=rf"pod research/{name} is still running \(PID 4000001\)"):
        await bench.unprepare(CLAIM)
    set_processes(bench, joined)
    await bench.unprepare(CLAIM)
    assert not bench.claim_dir(CLAIM).exists()
