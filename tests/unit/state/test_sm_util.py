"""The bytes of the file in which the enforcement library finds the load of the GPUs."""

import struct

from vgpu_state.files import sm_util

PART = 81952


def test_each_value_is_where_the_library_reads_it() -> None:
    parts = sm_util.encode_part(
        2,
        since_us=1_700_000_000_000_000,
        loads=[(4711, 1_700_000_000_500_000, 40, 5, 1, 2)],
        compute=[(4711, 1 << 30, 0xFFFFFFFF, 0xFFFFFFFF), (4712, 7, 1, 0)],
        graphics=[],
    )

    assert parts == {
        2 * PART: struct.pack("<IIQIIII", 4711, 0, 1_700_000_000_500_000, 40, 5, 1, 2),
        2 * PART + 32768: struct.pack("<I", 1),
        2 * PART + 32776: struct.pack("<Q", 1_700_000_000_000_000),
        2 * PART + 32784: struct.pack("<IIQIIIIQII", 4711, 0, 1 << 30, 0xFFFFFFFF, 0xFFFFFFFF, 4712, 0, 7, 1, 0),
        2 * PART + 57360: struct.pack("<I", 2),
        2 * PART + 81944: struct.pack("<I", 0),
    }
    assert sm_util.lock_at(2) == 2 * PART + 81948
    assert sm_util.FILE_BYTES == 16 * PART


def test_loads_stay_if_there_are_no_newer_ones() -> None:
    parts = sm_util.encode_part(0, since_us=1, loads=None, compute=[], graphics=[])

    assert parts.keys() == {32776, 57360, 81944}


def test_more_processes_than_the_file_has_room_for_are_cut() -> None:
    parts = sm_util.encode_part(0, since_us=1, loads=[(1, 2, 3, 4, 5, 6)] * 1025, compute=[], graphics=[])

    assert (len(parts[0]), parts[32768]) == (32768, struct.pack("<I", 1024))
