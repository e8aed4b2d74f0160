"""Encodes and decodes vgpu.config, the file with a container's limits. The enforcement library maps it into memory.

The file has 8192 bytes, little endian: a head of 512 bytes, 16 slots of 128 bytes, then zeros. Slot number n is for the GPU with
NVML index n.

Source: vgpu-manager, library/include/hook.h (offsets compiled from it); the simulator's vgpu_config.h states them for C.
"""

import re
import struct
from collections.abc import Mapping
from dataclasses import dataclass, field

from vgpu_state import container_abi
from vgpu_state.errors import VgpuError

FILE_BYTES = 8192
_MAGIC = 0x56474346  # "VGCF"
# The two instructions that load the number into any register: mov with 0x4346, movk with 0x5647.
_MAGIC_ON_ARM64 = (rb"[\xc0-\xdf]\x68\x88[\x52\xd2]", rb"[\xe0-\xff]\xc8\xaa[\x72\xf2]")
_VERSION = 1
_REGION_BYTES = 2560
# Each field's name and `struct` format. library/generate.py writes the enforcement library's header from these.
HEAD_FIELDS = {
    "magic": "I", "version": "I", "region_bytes": "I", "slot_count": "I", "cuda_major": "i", "cuda_minor": "i",
    "driver_version": "32s", "padding_1": "72x", "pod_uid": "48s", "pod_name": "64s", "pod_namespace": "64s",
    "container_name": "64s", "register_uuid": "48s", "compatibility_mode": "i", "sm_watcher": "i", "vmem_node": "i",
    "padding_2": "84x",
}  # fmt: skip
SLOT_FIELDS = {
    "sequence": "I", "unused": "I", "uuid": "48s", "memory_bytes": "Q", "real_memory_bytes": "Q", "cores_percent": "i",
    "ceiling_percent": "i", "core_limit": "i", "hard_limit": "i", "memory_limit": "i", "oversold": "i", "is_active": "i",
    "padding": "28x",
}  # fmt: skip
_HEAD = struct.Struct("<" + "".join(HEAD_FIELDS.values()))
_SLOT = struct.Struct("<" + "".join(SLOT_FIELDS.values()))
_SEQUENCE = struct.Struct("<I")
_CORE_LIMIT_FIELD = list(SLOT_FIELDS).index("core_limit")


class LimitsUnusable(VgpuError):
    """Raised when a file does not have the expected layout."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Slot:
    """A container's limits on one GPU.

    `memory_bytes` is the limit of its memory. `real_memory_bytes` of that are on the GPU, the rest is in the host's memory.
    `cores_percent` is its part of the GPU's compute; 0 and 100 mean without a limit. On an idle GPU it may use up to
    `ceiling_percent`.
    """

    uuid: str
    memory_bytes: int
    real_memory_bytes: int
    cores_percent: int
    ceiling_percent: int

    @property
    def limits_cores(self) -> bool:
        return 0 < self.cores_percent < 100


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The content of a limits file. Texts that are too long for their field are cut."""

    pod_uid: str
    pod_name: str
    pod_namespace: str
    container_name: str
    driver_version: str
    cuda_version: tuple[int, int]
    register_uuid: str = ""
    compatibility_mode: int = container_abi.CompatibilityMode.CLIENT
    slots: Mapping[int, Slot] = field(default_factory=dict)


def encode_limits(limits: Limits, *, shares_loads: bool = False) -> bytes:
    """The file's bytes; equal limits give equal bytes.

    With `shares_loads`, the library reads the utilization per process from `sm_util.NAME`.
    """
    head = _HEAD.pack(
        _MAGIC,
        _VERSION,
        _REGION_BYTES,
        container_abi.MAX_DEVICES,
        *limits.cuda_version,
        _encode_text(limits.driver_version, 32),
        _encode_text(limits.pod_uid, 48),
        _encode_text(limits.pod_name, 64),
        _encode_text(limits.pod_namespace, 64),
        _encode_text(limits.container_name, 64),
        _encode_text(limits.register_uuid, 48),
        limits.compatibility_mode,
        int(shares_loads),  # sm_watcher
        1,  # vmem_node: on, so that the library counts memory that NVML does not report
    )
    slots = b"".join(_encode_slot(limits.slots.get(i)) for i in range(container_abi.MAX_DEVICES))
    return (head + slots).ljust(FILE_BYTES, b"\0")


def is_named_in(library: bytes) -> bool:
    """Whether the code of an enforcement library for x86-64 or arm64 contains the magic number of this file, and so reads it."""
    return _MAGIC.to_bytes(4, "little") in library or all(re.search(half, library) for half in _MAGIC_ON_ARM64)


