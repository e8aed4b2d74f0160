"""Writes the claims/ tree and the CDI specs.

Only this module and its parts `live_files`, `pod_lists`, `reported`, `spec_files` and `trash` write them. It knows the layout of
the files and the order of the steps, and makes no decisions. `claims.policy.recovery` handles what a crash leaves behind.
"""

import os
import stat
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path, PurePosixPath

from vgpu_dra.open_sockets import Listener, OpenSockets
from vgpu_dra.tree import login_profile, registration_sockets
from vgpu_dra.tree.live_files import LiveFiles
from vgpu_dra.tree.pod_lists import PodLists
from vgpu_dra.tree.registration_sockets import name_of
from vgpu_dra.tree.reported import ReportedStates
from vgpu_dra.tree.spec_content import ClaimSpec
from vgpu_dra.tree.spec_files import SpecFiles
from vgpu_dra.tree.trash import Trash
from vgpu_gpus import claim_file
from vgpu_state import container_abi, durable, layout
from vgpu_state.claims import Binding, ClaimRecord, PodRef
from vgpu_state.errors import StorageFailed
from vgpu_state.files import bindings, records
from vgpu_state.files.pids import pad_pids
from vgpu_state.ids import ClaimUid, PartitionName
from vgpu_state.layout import Layout
from vgpu_state.reader import ClaimsReader, read_file

# registry runs in our group, as another user. It may list the claims and read who holds a partition, but not the records, which
# have the grants.
_CLAIM_MODE = 0o751
_BINDING_MODE = 0o640
_REGISTRY_MODE = 0o711
_CONFIG_MODE = 0o755
_CONFIG_FILE_MODE = 0o644
_PRIVATE_MODE = 0o600
# Without NRI, a container gets its binding and PID list only at its first CUDA call. These files reserve the space for them.
_SPARE_BINDING = ".spare-binding"
_SPARE_PIDS = ".spare-pids"
_SPARE_BYTES = 4096


