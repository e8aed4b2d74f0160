"""Keeps our entries right in the cluster's webhook configurations, whatever `kubectl apply` has made of them."""

from __future__ import annotations

import asyncio
import secrets
from collections import deque
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiAway, ApiConflict, ApiRefused
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.watched import Key, Watched
from vgpu_webhook.cluster.write_limit import WriteDeferred, WriteLimit
from vgpu_webhook.entries.policy.paths import secret_paths, with_secret_paths, without_future_paths
from vgpu_webhook.entries.policy.trust import with_trust

_log = structlog.get_logger()

CONFIGURATION = "vgpu-manager"
"""The name of our validating configuration, and of the mutating one of components/old-names."""
_LOOK_S = 5.0
_LATE_S = 1.0  # a change may come here later than to the API server that asks
_KNOWN = 3  # generations of paths: the newest, the one before, and one that somebody else has written meanwhile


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
        """RBAC permits a list only by name."""
        return f"metadata.name={self.name}"


_REQUIRED = (_Configuration(kind="validating", name=CONFIGURATION), _Configuration(kind="mutating", name=CONFIGURATION))
# The ClusterRole of an earlier release does not permit these. The webhook must work without them.
_OPTIONAL = tuple(_Configuration(kind="mutating", name=f"{CONFIGURATION}-{name}") for name in ("limits", "packing"))


class Entries:
    """Tells the API server whom to trust and where to ask."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._authority = b""
        self._has_settled = False
        self._settling = asyncio.Lock()
        self._next_change = asyncio.Event()  # of a configuration. Then there is a new event for the one after that
        self._fault = Fault()
        self._optional_faults = {one: Fault() for one in _OPTIONAL}
        # An API server may not have heard yet that its paths were replaced, so those before are still good.
        self._paths = {one: deque[Mapping[str, str]](maxlen=_KNOWN) for one in (*_REQUIRED, *_OPTIONAL)}
        self._limits = {one: WriteLimit(one.resource, burst=10, interval_s=30) for one in self._paths}
        self._published: dict[_Configuration, bytes] = {}  # the authority that each has had, if only until it was reverted
        self._configurations = {
            one: Watched[Document](api, one.collection, dict, fields=one.selector, on_change=partial(self._changed, one))
            for one in self._paths
        }

    @property
    def refusal(self) -> str:
        """Why the API server could not be told something lately. "" while all is well."""
        return self._fault.reason or next((one.conflict for one in self._limits.values() if one.conflict), "")

    @property
    def fault(self) -> str | None:
        """Why the API server does not know where to ask. Once it does, it goes on to know it."""
        if self._has_settled:
            return None
        unread = (fault for one in _REQUIRED if (fault := self._configurations[one].fault) is not None)
        return self._fault.reason or next(unread, "the webhook configurations have not been updated yet")

    def has_subject(self, subject: str) -> bool:
        """Whether a configuration has an entry for this subject, such as `old-names`."""
        entries = (entry for watched in self._configurations.values() for one in watched for entry in one.get("webhooks") or ())
        return any(entry["name"].startswith(f"{subject}.") for entry in entries)

    def background(self) -> Mapping[str, Coroutine[Any, Any, None]]:
        """What keeps the entries right. Runs until cancelled."""
        watches = {f"{one.collection}/{one.name}": watched.serve() for one, watched in self._configurations.items()}
        return {"entries": self._serve()} | watches

    async def have_trusted(self, authority: bytes) -> None:
        """Returns when each entry trusts the authority. From then on this is kept so.

        Raises:
            ApiAway, ApiRefused: the API server cannot be told.
            WriteDeferred: a configuration that another client keeps reverting has not had this authority yet.
        """
        self._authority = authority
        await self._settle()
        for one, limit in self._limits.items():
            if limit.conflict and self._published.get(one) != authority:
                raise WriteDeferred(limit.conflict)

    async def subject_at(self, path: str) -> str | None:
        """What is asked at this path, such as `pods`. None if it was not the API server that asked."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_LATE_S):
                while (subject := self._subject(path)) is None:
                    await self._next_change.wait()
                return subject
        return None

    def _subject(self, path: str) -> str | None:
        return next((paths[path] for recent in self._paths.values() for paths in recent if path in paths), None)

    def _changed(self, which: _Configuration, _key: Key, _before: Document | None, now: Document | None) -> None:
        self._note(which, now or {})
        self._notify()

    def _note(self, which: _Configuration, configuration: Document) -> None:
        """Takes up the paths at which the API server asks from now on."""
        paths = secret_paths(configuration)
        if paths and paths not in self._paths[which]:
            self._paths[which].append(paths)
            # Only for new paths. Otherwise each conflict would trigger the next update for as long as the watch is silent.
            self._notify()

    def _notify(self) -> None:
        self._next_change.set()
        self._next_change = asyncio.Event()

    async def _serve(self) -> None:
        while True:
            change = self._next_change
            try:
                await self._settle()
                self._fault.end()
                self._has_settled = True
            except (ApiAway, ApiRefused) as exc:
                if self._fault.begins(str(exc)):
                    _log.error("failed to update webhook configurations", reason=str(exc))
            await is_set_within(change, _LOOK_S)

    async def _settle(self) -> None:
        """Returns when all entries are right, except those whose update is deferred."""
        async with self._settling:
            for one in _REQUIRED:
                await self._configurations[one].wait_listed()
                await self._ensure(one)
            for one, fault in self._optional_faults.items():
                try:
                    await self._ensure(one)
                    fault.end()
                except ApiRefused as exc:
                    if fault.begins(str(exc)):
                        _log.error("failed to update webhook configurations", reason=str(exc))

    async def _ensure(self, which: _Configuration) -> None:
        current = self._configurations[which].get("", which.name)
        authority = self._authority
        with suppress(WriteDeferred):  # the next poll retries
            while current is not None and (wanted := self._right(current, authority)) != current:
                self._limits[which].check()
                current = await self._write(which, wanted)
            self._published[which] = authority

    def _right(self, configuration: Document, authority: bytes) -> Document:
        now = self._api.now()
        if not self._has_settled:  # only then, because a replica of 0.2.0 with that clock would restore them at once
            configuration = without_future_paths(configuration, now)
        trusting = with_trust(configuration, authority, now) if authority else configuration
        return with_secret_paths(trusting, now, secrets.token_hex(16))

    async def _write(self, which: _Configuration, wanted: Document) -> Document | None:
        """Replaces the configuration. Returns what the API server has now, which may be what another replica has written."""
        try:
            current = await self._api.request("PUT", f"{which.collection}/{which.name}", body=wanted)
            self._limits[which].note_write()
            _log.info("CA bundle and paths of webhook configurations updated", resource=which.collection)
        except ApiConflict:  # the watch is late, or even silent, if the API server at its end has died
            found = (await self._api.request("GET", which.collection, query={"fieldSelector": which.selector}))["items"]
            if not found:
                return None
            current = found[0]
        self._note(which, current)
        return current
