"""Which CDI spec has a claim's devices, and when it is written. `test_shared_specs` tests this through Prepare and Unprepare."""

import errno
import json
import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest
from structlog.testing import capture_logs

from vgpu_dra.tree.spec_content import ClaimSpec
from vgpu_dra.tree.spec_files import SpecFiles
from vgpu_gpus.claim_file import read_gpu_minors
from vgpu_gpus.driver_files import NodePaths, find_node_files
from vgpu_gpus.edits import Edits
from vgpu_simulator.oci import cdi_apply
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state.claims import Enforcement
from vgpu_state.errors import StorageFailed
from vgpu_testkit.dra.values import CLAIM, RECORD, TRAINER, WHOLE

FIRST, SECOND, THIRD = (f"{number:08}-8f0a-4f57-9d0e-6a6d1b2c7e10" for number in (1, 2, 3))


@pytest.fixture
def specs(node):
    return SpecFiles(PurePosixPath(node.cdi_dir))


@pytest.fixture
def spec_of(node):
    """Returns a function that makes the spec of a claim with one device, named `UID-device`."""
    paths = NodePaths(driver_root=node.root / "driver", host_driver_root=Path("/"), dev_root=node.dev_root, proc_root=node.proc)
    files = find_node_files(node.inventory, paths)

    def make(uid, result=TRAINER, **fields):
        results = (replace(result, cdi_device=f"{uid}-device"),)
        record = replace(RECORD, claim=replace(CLAIM, uid=uid), results=results, **fields)
        return ClaimSpec(record=record, files=files, share_files=files, edits={TRAINER.grant.key: Edits()}, common=Edits())

    return make


def stored(node):
    """Returns the claims in each file, by the end of its name. The runtime must accept all the files."""
    assert cdi_apply.read_folder(node.cdi_dir).faults == {}
    return {
        path.stem.partition("_")[2]: [device["name"][:36] for device in json.loads(path.read_bytes())["devices"]]
        for path in node.cdi_dir.glob("*.json")
    }


def test_check_of_a_current_claim_does_not_wait_for_the_write_of_another(node, specs, spec_of):
    """The caller holds the claim's lock, for which the start of a container may be waiting."""
    specs.write(FIRST, spec_of(FIRST))

    with ThreadPoolExecutor() as threads, specs._lock:  # as by a write to a slow disk
        new = threads.submit(specs.write, SECOND, spec_of(SECOND))
        assert threads.submit(specs.write, FIRST, spec_of(FIRST)).result(PATIENCE_S) is False
        threads.submit(specs.remove, THIRD).result(PATIENCE_S)  # as for an extension, which has no shared devices
        assert not new.done()

    assert (new.result(), stored(node)) == (True, {"shared.vgpu": [FIRST, SECOND]})


def test_claims_of_one_kind_share_a_private_spec(node, specs, spec_of):
    for uid, result in ((FIRST, TRAINER), (SECOND, WHOLE), (THIRD, TRAINER)):
        specs.write(uid, spec_of(uid, result))

    assert stored(node) == {"shared.vgpu": [FIRST, THIRD], "shared.gpu": [SECOND]}
    assert specs.shared_claims() == {FIRST, SECOND, THIRD}
    assert [path.stat().st_mode & 0o777 for path in node.cdi_dir.iterdir()] == [0o600, 0o600]


@pytest.mark.parametrize("is_shared", [True, False], ids=["shared", "own"])
def test_spec_is_written_again_only_if_its_file_differs(node, specs, spec_of, is_shared):
    spec = spec_of(FIRST) if is_shared else spec_of(FIRST).encode_alone()
    assert specs.write(FIRST, spec)
    (path,) = node.cdi_dir.iterdir()
    content, inode = path.read_bytes(), path.stat().st_ino

    assert (specs.write(FIRST, spec), path.stat().st_ino) == (False, inode)

    path.write_bytes(b"{}")
    assert (specs.write(FIRST, spec), path.read_bytes()) == (True, content)


