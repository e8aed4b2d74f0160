"""When dra-plugin annotates a ResourceSlice. tests/cluster/test_counted_twice.py shows the effect on the real scheduler."""

from collections.abc import AsyncIterator

import pytest

from vgpu_daemon import run
from vgpu_dra.slices.wakeup import SchedulerWakeup
from vgpu_kube.allocation import Allocation, parse_allocation, reserved_pods
from vgpu_simulator.node.manifests import Manifest, PodManifest, Share, whole
from vgpu_state.claims import PodRef
from vgpu_state.ids import ClaimUid
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.api.slice_bench import NODE, Publishing, publishing
from vgpu_testkit.api.slice_gates import Gates
from vgpu_testkit.virtual_time import VirtualTime


def _claim(result: Share | None = None, *, pods: tuple[PodManifest, ...] | None = None) -> tuple[Allocation, tuple[PodRef, ...]]:
    """Returns a new claim and its pods. By default it has a share, and a pod of its own."""
    shares = (result or Share(request="gpu", device="vgpu-0"),)
    manifest = Manifest(name="gpu", shares=shares, reserved_for=(PodManifest(name="web"),) if pods is None else pods)
    return parse_allocation(manifest.document(), expected_uid=ClaimUid(manifest.uid)), reserved_pods(manifest.document())


@pytest.fixture
def server() -> ApiServer:
    return ApiServer(node=NODE)


@pytest.fixture
async def node(server: ApiServer, virtual_time: VirtualTime) -> AsyncIterator[Publishing]:
    async with publishing(server) as bench:
        await bench.until_quiet()
        yield bench


@pytest.fixture
async def wakeup(node: Publishing) -> AsyncIterator[SchedulerWakeup]:
    wakeup = SchedulerWakeup(node.api, node.metrics)
    async with run.background_tasks({"wake-up": wakeup.serve()}):
        yield wakeup


async def test_new_share_changes_one_annotation_that_the_publisher_leaves_alone(wakeup, node, server, virtual_time) -> None:
    before = server.slices

    wakeup.note_claim(*_claim())
    await virtual_time.advance(0.1)
    first, second = server.slices
    await virtual_time.advance(3600)

    assert first["metadata"]["annotations"] == {"manager.nvidia.com/retry": before[0]["metadata"]["resourceVersion"]}
    assert (first["spec"], second) == (before[0]["spec"], before[1])
    assert server.slices == [first, second]
    assert node.sample("vgpu_dra_slice_writes_total", verb="replace") == server.count("update") == 1


async def test_burst_gets_one_write_in_two_seconds_and_one_after_its_last_share(wakeup, server, virtual_time) -> None:
    counts, values = [], set()
    for _ in range(7):
        wakeup.note_claim(*_claim())
        await virtual_time.advance(0.7)
        counts.append(server.count("update"))
        values.add(server.slices[0]["metadata"]["annotations"]["manager.nvidia.com/retry"])
    await virtual_time.advance(60)

    assert (counts, server.count("update")) == ([1, 1, 2, 2, 2, 3, 3], 4)
    assert len(values) == 3  # the API server would drop a write that changes nothing


async def test_second_claim_of_a_pod_and_repeated_prepare_and_whole_gpu_write_nothing(wakeup, server, virtual_time) -> None:
    pods = (PodManifest(name="web"),)
    failing = _claim(pods=pods)

    for claim in (failing, _claim(pods=pods), _claim(whole("gpu", "gpu-0")), failing):
        wakeup.note_claim(*claim)
        await virtual_time.advance(60)

    assert server.count("update") == 1


async def test_each_share_that_no_pod_has_reserved_gets_one_write(wakeup, server, virtual_time) -> None:
    first, second = _claim(pods=()), _claim(pods=())

    for claim in (first, second, first):
        wakeup.note_claim(*claim)
        await virtual_time.advance(60)

    assert server.count("update") == 2


@pytest.mark.parametrize(("release", "writes"), [((1, 36, 2), 1), ((1, 37, 9), 1), ((1, 38, 0), 0)])
async def test_only_releases_with_the_defect_get_a_write(wakeup, server, virtual_time, release, writes: int) -> None:
    server.gates = Gates(release=release)

    wakeup.note_claim(*_claim())
    await virtual_time.advance(60)

    assert server.count("update") == writes


@pytest.mark.parametrize("status", [409, 503, 403])
async def test_failed_write_is_retried_at_growing_intervals(wakeup, server, virtual_time, status: int) -> None:
    server.fail_next("update", status, times=2)

    wakeup.note_claim(*_claim())
    await virtual_time.advance(5.9)
    assert server.count("update") == 0
    await virtual_time.advance(0.2)
    assert server.count("update") == 1


async def test_node_without_slices_gets_no_write_until_it_has_another_share(wakeup, server, virtual_time) -> None:
    server.lose_silently()

    wakeup.note_claim(*_claim())
    await virtual_time.advance(1200)
    assert (len(server.slices), server.count("update")) == (2, 0)

    wakeup.note_claim(*_claim())
    await virtual_time.advance(1)
    assert server.count("update") == 1