def decode_limits(raw: bytes) -> Limits:
    """The limits in a file.

    Raises:
        LimitsUnusable: the size or the header is not as expected.
    """
    if len(raw) != FILE_BYTES:
        raise LimitsUnusable(f"limits file has {len(raw)} bytes; expected {FILE_BYTES}")
    magic, version, region, count, major, minor, driver, *rest = _HEAD.unpack_from(raw)
    if (magic, version, region, count) != (_MAGIC, _VERSION, _REGION_BYTES, container_abi.MAX_DEVICES):
        raise LimitsUnusable("limits file has an invalid header; expected magic VGCF, version 1, 2560 bytes, 16 slots")
    pod_uid, pod_name, namespace, container, register_uuid, mode, _, _ = rest
    return Limits(
        pod_uid=_decode_text(pod_uid),
        pod_name=_decode_text(pod_name),
        pod_namespace=_decode_text(namespace),
        container_name=_decode_text(container),
        driver_version=_decode_text(driver),
        cuda_version=(major, minor),
        register_uuid=_decode_text(register_uuid),
        compatibility_mode=mode,
        slots={i: slot for i in range(count) if (slot := _decode_slot(raw, i)) is not None},
    )


def was_rewritten(raw: bytes, index: int) -> bool:
    """Whether a slot of a valid file was ever written in place."""
    return any(_SEQUENCE.unpack_from(raw, _slot_offset(index)))


def plan_slot_writes(raw: bytes, index: int, slot: Slot) -> tuple[tuple[int, bytes], ...]:
    """The offsets and bytes, in order, that change one slot of a mapped file. () if the slot has these values already.

    The sequence counter is odd during the change, so that readers retry. A counter that a crash left odd becomes even.
    """
    offset = _slot_offset(index)
    (sequence,), wanted = _SEQUENCE.unpack_from(raw, offset), _rewritten(raw, index, slot)
    if sequence % 2 == 0 and raw[offset : offset + _SLOT.size] == wanted:
        return ()
    odd = sequence | 1
    even = (odd + 1) % (1 << 32) or 2  # 0 would mean "never rewritten"
    return (offset, _SEQUENCE.pack(odd)), (offset + _SEQUENCE.size, wanted[_SEQUENCE.size :]), (offset, _SEQUENCE.pack(even))


def with_slots(created: bytes, slots: Mapping[int, Slot], *, found: bytes) -> bytes:
    """The file `created` after these slots were written in place, with the sequence counters of the file `found`."""
    content = bytearray(created)
    for index, slot in slots.items():
        content[_slot_offset(index) : _slot_offset(index + 1)] = _rewritten(found, index, slot)
    return bytes(content)


def _slot_offset(index: int) -> int:
    return _HEAD.size + index * _SLOT.size


def _rewritten(raw: bytes, index: int, slot: Slot) -> bytes:
    fields = _SLOT.unpack_from(raw, _slot_offset(index))
    # core_limit stays on even at 100 percent: a process that is being throttled hangs if it is turned off.
    return _encode_slot(slot, sequence=fields[0], was_limited=bool(fields[_CORE_LIMIT_FIELD]))


def _encode_slot(slot: Slot | None, *, sequence: int = 0, was_limited: bool = False) -> bytes:
    if slot is None:
        return bytes(_SLOT.size)
    limited = int(slot.limits_cores or was_limited)
    return _SLOT.pack(
        sequence,  # an even number means that no write is in progress
        0,
        _encode_text(slot.uuid, 48),
        slot.memory_bytes,
        slot.real_memory_bytes,
        slot.cores_percent,
        slot.ceiling_percent,
        limited,
        int(limited and slot.ceiling_percent <= slot.cores_percent),  # hard: no more than its percent, even on an idle GPU
        1,  # memory_limit: always on
        int(slot.real_memory_bytes < slot.memory_bytes),  # oversold: a part of the memory is the host's
        1,
    )


def _decode_slot(raw: bytes, index: int) -> Slot | None:
    fields = _SLOT.unpack_from(raw, _slot_offset(index))
    _, _, uuid, total, real, hard_core, soft_core, *_, activate = fields
    if not activate:
        return None
    return Slot(
        uuid=_decode_text(uuid), memory_bytes=total, real_memory_bytes=real, cores_percent=hard_core, ceiling_percent=soft_core
    )


def _encode_text(value: str, size: int) -> bytes:
    """Encodes the value as UTF-8, cut between two characters to at most `size` - 1 bytes. struct pads it with NUL."""
    return value.encode()[: size - 1].decode(errors="ignore").encode()


def _decode_text(raw: bytes) -> str:
    return raw.partition(b"\0")[0].decode(errors="replace")
