"""Whether requests fit on GPUs, and which pods are in their way."""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal
from typing import Any

import pytest

from vgpu_kube.requests.asked import Asked, Kind
from vgpu_kubectl.cluster import Gpu, Holder
from vgpu_kubectl.why.placement import fit_together, room
from vgpu_kubectl.why.requests import read_classes
from vgpu_kubectl.why.shares import explain_requests
from vgpu_testkit.messages import Mentions

GIB = 1 << 30
ALL = Asked(request="gpu", device_class="vgpu-manager", kind=Kind.SHARE)
MIG = Asked(request="gpu", device_class="mig-manager", kind=Kind.MIG)


def share(gib: int, cores: int, **more: Any) -> Asked:
    return replace(ALL, memory=Decimal(gib * GIB), cores=Decimal(cores), **more)


def holder(pod: str, gib: int, cores: int) -> Holder:
    return Holder(namespace="lab", claim=pod, pods=(pod,), device="vgpu-0", memory_bytes=gib * GIB, cores_percent=cores)


def gpu(*holders: Holder, number: int = 0, **more: Any) -> Gpu:
    return Gpu(node="node-a", number=number, uuid=f"gpu-{number}", model="H100", memory_bytes=80 * GIB, holders=holders, **more)


@pytest.mark.parametrize(("asked", "count"), [(ALL, 1), (share(1, 1), 80), (share(1, 30), 3), (share(1, 1, is_distinct=True), 1)])
def test_scarcer_capacity_limits_the_number_of_shares(asked: Asked, count: int) -> None:
    assert room(asked, [gpu()]) == count


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (ALL, ALL, True),
        (ALL, share(30, 10, count=3), False),
        (ALL, share(1, 1, count=2, is_distinct=True), False),
        (share(1, 1), share(1, 1, count=2, is_distinct=True), True),
        (replace(ALL, has_admin_access=True), replace(ALL, count=2), True),
    ],
)
def test_requests_are_placed_together_on_two_gpus(first: Asked, second: Asked, expected: bool) -> None:
    assert fit_together([[first], [second]], [gpu(), gpu(number=1)]) is expected


def test_search_gives_up_without_claiming_that_nothing_fits() -> None:
    assert fit_together([[replace(ALL, count=8)]], [gpu(number=number) for number in range(7)])


def test_tainted_gpu_has_no_room() -> None:
    tainted = gpu(number=1, taints=("xid 79",))

    assert explain_requests([[ALL], [ALL]], [gpu(), tainted]) == [Mentions("at once")]
    assert explain_requests([[ALL]], [tainted]) == [Mentions("no GPU"), Mentions("GPU 1", "xid 79")]


def test_every_alternative_is_explained() -> None:
    assert explain_requests([[share(200, 1), share(100, 1)]], [gpu()]) == [Mentions("200"), Mentions("100")]


def test_one_large_pod_is_named_rather_than_several_small_ones() -> None:
    (message,) = explain_requests([[share(30, 1)]], [gpu(holder("a", 20, 1), holder("b", 20, 1), holder("c", 40, 1))])

    assert message.endswith("without lab/c")


def test_removing_the_named_pods_frees_enough() -> None:
    full = gpu(holder("a", 30, 10), holder("b", 20, 10), holder("c", 10, 40), holder("d", 1, 40))

    (message,) = explain_requests([[share(1, 50)]], [full])

    assert message.endswith("without lab/b, lab/c")


def test_share_without_cores_fits_a_gpu_that_publishes_less_than_100() -> None:
    half = [gpu(cores_percent=50)]

    assert explain_requests([[replace(ALL, memory=Decimal(GIB))]], half) == []


def test_mig_request_waits_only_if_all_devices_are_allocated() -> None:
    assert explain_requests([[MIG]], [gpu(holder("a", 40, 50), mig_devices=2)]) == []
    assert explain_requests([[MIG]], [gpu(holder("a", 40, 50), holder("b", 40, 50), mig_devices=2)]) == [Mentions("MIG", "all 2")]


@pytest.mark.parametrize(("asked", "mig_devices"), [(ALL, 0), (MIG, 1)])
def test_admin_access_neither_needs_nor_takes_capacity(asked: Asked, mig_devices: int) -> None:
    user = holder("a", 80, 100)

    assert explain_requests([[replace(asked, has_admin_access=True)]], [gpu(user, mig_devices=mig_devices)]) == []
    assert explain_requests([[asked]], [gpu(replace(user, has_admin_access=True), mig_devices=mig_devices)]) == []


def test_device_class_of_another_gpu_driver_is_not_ours() -> None:
    selector = {"cel": {"expression": "device.attributes['gpu.nvidia.com'].type == 'gpu'"}}

    assert read_classes([{"metadata": {"name": "theirs"}, "spec": {"selectors": [selector]}}]).kinds == {"theirs": Kind.OTHER}
