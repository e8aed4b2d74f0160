"""Gets one object from the API server for a Prepare. The type of an error shows whether a retry by kubelet may succeed."""

from collections.abc import Mapping
from typing import Any

from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_state.errors import NotReady, PreconditionFailed

_FORBIDDEN = 403
# An API server that has just started rejects every client until it has loaded the RBAC roles.
_NOT_AUTHORIZED = (401, _FORBIDDEN)


async def read(api: KubeApi, path: str, *, what: str, if_forbidden: str = "") -> Mapping[str, Any]:
    """The object at `path`. Messages call it `what`. `if_forbidden` is the advice if a permission is missing.

    Raises:
        ApiNotFound: the object does not exist, or the API server does not serve its kind.
        PreconditionFailed: the API server rejected the request, and a retry will not help.
        NotReady: the API server is unavailable, or has just started and does not authorize this program yet. Retry.
    """
    try:
        return await api.request("GET", path)
    except ApiNotFound:
        raise
    except ApiRejected as exc:
        error_type = NotReady if exc.status in _NOT_AUTHORIZED else PreconditionFailed
        advice = f"; {if_forbidden}" if if_forbidden and exc.status == _FORBIDDEN else ""
        raise error_type(f"API server rejected {what}: {exc.status} {exc.reason}{advice}") from exc
    except ApiUnavailable as exc:
        raise NotReady(str(exc)) from exc
