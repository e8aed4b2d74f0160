"""Reconciles our entries in the cluster's webhook configurations, also after `kubectl apply` has reset them."""

import asyncio
import math
import secrets
import time
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_kube.cluster.watched import Key, WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiConflict, ApiRejected, ApiUnavailable
from vgpu_kube.scheduling.defects import Release
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.write_limit import WriteDeferred, WriteLimit
from vgpu_webhook.entries.policy.paths import DAILY, Rotation, is_secret_path, plan_rotation, secret_paths, with_secret_paths
from vgpu_webhook.entries.policy.trust import with_trust
from vgpu_webhook.entries.policy.valid_paths import ValidPaths

_log = structlog.get_logger()

CONFIGURATION = "vgpu-manager"
"""The name of our validating configuration, and of the mutating one of components/old-names."""
_POLL_S = 5.0
_LATE_S = 1.0  # our watch may see a new path later than the calling API server
_REREAD_S = 5.0  # between two reads for unknown paths, which every pod can call
# A start can follow an outage, whose errors go on until the Service routes calls to this replica.
_STARTING_S = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Configuration:
    kind: str
    name: str

    @property
    def collection(self) -> str:
        return f"/apis/admissionregistration.k8s.io/v1/{self.kind}webhookconfigurations"

    @property
    def resource(self) -> str:
        return f"{self.kind}webhookconfigurations/{self.name}"

    @property
    def selector(self) -> str:
        """The field selector for this configuration. RBAC permits a list only by name."""
        return f"metadata.name={self.name}"


_CONFIGURATIONS = (
    _Configuration(kind="validating", name=CONFIGURATION),
    *(_Configuration(kind="mutating", name=f"{CONFIGURATION}{suffix}") for suffix in ("", "-limits", "-packing")),
)


