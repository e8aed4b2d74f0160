"""Replaces this driver's entries in a ResourceClaim's `status.devices`.

It updates the claim in protobuf encoding. Any JSON update or patch, also server-side apply, re-encodes the opaque parameters in
`status.allocation`. The API server compares their bytes, and rejects the write if the claim's author used other spacing or key
order than Go does.

Source: k8s.io/api, resource/v1/generated.proto, for the field numbers.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress

from vgpu_dra.claims.api import claim_path
from vgpu_kube import protobuf
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiUnavailable
from vgpu_state import driver
from vgpu_state.claims import ClaimRef, PreparedResult
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ClaimUid

_UID = (1, 5)  # metadata.uid
_STATUS, _DEVICES = 3, 4
_ALLOCATED, _RESULTS = (_STATUS, 1, 1), 1  # status.allocation.devices, and its results
_RESULT_KEY = (2, 3, 4, 9)  # driver, pool, device, shareID
_ENTRY_KEY = (1, 2, 3, 7)
_DATA, _RAW = 5, 1
_MAX_CACHED_BYTES = 16 << 10


class ClaimStatuses:
    """Keeps each claim as its last write returned it, so that a write usually takes one request."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._cached: dict[ClaimUid, bytes] = {}

    def keep(self, uids: Collection[ClaimUid]) -> None:
        """Forgets all other claims."""
        self._cached = {uid: body for uid, body in self._cached.items() if uid in uids}

    async def write(self, claim: ClaimRef, data: Mapping[PreparedResult, bytes]) -> None:
        """Does nothing if the claim is gone, or no longer has these devices.

        Raises:
            ApiUnavailable: the API server is unreachable, or the claim changed during the write.
            ApiRejected: the API server denied the write.
            PreconditionFailed: the API server dropped the entries.
        """
        path = claim_path(claim.namespace, claim.name)
        try:
            if cached := self._cached.pop(claim.uid, None):
                with suppress(ApiConflict):
                    await self._update(claim, cached, data)
                    return
            await self._update(claim, await self._api.request_protobuf("GET", path), data)
        except ApiNotFound:
            return
        except ApiConflict as exc:
            raise ApiUnavailable(str(exc)) from exc
        except ValueError as exc:
            raise ApiUnavailable(f"the response for {path} is not a valid ResourceClaim: {exc}") from exc

    async def _update(self, claim: ClaimRef, body: bytes, data: Mapping[PreparedResult, bytes]) -> None:
        stored = protobuf.unwrap(body)
        results = protobuf.values(protobuf.value(stored, *_ALLOCATED), _RESULTS)
        allocated = {tuple(protobuf.value(result, number) for number in _RESULT_KEY) for result in results}
        if protobuf.value(stored, *_UID) != claim.uid.encode() or not allocated.issuperset(map(_key, data)):
            return
        others = [entry for entry in _entries(stored) if not _is_ours(entry)]
        status = protobuf.with_values(protobuf.value(stored, _STATUS), _DEVICES, [*others, *map(_entry, data.items())])
        updated = protobuf.rewrap(body, protobuf.with_values(stored, _STATUS, [status]))
        response = await self._api.request_protobuf("PUT", f"{claim_path(claim.namespace, claim.name)}/status", updated)
        if not any(map(_is_ours, _entries(protobuf.unwrap(response)))):
            raise PreconditionFailed(
                "the API server dropped status.devices: its feature gate DRAResourceClaimDeviceStatus is off"
            )
        if len(response) <= _MAX_CACHED_BYTES:
            self._cached[claim.uid] = response


def _key(result: PreparedResult) -> tuple[bytes, ...]:
    return tuple(text.encode() for text in (driver.NAME, result.pool, result.device, result.share_id))


def _entries(claim: bytes) -> list[bytes]:
    return protobuf.values(protobuf.value(claim, _STATUS), _DEVICES)


def _is_ours(entry: bytes) -> bool:
    return protobuf.value(entry, _ENTRY_KEY[0]) == driver.NAME.encode()


def _entry(item: tuple[PreparedResult, bytes]) -> bytes:
    result, data = item
    key = (protobuf.encode_field(number, text) for number, text in zip(_ENTRY_KEY, _key(result), strict=True) if text)
    return b"".join((*key, protobuf.encode_field(_DATA, protobuf.encode_field(_RAW, data))))
