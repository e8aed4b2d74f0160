"""Writes shared libraries that have no code, and lists the functions of a real one. `probe_child` needs it, so it imports little.

Source: elf(5).
"""

import mmap
import struct
from collections.abc import Mapping, Sequence
from itertools import accumulate

DT_SONAME, DT_RUNPATH = 14, 29

_HEADER = struct.Struct("<24s3Q4s6H")
_SEGMENT = struct.Struct("<II6Q")
_SECTION = struct.Struct("<II4QII2Q")
_SYMBOL = struct.Struct("<IBxHQ8x")
_TAG = struct.Struct("<2Q")
_PT_LOAD, _PT_DYNAMIC, _PT_GNU_STACK = 1, 2, 0x6474E551
_SHT_PROGBITS, _SHT_STRTAB, _SHT_DYNAMIC, _SHT_DYNSYM = 1, 3, 6, 11
_DT_NEEDED, _DT_HASH, _DT_STRTAB, _DT_SYMTAB, _DT_STRSZ, _DT_SYMENT = 1, 4, 5, 6, 10, 11
_SHF_ALLOC, _READ_WRITE, _GLOBAL_FUNCTION, _WEAK_FUNCTION, _SHN_ABS = 2, 6, 0x12, 0x22, 0xFFF1
_SECTION_NAMES = (".dynstr", ".dynsym", ".dynamic", ".names", ".shstrtab")
_SEGMENTS = 3
_OWN_TAGS = 6  # those that `_encode_file` adds


def encode_library(
    head: bytes, *, needed: Sequence[str], tags: Mapping[int, str], exported: Mapping[str, int], listed: Sequence[str]
) -> bytes:
    """Returns a library for the machine of the ELF header `head`. `tags` are further entries of its dynamic section.

    `exported` has functions with absolute addresses, which glibc does not relocate since 2.28. Only linkers find the functions in
    `listed`, through the section headers. The hash table of loaders omits them, and debuggers skip them, as their section is not
    loaded.
    """
    texts = ["", *tags.values(), *needed, *_SECTION_NAMES, *exported, *listed]
    strings = "".join(f"{text}\0" for text in texts).encode("latin-1")
    offsets = dict(zip(texts, accumulate((len(text) + 1 for text in texts), initial=0), strict=False))
    section_of_names = 1 + _SECTION_NAMES.index(".names")
    symbols = (
        bytes(_SYMBOL.size),
        *(_SYMBOL.pack(offsets[name], _GLOBAL_FUNCTION, _SHN_ABS, address) for name, address in exported.items()),
        *(_SYMBOL.pack(offsets[name], _GLOBAL_FUNCTION, section_of_names, 0) for name in listed),
    )
    entries = [*((_DT_NEEDED, offsets[name]) for name in needed), *((tag, offsets[text]) for tag, text in tags.items())]
    tables = _encode_hash_table(len(exported)), b"".join(symbols), strings
    return _encode_file(head, entries, tables, [offsets[name] for name in _SECTION_NAMES])


def read_functions(library: bytes | mmap.mmap) -> list[str] | None:
    """Returns the functions that a library exports. None if it has no table of dynamic symbols."""
    try:
        _, _, _, sections_at, *_, count, _ = _HEADER.unpack_from(library)
        sections = [_SECTION.unpack_from(library, sections_at + index * _SECTION.size) for index in range(count)]
        (table,) = (section for section in sections if section[1] == _SHT_DYNSYM)
        table_at, table_bytes, strings_at = table[4], table[5], sections[table[6]][4]
        starts = [
            strings_at + name
            for name, kind, section, _ in _SYMBOL.iter_unpack(library[table_at : table_at + table_bytes])
            if kind in (_GLOBAL_FUNCTION, _WEAK_FUNCTION) and section
        ]
        return [library[start : library.find(b"\0", start)].decode("latin-1") for start in starts]
    except struct.error, ValueError, IndexError, OverflowError:
        return None


def _encode_hash_table(count: int) -> bytes:
    """Returns one bucket, whose chain leads from symbol `count` to the first. The padding aligns the symbols that follow."""
    return struct.pack(f"<{count + 4}I{count % 2 * 4}x", 1, count + 1, count, 0, *range(count))


def _encode_file(head: bytes, tags: Sequence[tuple[int, int]], tables: tuple[bytes, bytes, bytes], names: Sequence[int]) -> bytes:
    """Lays out a file in which addresses equal offsets. `tables` are the hashes, the symbols and the strings."""
    _, symbols, strings = tables
    sections_at = _HEADER.size + _SEGMENTS * _SEGMENT.size
    sizes = ((1 + len(names)) * _SECTION.size, (len(tags) + _OWN_TAGS) * _TAG.size, *map(len, tables))
    _, tags_at, hashes_at, symbols_at, strings_at, end = accumulate(sizes, initial=sections_at)
    places = (_DT_HASH, hashes_at), (_DT_SYMTAB, symbols_at), (_DT_SYMENT, _SYMBOL.size), (_DT_STRTAB, strings_at)
    dynamic = b"".join(_TAG.pack(*tag) for tag in (*tags, *places, (_DT_STRSZ, len(strings)), (0, 0)))
    segments = (
        _SEGMENT.pack(kind, _READ_WRITE, start, start, start, size, size, mmap.PAGESIZE)
        for kind, start, size in ((_PT_LOAD, 0, end), (_PT_DYNAMIC, tags_at, len(dynamic)), (_PT_GNU_STACK, 0, 0))
    )
    sections = (  # the type, flags, address, offset, size, linked section, first global symbol, alignment and size of an entry
        (_SHT_STRTAB, _SHF_ALLOC, strings_at, strings_at, len(strings), 0, 0, 1, 0),
        (_SHT_DYNSYM, _SHF_ALLOC, symbols_at, symbols_at, len(symbols), 1, 1, 8, _SYMBOL.size),
        (_SHT_DYNAMIC, _SHF_ALLOC, tags_at, tags_at, len(dynamic), 1, 0, 8, _TAG.size),
        (_SHT_PROGBITS, 0, 0, end, 0, 0, 0, 1, 0),
        (_SHT_STRTAB, 0, 0, strings_at, len(strings), 0, 0, 1, 0),
    )
    section_headers = (_SECTION.pack(name, *section) for name, section in zip(names, sections, strict=True))
    identity, _, _, _, flags, *_ = _HEADER.unpack_from(head)
    counts = (_HEADER.size, _SEGMENT.size, _SEGMENTS, _SECTION.size, 1 + len(names), len(names))
    header = _HEADER.pack(identity, 0, _HEADER.size, sections_at, flags, *counts)
    return b"".join((header, *segments, bytes(_SECTION.size), *section_headers, dynamic, *tables))
