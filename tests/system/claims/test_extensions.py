"""A dra-plugin process resizes a container and attaches a GPU, with usage from NVML and Events in the API server."""

from dataclasses import replace

import pytest

from vgpu_simulator import polling
from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Manifest, PodManifest
from vgpu_state.files import vgpu_config
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu, kubelet_claim
from vgpu_testkit.dra.extensions import HOTPLUG, HOTPLUG_ON, extension, run_unprivileged

TRAIN = Container()
OWN = replace(half_a_gpu(), reserved_for=(PodManifest(name="two-workers-0", uid=TRAIN.pod_uid),))
MORE = extension()


async def extended(bench: DraBench, server: ApiServer, own: Manifest = OWN) -> None:
    for claim in (own, MORE):
        server.claims.put(claim.document())
    await bench.start()
    await bench.prepare(own)
    await bench.ensure(own, TRAIN)
    run_unprivileged(bench, TRAIN)
    await bench.record_start(TRAIN)
    await bench.prepare(MORE)


def limit_gib(bench: DraBench, own: Manifest = OWN) -> int:
    raw = (bench.claim_dir(own) / TRAIN.partition / "config/vgpu.config").read_bytes()
    return vgpu_config.decode_limits(raw).slots[5].memory_bytes >> 30


def use(bench: DraBench, mib: int) -> None:
    processes = [{"pid": TRAIN.pid, "used_mib": mib, "sm_percent": 0}]
    bench.node.update_nvml(lambda state: state["gpus"][5].update(processes=processes))


def events(server: ApiServer) -> list[tuple[str, str, str]]:
    return [(event["involvedObject"]["uid"], event["type"], event["reason"]) for event in server.events.of("Pod")]


async def test_shrinking_waits_for_the_usage_in_nvml_and_tells_the_target(bench: DraBench, server: ApiServer) -> None:
    await extended(bench, server)
    assert limit_gib(bench) == 12
    use(bench, 8193)

    assert "8193Mi" in (await bench.unprepare_answers(kubelet_claim(MORE)))[MORE.uid]

    assert limit_gib(bench) == 8
    await server.until(lambda: len(events(server)) == 2)
    assert events(server) == [(TRAIN.pod_uid, "Normal", "VgpuResized"), (TRAIN.pod_uid, "Warning", "VgpuShrinkPending")]
    assert all("research/more" in event["message"] for event in server.events.of("Pod"))
    use(bench, 8192)
    await bench.unprepare(MORE)
    assert not bench.claim_dir(MORE).exists()


async def test_vanished_extension_is_kept_while_it_is_used(bench: DraBench, server: ApiServer) -> None:
    await extended(bench, server)
    use(bench, 9000)
    bench.dra.kill()
    server.claims.put(extension().document())  # the same name, with another uid

    await bench.start()

    await server.until(lambda: (TRAIN.pod_uid, "Warning", "VgpuShrinkPending") in events(server))
    assert (limit_gib(bench), bench.claim_dir(MORE).exists()) == (8, True)


async def test_companion_is_dismissed_when_its_target_leaves_a_shared_claim(bench: DraBench, server: ApiServer) -> None:
    await extended(bench, server)
    marker = bench.claim_dir(MORE) / "companion/active"
    assert marker.exists()
    bench.dra.kill()
    bench.end(TRAIN)
    server.claims.put(replace(OWN, reserved_for=(PodManifest(name="other"),)).document())

    await bench.start()

    async def is_dismissed() -> bool:
        return not marker.exists()

    await polling.until(is_dismissed)


async def test_feature_gate_publishes_the_hotplug_device_and_allows_attaching(bench: DraBench, server: ApiServer) -> None:
    bench.dra.environment |= HOTPLUG_ON
    own = replace(OWN, shares=(HOTPLUG,))

    await extended(bench, server, own)

    assert limit_gib(bench, own) == 4
    device = {"name": "hotplug", "allowMultipleAllocations": True, "attributes": {"type": {"string": "hotplug"}}}
    await server.until(lambda: [device] in [resource_slice["spec"].get("devices") for resource_slice in server.slices])


@pytest.mark.parametrize("users", [(), (PodManifest(name="two-workers-0", uid="99999999-0000-4000-8000-000000000000"),)])
async def test_companion_exits_if_its_target_has_terminated_or_was_recreated(
    bench: DraBench, server: ApiServer, users: tuple[PodManifest, ...]
) -> None:
    for claim in (replace(OWN, reserved_for=users), MORE):
        server.claims.put(claim.document())
    await bench.start()

    await bench.prepare(MORE)
    bench.dra.kill()
    await bench.start()
    await bench.prepare(MORE)

    assert list((bench.claim_dir(MORE) / "companion").iterdir()) == []
    await bench.unprepare(MORE)
    assert not bench.claim_dir(MORE).exists()


@pytest.mark.parametrize("doubt", ["reserved", "pod group", "no list"])
async def test_extension_is_retried_while_its_target_may_still_start(bench: DraBench, server: ApiServer, doubt: str) -> None:
    own = (OWN if doubt == "reserved" else replace(OWN, reserved_for=())).document()
    if doubt == "pod group":
        own["status"]["reservedFor"] = [{"apiGroup": "scheduling.k8s.io", "resource": "podgroups", "name": "job", "uid": "1"}]
    if doubt == "no list":
        server.fail_next("list claims of a namespace", 403)
    for document in (own, MORE.document()):
        server.claims.put(document)
    await bench.start()

    with pytest.raises(KubeletRefusal, match="the target must have started"):
        await bench.prepare(MORE)
    assert not bench.claim_dir(MORE).exists()
