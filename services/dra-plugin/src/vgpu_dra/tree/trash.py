"""The trash of the claims/ tree: a directory is renamed into it in one step, and deleted when no container can read it any more.

A part of `ClaimsTree`. Several threads use it at once.
"""

import os
import secrets
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import PurePosixPath

from vgpu_state import durable, layout
from vgpu_state.claims import Binding, ClaimState, PodRef
from vgpu_state.errors import StorageFailed
from vgpu_state.files import bindings, records
from vgpu_state.files.bindings import BindingUnusable
from vgpu_state.files.records import RecordUnusable
from vgpu_state.reader import read_file


class Trash:
    """The trash directory at `path`."""

    def __init__(self, path: PurePosixPath) -> None:
        self._path = path
        self._newest = ""  # the entry that was added last
        self._emptied_up_to: str | None = None  # `_newest` at the start of the last `empty` that left nothing

    @property
    def is_known_empty(self) -> bool:
        """Whether `empty` would have nothing to do. Does no I/O."""
        return self._emptied_up_to == self._newest

    def add(self, directory: PurePosixPath) -> None:
        name = f"{directory.name}.{secrets.token_hex(4)}"
        durable.rename(directory, self._path / name)
        self._newest = name

    def empty(self, *, may_have_processes: Callable[[Binding | PodRef], bool]) -> dict[str, StorageFailed]:
        """See `ClaimsTree.empty_trash`."""
        newest = self._newest
        with durable.storage("list", self._path):
            names = os.listdir(self._path)
        unused = [name for name in names if not any(map(may_have_processes, _users_of(self._path / name)))]
        failed: dict[str, StorageFailed] = {}
        for name in unused:
            try:
                durable.remove_tree(self._path / name)
            except StorageFailed as exc:
                failed[name] = exc
        self._emptied_up_to = newest if len(unused) == len(names) and not failed else None
        return failed


def _users_of(entry: PurePosixPath) -> Iterator[Binding | PodRef]:
    """The bindings in the directory of a partition or a claim, and the pod of an eager claim. Unreadable files are left out."""
    try:
        names = os.listdir(entry)
    except FileNotFoundError, NotADirectoryError:
        return
    folders = [entry] if layout.BINDING in names else [entry / name for name in names if name != layout.RECORD]
    for folder in folders:
        with suppress(BindingUnusable, StorageFailed):
            if (raw := read_file(folder / layout.BINDING, limit=bindings.MAX_BYTES)) is not None:
                yield bindings.decode_binding(raw)
    with suppress(RecordUnusable, StorageFailed):
        raw = read_file(entry / layout.RECORD, limit=records.MAX_BYTES) if layout.RECORD in names else None
        record = None if raw is None else records.decode_record(raw)
        if record is not None and record.eager_pod is not None and record.state is ClaimState.PREPARED:  # else never mounted
            yield record.eager_pod
