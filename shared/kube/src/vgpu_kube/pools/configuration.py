"""Keeps the configuration that the node's label selects in effect. It does not know what a configuration contains."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection
from contextlib import aclosing

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_daemon.workers import Workers
from vgpu_kube.pools.files import ConfigFiles
from vgpu_kube.pools.selection import Selection
from vgpu_state.errors import MalformedInput, NotReady, VgpuError

_log = structlog.get_logger()

_POLL_S = 1.0

LabelSource = Callable[[str], AsyncGenerator[str | VgpuError]]
"""The type of `label_watch.watch_label`, given a label's key. It is called when the label is first needed."""


class PoolConfiguration[T]:
    """The configuration in effect on this node. `value` is its parsed content, and `name` its name if that is known.

    After an error, the last valid value stays in effect, even across restarts. Without one, the selection's single file is used,
    because an upgraded node was serving it. Without that too, `value` is None, because the default might share GPUs that the
    node's pool must not share. `on_change` is called on the event loop after `value` or `fault` was set.
    """

    def __init__(
        self, files: ConfigFiles, selection: Selection, parse: Callable[[bytes], T], *, on_change: Callable[[], None]
    ) -> None:
        self._files = files
        self._selection = selection
        self._parse = parse
        self._on_change = on_change
        self._workers = Workers()
        self._label: str | VgpuError | None = None  # an error only until the first value arrives
        self._is_due = asyncio.Event()
        self._needs_label = asyncio.Event()
        self._fault = Fault()
        self._is_provisional = False  # the single file stands in for the selected configuration, and is not saved
        self.value: T | None = None
        self.name: str | None = None

    @property
    def fault(self) -> str | None:
        """Why the selected configuration is not in effect."""
        return self._fault.reason or None

    def reload_soon(self) -> None:
        self._is_due.set()

    async def serve(self, labels: LabelSource, *, poll_s: float = _POLL_S) -> None:
        """Follows the label and the files until cancelled."""
        async with asyncio.TaskGroup() as running:
            running.create_task(self._follow_label(labels), name="node label")
            running.create_task(self._follow_files(poll_s), name="configurations")

    async def _follow_label(self, labels: LabelSource) -> None:
        await self._needs_label.wait()
        failure = Fault()
        async with aclosing(labels(self._selection.label)) as updates:
            async for update in updates:
                if isinstance(update, str):
                    failure.end()
                elif failure.begins(str(update)):
                    _log.warning("failed to watch the node label", reason=str(update))
                if update != self._label and (isinstance(update, str) or not isinstance(self._label, str)):
                    self._label = update
                    self.reload_soon()

    async def _follow_files(self, poll_s: float) -> None:
        """Loads a change at the second poll that finds it: at the first one, a file may be half written."""
        loaded, seen = None, self._files.versions()
        while True:
            versions = self._files.versions()
            if self._is_due.is_set() or loaded != versions == seen:
                self._is_due.clear()
                await self._load(versions.keys())
                loaded = versions
            seen = versions
            await is_set_within(self._is_due, poll_s)

    async def _load(self, names: Collection[str]) -> None:
        label = self._label if self._selection.reads_label(names) else ""
        if label is None:
            self._needs_label.set()
            return
        try:
            name, value = await self._workers.run(lambda: self._read_and_save(names, label))
        except VgpuError as exc:
            await self._reject(exc, names)
        else:
            if self._fault.end() or (name, value) != (self.name, self.value):
                _log.info("configuration loaded", configuration=name)
            self.name, self.value, self._is_provisional = name, value, False
        self._on_change()

    def _read_and_save(self, names: Collection[str], label: str | VgpuError) -> tuple[str | None, T]:
        if isinstance(label, VgpuError):
            if names or self._files.read_saved():
                raise NotReady(f"cannot read the node label {self._selection.label}: {label}")
            label = ""  # an installation without pools must not depend on the watch
        name = self._selection.select(names, label)
        content = b"" if name is None else self._files.read(name)
        try:
            value = self._parse(content)
        except MalformedInput as exc:
            raise MalformedInput(f"configuration file {self._files.directory / (name or '')}: {exc}") from exc
        try:
            self._files.ensure_saved(content)
        except VgpuError as exc:
            _log.warning("failed to save the configuration", reason=str(exc))
        return name, value

    async def _reject(self, error: VgpuError, names: Collection[str]) -> None:
        single = self._selection.single_file
        if self.value is None:
            self.value = await self._workers.run(lambda: self._fallback(self._files.read_saved))
        if (self.value is None or self._is_provisional) and single in names and self._selection.reads_label(names):
            value = await self._workers.run(lambda: self._fallback(lambda: self._files.read(single)))
            if value is not None:
                self.name, self.value, self._is_provisional = single, value, True
        if self._fault.begins(f"configuration not applied, {self._effect()}: {error}"):
            _log.error("failed to load configuration file", reason=self.fault)

    def _fallback(self, read: Callable[[], bytes | None]) -> T | None:
        try:
            content = read()
            return None if content is None else self._parse(content)
        except VgpuError as exc:
            _log.warning("fallback configuration is unusable", reason=str(exc))
            return None

    def _effect(self) -> str:
        if self.value is None:
            return "the node has no valid configuration yet"
        return f"{self.name} is used instead" if self._is_provisional else "the last valid one stays in effect"
