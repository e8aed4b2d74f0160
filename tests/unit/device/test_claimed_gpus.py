"""Which GPUs device-plugin leaves to the claims that still have them."""

import json
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from vgpu_device.claimed_gpus import ClaimedGpus
from vgpu_state.claims import ClaimRecord
from vgpu_state.files import records
from vgpu_state.layout import Layout
from vgpu_testkit.dra.values import RECORD, WHOLE, gpu_uuid, h100


def write(manager_dir: Path, record: ClaimRecord) -> Path:
    """Leaves the claim on the node, as dra-plugin does. Returns its record."""
    folder = manager_dir / "claims" / record.claim.uid
    folder.mkdir(parents=True)
    (folder / "claim.json").write_bytes(records.encode_record(record))
    return folder / "claim.json"


def claims(manager_dir: Path) -> ClaimedGpus:
    """What a process finds that starts now. The node has the GPUs 1 and 5."""
    return ClaimedGpus(Layout(PurePosixPath(manager_dir)), manager_dir, lambda: (h100(1), h100(5)))


def test_a_node_without_dra_plugin_has_no_claims(tmp_path: Path) -> None:
    assert claims(tmp_path / "missing").read() == frozenset()


def test_a_claim_with_admin_access_withdraws_no_gpu(tmp_path: Path) -> None:
    """It watches the GPUs for as long as the node lives."""
    write(tmp_path, replace(RECORD, results=(replace(WHOLE, has_admin_access=True),)))

    assert claims(tmp_path).read() == frozenset()


def test_a_claim_that_cannot_be_read_is_told_once(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(tmp_path, RECORD).write_text("{")
    claimed = claims(tmp_path)

    for _ in range(3):
        assert claimed.read() == frozenset()

    assert capsys.readouterr().out.count("failed to read claim") == 1


def test_a_claim_that_cannot_be_read_has_the_gpus_of_its_cdi_file(tmp_path: Path) -> None:
    write(tmp_path, RECORD).write_text("{")
    nodes = [{"path": "/dev/nvidia5"}, {"path": "/dev/nvidiactl"}]
    spec = {"devices": [{"name": "a", "containerEdits": {"deviceNodes": nodes}}]}
    (tmp_path / f"k8s.manager.nvidia.com-claim_{RECORD.claim.uid}.json").write_text(json.dumps(spec))

    assert claims(tmp_path).read() == {gpu_uuid(5)}


def test_gpus_are_claimed_as_soon_as_the_record_follows_its_directory(tmp_path: Path) -> None:
    record = write(tmp_path, RECORD)
    staged = record.rename(tmp_path / "staged")
    claimed = claims(tmp_path)
    assert claimed.read() == frozenset()

    staged.rename(record)

    assert claimed.read() == {gpu_uuid(1), gpu_uuid(5)}