class WebhookEntries:
    """Writes the CA and the secret paths into the webhook configurations, and maps each path to its subject.

    `release` returns the API server's release, or None while it is unknown.
    """

    def __init__(self, api: KubeApi, release: Callable[[], Release | None]) -> None:
        self._api = api
        self._release = release
        self._starting_until_s = math.inf
        self._has_unknown_path = asyncio.Event()
        self._authority = b""
        self._has_reconciled = False
        self._reconciling = asyncio.Lock()
        self._next_change = asyncio.Event()  # set and replaced at each change of a configuration
        self._fault = Fault()
        self._paths = ValidPaths()
        self._limits = {which: WriteLimit(which.resource, burst=10, interval_s=30) for which in _CONFIGURATIONS}
        self._published: dict[_Configuration, bytes] = {}  # the authority that each has had, if only until it was reverted
        self._configurations = {
            which: WatchCache[Document](
                api, which.collection, dict, fields=which.selector, on_change=partial(self._changed, which)
            )
            for which in _CONFIGURATIONS
        }

    @property
    def update_error(self) -> str:
        """Why the configurations could not be updated recently. "" if they could."""
        return self._fault.reason or next((limit.conflict for limit in self._limits.values() if limit.conflict), "")

    @property
    def fault(self) -> str | None:
        """Why the configurations have not been reconciled yet. None from the first success on."""
        if self._has_reconciled:
            return None
        unread = (fault for which in _CONFIGURATIONS if (fault := self._configurations[which].fault) is not None)
        return self._fault.reason or next(unread, "the webhook configurations have not been updated yet")

    def has_subject(self, subject: str) -> bool:
        """Whether a configuration has an entry for this subject, such as `old-names`."""
        entries = (
            entry for watched in self._configurations.values() for document in watched for entry in document.get("webhooks") or ()
        )
        return any(entry["name"].startswith(f"{subject}.") for entry in entries)

    def path_of(self, subject: str) -> str:
        """Returns the newest secret path of a subject, or "" if it has none."""
        return self._paths.newest(subject)

    def background(self) -> Mapping[str, Coroutine[Any, Any, None]]:
        """Returns the tasks that reconcile the webhook configurations. They run until cancelled."""
        watches = {f"{which.collection}/{which.name}": watched.serve() for which, watched in self._configurations.items()}
        return {"entries": self._serve(), "unknown paths": self._serve_rereads()} | watches

    async def publish_authority(self, authority: bytes) -> None:
        """Returns when each entry's `caBundle` has this CA. Later reconciliations keep it there.

        Raises:
            ApiUnavailable, ApiRejected: a configuration cannot be updated.
            WriteDeferred: a configuration that another client keeps reverting has not had this authority yet.
        """
        self._authority = authority
        await self._reconcile(DAILY)
        for which, limit in self._limits.items():
            if limit.conflict and self._published.get(which) != authority:
                raise WriteDeferred(limit.conflict)

    async def subject_at(self, path: str, address: str) -> str | None:
        """Records a call, and returns the subject of its path, such as `pods`. None for a path that is unknown or has expired."""
        if not is_secret_path(path):
            return None
        with suppress(TimeoutError):
            async with asyncio.timeout(_LATE_S):
                while (subject := self._paths.subject_at(path, address, now_s=time.monotonic())) is None:
                    self._has_unknown_path.set()
                    await self._next_change.wait()
            self._paths.note_call(path, address, now_s=time.monotonic())
            return subject
        return None

    def note_failure(self, address: str) -> None:
        """Records that a call from this address got no response."""
        self._paths.note_failure(address)

    def _changed(self, which: _Configuration, _key: Key, _before: Document | None, now: Document | None) -> None:
        self._note(which, now or {})
        self._notify()

    def _note(self, which: _Configuration, configuration: Document) -> None:
        """Records the paths that the API server calls from now on."""
        paths = secret_paths(configuration)
        has_new_paths = any(path not in self._paths for path in paths)
        self._paths.note_paths(which.resource, paths, now_s=time.monotonic())
        if has_new_paths:
            # Only for new paths. Otherwise each conflict would trigger the next update for as long as the watch is silent.
            self._notify()

    def _notify(self) -> None:
        self._next_change.set()
        self._next_change = asyncio.Event()

    async def _serve(self) -> None:
        while True:
            change = self._next_change
            try:
                if not self._has_reconciled:
                    await self._reconcile(DAILY)
                    self._has_reconciled = True
                await self._rotate()
                self._fault.end()
            except (ApiUnavailable, ApiRejected) as exc:
                if self._fault.begins(str(exc)):
                    _log.error("failed to update webhook configurations", reason=str(exc))
            await is_set_within(change, _POLL_S)

    async def _rotate(self) -> None:
        self._starting_until_s = min(self._starting_until_s, time.monotonic() + _STARTING_S)
        if time.monotonic() < self._starting_until_s:
            self._paths.mark_shown()
        await self._reconcile(plan_rotation(self._release(), self._paths.shown))

    async def _serve_rereads(self) -> None:
        """Reads the configurations after a call of an unknown path, because a silent watch misses another replica's paths."""
        while True:
            await self._has_unknown_path.wait()
            self._has_unknown_path.clear()
            with suppress(ApiUnavailable, ApiRejected):  # the watches report that
                for which in _CONFIGURATIONS:
                    self._note(which, await self._read(which) or {})
            await asyncio.sleep(_REREAD_S)

    async def _reconcile(self, rotation: Rotation) -> None:
        """Reconciles all configurations, except those whose update is deferred."""
        async with self._reconciling:
            for which in _CONFIGURATIONS:
                await self._configurations[which].wait_listed()
                await self._ensure(which, rotation)

    async def _ensure(self, which: _Configuration, rotation: Rotation) -> None:
        current = self._configurations[which].get("", which.name)
        authority = self._authority
        with suppress(WriteDeferred):  # the next poll retries
            while current is not None and (wanted := self._desired(current, authority, rotation)) != current:
                self._limits[which].check()
                current = await self._write(which, wanted)
            self._published[which] = authority

    def _desired(self, configuration: Document, authority: bytes, rotation: Rotation) -> Document:
        now = self._api.now()
        trusting = with_trust(configuration, authority, now) if authority else configuration
        return with_secret_paths(trusting, now, secrets.token_hex(16), rotation)

    async def _write(self, which: _Configuration, wanted: Document) -> Document | None:
        """Replaces the configuration. Returns what the API server has now, which may be what another replica has written."""
        try:
            current: Document | None = await self._api.request("PUT", f"{which.collection}/{which.name}", body=wanted)
            self._limits[which].note_write()
            _log.info("CA bundle and paths of webhook configurations updated", resource=which.collection)
        except ApiConflict:  # the watch is late, or even silent, if the API server at its end has died
            current = await self._read(which)
        self._note(which, current or {})
        return current

    async def _read(self, which: _Configuration) -> Document | None:
        listed = await self._api.request("GET", which.collection, query={"fieldSelector": which.selector})
        return next(iter(listed["items"]), None)
