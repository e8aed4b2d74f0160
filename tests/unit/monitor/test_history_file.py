"""The history file never stops the monitor."""

from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_monitor.history_file import HistoryFile
from vgpu_monitor.policy.history import record_samples
from vgpu_state.usage import ContainerUsage, DeviceUsage

_PART = DeviceUsage(gpu_uuid="GPU-1", device="vgpu-1", memory_used_bytes=100)
_TRAIN = ContainerUsage(namespace="research", pod="a", pod_uid="1", container="train", parts=(_PART,))
RECORDS = record_samples({}, [_TRAIN], passed_ms=0, is_complete=True, gpus=())


@pytest.mark.parametrize(
    "content",
    [b"", b"\xff\x00", b"[]", b"[" * 100_000, b'{"schema": 2, "parts": []}', b'{"schema": 1, "parts": [{"part": 5}]}'],
    ids=["empty", "binary", "list", "deep", "newer", "damaged"],
)
async def test_unusable_file_is_logged_and_replaced(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "history.json"
    path.write_bytes(content)
    file = HistoryFile(path)

    with capture_logs() as logged:
        assert await file.load() == {}
    await file.save_last(RECORDS)

    assert [line["event"] for line in logged] == ["failed to read usage history, starting a new one"]
    assert await HistoryFile(path).load() == RECORDS


async def test_unwritable_file_is_logged_once_and_saved_when_possible(tmp_path: Path) -> None:
    path = tmp_path / "history.json"
    path.mkdir()
    file = HistoryFile(path)
    assert await file.load() == {}

    with capture_logs() as logged:
        await file.save_last(RECORDS)
        await file.save_last(RECORDS)
    path.rmdir()
    await file.save_last(RECORDS)

    assert [line["event"] for line in logged] == ["failed to save usage history, a restart will lose it"]
    assert await HistoryFile(path).load() == RECORDS


async def test_node_without_containers_writes_nothing(tmp_path: Path) -> None:
    file = HistoryFile(tmp_path / "history.json")

    await file.save_last(await file.load())

    assert not (tmp_path / "history.json").exists()