def test_claim_that_gets_its_own_spec_leaves_the_shared_one_and_does_not_return(node, specs, spec_of):
    for uid in (FIRST, SECOND):
        specs.write(uid, spec_of(uid))

    assert specs.write(FIRST, spec_of(FIRST).encode_alone())
    assert not specs.write(FIRST, spec_of(FIRST))

    assert stored(node) == {"shared.vgpu": [SECOND], FIRST: [FIRST]}


def test_device_that_moves_to_another_spec_is_never_defined_twice(node, specs, spec_of, monkeypatch):
    for uid in (FIRST, SECOND):
        specs.write(uid, spec_of(uid))
    rename, states = os.rename, []

    def observe(*paths):
        rename(*paths)
        states.append(stored(node))

    monkeypatch.setattr(os, "rename", observe)
    specs.write(FIRST, spec_of(FIRST, WHOLE))

    assert states == [{"shared.vgpu": [SECOND]}, {"shared.vgpu": [SECOND], "shared.gpu": [FIRST]}]


def test_memory_only_claim_is_only_in_its_shared_spec(node, specs, spec_of):
    specs.write(FIRST, spec_of(FIRST, enforcement=Enforcement.DRIVER))
    assert stored(node) == {"shared.memory-only": [FIRST]}

    specs.remove(FIRST)

    assert (list(node.cdi_dir.iterdir()), specs.shared_claims()) == ([], set())


def test_list_of_gpus_that_0_10_0_left_is_removed_and_the_shared_spec_is_not_touched(node, specs, spec_of):
    spec = spec_of(FIRST, enforcement=Enforcement.DRIVER)
    specs.write(FIRST, spec)
    (shared,) = node.cdi_dir.iterdir()
    inode = shared.stat().st_ino
    device = {"name": FIRST, "containerEdits": {"deviceNodes": [{"path": "/dev/nvidia5", "hostPath": "/dev/null"}]}}
    document = {"cdiVersion": "0.5.0", "kind": "k8s.manager.nvidia.com/claim", "devices": [device]}
    (node.cdi_dir / f"k8s.manager.nvidia.com-claim_{FIRST}.json").write_text(json.dumps(document))
    successor = SpecFiles(PurePosixPath(node.cdi_dir))
    successor.load()

    assert not successor.write(FIRST, spec)

    assert (stored(node), shared.stat().st_ino) == ({"shared.memory-only": [FIRST]}, inode)
    assert read_gpu_minors(PurePosixPath(node.cdi_dir), FIRST) == {5}


def test_next_process_keeps_the_loaded_devices_and_deletes_a_corrupt_spec(node, specs, spec_of):
    specs.write(FIRST, spec_of(FIRST))
    (node.cdi_dir / "k8s.manager.nvidia.com-claim_shared.gpu.json").write_bytes(b'{"devices": [')
    successor = SpecFiles(PurePosixPath(node.cdi_dir))

    successor.load()
    successor.write(SECOND, spec_of(SECOND))

    assert stored(node) == {"shared.vgpu": [FIRST, SECOND]}


def test_write_that_fails_keeps_the_old_spec_and_is_forgotten(node, specs, spec_of, full_disk):
    specs.write(FIRST, spec_of(FIRST))

    with full_disk(10), pytest.raises(StorageFailed, match="EFBIG"):
        specs.write(SECOND, spec_of(SECOND))
    assert stored(node) == {"shared.vgpu": [FIRST]}

    specs.write(THIRD, spec_of(THIRD))
    assert stored(node) == {"shared.vgpu": [FIRST, THIRD]}


@pytest.mark.parametrize(("written", "expected"), [(SECOND, [SECOND]), (FIRST, [FIRST, SECOND])], ids=["other", "same"])
def test_claim_removed_on_a_full_disk_leaves_at_the_next_write_unless_it_is_prepared_again(
    node, specs, spec_of, monkeypatch, written, expected
):
    for uid in (FIRST, SECOND):
        specs.write(uid, spec_of(uid))

    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch, capture_logs() as logs:
        patch.setattr(os, "rename", fail)
        specs.remove(FIRST)
    assert (stored(node), [log["log_level"] for log in logs]) == ({"shared.vgpu": [FIRST, SECOND]}, ["warning"])

    specs.write(written, spec_of(written))

    assert stored(node) == {"shared.vgpu": expected}
