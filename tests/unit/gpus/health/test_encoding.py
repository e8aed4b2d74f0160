"""The file in which the health of the GPUs outlives the process."""

import json

import pytest

from vgpu_gpus.health import encoding
from vgpu_gpus.health.encoding import HealthUnusable
from vgpu_gpus.health.taints import Taint, TaintEffect
from vgpu_gpus.health.values import DeviceHealth, NodeHealth
from vgpu_testkit.dra.values import MIG, h100

A, B = h100(0).uuid, h100(1).uuid


@pytest.mark.parametrize(
    "raw",
    [
        b"",
        b"[]",
        b"{}",
        b'{"schema": 2, "boot_id": "b", "gpus": {}}',
        b'{"schema": 1, "boot_id": 1, "gpus": {}}',
        b'{"schema": 1, "boot_id": "b", "gpus": {"GPU-1": {}}}',
        b'{"schema": 1, "boot_id": "b", "gpus": {"GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000": {"critical_xid": -1}}}',
        b'{"schema": 1, "boot_id": "b", "gpus": {"GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000": {"critical_xid": true}}}',
        b"[" * 100_000,
    ],
)
def test_foreign_file_is_rejected(raw: bytes) -> None:
    with pytest.raises(HealthUnusable, match=r"^the saved GPU health state is unusable: "):
        encoding.decode_health(raw)


def test_the_file_says_what_is_known_in_words() -> None:
    node = NodeHealth(boot_id="boot-1", gpus={A: DeviceHealth(critical_xid=79, uncorrected_errors=0, clean_polls=2)})

    raw = encoding.encode_health(node)

    assert b'"critical_xid": 79' in raw
    assert b"clean_polls" not in raw
    assert encoding.decode_health(raw).gpus[A] == DeviceHealth(critical_xid=79, uncorrected_errors=0)
    assert encoding.decode_health(raw).gpus[A].taints == (
        Taint(key="manager.nvidia.com/xid", value="79", effect=TaintEffect.NO_SCHEDULE),
    )


def test_everything_that_is_kept_comes_back() -> None:
    gpu = DeviceHealth(critical_xid=109, needs_reset=True, excused_action=4, uncorrected_errors=3, recoveries=2, is_lost=True)
    node = NodeHealth(boot_id="boot-1", driver_load=4711, gpus={A: gpu}, migs={MIG.uuid: DeviceHealth(benign_xid=94)})

    assert encoding.decode_health(encoding.encode_health(node)) == node


def test_a_file_of_an_earlier_version_is_read() -> None:
    stored = {
        "critical_xid": 79,
        "benign_xid": None,
        "has_ecc_error": True,
        "recovery_action": 1,
        "is_lost": False,
        "is_unmonitored": False,
        "uncorrected_errors": None,
    }
    raw = json.dumps({"schema": 1, "boot_id": "boot-1", "gpus": {A: stored}}).encode()

    assert encoding.decode_health(raw) == NodeHealth(
        boot_id="boot-1", gpus={A: DeviceHealth(critical_xid=79, has_ecc_error=True, recovery_action=1)}
    )


def test_a_person_may_remove_a_gpu_from_the_file() -> None:
    """That is how an administrator says that a GPU was reset where the driver cannot."""
    ill = DeviceHealth(critical_xid=109, needs_reset=True)
    doc = json.loads(encoding.encode_health(NodeHealth(boot_id="boot-1", gpus={A: ill, B: ill})))
    del doc["gpus"][A]

    assert encoding.decode_health(json.dumps(doc).encode()).gpus == {B: ill}
