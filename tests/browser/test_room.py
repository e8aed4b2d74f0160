"""The free memory that the page shows: it adds up, has one value everywhere, and is visible at every width."""

import pytest

from vgpu_kubectl.model.cluster import Cluster, DevicePluginNode, Gpu, GpuHolder, read_cluster
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.page import Page
from vgpu_testkit.kubectl.scenes import fragmented

MIB = 1 << 20
# For each GPU, the texts about its free memory that are displayed whole.
FREE_TEXTS = """
const isWhole = (text) => {
  const [inner, outer] = [text, text.parentElement].map((box) => box.getBoundingClientRect());
  return text.checkVisibility({ visibilityProperty: true }) && inner.bottom <= outer.bottom && inner.left >= outer.left;
};
return [...document.querySelectorAll('.gpu')]
  .map((row) => [...row.querySelectorAll('.memory .rest span, .room')].filter(isWhole).map((text) => text.textContent).join(' '));
"""


def test_allocatable_memory_is_the_sum_of_what_is_free_and_lent(page: Page) -> None:
    borrower = GpuHolder(
        namespace="ml",
        claim="a",
        pods=("a",),
        device="vgpu-0",
        memory_bytes=12288 * MIB,
        cores_percent=10,
        memory_used_bytes=33138 * MIB,
        memory_max_bytes=40960 * MIB,
    )
    page.change(Cluster(gpus=(Gpu(node="a", number=0, uuid="a", model="L40S", memory_bytes=45608 * MIB, holders=(borrower,)),)))
    page.open()

    room = "32.5 GiB allocatable: 12.1 GiB free, 20.4 GiB lent"
    page.wait(lambda: page.run(FREE_TEXTS) == [room])
    assert page.texts(".node p") == [f"{room} · 1 × L40S"]
    assert f"Memory 12 of 44.5 GiB allocated; Room {room};" in page.told(".number")[0]


def test_the_freest_gpu_has_the_largest_piece_in_its_bar_its_details_and_the_order(page: Page) -> None:
    slices = [*fragmented.SLICES, slice_of("node-b", share_device(0), share_device(1))]
    claims = [claim(f"c{gib}", "pod", node="node-b", device=f"vgpu-{gpu}", gib=gib, cores=1) for gpu, gib in ((0, 70), (1, 35))]
    page.change(read_cluster(slices, [*fragmented.CLAIMS, *claims]))
    page.open()
    (details, *_) = page.told(".number")

    page.all("#sort")[0].click()

    assert "Memory 19.5 of 79.3 GiB allocated; Room 19.6 GiB free in one piece, 49 GiB in total; Unavailable 10.8 GiB" in details
    assert page.texts(".node h2, .number") == ["node-b", "1", "0", "node-a", "3 MIG", "2 MIG"]
    assert page.texts(".node p")[0] == "45 GiB free in one piece, 55 GiB in total · 2 × H100 80GB HBM3"
    page.wait(lambda: page.run(FREE_TEXTS)[-1] == "19.6 GiB free in one piece, 49 GiB in total")
    assert page.browser.current_url.endswith("/?sort=free")


def test_each_gpu_shows_its_free_memory_once_at_every_width(page: Page) -> None:
    sizes_gib = (1, 40, 66, 72, 79)
    claims = [claim(f"c{gib}", "pod", device=f"vgpu-{gpu}", gib=gib, cores=1) for gpu, gib in enumerate(sizes_gib)]
    claims.append(claim("busy", "pod", device="vgpu-5", gib=70, cores=100))
    page.change(read_cluster([slice_of("node-a", *map(share_device, range(6)))], claims))
    page.open()

    for width in (400, 1280):
        page.emulate(width=width, height=900)
        page.wait(lambda width=width: page.run("return innerWidth") == width)
        page.wait_for_frame()
        assert page.run(FREE_TEXTS) == [*(f"{gib} GiB free" for gib in (79, 40, 14, 8, 1)), "no compute left"], width


def test_what_does_not_fit_into_the_memory_bar_stays_below_that_bar(page: Page) -> None:
    claims = [claim(f"c{at}", f"llama-inference-7d9f8b6c5d-{at}", device="vgpu-0", gib=19, cores=1) for at in range(4)]
    page.change(read_cluster([slice_of("node-a", share_device(0))], claims))
    page.open()

    for width in (400, 700, 1000):
        page.emulate(width=width, height=900)
        page.wait(lambda width=width: page.run("return innerWidth") == width)
        page.wait_for_frame()
        memory, compute, room = (page.all(selector)[0].rect for selector in (".memory", ".compute", ".room"))
        assert page.texts(".room") == ["4 GiB free"]
        assert room["x"] + room["width"] == pytest.approx(memory["x"] + memory["width"], abs=1), width
        assert not memory["y"] + memory["height"] <= compute["y"] < room["y"], width


def test_totals_say_which_gpus_of_the_title_they_omit(page: Page) -> None:
    gpus = read_cluster([slice_of("node-a", *map(share_device, range(8)))], []).gpus
    page.change(Cluster(gpus=gpus, classic=(DevicePluginNode(node="node-b", count=2),)))
    page.open()

    assert page.texts("h1") == ["10 GPUs on 2 nodes"]
    assert page.texts("#totals p") == ["Allocation covers 8 of 10 GPUs: the size of the rest is unknown."] * 2


def test_gpus_with_the_same_fault_share_one_sentence(page: Page) -> None:
    xid = {"key": "manager.nvidia.com/xid", "value": "79", "effect": "NoSchedule"}
    page.change(read_cluster([slice_of("node-a", *(share_device(number, taints=(xid,)) for number in range(3)))], []))
    page.open()

    assert page.texts(".trouble") == ["GPUs 0, 1, 2 are unschedulable: xid 79"]
