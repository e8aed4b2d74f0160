"""claim.json and binding.json can be read back, and damaged files are rejected."""

import hashlib
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vgpu_state.claims import (
    Binding,
    ClaimRecord,
    ClaimRef,
    ClaimState,
    ComputePolicy,
    Consumed,
    ContainerKind,
    EagerAssignment,
    EagerContainer,
    EagerPartition,
    EagerReason,
    Grant,
    HolderState,
    PodRef,
    PreparedGpu,
    PreparedMig,
    PreparedVgpu,
)
from vgpu_state.container_abi import CompatibilityMode
from vgpu_state.files import bindings, records
from vgpu_state.ids import (
    ClaimUid,
    ContainerName,
    DeviceName,
    GpuUuid,
    GrantKey,
    MigUuid,
    Nonce,
    PartitionName,
    PodUid,
    PoolName,
    RegisterUuid,
    RequestName,
    RuntimeId,
    ShareId,
)
from vgpu_testkit.dra.values import BINDING, EAGER_RECORD, RECORD, SLICE, TRAINER, WHOLE

EXAMPLES = Path(__file__).parents[4] / "tests/contract/claim"
FORMS = Path(__file__).parents[3] / "contract" / "records"
MIXED = replace(RECORD, policy=ComputePolicy.BALANCE, results=(TRAINER, WHOLE, replace(WHOLE, has_admin_access=True), SLICE))
UNREGISTERED = replace(EAGER_RECORD, compatibility=CompatibilityMode.CGROUP_V1)

