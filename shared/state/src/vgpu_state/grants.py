"""Grants: secret env entries that prove that a container was given a share of a GPU.

The form is VGPU_GRANT_<key>=<claim uid>/<request>/<nonce>. The key is a hash that names the share, so that several grants in one
container have different names. The nonce is a random secret that is made at Prepare.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import islice

from vgpu_state import ids
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import ClaimUid, DeviceName, GrantKey, Nonce, PoolName, RequestName, ShareId

ENV_PREFIX = "VGPU_GRANT_"
_MAX_KEY, _MAX_VALUE = 64, 256  # a valid key has 16 characters, a valid value has at most 197
MAX_GRANTS = 128  # a claim has at most 32 results, and the enforcement library supports 16 GPUs in a container


@dataclass(frozen=True, slots=True, kw_only=True)
class PresentedGrant:
    """A grant that a container presents in its environment. It is unverified: it must still match the claim's record."""

    key: GrantKey
    claim_uid: ClaimUid
    request: RequestName
    nonce: Nonce

    def __repr__(self) -> str:
        return f"ShownGrant(key={self.key!r}, claim_uid={self.claim_uid!r}, request={self.request!r})"


def grant_key(*, claim_uid: ClaimUid, request: RequestName, pool: PoolName, device: DeviceName, share_id: ShareId) -> GrantKey:
    """The first 16 hex digits of the SHA-256 hash of the five parts, joined by NUL. None of the parts can contain a NUL."""
    joined = "\0".join((claim_uid, request, pool, device, share_id))
    return GrantKey(hashlib.sha256(joined.encode()).hexdigest()[:16])


def encode_grant_env(*, key: GrantKey, claim_uid: ClaimUid, request: RequestName, nonce: Nonce) -> str:
    return f"{ENV_PREFIX}{key}={claim_uid}/{request}/{nonce}"


def grant_entries(env: Iterable[str]) -> list[tuple[str, str]]:
    """The grants in a container's env as (key, value), unchecked. A container without a grant uses no vGPU.

    Images and pods can set any number of them, of any length. So this returns at most MAX_GRANTS + 1 entries, which is enough for
    `check_count` to reject them. A long entry is truncated to a length at which it is still malformed.
    """
    shown = (entry[len(ENV_PREFIX) :].partition("=") for entry in env if entry.startswith(ENV_PREFIX))
    return [(key[:_MAX_KEY], value[:_MAX_VALUE]) for key, _, value in islice(shown, MAX_GRANTS + 1)]


def check_count(count: int) -> None:
    """Checks that a container may have this number of grants.

    Raises:
        MalformedInput: there are more than MAX_GRANTS.
    """
    if count > MAX_GRANTS:
        raise MalformedInput(
            f"more than {MAX_GRANTS} grants ({ENV_PREFIX}…) are presented; the limit per container is {MAX_GRANTS}"
        )


def parse_grant(key: str, value: str) -> PresentedGrant:
    """Parses the grant in one environment variable.

    The request may contain a slash: the UID ends at the first one, and the nonce begins after the last.

    Raises:
        MalformedInput: a part is malformed. The message names the entry and the part, but never contains the nonce.
    """
    parsed_key = ids.parse_grant_key(key)
    uid, _, rest = value.partition("/")
    request, _, nonce = rest.rpartition("/")
    try:
        return PresentedGrant(
            key=parsed_key,
            claim_uid=ids.parse_claim_uid(uid),
            request=ids.parse_request_name(request),
            nonce=ids.parse_nonce(nonce),
        )
    except MalformedInput as exc:
        raise MalformedInput(f"env {ENV_PREFIX}{parsed_key}: {exc}") from exc
