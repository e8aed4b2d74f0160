"""The health of the GPUs, as reported by the service that advertises them."""

import os
from pathlib import Path

import pytest

from vgpu_gpus.health.encoding import encode_health
from vgpu_gpus.health.values import DeviceHealth, NodeHealth
from vgpu_monitor.sources.health import SavedHealth
from vgpu_simulator.host.fake_host import FakeHost
from vgpu_state.errors import NotReady
from vgpu_testkit.dra.values import gpu_uuid

BOOT = "11111111-1111-4111-8111-111111111111"


def save(file: Path, *, xid: int, at_s: int, boot_id: str = BOOT) -> None:
    file.write_bytes(encode_health(NodeHealth(boot_id=boot_id, gpus={gpu_uuid(0): DeviceHealth(critical_xid=xid)})))
    os.utime(file, (at_s, at_s))


def test_the_file_that_was_written_last_counts(tmp_path: Path) -> None:
    files = (tmp_path / "dra.json", tmp_path / "device.json")
    health = SavedHealth(files, proc_root=FakeHost(tmp_path / "host").proc_root)
    with pytest.raises(NotReady, match=r"found neither .*dra\.json nor .*device\.json"):
        health.load()

    save(files[1], xid=79, at_s=1000)
    assert health.load().gpus[gpu_uuid(0)].critical_xid == 79
    save(files[0], xid=95, at_s=1001)
    assert health.load().gpus[gpu_uuid(0)].critical_xid == 95


def test_faults_end_with_the_boot(tmp_path: Path) -> None:
    save(tmp_path / "dra.json", xid=79, at_s=1000, boot_id="22222222-2222-4222-8222-222222222222")

    assert SavedHealth([tmp_path / "dra.json"], proc_root=FakeHost(tmp_path / "host").proc_root).load().gpus == {}
