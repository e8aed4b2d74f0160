"""The checks of a container accept the mounted front at any place, but only read-only."""

from dataclasses import replace

import pytest

from vgpu_state.container_abi import Mount
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.dra.values import POD, RUNTIME_ID, SESSION

FRONT = Mount(destination="/usr/lib/libcuda.so.550.90.07", source="/etc/vgpu-manager/skeleton/front/mounted.so")
MISUSES = pytest.mark.parametrize(
    "mount",
    [
        replace(FRONT, options=("rw", "bind")),
        replace(FRONT, source="/etc/vgpu-manager/skeleton/front"),
        replace(FRONT, destination="/etc/vgpu-manager/config/vgpu.config"),
    ],
    ids=["writable", "its directory", "over the limits"],
)


def start(node, facts, *, at_creation, at_start):
    assigned = node.partitions.ensure(replace(facts, mounts=(*facts.mounts, at_creation)), session=SESSION)
    node.run_container(RUNTIME_ID, POD, [41], mounts=[*node.container_mounts(assigned.mounts), at_start])
    node.partitions.record_start(RUNTIME_ID, 41)


def test_container_starts_although_a_link_in_its_image_has_moved_the_front(node, facts):
    start(node, facts, at_creation=FRONT, at_start=replace(FRONT, destination="/opt/lib/libcuda.so.550.90.07"))

    assert node.binding().is_started


@MISUSES
def test_other_use_of_the_front_is_rejected_at_the_creation(node, facts, mount):
    with pytest.raises(PreconditionFailed, match="/etc/vgpu-manager"):
        node.partitions.ensure(replace(facts, mounts=(*facts.mounts, mount)), session=SESSION)


@MISUSES
def test_other_use_of_the_front_is_rejected_at_the_start(node, facts, mount):
    with pytest.raises(PreconditionFailed, match=mount.destination):
        start(node, facts, at_creation=FRONT, at_start=mount)
