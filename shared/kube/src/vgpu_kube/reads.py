"""Gets one object from the API server for a Prepare. A failure says whether kubelet may succeed by asking again."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiAway, ApiNotFound, ApiRefused
from vgpu_state.errors import NotReady, PreconditionFailed

_FORBIDDEN = 403
# An API server that has just started refuses everybody until it has read the roles.
_NOT_KNOWN = (401, _FORBIDDEN)


async def read(api: KubeApi, path: str, *, what: str, if_forbidden: str = "") -> Mapping[str, Any]:
    """The object at `path`. Messages call it `what`. `if_forbidden` says what to do when a permission is missing.

    Raises:
        ApiNotFound: the object does not exist, or the API server does not serve its kind.
        PreconditionFailed: the API server refused, and a person must act.
        NotReady: the API server is away, or has just started and does not know this program yet. Ask again.
    """
    try:
        return await api.request("GET", path)
    except ApiNotFound:
        raise
    except ApiRefused as exc:
        refusal = NotReady if exc.status in _NOT_KNOWN else PreconditionFailed
        advice = f"; {if_forbidden}" if if_forbidden and exc.status == _FORBIDDEN else ""
        raise refusal(f"API server rejected {what}: {exc.status} {exc.reason}{advice}") from exc
    except ApiAway as exc:
        raise NotReady(str(exc)) from exc
