"""Puts the configuration of the node's pool into effect, for Prepare first and then for the ResourceSlices."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_daemon.workers import Workers
from vgpu_dra.claims.policy import occupancy
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.pools import policy
from vgpu_dra.pools.kind_switch import DevicesByClaim, KindSwitch
from vgpu_dra.pools.preview import PoolPreview
from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.tree.ledger import Ledger
from vgpu_kube.pools.configuration import LabelSource, PoolConfiguration
from vgpu_kube.pools.files import ConfigFiles
from vgpu_state import durable
from vgpu_state.claims import DeviceKind
from vgpu_state.errors import NotReady, VgpuError
from vgpu_state.ids import DeviceName
from vgpu_state.layout import Layout

_log = structlog.get_logger()

_RETRY_S = 1.0


class NodePool:
    """The settings in effect. Without --config-dir they are those of the flags, and nothing is stored."""

    def __init__(  # noqa: PLR0913 - all but two are keyword-only
        self,
        node: NodeFacts,
        ledger: Ledger,
        *,
        flags: PublishSettings,
        config_dir: Path | None,
        agent: Layout,
        check_limits: Callable[[], Awaitable[None]],
    ) -> None:
        self._check_limits = check_limits
        self._node = node
        self._ledger = ledger
        self._path = Path(agent.root) / "ratios.json"
        self.switch = KindSwitch(self._path.with_name("device-kinds.json"), prepared=self._prepared, inventory=node.inventory)
        self._stored: Ratios | None = None
        self._is_due = asyncio.Event()
        self._unsaved = Fault()
        self._settings: PublishSettings | None = flags
        self._configuration: PoolConfiguration[PublishSettings] | None = None
        self.preview: PoolPreview | None = None
        if config_dir is not None:
            files = ConfigFiles(directory=config_dir, saved=self._path.with_name("last-config.yaml"))
            parse = partial(policy.parse_configuration, flags=flags)
            self._configuration = PoolConfiguration(files, policy.SELECTION, parse, on_change=self._is_due.set)
            self.preview = PoolPreview(node, files, parse)
            self._settings = None
            node.settings = replace(node.settings, has_dynamic_mig=False)  # the pool may override the feature gate

    @property
    def fault(self) -> str | None:
        """Why the selected configuration is not in effect."""
        return None if self._configuration is None else self._configuration.fault or self._unsaved.reason or self.switch.fault

    @property
    def why_unready(self) -> str | None:
        return self.fault if self._settings is None else None

    def needs_limits(self) -> bool:
        """Whether the node publishes shares or still has some. False until its configuration is known."""
        if self._settings is None:
            return False
        return self._settings.kind is not DeviceKind.GPU or self.switch.may_have_claims_beside(DeviceKind.GPU)

    def settings(self, features: Features) -> PublishSettings:
        """What to publish at an API server with these features.

        Raises:
            NotReady: the node has no configuration yet, or does not know yet what it has published before.
        """
        if self._settings is None:
            raise NotReady("the configuration of this node is not known yet")
        return self._settings if self._configuration is None else self.switch.follow(self._settings, features)

    def show(self) -> dict[str, Any]:
        """For /debug/state."""
        return {
            "configuration": None if self._configuration is None else self._configuration.name,
            "configuration_fault": self.fault,
            "pinned_memory_ratios": dict(self._node.settings.ratios.pinned),
            **self.switch.show(),
        }

    def recover(self) -> None:
        """Restores the ratios and kinds under which claims were made. Blocks. Call it with the writer lock, before serving."""
        self.switch.recover()
        if self._configuration is None or not self._path.exists():
            return
        try:
            with durable.storage("read", self._path):
                self._stored = policy.decode_ratios(self._path.read_bytes())
        except VgpuError as exc:
            _log.error("saved ratios are unusable", reason=f"{self._path}: {exc}")
            return
        self._node.settings = replace(self._node.settings, ratios=self._stored)

    async def serve(self, labels: LabelSource, *, on_change: Callable[[], None]) -> None:
        """Follows the configuration until cancelled. `on_change` is called after `settings` has changed."""
        if self._configuration is None:
            return
        workers = Workers()
        async with asyncio.TaskGroup() as running:
            running.create_task(self._configuration.serve(labels), name="configuration")
            while True:
                self._is_due.clear()
                wanted, before = self._configuration.value, self._settings
                if wanted is not None:
                    self._node.settings = replace(self._node.settings, has_dynamic_mig=wanted.mig.is_dynamic)
                    await self._follow_enforcement(wanted)
                    self._settings = await workers.run(partial(self._apply, wanted)) or before
                if self._settings != before:
                    on_change()
                is_settled = self._settings == wanted and not self._unsaved.reason
                await is_set_within(self._is_due, None if is_settled else _RETRY_S)

    async def _follow_enforcement(self, wanted: PublishSettings) -> None:
        """Checks the node for the new kind of shares before they are published."""
        if wanted.is_memory_only != self._node.settings.is_memory_only:
            self._node.settings = replace(self._node.settings, is_memory_only=wanted.is_memory_only)
            await self._check_limits()

    def _prepared(self) -> DevicesByClaim:
        devices_by_claim: dict[str, frozenset[DeviceName]] = {}
        for record in list(self._ledger.records.values()):
            name = f"{record.claim.namespace}/{record.claim.name}"  # a recreated claim has the name of its predecessor
            devices_by_claim[name] = devices_by_claim.get(name, frozenset()) | occupancy.devices_in_use([record])
        return devices_by_claim

    def _apply(self, wanted: PublishSettings) -> PublishSettings | None:
        """Applies the wanted settings, and returns those now in effect. None if a running Prepare prevents the change."""
        current = self._node.settings.ratios
        if wanted.ratios == current:
            self._store(current)
            return wanted
        with self._node.settings_lock.try_exclusive() as is_held:
            if not is_held:
                return None
            ratios = policy.plan_ratios(wanted.ratios, current=current, records=list(self._ledger.records.values()))
            if not self._store(ratios):
                ratios = current
            self._node.settings = replace(self._node.settings, ratios=ratios)
        if ratios != current:
            _log.info("ratios changed", cores=ratios.cores_percent, memory=ratios.memory_percent, pinned=dict(ratios.pinned))
        return replace(wanted, ratios=ratios)

    def _store(self, ratios: Ratios) -> bool:
        """Saves the ratios for the next process. Returns whether they are on disk."""
        try:
            if ratios != self._stored:
                durable.replace_file(self._path, policy.encode_ratios(ratios), mode=0o600)
        except VgpuError as exc:
            if self._unsaved.begins(f"the ratios cannot change: {exc}"):
                _log.error("failed to save the ratios", reason=str(exc))
            return False
        self._stored = ratios
        self._unsaved.end()
        return True
