"""Which paths overlap."""

import pytest

from vgpu_kube.pods.container_rules import overlaps_any


@pytest.mark.parametrize(
    "path", ["/", "/etc", "/etc/", "/etc/vgpu", "/etc/vgpu/", "/etc/vgpu/a", "/etc/vgpu//deleted", "/run/cdi"]
)
def test_path_at_above_or_below_another_overlaps(path):
    assert overlaps_any(path, ("/etc/vgpu", "/run/cdi"))


@pytest.mark.parametrize("path", ["/et", "/etc/vg", "/etc/vgpu2", "/etc/other/vgpu", "/vgpu", "net:[4026531840]"])
def test_path_beside_the_others_does_not_overlap(path):
    assert not overlaps_any(path, ("/etc/vgpu", "/run/cdi"))


def test_root_overlaps_every_path_and_no_path_overlaps_nothing():
    assert (overlaps_any("/a", ("/",)), overlaps_any("/", ())) == (True, False)
