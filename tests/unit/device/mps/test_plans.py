"""What each daemon serves, and how the plans pass from process to process."""

import pytest

from vgpu_device.mps.plans import plan_daemons
from vgpu_device.resources.values import Resource
from vgpu_device.settings.values import SharingKind
from vgpu_state.errors import VgpuError
from vgpu_state.objects.sharing import DaemonPlan, decode_plans, encode_plans
from vgpu_testkit.device.mps import H100, device, shared

UUID = H100[0].encode()


def test_clients_get_equal_parts_rounded_down() -> None:
    assert plan_daemons([shared(device(1), device(0), replicas=3)]) == {
        "nvidia.com/gpu": DaemonPlan(gpus=(H100[1], H100[0]), memory_mib=(27026, 27026), thread_percent=33)
    }


def test_only_what_mps_shares_has_a_daemon() -> None:
    sliced = Resource(name="nvidia.com/gpu", devices=(device(0),), replicas=4, shared_by=SharingKind.TIME_SLICING)

    assert plan_daemons([sliced, Resource(name="nvidia.com/a", devices=(device(1),)), shared(name="nvidia.com/none")]) == {}


def test_plans_are_read_as_they_were_written() -> None:
    plans = plan_daemons([shared(device(0), device(1)), shared(device(2), name="nvidia.com/other", replicas=2)])

    assert decode_plans(encode_plans(plans)) == plans


@pytest.mark.parametrize(
    "raw",
    [
        b"",
        b"\xff",
        b"[]",
        b'{"nvidia.com/gpu": 1}',
        b'{"nvidia.com/gpu": {"gpus": ["GPU-1"], "memory_mib": [1], "thread_percent": 1}}',
        b'{"nvidia.com/gpu": {"gpus": ["%s"], "memory_mib": [], "thread_percent": 1}}' % UUID,
        b'{"nvidia.com/gpu": {"gpus": ["%s"], "memory_mib": ["1"], "thread_percent": 1}}' % UUID,
    ],
)
def test_invalid_plans_are_rejected(raw: bytes) -> None:
    with pytest.raises(VgpuError):
        decode_plans(raw)