class ClaimsTree:
    """Writes below one manager directory and one CDI directory. The caller holds the writer lock and the lock of the claim."""

    def __init__(self, agent: Layout, cdi_dir: Path) -> None:
        self._agent = agent
        self._cdi_dir = cdi_dir
        self._specs = SpecFiles(PurePosixPath(cdi_dir))
        self.sockets = OpenSockets()
        self._trash = Trash(agent.trash)
        self.live = LiveFiles(agent)
        self.pod_lists = PodLists(agent)
        self.reported = ReportedStates(agent.root / "reported")
        self.reader = ClaimsReader(agent)
        self.manager_dir = Path(agent.root)

    def make_skeleton(self) -> None:
        """Creates the directories of the tree, and the initial files for containers.

        These are the skeleton, whose empty mount points containers see as their manager directory, and the files in which the
        enforcement library keeps its locks and ledgers. Every user of a container may write them.

        Raises:
            StorageFailed: the disk failed. The message names the path and the errno.
        """
        root = Path(self._agent.root)
        skeleton = Path(self._agent.skeleton)
        for path, mode in (
            (root, 0o755),
            (Path(self._agent.claims), _CLAIM_MODE),
            (Path(self._agent.trash), 0o700),
            (Path(self._agent.registry), _REGISTRY_MODE),
            (self._cdi_dir, 0o755),
            (skeleton, 0o755),
            *((skeleton / name, 0o755) for name in ("config", "registry", "driver", ".host_proc", "watcher")),
        ):
            durable.make_directory(path, mode=mode)
        durable.set_mode(Path(self._agent.claims), _CLAIM_MODE)  # an earlier version may have made it
        library = skeleton / "driver" / "libvgpu-control.so"
        if not library.exists():
            durable.write_new_file(library, b"", mode=0o644)
        self._make_scratch(Path(self._agent.scratch))
        login_profile.ensure_profile(self._agent)

    def _make_scratch(self, templates: Path) -> None:
        durable.make_directory(templates, mode=0o700)  # the users of the node must not write what containers begin with
        for place, names in container_abi.SCRATCH_FILES.items():
            directory = templates / Path(place).name
            durable.make_directory(directory, mode=0o777)
            durable.set_mode(directory, 0o777)
            for file in (directory / name for name in names):
                if not file.exists():
                    durable.write_new_file(file, b"", mode=0o666)
                durable.set_mode(file, 0o666)

    def note_boot(self, boot_id: str) -> bool:
        """Records the node's boot ID. Returns whether the node has rebooted since the previous one was recorded."""
        previous = read_file(self._agent.boot, limit=1 << 10)
        if previous != boot_id.encode():
            try:
                durable.replace_file_unsynced(self._agent.boot, boot_id.encode(), mode=_PRIVATE_MODE)
            except StorageFailed as exc:
                if not exc.is_full:
                    raise
                durable.remove_file(self._agent.boot)  # else the next start in this boot would look like a reboot
        return previous not in (None, boot_id.encode())  # None at the first start, and after a full disk

    def write_record(self, record: ClaimRecord) -> None:
        """Writes the claim's record, and its directory if there is none."""
        directory = self._agent.claim(record.claim.uid)
        if not os.path.isdir(directory):
            durable.make_directory(directory, mode=_CLAIM_MODE)
        durable.replace_file_unsynced(self._agent.record(record.claim.uid), records.encode_record(record), mode=_PRIVATE_MODE)

    def mark_stale(self, uid: ClaimUid) -> None:
        """Marks the record as stale with its sticky bit, which needs no free space. The next `write_record` clears it."""
        durable.set_mode(self._agent.record(uid), _PRIVATE_MODE | stat.S_ISVTX)

    def is_marked_stale(self, uid: ClaimUid) -> bool:
        with durable.storage("stat", self._agent.record(uid)):
            return bool(os.stat(self._agent.record(uid)).st_mode & stat.S_ISVTX)

    def restore_record(self, record: ClaimRecord) -> bool:
        """Rewrites the claim's record and its parent directories if the record was deleted. Returns whether it was written."""
        if Path(self._agent.record(record.claim.uid)).exists():
            return False
        self.make_skeleton()
        self.write_record(record)
        return True

    def write_spec(self, uid: ClaimUid, spec: ClaimSpec | bytes) -> bool:
        """Writes the claim's CDI devices if they are missing or differ. Returns whether they were written."""
        return self._specs.write(uid, spec)

    def has_shared_spec(self, uid: ClaimUid) -> bool:
        """Returns whether the claim's CDI devices were last written to a shared spec. Does no I/O."""
        return self._specs.is_shared(uid)

    def remove_claim(self, uid: ClaimUid) -> None:
        """Removes the claim's CDI devices and moves its directory to the trash."""
        self._specs.remove(uid)
        directory = self._agent.claim(uid)
        if Path(directory).is_dir():
            self._trash.add(directory)
        self.sockets.forget(lambda name: name.startswith(f"{uid}/"))

    def make_partition(self, uid: ClaimUid, name: PartitionName, *, limits: bytes | None, binding: Binding | None) -> None:
        """Makes the partition's directory in one step, complete. An older directory of that name goes to the trash.

        `limits` is None for a reference to a partition in another claim. `binding` is None if the partition has no holder yet.
        """
        final = self._agent.partition(uid, name)
        staged = final.with_name(layout.TEMPORARY_PREFIX + name)
        if Path(staged).exists():
            self._trash.add(staged)
        try:
            self._fill_partition(staged, limits=limits, binding=binding)
            listener = None if limits is None else _open_registration(staged)
            if Path(final).exists():
                self._trash.add(final)
            durable.rename(staged, final)
            if listener is not None:
                self.sockets.keep(name_of(uid, name), listener)
        except StorageFailed:
            with suppress(StorageFailed):  # readers ignore a directory with this name
                durable.remove_tree(staged)
            raise

    def _fill_partition(self, directory: PurePosixPath, *, limits: bytes | None, binding: Binding | None) -> None:
        durable.make_directory(directory, mode=_CLAIM_MODE)
        if limits is not None:
            durable.make_directory(directory / layout.CONFIG, mode=_CONFIG_MODE)
            durable.write_new_file(directory / layout.CONFIG / layout.LIMITS, limits, mode=_CONFIG_FILE_MODE)
        if binding is not None:
            durable.write_new_file(directory / layout.BINDING, bindings.encode_binding(binding), mode=_BINDING_MODE)

    def ensure_spares(self, uid: ClaimUid, name: PartitionName) -> None:
        """Reserves space for the binding and the PID list of an eager partition, if there is space."""
        partition = Path(self._agent.partition(uid, name))
        for spare, mode in ((partition / _SPARE_BINDING, _BINDING_MODE), (partition / _SPARE_PIDS, _CONFIG_FILE_MODE)):
            if not spare.exists():
                with durable.unless_full():
                    durable.replace_file_unsynced(spare, bytes(_SPARE_BYTES), mode=mode)

    def open_registrations(self, uid: ClaimUid, names: Iterable[PartitionName]) -> None:
        """Makes the registration sockets of a claim's partitions, except those that this process has open already."""
        for name in names:
            partition, key = self._agent.partition(uid, name), name_of(uid, name)
            if not self.sockets.is_kept(key, partition / layout.REGISTRY / layout.SOCKET):
                self.sockets.keep(key, _open_registration(partition))

    def let_registry_read(self, uid: ClaimUid, names: Iterable[PartitionName]) -> None:
        """Sets the current file modes on a claim's directories and bindings, which an earlier release may have created."""
        durable.set_mode(self._agent.claim(uid), _CLAIM_MODE)
        for name in names:
            durable.set_mode(self._agent.partition(uid, name), _CLAIM_MODE)
            durable.set_mode(self._agent.binding(uid, name), _BINDING_MODE)

    def write_limits(self, uid: ClaimUid, name: PartitionName, limits: bytes) -> None:
        """Replaces the limits of an existing partition, by a rename in the directory that its containers have mounted."""
        durable.replace_file_unsynced(self._agent.limits(uid, name), limits, mode=_CONFIG_FILE_MODE)

    def write_binding(self, uid: ClaimUid, name: PartitionName, binding: Binding) -> None:
        spare = self._agent.partition(uid, name) / _SPARE_BINDING
        _replace_or_use_spare(self._agent.binding(uid, name), bindings.encode_binding(binding), mode=_BINDING_MODE, spare=spare)

    def write_pids(self, uid: ClaimUid, name: PartitionName, pids: bytes) -> bool:
        """Writes the PID list if it differs. Returns whether it did. A container sees the new list at its next open.

        On a full disk the list is overwritten in place. The library reads it under a shared flock, but waits only 1 ms for
        that. So the list is padded rather than truncated: one write changes it, and no block is lost to another writer.

        Source: vgpu-manager, library/src/util.c, get_container_pids_by_filepath.
        """
        path = self._agent.pids(uid, name)
        current = read_file(path, limit=64 << 10)
        if current is None:
            _replace_or_use_spare(path, pids, mode=_CONFIG_FILE_MODE, spare=self._agent.partition(uid, name) / _SPARE_PIDS)
            return True
        padded = pad_pids(pids, size_bytes=len(current))
        if current == padded:
            return False
        with durable.unless_full():
            durable.replace_file_unsynced(path, pids, mode=_CONFIG_FILE_MODE)
            return True
        durable.overwrite_file(path, padded)
        return True

    def read_limits(self, uid: ClaimUid, name: PartitionName) -> bytes | None:
        return read_file(self._agent.limits(uid, name), limit=1 << 20)

    def vacate_partition(self, uid: ClaimUid, name: PartitionName) -> None:
        """Removes the partition's binding and PID list. Its directory and limits stay for the next holder."""
        # The binding last: while it exists, a repeated call finds the partition again.
        durable.remove_file(self._agent.pids(uid, name))
        durable.remove_file(self._agent.binding(uid, name))

    def discard_partition(self, uid: ClaimUid, name: PartitionName) -> None:
        """Moves the partition's directory to the trash."""
        path = self._agent.claim(uid) / name
        if Path(path).exists():
            self._trash.add(path)
        self.sockets.forget(name_of(uid, name).__eq__)

    def empty_trash(self, *, may_have_processes: Callable[[Binding | PodRef], bool]) -> dict[str, StorageFailed]:
        """Deletes each entry of the trash that no running process can read any more. May be repeated.

        Returns the entries that could not be deleted, and why. The others are deleted all the same.

        A container keeps its partition mounted after the directory went to the trash. If the files in it were deleted, the
        container would find no limits and run without them. `may_have_processes` returns whether a container, or for an eager
        claim a pod, may still have a process.

        Raises:
            StorageFailed: the trash cannot be listed.
        """
        return self._trash.empty(may_have_processes=may_have_processes)

    @property
    def is_trash_known_empty(self) -> bool:
        """Whether `empty_trash` would have nothing to do. Does no I/O."""
        return self._trash.is_known_empty

    def remove_leftovers(self) -> list[str]:
        """Removes what interrupted writes have left. Returns the paths."""
        removed: list[str] = []
        for folder, directories, files in os.walk(self._agent.claims):
            for name in [directory for directory in directories if directory.startswith(layout.TEMPORARY_PREFIX)]:
                self._trash.add(PurePosixPath(folder, name))
                removed.append(f"{folder}/{name}")
            directories[:] = [directory for directory in directories if not directory.startswith(".")]
            for name in [file for file in files if file.startswith(layout.TEMPORARY_PREFIX)]:
                durable.remove_file(Path(folder, name))
                removed.append(f"{folder}/{name}")
        for name in [entry for entry in _names(self._cdi_dir) if claim_file.is_temporary(entry)]:
            durable.remove_file(self._cdi_dir / name)
            removed.append(f"{self._cdi_dir}/{name}")
        return removed

    def load_specs(self) -> None:
        """Loads the CDI specs of the previous process. Call it before any claim changes."""
        self._specs.load()

    def spec_claims(self) -> list[str]:
        """The UIDs, as text, of all claims that have CDI devices."""
        named = {uid for entry in _names(self._cdi_dir) if (uid := claim_file.claim_of_file(entry)) is not None}
        return sorted(named.difference(claim_file.SHARED_NAMES) | self._specs.shared_claims())

    def spec_gpus(self, uid: ClaimUid) -> frozenset[int]:
        """The minor numbers of the GPUs in the claim's CDI devices. Empty if their spec is missing or cannot be read."""
        return claim_file.read_gpu_minors(PurePosixPath(self._cdi_dir), uid)

    def remove_spec(self, uid: str) -> None:
        self._specs.remove(uid)


def _replace_or_use_spare(path: PurePosixPath, content: bytes, *, mode: int, spare: PurePosixPath) -> None:
    try:
        durable.replace_file_unsynced(path, content, mode=mode)
    except StorageFailed as exc:
        if not (exc.is_full and os.path.exists(spare)):
            raise
        durable.replace_with_spare(path, content, spare=spare)


def _open_registration(partition: PurePosixPath) -> Listener:
    directory = partition / layout.REGISTRY
    durable.make_directory(directory, mode=_REGISTRY_MODE)
    mount_point = directory / layout.DEVICE_CLIENT
    if not Path(mount_point).exists():
        durable.write_new_file(mount_point, b"", mode=_CONFIG_FILE_MODE)
    return registration_sockets.make(directory)


def _names(path: Path) -> list[str]:
    try:
        return os.listdir(path)
    except FileNotFoundError, NotADirectoryError:
        return []
