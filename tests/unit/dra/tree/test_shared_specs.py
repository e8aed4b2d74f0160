"""Claims share CDI specs, so that the runtime parses the driver's files once."""

import errno
import json
import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_gpus import claim_file
from vgpu_kube.allocation import Allocation
from vgpu_simulator.oci import cdi_apply
from vgpu_state.claims import ClaimRecord, Consumed, PreparedResult
from vgpu_state.errors import StorageFailed
from vgpu_state.ids import ClaimUid
from vgpu_testkit.dra.tree import DraTree, allocated
from vgpu_testkit.dra.values import CLAIM, INVENTORY, SERVER, TRAINER, WHOLE
from vgpu_testkit.node import cdi_specs

SMALL = replace(TRAINER, consumed=Consumed(cores_percent=1, memory_bytes=1 << 30))
ONE, TWO, THREE = (ClaimUid(f"{n:08}-8f0a-4f57-9d0e-6a6d1b2c7e10") for n in (1, 2, 3))


def prepare(node: DraTree, uid: str, *results: PreparedResult) -> ClaimRecord:
    claim = replace(CLAIM, name=f"claim-{uid[:8]}", uid=ClaimUid(uid))
    return node.claims.prepare(Allocation(claim=claim, results=tuple(map(allocated, results or (SMALL,)))), requested_at_s=2000.0)


def claims(node: DraTree) -> list[str]:
    """The claims whose devices the runtime can resolve."""
    folder = cdi_apply.read_folder(node.cdi_dir)
    assert folder.faults == {}
    return sorted({name.partition("=")[2][:36] for name in folder.devices})


def write_own_spec(node: DraTree, uid: ClaimUid) -> Path:
    file = node.cdi_dir / claim_file.file_name(uid)
    file.write_bytes(node.node.claim_spec(prepare(node, uid), node.inventory).encode_alone())
    (node.cdi_dir / cdi_specs.SHARES).unlink()
    node.restart()
    return file


def fail_renames(monkeypatch: pytest.MonkeyPatch, number: int) -> None:
    rename = os.rename

    def fail(source: str, destination: str) -> None:
        if str(destination).endswith(cdi_specs.SHARES):
            raise OSError(number, os.strerror(number))
        rename(source, destination)

    monkeypatch.setattr(os, "rename", fail)


def test_further_share_adds_only_its_grant_gpu_and_poison_mount(node: DraTree) -> None:
    prepare(node, ONE)
    prepare(node, TWO)

    (file,) = node.cdi_dir.iterdir()
    _, device = json.loads(file.read_bytes())["devices"]
    edits = device["containerEdits"]
    assert file.name == "k8s.manager.nvidia.com-claim_shared.vgpu.json"
    assert [entry[:11] for entry in edits["env"]] == ["VGPU_GRANT_", "MANAGER_VGP"]
    assert edits["deviceNodes"][0]["path"] == "/dev/nvidia5"
    assert [mount["containerPath"] for mount in edits["mounts"]] == ["/etc/vgpu-manager/config"]


def test_devices_have_the_same_edits_as_in_a_spec_of_their_own(node: DraTree, tmp_path: Path) -> None:
    record = prepare(node, ONE, TRAINER, SERVER, WHOLE)
    (tmp_path / claim_file.file_name(ONE)).write_bytes(node.node.claim_spec(record, node.inventory).encode_alone())

    shared, alone = (
        {device["name"]: {key: sorted(map(str, edits)) for key, edits in device["containerEdits"].items()} for device in devices}
        for devices in (cdi_specs.devices(folder, ONE) for folder in (node.cdi_dir, tmp_path))
    )

    assert sorted(file.name for file in node.cdi_dir.iterdir()) == [cdi_specs.WHOLE, cdi_specs.SHARES]
    assert (len(shared), shared) == (3, alone)


