"""How much a claim takes that does not say it, by the GPUs of the cluster."""

from decimal import Decimal
from typing import Any

import pytest

from vgpu_kube.budgets import Amount
from vgpu_kube.connection import KubeApi
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.hardware import read_slice
from vgpu_state.errors import NotReady
from vgpu_testkit.webhook.slices import H100, L4, gpu, slice_of
from vgpu_webhook.budgets.gpus import KnownGpus
from vgpu_webhook.cluster.gone import DeletedUids
from vgpu_webhook.cluster.view import ClusterView

MIB = 1 << 20
WHOLE_H100 = Amount(memory_bytes=81559 * MIB, cores_percent=100)
WHOLE_L4 = Amount(memory_bytes=23034 * MIB, cores_percent=100)
FULL_H100 = Amount(memory_bytes=81079 * MIB, cores_percent=100)
FULL_L4 = Amount(memory_bytes=22554 * MIB, cores_percent=100)
_OURS = 'device.attributes["manager.nvidia.com"]'
_ALL_SAID = {"memory": Decimal(1 << 30), "cores": Decimal(30)}


async def _connect() -> Any:
    raise AssertionError("nothing is asked of the API server")


_NODES = (slice_of("large", gpu(0, H100)), slice_of("small", gpu(0, L4), gpu(1, L4)))


def _known(*slices: dict[str, Any]) -> KnownGpus:
    cluster = ClusterView(KubeApi(_connect))
    for document in slices:
        cluster.hardware.note(None, None, read_slice(document))
    return KnownGpus(cluster)


def _asked(selector: str) -> RequestedDevices:
    return RequestedDevices(request="gpu", device_class="own", kind=Kind.SHARE, selectors=(selector,))


async def test_the_largest_gpu_counts_that_the_selectors_match() -> None:
    known = _known(*_NODES)

    assert known.largest(RequestedDevices(request="gpu", device_class="own", kind=Kind.WHOLE)) == (WHOLE_H100, 2)
    assert known.largest(_asked(f'{_OURS}.productName == "{L4}"')) == (FULL_L4, 2)
    assert known.largest(_asked(f'{_OURS}.productName == "{H100}"')) == (FULL_H100, 1)


async def test_a_gpu_that_is_still_to_come_counts_as_the_largest() -> None:
    assert _known(*_NODES).largest(_asked(f'{_OURS}.productName == "NVIDIA B200"')) == (FULL_H100, 2)


async def test_a_selector_for_one_gpu_may_match_the_largest() -> None:
    selector = f'{_OURS}.productName == "{L4}" || has({_OURS}.uuid)'

    assert _known(*_NODES).largest(_asked(selector)) == (FULL_H100, 2)


async def test_a_mig_device_that_is_still_to_come_has_no_more_than_a_gpu() -> None:
    assert _known(*_NODES).largest(RequestedDevices(request="gpu", device_class="own", kind=Kind.MIG)) == (WHOLE_H100, 2)


@pytest.mark.parametrize(
    "wish",
    [
        {"kind": Kind.WHOLE},
        {"kind": Kind.MIG},
        {"kind": Kind.UNKNOWN, **_ALL_SAID},
        {"kind": Kind.SHARE, "memory": Decimal(1 << 30)},
        {"kind": Kind.SHARE, "cores": Decimal(30)},
        {"kind": Kind.SHARE, "count": 0, **_ALL_SAID},
    ],
)
async def test_before_the_first_gpu_only_a_share_that_says_all_has_a_size(wish: dict[str, Any]) -> None:
    known = _known()
    known.largest(RequestedDevices(request="gpu", device_class="own", kind=Kind.SHARE, **_ALL_SAID))

    with pytest.raises(NotReady) as rejection:
        known.largest(RequestedDevices(request="gpu", device_class="own", **wish))

    assert str(rejection.value) == (
        "request gpu has no upper bound, because no matching GPU is known yet; wait for one, or request a share with `memory` "
        "and `cores`"
    )


async def test_the_size_of_a_device_is_known_while_its_node_is_there() -> None:
    known = _known(*_NODES)

    assert known.size("small", "gpu-1") == WHOLE_L4
    assert known.size("small", "gpu-2") is None
    assert known.size("gone", "gpu-0") is None


def test_a_deleted_object_is_known_for_five_minutes() -> None:
    now_s = 0.0
    gone = DeletedUids(lambda: now_s)
    first, second, third = ({"metadata": {"uid": uid}} for uid in ("first", "second", "third"))

    gone.note(None, None, first)
    gone.note(None, first, first)
    assert "first" not in gone
    gone.note(None, first, second)  # another object of the same name
    assert ("first" in gone, "second" in gone) == (True, False)

    now_s = 301.0
    gone.note(None, third, None)
    assert ("first" in gone, "third" in gone) == (False, True)


async def test_mig_device_counts_with_its_part_of_the_compute() -> None:
    attributes = {"type": {"string": "mig"}, "profile": {"string": "2g.20gb"}, "productName": {"string": H100}}
    large = {"name": "gpu-0-mig-14-0-2", "attributes": attributes, "capacity": {"memory": {"value": "20000Mi"}}}
    of_a30 = {**large, "name": "gpu-1-mig-5-0-2", "attributes": attributes | {"productName": {"string": "NVIDIA A30"}}}

    known = _known(slice_of("node-a", (large, of_a30)))

    assert known.size("node-a", "gpu-0-mig-14-0-2") == Amount(memory_bytes=20000 * MIB, cores_percent=28)
    assert known.size("node-a", "gpu-1-mig-5-0-2") == Amount(memory_bytes=20000 * MIB, cores_percent=50)
