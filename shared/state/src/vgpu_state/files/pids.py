"""Encodes and decodes pids.config, the list of a container's processes for the enforcement library.

The library needs the PIDs in ascending order, because it uses a binary search. An empty list would make it terminate the
container's process.

Source: vgpu-manager, library/src/util.c.
"""

from collections.abc import Collection

from vgpu_state.errors import MalformedInput

MAX_PIDS = 1000  # the library reads 1024


def encode_pids(pids: Collection[int]) -> bytes:
    """The host PIDs in ascending order without repetitions, one per line, in decimal.

    Raises:
        MalformedInput: the list is empty, has more than 1000 PIDs, or contains a number that cannot be a PID.
    """
    unique = sorted(set(pids))
    if not unique:
        raise MalformedInput("a PID list is empty; the library would terminate the container's process")
    if len(unique) > MAX_PIDS:
        raise MalformedInput(f"a PID list has {len(unique)} entries; the library reads at most {MAX_PIDS}")
    if unique[0] <= 0 or unique[-1] > 0x7FFFFFFF:
        raise MalformedInput("a PID list contains an invalid PID")
    return b"".join(b"%d\n" % pid for pid in unique)


def pad_pids(encoded: bytes, *, size_bytes: int) -> bytes:
    """The same list in at least `size_bytes`. The library skips lines with 0 silently, and accepts a leading zero."""
    lines, odd = divmod(max(size_bytes - len(encoded), 0), 2)
    return b"0" * odd + encoded + b"0\n" * lines


def decode_pids(raw: bytes) -> tuple[int, ...]:
    """The PIDs in a list. Other text is skipped, as the library does."""
    return tuple(int(line) for line in raw.split() if line.isdigit() and int(line) > 0)
