"""Keeps our entries right in both webhook configurations of the cluster, whatever `kubectl apply` has made of them."""

from __future__ import annotations

import asyncio
import secrets
from collections import deque
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import Any

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiAway, ApiConflict, ApiRefused
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.watched import Key, Watched
from vgpu_webhook.entries.policy.paths import secret_paths, with_secret_paths
from vgpu_webhook.entries.policy.trust import with_trust

_log = structlog.get_logger()

CONFIGURATION = "vgpu-manager"
"""The name of both our webhook configurations."""
_COLLECTIONS = tuple(f"/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations" for kind in ("validating", "mutating"))
_OURS = {"fieldSelector": f"metadata.name={CONFIGURATION}"}
_LOOK_S = 5.0
_LATE_S = 1.0  # a change may come here later than to the API server that asks
_KNOWN = 3  # generations of paths: the newest, the one before, and one that somebody else has written meanwhile


class Entries:
    """Tells the API server whom to trust and where to ask."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._authority = b""
        self._has_settled = False
        self._settling = asyncio.Lock()
        self._next_change = asyncio.Event()  # of a configuration. Then there is a new event for the one after that
        self._fault = Fault()
        # An API server may not have heard yet that its paths were replaced, so those before are still good.
        self._paths = {collection: deque[Mapping[str, str]](maxlen=_KNOWN) for collection in _COLLECTIONS}
        self._configurations = {
            collection: Watched[Document](
                api, collection, dict, fields=_OURS["fieldSelector"], on_change=partial(self._changed, collection)
            )
            for collection in _COLLECTIONS
        }

    @property
    def refusal(self) -> str:
        """Why the API server could not be told something lately. "" while all is well."""
        return self._fault.reason

    @property
    def fault(self) -> str | None:
        """Why the API server does not know where to ask. Once it does, it goes on to know it."""
        if self._has_settled:
            return None
        unread = (one.fault for one in self._configurations.values() if one.fault is not None)
        return self._fault.reason or next(unread, "the webhook configurations have not been updated yet")

    def has_subject(self, subject: str) -> bool:
        """Whether a configuration has an entry for this subject, such as `old-names`."""
        entries = (entry for watched in self._configurations.values() for one in watched for entry in one.get("webhooks") or ())
        return any(entry["name"].startswith(f"{subject}.") for entry in entries)

    def background(self) -> Mapping[str, Coroutine[Any, Any, None]]:
        """What keeps the entries right. Runs until cancelled."""
        return {"entries": self._serve()} | {path: one.serve() for path, one in self._configurations.items()}

    async def have_trusted(self, authority: bytes) -> None:
        """Returns when each entry trusts the authority. From then on this is kept so.

        Raises:
            ApiAway, ApiRefused: the API server cannot be told.
        """
        self._authority = authority
        await self._settle()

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

    def _changed(self, collection: str, _key: Key, _before: Document | None, now: Document | None) -> None:
        self._note(collection, now or {})
        self._notify()

    def _note(self, collection: str, configuration: Document) -> None:
        """Takes up the paths at which the API server asks from now on."""
        paths = secret_paths(configuration)
        if paths and paths not in self._paths[collection]:
            self._paths[collection].append(paths)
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
        """Returns when all entries are right."""
        async with self._settling:
            for collection, watched in self._configurations.items():
                await watched.wait_listed()
                current = watched.get("", CONFIGURATION)
                while current is not None and (wanted := self._right(current)) != current:
                    current = await self._write(collection, wanted)

    def _right(self, configuration: Document) -> Document:
        now = datetime.now(UTC)
        trusting = with_trust(configuration, self._authority, now) if self._authority else configuration
        return with_secret_paths(trusting, now, secrets.token_hex(16))

    async def _write(self, collection: str, wanted: Document) -> Document | None:
        """Replaces the configuration. Returns what the API server has now, which may be what another replica has written."""
        try:
            current = await self._api.request("PUT", f"{collection}/{CONFIGURATION}", body=wanted)
            _log.info("CA bundle and paths of webhook configurations updated", resource=collection)
        except ApiConflict:  # the watch is late, or even silent, if the API server at its end has died
            found = (await self._api.request("GET", collection, query=_OURS))["items"]
            if not found:
                return None
            current = found[0]
        self._note(collection, current)
        return current
