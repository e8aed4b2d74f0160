"""Leader election by a Lease, for work that is wasteful but harmless if two replicas do it for a moment."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

import structlog

from vgpu_daemon import run
from vgpu_daemon.faults import Fault
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable

_log = structlog.get_logger()

_RENEW_S, _DURATION_S, _DEPOSED_S = 5.0, 15, 60


class Election:
    """Elects a leader among replicas, each with its own `identity`.

    The Lease expires when it has not changed for its duration, usually 15 s, by the reader's own clock.
    """

    def __init__(self, api: KubeApi, *, namespace: str, name: str, identity: str) -> None:
        self._api, self._name, self._identity = api, name, identity
        self._path = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
        self._seen = ("", 0.0)  # a resourceVersion, and when it was first read
        self._fault = Fault()

    async def lead(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Waits to become the leader, and runs `work` until another replica has taken over."""
        while not await self._is_leader(unknown=False):  # noqa: ASYNC110 - it polls the API server
            await asyncio.sleep(_RENEW_S)
        async with run.background_tasks({self._name: work()}):
            await asyncio.sleep(_RENEW_S)
            while await self._is_leader(unknown=True):  # noqa: ASYNC110
                await asyncio.sleep(_RENEW_S)
        _log.info("another replica has taken over", resource=f"lease/{self._name}")

    async def depose(self) -> None:
        """Takes the Lease for a minute, and returns when its holder has had the time to notice."""
        while True:
            with suppress(ApiConflict):
                await self._take(duration_s=_DEPOSED_S, is_forced=True)
                break
        await asyncio.sleep(_RENEW_S + 1)

    async def _is_leader(self, *, unknown: bool) -> bool:
        """Acquires or renews the Lease, and returns whether that succeeded. Returns `unknown` while the Lease is unavailable."""
        try:
            is_leader = await self._take()
        except ApiConflict:
            return False
        except (ApiUnavailable, ApiRejected) as exc:
            if self._fault.begins(str(exc)):
                _log.warning("leader election failed", resource=f"lease/{self._name}", reason=str(exc))
            return unknown
        self._fault.end()
        return is_leader

    async def _take(self, *, duration_s: int = _DURATION_S, is_forced: bool = False) -> bool:
        renewed = self._api.now().strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        spec = {"holderIdentity": self._identity, "leaseDurationSeconds": duration_s, "renewTime": renewed}
        try:
            lease = await self._api.request("GET", f"{self._path}/{self._name}")
        except ApiNotFound:
            await self._api.request("POST", self._path, body={"metadata": {"name": self._name}, "spec": spec})
            return True
        version, now_s = lease["metadata"]["resourceVersion"], asyncio.get_running_loop().time()
        if version != self._seen[0]:
            self._seen = (version, now_s)
        is_valid = now_s < self._seen[1] + lease["spec"].get("leaseDurationSeconds", _DURATION_S)
        if lease["spec"].get("holderIdentity") != self._identity and is_valid and not is_forced:
            return False
        await self._api.request("PUT", f"{self._path}/{self._name}", body={**lease, "spec": spec})
        return True
