"""The settings in effect on a node with named configurations, and the Event about one that is rejected."""

import asyncio
import importlib
import secrets
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.api_outage import ApiOutage
from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_device.config import PROG, Config
from vgpu_device.settings.parse import NamedConfigurations
from vgpu_device.settings.reload import log_new_warnings
from vgpu_device.settings.values import Settings
from vgpu_kube.pools.configuration import PoolConfiguration
from vgpu_kube.pools.files import ConfigFiles
from vgpu_kube.pools.selection import REASON_REJECTED
from vgpu_state.errors import VgpuError

if TYPE_CHECKING:
    from vgpu_kube.connection import KubeApi

_log = structlog.get_logger()

_REPEAT_S = 1800.0  # the API server deletes an Event after an hour
_MESSAGE_BYTES = 1024


class PoolSettings:
    """The settings of the node's named configuration. It replaces `SettingsFile`, and has the same attributes."""

    def __init__(self, config: Config, named: NamedConfigurations, *, on_change: Callable[[], None], outage: ApiOutage) -> None:
        self._node = config.node
        self._outage = outage
        self._on_change = on_change
        files = ConfigFiles(directory=Path(named.directory), saved=config.saved_config)
        self._pool = PoolConfiguration(files, named.selection, config.parse, on_change=self._changed)
        self._api: KubeApi | None = None
        self._fault_changed = asyncio.Event()
        self.fault: str | None = None
        self.settings: Settings | None = None
        self.warnings: tuple[str, ...] = ()

    @property
    def name(self) -> str | None:
        return self._pool.name

    def load(self) -> None:
        self._pool.reload_soon()

    async def serve(self) -> None:
        """Follows the label and the files until cancelled."""
        try:
            async with asyncio.TaskGroup() as running:
                running.create_task(self._pool.serve(self._labels), name="node pool")
                running.create_task(self._report_faults(), name="events")
        finally:
            if self._api is not None:
                await self._api.close()

    def _changed(self) -> None:
        if self.fault != self._pool.fault:
            self.fault = self._pool.fault
            self._fault_changed.set()
        if (parsed := self._pool.value) is not None:
            log_new_warnings(parsed.warnings, known=self.warnings)
            self.settings, self.warnings = parsed.settings, parsed.warnings
            self._on_change()

    async def _labels(self, label: str) -> AsyncGenerator[str | VgpuError]:
        # Imported late, because the client doubles the memory of the process, and on a thread, because kubelet may be waiting.
        await asyncio.to_thread(importlib.import_module, "vgpu_kube.pools.label_watch")
        from vgpu_kube.connection import KubeApi, connect
        from vgpu_kube.pools.label_watch import watch_label

        self._api = KubeApi(partial(connect, user_agent=PROG), outage=self._outage)
        async with aclosing(watch_label(self._api, self._node, label)) as updates:
            async for update in updates:
                yield update

    async def _report_faults(self) -> None:
        delays, failure = backoff.delays_s(), Fault()
        while True:
            self._fault_changed.clear()
            try:
                if self.fault is not None and self._api is not None:
                    await self._api.request("POST", "/api/v1/namespaces/default/events", body=self._event(self.fault))
                delays, pause_s = backoff.delays_s(), _REPEAT_S
                failure.end()
            except VgpuError as exc:
                pause_s = next(delays)
                if failure.begins(str(exc)):
                    _log.warning("event not written", reason=str(exc))
            await is_set_within(self._fault_changed, pause_s)

    def _event(self, message: str) -> dict[str, Any]:
        """Builds an Event about the node. Its uid is the node's name, because `kubectl describe node` searches for that."""
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        return {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": f"{PROG}.{secrets.token_hex(8)}", "namespace": "default"},
            "involvedObject": {"apiVersion": "v1", "kind": "Node", "name": self._node, "uid": self._node},
            "type": "Warning",
            "reason": REASON_REJECTED,
            "message": message.encode()[:_MESSAGE_BYTES].decode(errors="ignore"),
            "source": {"component": PROG, "host": self._node},
            "reportingComponent": PROG,
            "reportingInstance": self._node,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        }
