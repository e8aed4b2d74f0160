"""The named configurations of dra-plugin, the stored ratios, and the lock under which they change."""

from dataclasses import replace

import pytest

from vgpu_dra.pools.policy import (
    BOTH_KINDS,
    decode_kinds,
    decode_progress,
    decode_ratios,
    encode_kinds,
    encode_ratios,
    parse_configuration,
    plan_ratios,
)
from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_dra.tree.shared_lock import SharedLock
from vgpu_state.claims import PreparedHotplug
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import GpuUuid
from vgpu_testkit.dra.values import RECORD, TRAINER, WHOLE, gpu_uuid

FLAGS = PublishSettings(ratios=Ratios(cores_percent=300, memory_percent=120))
STORED = (
    b'{"cores_percent": 300, "memory_percent": 100, "pinned": {"GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002": 200}, "schema": 1}'
)


@pytest.mark.parametrize(
    ("raw", "memory"),
    [
        (b"# none", 120),
        (b"\xef\xbb\xbf---\r\ndeviceMemoryRatio: 150\r\n", 150),
        (b'{"deviceMemoryRatio": "90"}', 90),
        (b"---", 120),
        (b"null", 120),
        (b"deviceMemoryRatio: 050", 50),
    ],
)
def test_a_key_overrides_only_its_flag(raw: bytes, memory: int) -> None:
    assert parse_configuration(raw, flags=FLAGS).ratios == Ratios(cores_percent=300, memory_percent=memory)


@pytest.mark.parametrize(
    ("raw", "message"),
    [
        (b"memoryRatio: 150", "unknown key 'memoryRatio'; expected one of deviceCoresRatio, deviceMemoryRatio, deviceKind"),
        (b"deviceKind: shares", r"deviceKind is 'shares'; expected vgpu \(shares only\), gpu \(whole GPUs only\) or both"),
        (b"memoryOnlyShares: yes", "memoryOnlyShares is 'yes'; expected true or false"),
        (b"memoryOnlyShares: True", "DriverMemoryLimits is disabled; add components/driver-memory-limits"),
        (b"deviceKind: mig", "deviceKind is 'mig'"),
        (b"deviceKind:", "deviceKind is ''"),
        (b"deviceMemoryRatio: 1.5", "deviceMemoryRatio is '1.5'; expected an integer percentage"),
        (b"deviceCoresRatio:", "deviceCoresRatio is ''"),
        (b"deviceCoresRatio: [1]", "deviceCoresRatio: expected keys with single values"),
        (b"migProfiles: [1g.10gb, [7g.80gb]]", "migProfiles: expected a list of profiles"),
        (b"150", "expected keys with single values"),
        (b"\na: b: c", "line 2: invalid YAML"),
        (b"a: !!bool 7", "unknown key 'a'"),
        (b"deviceMemoryRatio: 2:1", "deviceMemoryRatio is '2:1'"),
        pytest.param(b"deviceMemoryRatio: 0x" + b"f" * 4000, "deviceMemoryRatio is '0xf", id="huge number"),
        (rb'a: "\UFFFFFFFF"', "invalid YAML"),
        (b"\xff", "invalid YAML"),
    ],
)
def test_an_invalid_configuration_is_rejected_with_the_reason(raw: bytes, message: str) -> None:
    with pytest.raises(MalformedInput, match=message):
        parse_configuration(raw, flags=FLAGS)


@pytest.mark.parametrize(
    ("raw", "kind"), [(b"", None), (b"deviceKind: both", None), (b"deviceKind: vgpu", "vgpu"), (b"deviceKind: 'gpu'\r\n", "gpu")]
)
def test_device_kind_restricts_the_node_to_one_kind(raw: bytes, kind: str | None) -> None:
    assert parse_configuration(raw, flags=FLAGS).kind == kind


def test_shares_only_is_rejected_on_a_node_without_shares() -> None:
    with pytest.raises(MalformedInput, match="deviceKind is 'vgpu', but the feature gate VGPUSupport is disabled"):
        parse_configuration(b"deviceKind: vgpu", flags=PublishSettings(has_shares=False))


def test_whole_gpus_only_is_accepted_on_a_node_without_shares() -> None:
    assert parse_configuration(b"deviceKind: gpu", flags=PublishSettings(has_shares=False)).kind == "gpu"


