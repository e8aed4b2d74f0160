"""Leader election by a Lease. A leader that cannot renew the Lease stops its work before another replica can take over.

No two clocks are compared: each replica measures durations on its own. As with client-go, this is no fencing. A request that
the leader has already sent can still arrive later.
"""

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

_DURATION_S = 15  # Another replica takes a Lease that has not changed for this long.
_DEADLINE_S = 10.0  # The leader stops this long after its last successful renewal began, so its work has 5 s to exit.
_RENEW_S = 5.0  # The time between the starts of two renewals.
_RETRY_S = 2.0  # The pause after a failed renewal, and between the attempts of a candidate.
_RELEASE_S = 2.0  # An unreachable API server delays the exit by at most this.
_DEPOSED_S = 60  # An uninstall has this long to remove the deposed replicas.


class Election:
    """Elects a leader among replicas, each with its own `identity`.

    The Lease expires when it has not changed for its duration, usually 15 s, by the reader's own clock. `holder` is the identity
    in the Lease when this replica last read or took it, or "".
    """

    def __init__(self, api: KubeApi, *, namespace: str, name: str, identity: str) -> None:
        self._api, self._name, self._identity = api, name, identity
        self._path = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
        self._seen = ("", 0.0)  # a resourceVersion, and when it was first read
        self._fault = Fault()
        self.holder = ""

    async def lead(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Waits to become the leader, and runs `work` until another replica has the Lease, or no renewal has succeeded for 10 s.

        Call it again to campaign again. If it is cancelled, or `work` fails, it releases the Lease after `work` has exited.
        A cancellation during that release replaces the failure, and leaves the Lease to expire.
        """
        acquired_s = await self._acquire()
        try:
            async with run.background_tasks({self._name: work()}):
                reason = await self._renew_until_lost(acquired_s)
        except BaseException:
            await self._release()
            raise
        _log.info(reason, resource=f"lease/{self._name}")

    async def depose(self) -> None:
        """Takes the Lease for a minute, and returns when its holder has stopped, even one that cannot read the Lease."""
        while True:
            with suppress(ApiConflict):
                await self._take(duration_s=_DEPOSED_S, is_forced=True)
                break
        await asyncio.sleep(_DEADLINE_S + 1)

    async def _acquire(self) -> float:
        """Waits for the Lease, and returns the time at which the successful attempt began."""
        while True:
            began_s = _now_s()
            with suppress(TimeoutError, ApiUnavailable, ApiRejected):
                async with asyncio.timeout(_DEADLINE_S):
                    if await self._attempt():
                        return began_s
            await asyncio.sleep(_RETRY_S)

    async def _renew_until_lost(self, renewed_s: float) -> str:
        """Renews the Lease for as long as that succeeds in time, and returns why it stopped."""
        try:
            async with asyncio.timeout_at(renewed_s + _DEADLINE_S) as deadline:
                while True:
                    await asyncio.sleep(max(renewed_s + _RENEW_S - _now_s(), 0))
                    began_s = _now_s()
                    try:
                        if not await self._attempt():
                            return "another replica has taken over"
                    except ApiUnavailable, ApiRejected:
                        await asyncio.sleep(_RETRY_S)
                    else:
                        renewed_s = began_s
                        deadline.reschedule(renewed_s + _DEADLINE_S)
        except TimeoutError:
            return "the Lease could not be renewed in time, so this replica is no longer active"

    async def _attempt(self) -> bool:
        """Acquires or renews the Lease. Returns False if another replica has it.

        Raises:
            ApiUnavailable, ApiRejected: the holder is unknown. The failure has been logged.
        """
        try:
            is_leader = await self._take()
        except ApiConflict:
            return False
        except (ApiUnavailable, ApiRejected) as exc:
            if self._fault.begins(str(exc)):
                _log.warning("leader election failed", resource=f"lease/{self._name}", reason=str(exc))
            raise
        self._fault.end()
        if is_leader:
            self.holder = self._identity
        return is_leader

    async def _take(self, *, duration_s: int = _DURATION_S, is_forced: bool = False) -> bool:
        renewed = self._api.now().strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        spec = {"holderIdentity": self._identity, "leaseDurationSeconds": duration_s, "renewTime": renewed}
        try:
            lease = await self._api.request("GET", f"{self._path}/{self._name}")
        except ApiNotFound:
            await self._api.request("POST", self._path, body={"metadata": {"name": self._name}, "spec": spec})
            return True
        version = lease["metadata"]["resourceVersion"]
        if version != self._seen[0]:
            self._seen = (version, _now_s())
        is_valid = _now_s() < self._seen[1] + lease["spec"].get("leaseDurationSeconds", _DURATION_S)
        self.holder = lease["spec"].get("holderIdentity", "")
        if self.holder not in ("", self._identity) and is_valid and not is_forced:
            return False
        await self._api.request("PUT", f"{self._path}/{self._name}", body={**lease, "spec": spec})
        return True

    async def _release(self) -> None:
        """Frees the Lease if this replica still holds it. If that fails, the Lease expires."""
        path = f"{self._path}/{self._name}"
        with suppress(TimeoutError, ApiUnavailable, ApiRejected):
            async with asyncio.timeout(_RELEASE_S):
                lease = await self._api.request("GET", path)
                if lease["spec"].get("holderIdentity") == self._identity:
                    spec = {**lease["spec"], "holderIdentity": ""}
                    await self._api.request("PUT", path, body={**lease, "spec": spec})


def _now_s() -> float:
    return asyncio.get_running_loop().time()