def test_concurrent_calls_lose_no_device_and_the_last_claim_takes_the_spec_along(node: DraTree) -> None:
    uids = [f"{n:08}-8f0a-4f57-9d0e-6a6d1b2c7e10" for n in range(16)]

    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda uid: prepare(node, uid), uids))
        assert claims(node) == uids
        list(threads.map(node.claims.unprepare, uids[1:]))
    assert claims(node) == uids[:1]

    node.claims.unprepare(ClaimUid(uids[0]))
    assert node.files() == []


def test_first_write_after_a_restart_keeps_the_devices_of_quarantined_and_other_claims(node: DraTree) -> None:
    prepare(node, ONE, SERVER)
    prepare(node, TWO)
    Path(node.agent.record(ONE)).write_bytes(b"torn")
    node.tree = type(node.tree)(node.agent, node.cdi_dir)
    node.restart()

    prepare(node, THREE)

    assert claims(node) == [ONE, TWO, THREE]
    assert node.ledger.quarantined_gpus() == {1: ONE}


def test_deleted_spec_is_restored_for_all_claims_by_one_write(node: DraTree) -> None:
    prepare(node, ONE)
    prepare(node, TWO)
    (node.cdi_dir / cdi_specs.SHARES).unlink()

    assert [node.claims.restore_spec(uid) for uid in (ONE, TWO)] == [True, False]
    assert claims(node) == [ONE, TWO]


@pytest.mark.parametrize("content", [b"", b"[]", b'{"devices": [1]}', b'{"devices": []}', None])
def test_corrupt_spec_is_written_again_after_a_restart(node: DraTree, content: bytes | None) -> None:
    prepare(node, ONE)
    file = node.cdi_dir / cdi_specs.SHARES
    file.unlink()
    if content is None:
        file.symlink_to("elsewhere")
    else:
        file.write_bytes(content)

    node.restart()
    assert list(node.cdi_dir.iterdir()) == []
    node.claims.restore_spec(ONE)

    assert claims(node) == [ONE]


def test_driver_upgrade_reaches_all_claims_by_one_write(node: DraTree) -> None:
    prepare(node, ONE)
    prepare(node, TWO)
    for library in list((node.root / "driver/usr/lib64").iterdir()):
        library.rename(str(library).replace(INVENTORY.driver_version, "570.1.2"))
    node.inventory = replace(INVENTORY, driver_version="570.1.2")

    assert [node.claims.restore_spec(uid) for uid in (ONE, TWO)] == [True, False]

    assert "libcuda.so.570.1.2" in str(cdi_specs.devices(node.cdi_dir, TWO))
    assert INVENTORY.driver_version not in (node.cdi_dir / cdi_specs.SHARES).read_text()


def test_claim_of_an_earlier_release_keeps_its_own_spec_until_that_is_lost(node: DraTree) -> None:
    own = write_own_spec(node, ONE)
    prepare(node, TWO)

    assert not node.claims.restore_spec(ONE)
    assert (claims(node), own.exists()) == ([ONE, TWO], True)

    own.unlink()
    assert node.claims.restore_spec(ONE)
    assert (claims(node), own.exists()) == ([ONE, TWO], False)


def test_unprepare_needs_no_free_space_for_the_spec(node: DraTree, monkeypatch: pytest.MonkeyPatch) -> None:
    prepare(node, ONE)
    prepare(node, TWO)
    with monkeypatch.context() as full:
        fail_renames(full, errno.ENOSPC)
        node.claims.unprepare(ONE)
        prepare(node, TWO)
        with pytest.raises(StorageFailed, match="ENOSPC"):
            prepare(node, THREE)
    assert list(node.ledger.records) == [TWO]

    node.claims.restore_spec(TWO)

    assert claims(node) == [TWO]


def test_unprepare_that_fails_keeps_the_devices(node: DraTree, monkeypatch: pytest.MonkeyPatch) -> None:
    prepare(node, ONE)
    prepare(node, TWO)
    with monkeypatch.context() as broken:
        fail_renames(broken, errno.EIO)
        with pytest.raises(StorageFailed, match="EIO"):
            node.claims.unprepare(ONE)

    prepare(node, THREE)

    assert claims(node) == [ONE, TWO, THREE]
