"""The claims and their holders, as they are on disk now."""

import shutil
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from vgpu_monitor.policy.facts import ClaimFacts
from vgpu_monitor.sources.claims import ClaimsTree
from vgpu_state.files import bindings, records
from vgpu_state.files.vgpu_config import Limits, Slot, encode_limits
from vgpu_state.layout import Layout
from vgpu_testkit.dra.values import BINDING, CLAIM_UID, GIB, NEXT_RUNTIME_ID, PARTITION, POD, RECORD, RUNTIME_ID, gpu_uuid


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    return Layout(PurePosixPath(tmp_path))


def replace_file(path: PurePosixPath, content: bytes) -> None:
    staged = Path(path).with_name(".new")
    staged.parent.mkdir(parents=True, exist_ok=True)
    staged.write_bytes(content)
    staged.rename(path)


def test_each_change_of_a_claim_is_seen(layout: Layout) -> None:
    tree = ClaimsTree(layout)
    assert tree.read() == ()

    Path(layout.claim(CLAIM_UID)).mkdir(parents=True)
    assert tree.read() == ()
    replace_file(layout.record(CLAIM_UID), records.encode_record(RECORD))
    assert tree.read() == (ClaimFacts(record=RECORD, bindings=()),)
    replace_file(layout.binding(CLAIM_UID, PARTITION), bindings.encode_binding(BINDING))
    assert tree.read() == (ClaimFacts(record=RECORD, bindings=(BINDING,)),)
    restarted = replace(BINDING, runtime_id=NEXT_RUNTIME_ID)
    replace_file(layout.binding(CLAIM_UID, PARTITION), bindings.encode_binding(restarted))
    assert tree.read() == (ClaimFacts(record=RECORD, bindings=(restarted,)),)
    shutil.rmtree(layout.partition(CLAIM_UID, PARTITION))
    assert tree.read() == (ClaimFacts(record=RECORD, bindings=()),)
    shutil.rmtree(layout.claim(CLAIM_UID))
    assert tree.read() == ()


def test_the_limits_of_a_holder_are_read_with_it(layout: Layout) -> None:
    slot = Slot(uuid=gpu_uuid(5), memory_bytes=GIB, real_memory_bytes=GIB, cores_percent=30, ceiling_percent=30)
    names = {"pod_uid": POD.uid, "pod_name": POD.name, "pod_namespace": POD.namespace, "container_name": "train"}
    limits = Limits(**names, driver_version="550.90.07", cuda_version=(12, 4), slots={5: slot})
    replace_file(layout.record(CLAIM_UID), records.encode_record(RECORD))
    replace_file(layout.limits(CLAIM_UID, PARTITION), encode_limits(limits))
    replace_file(layout.binding(CLAIM_UID, PARTITION), bindings.encode_binding(BINDING))

    (claim,) = ClaimsTree(layout).read()

    assert claim.limits == {RUNTIME_ID: limits}


def test_a_claim_that_cannot_be_read_hides_no_other(layout: Layout) -> None:
    other = replace(RECORD, claim=replace(RECORD.claim, uid="4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"))
    replace_file(layout.record(RECORD.claim.uid), b"garbage")
    replace_file(layout.record(other.claim.uid), records.encode_record(other))

    assert ClaimsTree(layout).read() == (ClaimFacts(record=other, bindings=()),)