@pytest.mark.parametrize("has_driver_limits", [False, True])
def test_memory_only_shares_can_be_disabled_on_any_node(has_driver_limits: bool) -> None:
    flags = PublishSettings(has_driver_limits=has_driver_limits)

    assert not parse_configuration(b"memoryOnlyShares: False", flags=flags).is_memory_only


def test_only_gpus_with_shares_keep_their_earlier_memory_ratio() -> None:
    hotplug = PreparedHotplug(
        request=TRAINER.request, pool=TRAINER.pool, device="hotplug", share_id="", cdi_device="", grant=TRAINER.grant, gpus=()
    )
    records = [RECORD, replace(RECORD, results=(WHOLE,)), replace(RECORD, results=(hotplug,))]
    current = Ratios(memory_percent=120, pinned=((gpu_uuid(1), 150),))

    planned = plan_ratios(Ratios(memory_percent=150), current=current, records=records)

    assert planned == Ratios(memory_percent=150, pinned=((gpu_uuid(5), 120),))


def test_stored_kinds_keep_their_format() -> None:
    stored = b'{"kinds": ["gpu", "vgpu"], "schema": 1}'

    assert (sorted(map(str, decode_kinds(stored))), encode_kinds(BOTH_KINDS)) == (["gpu", "vgpu"], stored)


@pytest.mark.parametrize("raw", [b"", b"[]", b'{"kinds": [], "schema": 1}', b'{"kinds": ["gpu"], "schema": 2}'])
def test_corrupt_kinds_are_rejected(raw: bytes) -> None:
    with pytest.raises(MalformedInput):
        decode_kinds(raw)


def test_stored_progress_keeps_its_format_and_is_optional() -> None:
    stored = b'{"kinds": ["gpu", "vgpu"], "schema": 1, "switch": {"claims": {"team/a": ["vgpu-0", "vgpu-1"]}, "kind": "gpu"}}'

    assert encode_kinds(decode_kinds(stored), decode_progress(stored)) == stored
    assert decode_progress(b'{"kinds": ["gpu", "vgpu"], "schema": 1}') is None


@pytest.mark.parametrize(
    "switch", [b"[]", b'{"kind": "gpu"}', b'{"kind": "both", "claims": {}}', b'{"kind": "gpu", "claims": {"team/a": [0]}}']
)
def test_corrupt_progress_is_rejected(switch: bytes) -> None:
    with pytest.raises(MalformedInput, match="invalid device kinds"):
        decode_progress(b'{"kinds": ["gpu", "vgpu"], "schema": 1, "switch": %b}' % switch)


def test_stored_ratios_keep_their_format() -> None:
    ratios = Ratios(cores_percent=300, pinned=((GpuUuid("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000002"), 200),))

    assert (decode_ratios(STORED), encode_ratios(ratios)) == (ratios, STORED)


@pytest.mark.parametrize(
    "raw", [b"", b"[]", b"{}", STORED.replace(b"200", b"0"), STORED.replace(b"GPU-", b""), STORED.replace(b"1}", b"2}")]
)
def test_corrupt_ratios_are_rejected(raw: bytes) -> None:
    with pytest.raises(MalformedInput):
        decode_ratios(raw)


def test_the_exclusive_lock_is_available_only_without_readers() -> None:
    lock = SharedLock()

    with lock.shared(), lock.shared(), lock.try_exclusive() as is_held:
        assert not is_held
    with lock.try_exclusive() as is_held:
        assert is_held


def test_memory_only_shares_need_nri_and_no_oversubscribed_memory() -> None:
    flags = PublishSettings(ratios=Ratios(memory_percent=120), has_driver_limits=True)

    assert parse_configuration(b"{memoryOnlyShares: true, deviceMemoryRatio: 100}", flags=flags).is_memory_only
    with pytest.raises(MalformedInput, match=r"the memory ratio is 120.*set deviceMemoryRatio to at most 100"):
        parse_configuration(b"memoryOnlyShares: true", flags=flags)
    with pytest.raises(MalformedInput, match="NRISupport is disabled"):
        parse_configuration(b"memoryOnlyShares: true", flags=PublishSettings(has_driver_limits=True, is_resizable=False))
