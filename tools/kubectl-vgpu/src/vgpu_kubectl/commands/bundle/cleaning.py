"""Removes possibly secret or private data from objects. Pure.

A pod keeps only the fields below, because its author may write a password anywhere else. Other objects lose their annotations,
the values of environment variables, and the parameters for other drivers.
"""

import re
from typing import Any

from vgpu_kube.documents import Document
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
# It also matches words with "eyJ" that are not tokens, without a group. That avoids scanning the text again from each "eyJ".
_TOKEN = re.compile(rb"((?i:bearer) +[\w.~+/-]{16,})|eyJ[\w-]*+((?:\.[\w-]{10,}+){2,}+)?+")


def clean_pod(pod: Document) -> Document:
    """Returns a user's pod with only its requests, its placement and the state of its containers."""
    spec, status = pod["spec"], pod.get("status") or {}
    containers = {
        kind: [_only(container, _CONTAINER) for container in spec[kind]]
        for kind in ("initContainers", "containers")
        if spec.get(kind)
    }
    states = {
        kind: [_clean_status(container) for container in status[kind]]
        for kind in ("initContainerStatuses", "containerStatuses")
        if status.get(kind)
    }
    return {
        "metadata": _only(pod["metadata"], _METADATA),
        "spec": {**_only(spec, _POD), **containers},
        "status": {**_only(status, _STATUS), **states},
    }


def clean(value: Any) -> Any:
    """Returns any other object without its private fields."""
    if isinstance(value, dict):
        if set(value) == {"name", "value"}:
            return {"name": value["name"]}  # an environment variable
        left_out = _NOT_KEPT if value.get("driver", driver.NAME) == driver.NAME else _NOT_KEPT_OF_OTHERS
        return {key: clean(inner) for key, inner in value.items() if key not in left_out}
    return [clean(item) for item in value] if isinstance(value, list) else value


def without_tokens(text: bytes) -> bytes:
    """Replaces everything that looks like a token. None is expected; this is a safeguard against unforeseen leaks."""
    return _TOKEN.sub(lambda match: b"<a token was here>" if match.lastindex else match[0], text)


def _clean_status(status: Document) -> Document:
    """Returns a container's status without its termination message, which may contain anything."""
    states = {
        name: {kind: _only(details or {}, _STATE) for kind, details in (status.get(name) or {}).items()}
        for name in ("state", "lastState")
    }
    return {**_only(status, ("name", "ready", "restartCount", "image", "containerID", "allocatedResourcesStatus")), **states}


def _only(document: Document, fields: tuple[str, ...]) -> Document:
    return {name: document[name] for name in fields if name in document}
