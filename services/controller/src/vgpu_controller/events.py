"""Builds the Events that the controller's jobs write about a pod. Pure."""

from datetime import datetime
from typing import Protocol

from vgpu_kube.documents import Document

_REPORTER = "vgpu-controller"


class NamedPod(Protocol):
    """A pod as a job's cache keeps it."""

    @property
    def namespace(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def uid(self) -> str: ...


def pod_event(pod: NamedPod, *, severity: str, reason: str, message: str, now: datetime) -> Document:
    """Returns an Event without its metadata. `now` is the API server's time."""
    return {
        "involvedObject": {"apiVersion": "v1", "kind": "Pod", "namespace": pod.namespace, "name": pod.name, "uid": pod.uid},
        "type": severity,
        "reason": reason,
        "message": message,
        "source": {"component": _REPORTER},
        **dict.fromkeys(("firstTimestamp", "lastTimestamp"), now.strftime("%Y-%m-%dT%H:%M:%SZ")),
    }
