"""Finds the objects for which Kubernetes may be backing off because of us, by its Events. Pure.

Tenants can forge Events. That gains them only a retry of a workload in their own namespace.

Source: kubernetes, pkg/controller/controller_utils.go, statefulset/stateful_pod_control.go and resourceclaim/controller.go
"""

import re
from typing import NamedTuple
from urllib.parse import quote

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_state import driver

POD_REJECTED = "FailedCreate"
"""The reason of a workload's Event about a pod that could not be created."""
CLAIM_REJECTED = "FailedResourceClaimCreation"
"""The reason of a pod's Event about a claim that could not be created."""

# The policies reject what the webhook has not converted or translated.
_OURS = re.compile(rf"""webhook "[\w.-]+\.{re.escape(driver.NAME)}"|ValidatingAdmissionPolicy 'vgpu-manager-""")
_APIS = {
    "DaemonSet": "/apis/apps/v1",
    "Job": "/apis/batch/v1",
    "ReplicaSet": "/apis/apps/v1",
    "ReplicationController": "/api/v1",
    "StatefulSet": "/apis/apps/v1",
}


class Subject(NamedTuple):
    """The object that an Event is about."""

    namespace: str
    kind: str
    name: str

    @property
    def is_workload(self) -> bool:
        """Whether it is one of Kubernetes' own kinds that create pods. Only those have a `path`."""
        return self.kind in _APIS

    @property
    def path(self) -> str:
        return f"{_APIS[self.kind]}/namespaces/{self.namespace}/{self.kind.lower()}s/{quote(self.name, safe='')}"


def read_subject(event: Document) -> Subject | None:
    """Returns the Event's object. None unless the Event names one of our webhook entries or admission policies."""
    about = fields.mapping(event, "involvedObject")
    if not (about.get("name") and _OURS.search(event.get("message", ""))):
        return None
    return Subject(event["metadata"]["namespace"], about.get("kind", ""), about["name"])


def lacks_pods(kind: str, workload: Document) -> bool:
    """Whether the workload's status shows that its controller has yet to create a pod."""
    spec = workload["spec"]
    status = fields.status(workload)
    if kind == "DaemonSet":
        return bool(status.get("updatedNumberScheduled", 0) < status.get("desiredNumberScheduled", 0))
    if kind != "Job":
        return bool(status.get("replicas", 0) < spec["replicas"])
    # Each condition of a Job means that it is suspended, finishing or finished.
    if any(condition["status"] == "True" for condition in fields.sequence(status, "conditions")):
        return False
    remaining = spec.get("completions", spec["parallelism"]) - status.get("succeeded", 0)
    return bool(status.get("active", 0) < min(spec["parallelism"], remaining))
