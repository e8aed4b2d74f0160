"""Remembers the processes that have registered in each container, also across a restart of dra-plugin.

A process registers before it uses CUDA, and can create its context hours later. NVML lists it only from then on.
The file is written in the background, so that no registration waits for the disk. It is not synced, because a power failure also
ends the processes. A disk fault is logged, and fails no call.
"""

import json
import threading
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

from vgpu_daemon.kernel.cgroup import ContainerCgroup
from vgpu_daemon.kernel.procfs import ProcessIdentity, Procfs
from vgpu_daemon.saved_file import SavedFile
from vgpu_daemon.workers import BackgroundJob
from vgpu_dra.tree.ledger import Ledger
from vgpu_state import jsonshape
from vgpu_state.errors import MalformedInput
from vgpu_state.files.pids import MAX_PIDS
from vgpu_state.ids import RuntimeId, parse_runtime_id

SCHEMA = 1  # of registered-processes.json
_MAX_EXITED = 8  # of one container. NVML can list a process after its exit

_ByContainer = Mapping[RuntimeId, Sequence[ProcessIdentity]]


class RegisteredProcesses:
    """The file registered-processes.json in the manager directory. Its methods block, and any thread may call them."""

    def __init__(self, manager_dir: Path, ledger: Ledger, procfs: Procfs) -> None:
        self._file = SavedFile(manager_dir / "registered-processes.json", "registrations", is_synced=False)
        self._ledger = ledger
        self._procfs = procfs
        self._by_container: _ByContainer = {}  # the latest first; replaced as a whole, so that readers need no lock
        self._changing = threading.Lock()
        self._saved: _ByContainer = self._by_container
        self._saving = threading.Lock()
        self._save_job = BackgroundJob("registrations", self.save)

    def recover(self) -> None:
        """Takes over what the previous dra-plugin has stored."""
        self._by_container = self._saved = self._file.read(decode_processes) or {}

    def save(self) -> None:
        """Writes the file, unless it is up to date. Call it before exiting, which does not wait for the background."""
        with self._saving:
            current = self._by_container
            if current is not self._saved and self._file.write(encode_processes(current)):
                self._saved = current

    def add(self, runtime_id: RuntimeId, pids: Sequence[int]) -> None:
        """Notes that these processes of the container have registered. A repeated call writes nothing."""
        identities = [identity for identity in map(self._procfs.identify, pids) if identity is not None]
        with self._changing:
            earlier = self._by_container.get(runtime_id, ())
            if new := [identity for identity in identities if identity not in earlier]:
                others = {other: processes for other, processes in self._by_container.items() if self._ledger.find(other)}
                self._by_container = others | {runtime_id: self._prune([*new, *earlier])}
                self._save_job.ask()

    def is_running_in(self, runtime_id: RuntimeId) -> bool:
        """Returns whether a process that has registered in this container is still running."""
        return any(map(self._procfs.is_running, self._by_container.get(runtime_id, ())))

    def container_of(self, pid: int) -> ContainerCgroup | None:
        """Returns the container in which a process with this PID has registered, while it has its partition."""
        for runtime_id, processes in self._by_container.items():
            if any(process.pid == pid for process in processes) and (held := self._ledger.find(runtime_id)) is not None:
                return ContainerCgroup(pod_uid=held.binding.pod.uid, container_id=runtime_id, path=held.binding.cgroup)
        return None

    def _prune(self, processes: Sequence[ProcessIdentity]) -> list[ProcessIdentity]:
        exited = [process for process in processes if not self._procfs.is_running(process)]
        forgotten = set(exited[_MAX_EXITED:])
        return [process for process in processes if process not in forgotten][:MAX_PIDS]


def encode_processes(by_container: _ByContainer) -> bytes:
    """Returns the JSON object {schema, containers: {runtime ID: [{pid, started_ticks}]}}."""
    containers = {runtime_id: list(map(asdict, processes)) for runtime_id, processes in by_container.items()}
    return json.dumps({"schema": SCHEMA, "containers": containers}, sort_keys=True).encode()


def decode_processes(raw: bytes) -> dict[RuntimeId, list[ProcessIdentity]]:
    """Returns the processes that `encode_processes` wrote.

    Raises:
        MalformedInput: the bytes are something else.
    """
    try:
        document = jsonshape.parse_versioned(raw, schema=SCHEMA)
        containers = jsonshape.mapping(document, "containers")
        return {
            parse_runtime_id(runtime_id): [
                ProcessIdentity(pid=jsonshape.whole(process, "pid"), started_ticks=jsonshape.whole(process, "started_ticks"))
                for process in jsonshape.mappings(containers, runtime_id)
            ]
            for runtime_id in containers
        }
    except (ValueError, jsonshape.ShapeError) as exc:
        raise MalformedInput(f"invalid registrations: {exc}") from exc
