"""Forwards a review to the elected replica, which alone has the planner. It does not know what the review is about.

The Service sends a review to any replica. All replicas present the same certificate, by which they recognize each other.
"""

import asyncio
import base64
import json
from collections.abc import Callable
from functools import lru_cache

import aiohttp
import structlog

from vgpu_daemon.faults import Fault
from vgpu_webhook.admission import AdmissionHandler, AdmissionResponse, Document, Review

_log = structlog.get_logger()

_FORWARDED = "forwarded-"  # starts the UID of a review, so that two replicas never send it back and forth
_TIMEOUT_S = 0.8  # The API server waits for 1 s.
_PAUSE_S = 10.0  # The longest wait for a late response. Until it arrives, no further pod is delayed by that leader.


class LeaderProxy:
    """An admission handler that calls `local` in the leader, and in a replica that knows none.

    `leader` returns the HOST:PORT of another replica that leads, or "". `path` returns the handler's secret path there.
    `fingerprint` returns the SHA-256 digest of this replica's certificate.
    """

    def __init__(
        self, local: AdmissionHandler, *, leader: Callable[[], str], path: Callable[[], str], fingerprint: Callable[[], bytes]
    ) -> None:
        self._local, self._leader, self._path, self._fingerprint = local, leader, path, fingerprint
        self._session: aiohttp.ClientSession | None = None
        self._overdue: dict[asyncio.Task[AdmissionResponse], str] = {}  # the address of each request that has timed out
        self._fault = Fault()

    async def serve(self) -> None:
        """Keeps the connections to the leader until cancelled."""
        async with aiohttp.ClientSession() as self._session:
            try:
                await asyncio.Future()
            finally:
                self._session = None
                for request in self._overdue:
                    request.cancel()

    async def __call__(self, review: Review) -> AdmissionResponse:
        """Returns the leader's patch. If the leader does not answer at once, the object stays unchanged."""
        address = self._leader()
        if not address or self._session is None or review.uid.startswith(_FORWARDED):
            return await self._local(review)
        if address in self._overdue.values():
            return AdmissionResponse()
        request = asyncio.create_task(self._ask(self._session, address, review))
        await asyncio.wait([request], timeout=_TIMEOUT_S)
        if request.done():
            return request.result()
        self._overdue[request] = address
        request.add_done_callback(self._overdue.pop)
        self._note_fault(address, f"no response within {_TIMEOUT_S:g} s")
        return AdmissionResponse()

    async def _ask(self, session: aiohttp.ClientSession, address: str, review: Review) -> AdmissionResponse:
        """Returns the leader's response, or an empty one after a failure."""
        try:
            async with asyncio.timeout(_TIMEOUT_S + _PAUSE_S):
                response = await self._forward(session, address, review)
        except TimeoutError:
            pass  # logged when it became overdue
        except aiohttp.ClientResponseError as exc:  # Its text has the secret path.
            self._note_fault(address, f"HTTP status {exc.status}")
        except aiohttp.ServerFingerprintMismatch:
            self._note_fault(address, "it has another certificate")
        except aiohttp.ClientError as exc:
            self._note_fault(address, type(exc).__name__)
        else:
            self._fault.end()
            return response
        return AdmissionResponse()

    async def _forward(self, session: aiohttp.ClientSession, address: str, review: Review) -> AdmissionResponse:
        host, _, port = address.rpartition(":")
        authority = f"[{host.strip('[]')}]:{port}" if ":" in host else address
        url, pin = f"https://{authority}{self._path()}", _pin(self._fingerprint())
        async with session.post(url, json=_request(review), ssl=pin, raise_for_status=True) as response:
            patch = (await response.json())["response"].get("patch")
        return AdmissionResponse(patch=tuple(json.loads(base64.b64decode(patch))) if patch else ())

    def _note_fault(self, address: str, cause: str) -> None:
        if self._fault.begins(f"{address}: {cause}"):
            hint = "if that lasts, see docs/operate/large-clusters.md#replicas"
            _log.warning(
                "a review cannot be forwarded to the replica that writes node hints", reason=f"{self._fault.reason}; {hint}"
            )


@lru_cache(maxsize=1)  # aiohttp reuses a connection only for the same object.
def _pin(fingerprint: bytes) -> aiohttp.Fingerprint:
    return aiohttp.Fingerprint(fingerprint)


def _request(review: Review) -> Document:
    """Returns the review as the API server would send it, but without the old object."""
    resource, _, subresource = review.resource.partition("/")
    request = {
        "uid": _FORWARDED + review.uid,
        "resource": {"resource": resource},
        "subResource": subresource,
        "operation": review.operation,
        "namespace": review.namespace,
        "dryRun": review.is_dry_run,
        "object": review.object,
    }
    return {"request": request}
