"""Changes the files that running containers have mounted: limits, PID lists, gates, start hooks, and a companion's marker.

A part of `ClaimsTree`, under the same locks. A rename would not reach these containers, so everything is changed in place.
"""

from collections.abc import Mapping
from pathlib import Path

from vgpu_kube.extension import ACTIVE_FILE
from vgpu_state import durable
from vgpu_state.files import pids, totals, vgpu_config
from vgpu_state.files.vgpu_config import Slot
from vgpu_state.ids import ClaimUid, PartitionName, RuntimeId
from vgpu_state.layout import Layout
from vgpu_state.reader import read_file


class LiveFiles:
    """Updates mounted files in place. Every method is idempotent, and raises StorageFailed if the disk fails."""

    def __init__(self, agent: Layout) -> None:
        self._agent = agent

    def write_slots(self, uid: ClaimUid, name: PartitionName, slots: Mapping[int, Slot], *, found: bytes) -> None:
        """Writes the slots that differ from `found`, the current content of the limits file."""
        limits, partition = Path(self._agent.limits(uid, name)), Path(self._agent.partition(uid, name))
        changes = [writes for index, slot in slots.items() if (writes := vgpu_config.plan_slot_writes(found, index, slot))]
        for writes in changes:
            durable.write_in_place(limits, writes)
        # Readers cache a partition by its mtime. An earlier call may have been interrupted just before this step.
        with durable.storage("stat", limits):
            if changes or partition.stat().st_mtime_ns < limits.stat().st_mtime_ns:
                durable.touch(partition)

    def write_totals(self, uid: ClaimUid, name: PartitionName, by_slot: Mapping[int, int]) -> None:
        """Changes these totals of a borrower. Creates the file if it is missing."""
        path = self._agent.totals(uid, name)
        current = read_file(path, limit=1 << 10)
        content = totals.encode_totals(totals.decode_totals(current or b"") | dict(by_slot))
        if current is None or len(current) != len(content):
            durable.replace_file_unsynced(path, content, mode=0o644)
        elif current != content:
            durable.write_in_place(path, [(0, content)])

    def has_totals(self, uid: ClaimUid, name: PartitionName) -> bool:
        return Path(self._agent.totals(uid, name)).exists()

    def overwrite_pids(self, uid: ClaimUid, name: PartitionName, encoded: bytes) -> bool:
        """Writes the PID list if it differs, and returns whether it did. Unlike a rename, it changes no directory."""
        path = self._agent.pids(uid, name)
        current = read_file(path, limit=64 << 10) or b""
        if (padded := pids.pad_pids(encoded, size_bytes=len(current))) != current:
            durable.overwrite_file(path, padded)
        return padded != current

    def has_pids(self, uid: ClaimUid, name: PartitionName) -> bool:
        return Path(self._agent.pids(uid, name)).exists()

    def make_gate(self, uid: ClaimUid, name: PartitionName, minor: int, *, device: Path) -> None:
        """Creates a closed gate for the GPU whose node is `device`."""
        gate = Path(self._agent.gate(uid, name, minor))
        durable.make_directory(gate.parent, mode=0o700)
        durable.copy_device_node(device, gate)

    def has_login_profile(self) -> bool:
        """Returns whether the login profile exists. It is missing if the disk was full when dra-plugin started."""
        return Path(self._agent.login_profile).exists()

    def has_gate(self, uid: ClaimUid, name: PartitionName, minor: int) -> bool:
        return Path(self._agent.gate(uid, name, minor)).exists()

    def open_gate(self, uid: ClaimUid, name: PartitionName, minor: int) -> None:
        durable.set_mode(Path(self._agent.gate(uid, name, minor)), 0o666)

    def close_gate(self, uid: ClaimUid, name: PartitionName, minor: int) -> None:
        durable.set_mode(Path(self._agent.gate(uid, name, minor)), 0)

    def make_start_hook(self, uid: ClaimUid, name: PartitionName, runtime_id: RuntimeId, program: bytes) -> None:
        """Creates the container's hook, not executable. Removes those of an eager partition's earlier holders."""
        hook = Path(self._agent.start_hook(uid, name, runtime_id))
        if not hook.exists():
            for earlier in list(hook.parent.glob(hook.name.replace(runtime_id, "*"))):
                durable.remove_file(earlier)
            durable.replace_file_unsynced(hook, program, mode=0o444)

    def has_start_hook(self, uid: ClaimUid, name: PartitionName, runtime_id: RuntimeId) -> bool:
        return Path(self._agent.start_hook(uid, name, runtime_id)).exists()

    def approve_start(self, uid: ClaimUid, name: PartitionName, runtime_id: RuntimeId) -> None:
        """Makes the container's hook executable, if it has one."""
        durable.set_mode(self._agent.start_hook(uid, name, runtime_id), 0o555)

    def keep_companion(self, uid: ClaimUid) -> None:
        """Creates the file that keeps the extension's companion running."""
        if not (marker := self._companion(uid) / ACTIVE_FILE).exists():
            durable.write_new_file(marker, b"", mode=0o644)

    def dismiss_companion(self, uid: ClaimUid) -> None:
        """Removes the file that keeps the companion running. The directory stays, so that one that starts later can exit too."""
        with durable.unless_full():  # a Prepare on a full disk may not have created the directory
            self._companion(uid)
        durable.remove_file(self._agent.companion(uid) / ACTIVE_FILE)

    def is_companion_kept(self, uid: ClaimUid) -> bool:
        return Path(self._agent.companion(uid), ACTIVE_FILE).exists()

    def _companion(self, uid: ClaimUid) -> Path:
        directory = Path(self._agent.companion(uid))
        if not directory.is_dir():
            durable.make_directory(directory, mode=0o755)
        return directory
