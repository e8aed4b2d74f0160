"""Loads the pool configuration that a standby would use after its takeover, without saving or publishing it."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.pools import policy
from vgpu_dra.settings import PublishSettings
from vgpu_kube.pools.configuration import LabelSource, PoolConfiguration
from vgpu_kube.pools.files import ConfigFiles
from vgpu_state.claims import DeviceKind


class PoolPreview:
    """Follows the configuration as the active instance does, including its fallback to the last valid one.

    It tells `node` whether the pool's shares are memory-only, so that the node is checked for that kind of limits.
    """

    def __init__(self, node: NodeFacts, files: ConfigFiles, parse: Callable[[bytes], PublishSettings]) -> None:
        self._node = node
        self._is_loaded = asyncio.Event()
        read_only = _ReadOnlyFiles(directory=files.directory, saved=files.saved)
        self._configuration = PoolConfiguration(read_only, policy.SELECTION, parse, on_change=self._note_change)

    @property
    def has_shares(self) -> bool:
        """Whether the configuration is known, and publishes shares."""
        settings = self._configuration.value
        return settings is not None and settings.kind is not DeviceKind.GPU

    async def serve(self, labels: LabelSource) -> None:
        """Follows the label and the files until cancelled."""
        await self._configuration.serve(labels)

    async def find_fault(self) -> str | None:
        """Waits for the first attempt to load, and returns why the node would have no configuration. None if it would."""
        await self._is_loaded.wait()
        return self._configuration.fault if self._configuration.value is None else None

    def _note_change(self) -> None:
        if (settings := self._configuration.value) is not None:
            self._node.settings = replace(self._node.settings, is_memory_only=settings.is_memory_only)
        self._is_loaded.set()


class _ReadOnlyFiles(ConfigFiles):
    def ensure_saved(self, content: bytes) -> None:
        """Saves nothing, because the active instance may be unable to use this configuration after a restart."""
