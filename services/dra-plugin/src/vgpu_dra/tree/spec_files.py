"""Writes the claims' CDI specs, and decides which spec has a claim's devices. A part of `files`.

New claims go into the shared specs. A claim that has a spec of its own, from an earlier release, keeps it: two files cannot
change in one step, and the runtime rejects a device that both or neither define.
"""

import os
import threading
from collections.abc import Mapping
from pathlib import PurePosixPath

import structlog

from vgpu_dra.tree.spec_content import ClaimSpec, SharedSpec, decode_shared_spec
from vgpu_gpus import claim_file
from vgpu_state import durable
from vgpu_state.errors import StorageFailed
from vgpu_state.ids import ClaimUid
from vgpu_state.reader import read_file

_log = structlog.get_logger()


class SpecFiles:
    """The specs in one CDI directory. The caller holds the lock of the claim. Threads for different claims may call at once."""

    def __init__(self, directory: PurePosixPath) -> None:
        self._directory = directory
        self._shared = dict.fromkeys(claim_file.SHARED_NAMES, SharedSpec())  # as last written
        self._removed: set[str] = set()  # claims that are gone, but still in a shared spec
        self._lock = threading.Lock()

    def load(self) -> None:
        """Reads the shared specs that the previous process left, so that the next write keeps their devices."""
        with self._lock:
            for name in self._shared:
                self._shared[name] = decode_shared_spec(self._read(name))
                if not self._shared[name].devices and os.path.lexists(self._path(name)):
                    durable.remove_file(self._path(name))

    def shared_claims(self) -> set[str]:
        """The UIDs, as text, of the claims that have devices in a shared spec."""
        with self._lock:
            return {uid for spec in self._shared.values() for uid in spec.devices}

    def is_shared(self, uid: ClaimUid) -> bool:
        """Returns whether the claim's devices were last written to a shared spec."""
        return any(uid in spec.devices for spec in self._shared.values())

    def write(self, uid: ClaimUid, spec: ClaimSpec | bytes) -> bool:
        """Writes the claim's devices if they are missing or differ. Returns whether it did. A `bytes` spec gets its own file."""
        if isinstance(spec, bytes):
            return self._share(uid, {}) | self._write_own(uid, spec)
        if os.path.lexists(self._path(uid)):
            if not spec.is_memory_only:
                return self.write(uid, spec.encode_alone())
            # 0.10.0 wrote this file in addition to the shared spec. It only lists the GPUs, in a device that no container uses.
            durable.remove_file(self._path(uid))
        return self._share(uid, spec.parts())

    def remove(self, uid: str) -> None:
        """Removes the claim's devices. On a full disk they stay in a shared spec until a later call has room to rewrite it."""
        durable.remove_file(self._path(uid))
        if self._lock.locked() and not self.is_shared(ClaimUid(uid)):
            return  # as in `_share`: the removal of an extension holds the lock of its target
        with self._lock:
            self._removed.add(uid)
            try:
                self._purge()
            except StorageFailed:
                self._removed.discard(uid)
                raise

    def _write_own(self, uid: ClaimUid, content: bytes) -> bool:
        if read_file(self._path(uid), limit=claim_file.MAX_BYTES) == content:
            return False
        self._replace(uid, content)
        return True

    def _share(self, uid: ClaimUid, parts: Mapping[str, SharedSpec]) -> bool:
        """Makes `parts` the claim's only devices in the shared specs."""
        # The start of a container may be waiting for this claim's lock, so a mere check does not wait for other claims' writes.
        if self._lock.locked() and uid not in self._removed and not self._outdated(uid, parts):
            return False
        with self._lock:
            self._removed.discard(uid)
            due = self._outdated(uid, parts)
            for name, spec in due.items():
                self._store(name, spec)
            self._purge()
            return bool(due)

    def _outdated(self, uid: ClaimUid, parts: Mapping[str, SharedSpec]) -> dict[str, SharedSpec]:
        """Returns the new content of each shared spec that must be written, by name."""
        # Removals come first, so that no device is ever defined twice.
        due = {name: spec.without({uid}) for name, spec in self._shared.items() if uid in spec.devices and name not in parts}
        for name, part in parts.items():
            if (spec := self._shared[name].updated(part)) != self._shared[name] or self._read(name) != spec.encode():
                due[name] = spec
        return due

    def _read(self, name: str) -> bytes:
        """Reads a shared spec. A missing or unreadable one is returned as empty, so that it is rewritten and blocks no claim."""
        try:
            return read_file(self._path(name), limit=claim_file.MAX_SHARED_BYTES) or b""
        except StorageFailed:
            return b""

    def _purge(self) -> None:
        try:
            for name, spec in self._shared.items():
                if any(uid in spec.devices for uid in self._removed):
                    self._store(name, spec)
        except StorageFailed as exc:
            if not exc.is_full:
                raise
            _log.warning("unprepared claims stay in the CDI spec until the disk has free space", error=str(exc))
        else:
            self._removed.clear()

    def _store(self, name: str, spec: SharedSpec) -> None:
        spec = spec.without(self._removed)
        if spec.devices:
            self._replace(name, spec.encode())
        else:  # a spec without devices is invalid
            durable.remove_file(self._path(name))
        self._shared[name] = spec

    def _replace(self, name: str, content: bytes) -> None:
        # The temporary file is in the same directory, so that the runtime notices the rename. It has a leading dot and no .json
        # suffix, so that the runtime does not read it unfinished.
        path = self._path(name)
        durable.replace_file_unsynced(path, content, mode=0o600, temporary=path.with_name(f".{path.stem}.new"))

    def _path(self, name: str) -> PurePosixPath:
        return claim_file.spec_path(self._directory, ClaimUid(name))
