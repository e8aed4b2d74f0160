"""The page shows a GPU with dynamic MIG by its instances, and admin access without a size."""

import pytest

from vgpu_kubectl.model.cluster import read_cluster
from vgpu_kubectl.model.use import with_use
from vgpu_testkit.kubectl.page import Page
from vgpu_testkit.kubectl.scenes.fragmented import CLAIMS, SLICES, USE

_WIDTHS = "return [...document.querySelectorAll(arguments[0])].map((one) => parseFloat(one.style.getPropertyValue('--width')))"


def test_instances_fill_the_bar_and_admin_access_does_not(page: Page) -> None:
    page.change(with_use(read_cluster(SLICES, CLAIMS), [USE]))
    page.open()

    assert page.run(_WIDTHS, ".memory .part") == pytest.approx([12.3, 12.3, 1.5, 1.5], abs=0.1)
    assert page.run(_WIDTHS, ".compute .part") == pytest.approx([14, 14, 1.5, 1.5], abs=0.1)
    assert "Instances 2 × 1g.10gb; Free slices 0-1, 3-5, 7; Still fits 1g.10gb, 1g.20gb, 2g.20gb" in page.told(".gpu .number")[0]
    assert page.texts(".number")[0] == "2 MIG"
    left, _, admin, _ = page.told(".memory .part")
    assert left.endswith("MIG profile 1g.10gb")
    assert admin == "default/dcgm; Memory 0 GiB used; Claim dcgm; Device admin; Access admin: consumes no capacity"
