"""Objects without what may be secret or private. Pure.

Of a pod only the fields below are kept, because its author may write a password anywhere else. Of other objects, annotations,
the values of environment variables, and what claims tell other drivers are left out.
"""

from __future__ import annotations

import re
from typing import Any

from vgpu_kubectl.model.cluster import Object
from vgpu_state import driver

_METADATA = ("name", "namespace", "uid", "labels", "creationTimestamp", "deletionTimestamp", "ownerReferences", "generation")
_POD = (
    *("nodeName", "nodeSelector", "affinity", "tolerations", "resourceClaims", "runtimeClassName", "schedulerName"),
    *("schedulingGates", "restartPolicy", "priorityClassName", "hostPID", "hostNetwork"),
)
_STATUS = ("phase", "conditions", "resourceClaimStatuses", "extendedResourceClaimStatus", "startTime")
_CONTAINER = ("name", "image", "resources", "restartPolicy")
_STATE = ("reason", "exitCode", "signal", "startedAt", "finishedAt")
_NOT_KEPT = ("annotations", "managedFields", "images", "command", "args")
_NOT_KEPT_OF_OTHERS = (*_NOT_KEPT, "parameters", "data")
# It also matches words with "eyJ" that are no tokens, without a group. So the text is not read again from each "eyJ".
_TOKEN = re.compile(rb"((?i:bearer) +[\w.~+/-]{16,})|eyJ[\w-]*+((?:\.[\w-]{10,}+){2,}+)?+")


def clean_pod(pod: Object) -> Object:
    """A pod of a user: what it asks for, where it runs, and how its containers are."""
    spec, status = pod["spec"], pod.get("status") or {}
    containers = {
        kind: [_only(one, _CONTAINER) for one in spec[kind]] for kind in ("initContainers", "containers") if spec.get(kind)
    }
    states = {
        kind: [_clean_status(one) for one in status[kind]]
        for kind in ("initContainerStatuses", "containerStatuses")
        if status.get(kind)
    }
    return {
        "metadata": _only(pod["metadata"], _METADATA),
        "spec": {**_only(spec, _POD), **containers},
        "status": {**_only(status, _STATUS), **states},
    }


def clean(value: Any) -> Any:
    """Any other object."""
    if isinstance(value, dict):
        if set(value) == {"name", "value"}:
            return {"name": value["name"]}  # an environment variable
        left_out = _NOT_KEPT if value.get("driver", driver.NAME) == driver.NAME else _NOT_KEPT_OF_OTHERS
        return {key: clean(inner) for key, inner in value.items() if key not in left_out}
    return [clean(one) for one in value] if isinstance(value, list) else value


def without_tokens(text: bytes) -> bytes:
    """A text without what has the form of a token. None should be there: this is for what nobody has thought of."""
    return _TOKEN.sub(lambda found: b"<a token was here>" if found.lastindex else found[0], text)


def _clean_status(status: Object) -> Object:
    """A container's state. The last words of a program may be anything."""
    states = {
        name: {kind: _only(details or {}, _STATE) for kind, details in (status.get(name) or {}).items()}
        for name in ("state", "lastState")
    }
    return {**_only(status, ("name", "ready", "restartCount", "image", "containerID", "allocatedResourcesStatus")), **states}


def _only(document: Object, fields: tuple[str, ...]) -> Object:
    return {name: document[name] for name in fields if name in document}
