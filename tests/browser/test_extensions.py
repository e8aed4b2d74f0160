"""The page shows a resized share as one piece, and an attached GPU under its target's name."""

from vgpu_kubectl.model.cluster import read_cluster
from vgpu_testkit.kubectl.documents import claim, share_device, slice_of
from vgpu_testkit.kubectl.extended import HOTPLUG_DEVICE, extension_claim
from vgpu_testkit.kubectl.page import Page


def test_extensions_belong_to_their_target_and_can_be_searched(page: Page) -> None:
    own, opt_in = claim("small", "notebook", device="vgpu-3", gib=8, cores=30), claim("plug", "notebook", device="hotplug")
    claims = [own, opt_in, extension_claim("more", gib=16), extension_claim("second", gpu=4, gib=20, cores=10)]
    page.change(read_cluster([slice_of("node-a", share_device(3), share_device(4), HOTPLUG_DEVICE)], claims))
    page.open()
    resized = "default/notebook; Memory 24 GiB; Compute 35 %; Claim small; Extensions more; Device vgpu-3"

    assert page.told(".memory .part") == [
        resized,
        "default/notebook; Memory 20 GiB; Compute 10 %; Extensions second; Device vgpu-4",
    ]
    page.search("more")
    page.wait(lambda: page.told(".memory .part:not(.dim)") == [resized])
