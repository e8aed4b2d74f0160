"""Remembers which containers use a vGPU, and which releases dra-plugin has not received.

Both are needed because of the runtime: it leaves the env out of some calls, so that they do not show whether a container has a
grant, and it reports each stop and removal only once. The ledger outlives a session. With its files it outlives this process too.
dra-plugin's bindings, not the ledger, determine which container holds a partition.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import Any

from vgpu_nri import hook_rules
from vgpu_nri.containers import Stage, VgpuContainer
from vgpu_nri.ledger.files import ContainerFiles
from vgpu_nri.ledger.unclaimed import UnclaimedContainers

# Far more than a node's containers. The limit keeps the memory small if dra-plugin is unavailable for hours.
MAX_TRACKED = 4096


@dataclass(frozen=True, slots=True, kw_only=True)
class LiveContainer:
    """A live vGPU container, with the mounts that matter later. `partition` is "" if this process did not request it."""

    container: VgpuContainer
    session_id: int
    partition: str = ""


class Ledger:
    """The live vGPU containers, those that are being created or are stopped, and the undelivered releases, in order."""

    def __init__(self, files: ContainerFiles) -> None:
        self._files = files
        self._live: dict[str, LiveContainer] = {}
        self._leaving: dict[str, None] = {}
        self._undelivered: dict[str, Stage] = {}
        self._sending: set[str] = set()
        self._start_errors: dict[str, str] = {}
        self.unclaimed = UnclaimedContainers(files.unclaimed)

    @property
    def live(self) -> Mapping[str, LiveContainer]:
        return MappingProxyType(self._live)

    @property
    def undelivered(self) -> Mapping[str, Stage]:
        return MappingProxyType(self._undelivered)

    def restore(self, *, session_id: int) -> None:
        """Loads the files of an earlier instance. `session_id` is the session that continues, or 0."""
        self.unclaimed.restore()
        for container in self._files.live():
            self._live[container.runtime_id] = LiveContainer(container=container, session_id=session_id)
        for runtime_id, stage in self._files.undelivered():
            if stage is Stage.STOPPED:
                self._remember(runtime_id)
            self.keep_release(runtime_id, stage)
        for runtime_id in self._files.delivered():
            if session_id:
                self._remember(runtime_id)
            else:
                self._files.forget(runtime_id)  # it may have been removed since

    def is_ours(self, runtime_id: str) -> bool:
        return runtime_id in self._live or runtime_id in self._leaving

    def expect(self, runtime_id: str) -> None:
        """Tracks a container before its partition is requested, so that its release reaches dra-plugin if the creation fails."""
        if runtime_id not in self._live:
            self._remember(runtime_id)

    def hold(self, container: VgpuContainer, *, session_id: int, partition: str = "") -> None:
        """Records the container as live, and replaces its previous description."""
        known = self._live.get(container.runtime_id)
        self._leaving.pop(container.runtime_id, None)
        own = hook_rules.own_volumes(container.pod.uid)
        container = replace(container, mounts=tuple(mount for mount in container.mounts if own not in mount.source))
        self._live[container.runtime_id] = LiveContainer(
            container=container,
            session_id=session_id,
            partition=partition or (known.partition if known else ""),
        )
        self._files.keep(container)

    @contextmanager
    def keeping_start_error(self, runtime_id: str, kind: type[Exception]) -> Iterator[None]:
        """Stores an error of type `kind` that the block raises. The container's release takes it to dra-plugin for an Event."""
        try:
            yield
        except kind as exc:
            self._start_errors[runtime_id] = str(exc)
            _evict_oldest(self._start_errors)
            raise

    def start_error(self, runtime_id: str) -> str:
        return self._start_errors.get(runtime_id, "")

    def release(self, runtime_id: str, stage: Stage) -> None:
        """Records that the container has stopped or was removed. A stopped container is tracked until it is removed."""
        self._live.pop(runtime_id, None)
        if stage is Stage.STOPPED:
            self._remember(runtime_id)
        else:
            self._leaving.pop(runtime_id, None)
        self._files.end(runtime_id, stage)

    def keep_release(self, runtime_id: str, stage: Stage) -> None:
        """Remembers a release that dra-plugin may not have received."""
        if self._undelivered.get(runtime_id) is not Stage.REMOVED:
            self._undelivered[runtime_id] = stage
            self._forget(_evict_oldest(self._undelivered))

    @contextmanager
    def sending(self, runtime_id: str) -> Iterator[None]:
        """Marks the first attempt to deliver the container's release as in progress during the block."""
        self._sending.add(runtime_id)
        try:
            yield
        finally:
            self._sending.discard(runtime_id)

    def releases_to_retry(self) -> list[tuple[str, Stage]]:
        """The undelivered releases whose first attempt is over."""
        return [(runtime_id, stage) for runtime_id, stage in self._undelivered.items() if runtime_id not in self._sending]

    def delivered(self, runtime_id: str, stage: Stage) -> None:
        """Records that dra-plugin has received this stage. A pending REMOVED stays pending if only STOPPED was received."""
        self._start_errors.pop(runtime_id, None)
        waiting = self._undelivered.get(runtime_id)
        if stage is Stage.REMOVED:
            self._undelivered.pop(runtime_id, None)
            self._files.forget(runtime_id)
        elif waiting is stage:
            del self._undelivered[runtime_id]
            self._files.mark_delivered(runtime_id)

    def synchronize(self, containers: Iterable[VgpuContainer], *, session_id: int) -> None:
        """Replaces the live containers by the runtime's list, but keeps those that were created in this session.

        NRI 0.6 leaves out of its list a container that was created while it made the list.
        """
        own = {runtime_id: tracked for runtime_id, tracked in self._live.items() if tracked.session_id == session_id}
        listed = {
            container.runtime_id: LiveContainer(
                container=container,
                session_id=session_id,
                partition=self._live[container.runtime_id].partition if container.runtime_id in self._live else "",
            )
            for container in containers
        }
        known, self._live = self._live, {**listed, **own}
        self._forget(known.keys() - self._live.keys())
        for runtime_id, tracked in listed.items():
            if runtime_id not in known or known[runtime_id].container != tracked.container:
                self._files.keep(tracked.container)

    def _remember(self, runtime_id: str) -> None:
        self._leaving[runtime_id] = None
        self._forget(_evict_oldest(self._leaving))

    def _forget(self, runtime_ids: Iterable[str]) -> None:
        for runtime_id in runtime_ids:
            self._files.forget(runtime_id)


def _evict_oldest(kept: dict[str, Any]) -> list[str]:
    """Drops the oldest entries above MAX_TRACKED, and returns them."""
    dropped = list(kept)[: max(0, len(kept) - MAX_TRACKED)]
    for runtime_id in dropped:
        del kept[runtime_id]
    return dropped