UUIDS = st.uuids().map(str)
LABELS = st.from_regex(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", fullmatch=True)
NAMES = st.text(st.characters(exclude_categories=["Cs"]), max_size=40)
WHOLES = st.integers(min_value=0, max_value=2**63 - 1)
KEYS = st.from_regex(r"[0-9a-f]{16}", fullmatch=True)


COMMON: dict[str, st.SearchStrategy[str]] = {
    "request": (LABELS | st.tuples(LABELS, LABELS).map("/".join)).map(RequestName),
    "pool": LABELS.map(PoolName),
    "device": LABELS.map(DeviceName),
    "share_id": (st.just("") | UUIDS).map(ShareId),
    "gpu_uuid": UUIDS.map(lambda u: GpuUuid(f"GPU-{u}")),
    "cdi_device": NAMES,
}
VGPUS = st.builds(
    PreparedVgpu,
    **COMMON,
    consumed=st.builds(Consumed, cores_percent=WHOLES, memory_bytes=WHOLES),
    grant=st.builds(Grant, key=KEYS.map(GrantKey), nonce=st.from_regex(r"[0-9a-f]{32}", fullmatch=True).map(Nonce)),
)
GPUS = st.builds(PreparedGpu, **COMMON, has_admin_access=st.booleans())
MIGS = st.builds(PreparedMig, **COMMON, mig_uuid=UUIDS.map(lambda u: MigUuid(f"MIG-{u}")))
PODS = st.builds(PodRef, uid=UUIDS.map(PodUid), namespace=NAMES, name=NAMES)
EAGERS = st.builds(
    EagerAssignment,
    reason=st.sampled_from(EagerReason),
    pod=PODS,
    partitions=st.lists(
        st.builds(
            EagerPartition,
            name=st.from_regex(r"cg-[0-9a-f]{12}", fullmatch=True).map(PartitionName),
            containers=st.lists(
                st.builds(EagerContainer, name=LABELS.map(ContainerName), kind=st.sampled_from(ContainerKind)), max_size=2
            ).map(tuple),
            requests=st.lists(LABELS.map(RequestName), max_size=2).map(tuple),
            register_uuid=st.none() | UUIDS.map(RegisterUuid),
        ),
        max_size=2,
    ).map(tuple),
)
RECORDS = st.builds(
    ClaimRecord,
    claim=st.builds(ClaimRef, namespace=NAMES, name=NAMES, uid=UUIDS.map(ClaimUid)),
    boot_id=NAMES,
    state=st.sampled_from(ClaimState),
    policy=st.sampled_from(ComputePolicy),
    compatibility=st.sampled_from(CompatibilityMode),
    eager=st.none() | EAGERS,
    is_stale=st.booleans(),
    results=st.lists(VGPUS | GPUS | MIGS, max_size=3).map(tuple),
)
BINDINGS = st.builds(
    Binding,
    pod=PODS,
    container=(st.just("") | LABELS).map(ContainerName),
    runtime_id=st.from_regex(r"[0-9a-f]{64}", fullmatch=True).map(RuntimeId),
    session=WHOLES,
    cgroup=NAMES,
    state=st.sampled_from(HolderState),
    grants=st.lists(KEYS.map(GrantKey), max_size=3).map(tuple),
    home=st.none() | UUIDS.map(ClaimUid),
)


@given(record=RECORDS)
def test_record_is_read_back_as_it_was_written(record: ClaimRecord) -> None:
    assert records.decode_record(records.encode_record(record)) == record


@given(binding=BINDINGS)
def test_binding_is_read_back_as_it_was_written(binding: Binding) -> None:
    assert bindings.decode_binding(bindings.encode_binding(binding)) == binding


def test_record_with_one_byte_changed_is_rejected_or_equal() -> None:
    """Every position of the example file, each with another letter, one bit less and a NUL."""
    good = (EXAMPLES / "claim.json").read_bytes()
    believed: set[ClaimRecord] = set()
    rejected = 0

    for at in range(len(good)):
        for value in {ord("z"), good[at] ^ 1, 0} - {good[at]}:
            try:
                believed.add(records.decode_record(good[:at] + bytes([value]) + good[at + 1 :]))
            except records.RecordUnusable:
                rejected += 1

    assert believed <= {RECORD}
    assert rejected > 3000


@pytest.mark.parametrize("size", [0, 1, 2, 700, 1493])
def test_torn_record_is_rejected(size: int) -> None:
    with pytest.raises(records.RecordUnusable, match=r"^claim record is corrupt: "):
        records.decode_record((EXAMPLES / "claim.json").read_bytes()[:size])


@given(content=st.binary(max_size=200))
def test_random_bytes_are_no_record_and_no_binding(content: bytes) -> None:
    with pytest.raises(records.RecordUnusable):
        records.decode_record(content)
    with pytest.raises(bindings.BindingUnusable):
        bindings.decode_binding(content)


@pytest.mark.parametrize(("record", "file"), [(MIXED, "second-form.json"), (UNREGISTERED, "third-form.json")])
def test_record_of_a_later_form_is_the_file_that_states_it(record: ClaimRecord, file: str) -> None:
    stated = (FORMS / file).read_bytes()

    assert json.loads(records.encode_record(record)) == json.loads(stated) | {"schema": 8, "min_reader": 8}
    assert records.decode_record(stated) == record


def test_eager_record_without_its_partitions_is_rejected() -> None:
    doc = json.loads(records.encode_record(EAGER_RECORD))
    del doc["payload"]["eager"]
    compact = json.dumps(doc["payload"], separators=(",", ":"), sort_keys=True)
    doc["sha256"] = hashlib.sha256(compact.encode()).hexdigest()

    with pytest.raises(records.RecordUnusable, match=r"^claim record is corrupt: field eager is missing$"):
        records.decode_record(json.dumps(doc).encode())


@given(record=RECORDS, binding=BINDINGS)
def test_every_record_is_written_as_version_8_and_every_binding_as_version_2(record: ClaimRecord, binding: Binding) -> None:
    envelope = json.loads(records.encode_record(record))

    assert (envelope["schema"], envelope["min_reader"]) == (8, 8)
    assert json.loads(bindings.encode_binding(binding))["schema"] == 2


def test_record_for_a_newer_reader_is_rejected_with_that_reason() -> None:
    doc = json.loads((EXAMPLES / "claim.json").read_text())

    with pytest.raises(records.RecordUnusable) as rejection:
        records.decode_record(json.dumps({**doc, "min_reader": 9}).encode())

    assert str(rejection.value) == "claim record needs a reader of version 9, this one is 8: upgrade again"


def test_record_of_a_newer_writer_that_this_reader_may_read_is_read() -> None:
    doc = json.loads((EXAMPLES / "claim.json").read_text())

    assert records.decode_record(json.dumps({**doc, "schema": 4, "further": True}).encode()) == RECORD


def _without(field: str) -> dict[str, Any]:
    doc = json.loads((EXAMPLES / "claim.json").read_text())
    del doc[field]
    return dict(doc)


@pytest.mark.parametrize(
    ("doc", "words"),
    [
        ([], "claim record is corrupt: the document is not an object"),
        (_without("min_reader"), "claim record is corrupt: field min_reader is missing"),
        (_without("sha256"), "claim record is corrupt: field sha256 is missing"),
        (_without("payload"), "claim record is corrupt: field payload is missing"),
        ({**_without("payload"), "payload": []}, "claim record is corrupt: field payload is of type list; expected an object"),
        ({**_without("payload"), "payload": {}}, "claim record is corrupt: checksum mismatch"),
        ({**_without("sha256"), "sha256": "0" * 64}, "claim record is corrupt: checksum mismatch"),
    ],
)
def test_record_of_another_shape_is_rejected_naming_the_field(doc: object, words: str) -> None:
    with pytest.raises(records.RecordUnusable) as rejection:
        records.decode_record(json.dumps(doc).encode())

    assert str(rejection.value) == words


def test_record_with_an_invalid_uid_is_rejected_although_its_checksum_matches() -> None:
    spoiled = replace(RECORD, claim=replace(RECORD.claim, uid=ClaimUid("../../etc")))

    with pytest.raises(records.RecordUnusable, match=r"claim uid is '\.\./\.\./etc'; expected a lower-case UUID"):
        records.decode_record(records.encode_record(spoiled))


@pytest.mark.parametrize(
    ("field", "value", "words"),
    [
        ("schema", 3, "binding.json: schema 3 is newer than 2"),
        ("session", -1, "binding.json: field session is -1; expected a whole number"),
        ("session", True, "binding.json: field session is True; expected a whole number"),
        ("container", "a/b", "binding.json: container name is 'a/b'; expected a DNS label of at most 63 characters"),
        ("state", "lost", "binding.json: 'lost' is not a valid HolderState"),
        ("grants", [1], "binding.json: field grants contains an item that is not a string"),
        ("pod", None, "binding.json: field pod is of type NoneType; expected an object"),
    ],
)
def test_binding_with_a_wrong_field_is_rejected_naming_it(field: str, value: object, words: str) -> None:
    doc = json.loads(bindings.encode_binding(BINDING))

    with pytest.raises(bindings.BindingUnusable) as rejection:
        bindings.decode_binding(json.dumps({**doc, field: value}).encode())

    assert str(rejection.value) == words
