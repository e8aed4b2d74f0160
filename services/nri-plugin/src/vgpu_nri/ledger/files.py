"""Stores the vGPU containers that the runtime has reported, so that the next instance knows them too.

The runtime reports each container once per session, and a session may outlive this process. The files are in the run directory,
which disappears at a reboot, as the containers do. The file `<runtime id>` holds a live container, encoded as the runtime lists
it. A terminated container has an empty file: `.stopped` or `.removed` until dra-plugin has received the release, and then `.told`
until the container is removed.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import structlog

from vgpu_nri import wire
from vgpu_nri.containers import Stage, VgpuContainer
from vgpu_state.errors import MalformedInput

_log = structlog.get_logger()
_DELIVERED_SUFFIX = ".told"
_SUFFIXES = ("", *(f".{stage}" for stage in Stage), _DELIVERED_SUFFIX)


class ContainerFiles:
    """The container files of one run directory. They contain grants, which are secret, so only root may read them.

    A write error, such as a full disk, fails no container. The next instance then only knows less about the containers that
    terminated during the takeover.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.unclaimed = folder / ".unclaimed.json"  # see `ledger.unclaimed`

    def keep(self, container: VgpuContainer) -> None:
        """Stores a live container."""
        self._write(container.runtime_id, "", wire.encode_listed(container))

    def end(self, runtime_id: str, stage: Stage) -> None:
        """Records that the container has stopped or was removed, and that dra-plugin may not know yet."""
        self._write(runtime_id, f".{stage}")

    def mark_delivered(self, runtime_id: str) -> None:
        """Records that dra-plugin knows that the container has stopped."""
        self._write(runtime_id, _DELIVERED_SUFFIX)

    def forget(self, runtime_id: str) -> None:
        self._delete(runtime_id, but="nothing")

    def live(self) -> Iterator[VgpuContainer]:
        """The live containers that an earlier instance stored."""
        for path in self._paths():
            if path.suffix:
                continue  # it has terminated
            try:
                containers = wire.decode_synchronize(path.read_bytes()).vgpus
            except (OSError, MalformedInput) as exc:
                _log.warning("failed to read container record", container_id=path.name, reason=str(exc))
                continue
            yield from containers

    def undelivered(self) -> Iterator[tuple[str, Stage]]:
        """The terminated containers whose release dra-plugin may not have received, each with its stage."""
        for stage in Stage:
            yield from ((path.stem, stage) for path in self._paths() if path.suffix == f".{stage}")

    def delivered(self) -> Iterator[str]:
        """The stopped containers that have not been removed yet, and whose release dra-plugin has received."""
        yield from (path.stem for path in self._paths() if path.suffix == _DELIVERED_SUFFIX)

    def _paths(self) -> list[Path]:
        try:
            return sorted(path for path in self._folder.iterdir() if not path.name.startswith("."))
        except FileNotFoundError:
            return []

    def _write(self, runtime_id: str, ending: str, content: bytes = b"") -> None:
        """Replaces the file of the container."""
        final = f"{self._folder}/{runtime_id}{ending}"
        staged = f"{self._folder}/.{runtime_id}" if content else final  # an empty file is complete at once
        try:
            with open(os.open(staged, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600), "wb") as file:
                file.write(content)
            if content:
                os.rename(staged, final)
        except OSError as exc:
            _log.warning("failed to save container record", container_id=runtime_id, reason=str(exc))
        self._delete(runtime_id, but=ending)

    def _delete(self, runtime_id: str, *, but: str) -> None:
        for ending in _SUFFIXES:
            if ending != but:
                with suppress(OSError):
                    os.unlink(f"{self._folder}/{runtime_id}{ending}")
