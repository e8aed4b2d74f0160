"""What a pod's own fields say about its workload. Pure."""

import re

from vgpu_kube import fields
from vgpu_kube.documents import Document

SURGING_FIELDS = {"Deployment": "strategy", "DaemonSet": "updateStrategy"}
_SURGING = {kind.lower(): kind for kind in SURGING_FIELDS}
_SCHEDULED_JOB = re.compile(r"(.+)-[0-9]{8}")  # A CronJob appends the minutes since 1970 to its name.


def owner_of(pod: Document) -> str:
    """Returns the pod's workload, such as "deployment/web", or "" for a bare pod. It reads no other object."""
    if (owner := fields.controller(pod)) is None:
        return ""
    revision = f"-{fields.labels(pod).get('pod-template-hash')}"
    if owner["kind"] == "ReplicaSet" and owner["name"].endswith(revision):
        return f"deployment/{owner['name'].removesuffix(revision)}"
    if owner["kind"] == "Job" and (scheduled := _SCHEDULED_JOB.fullmatch(owner["name"])):
        return f"cronjob/{scheduled[1]}"
    return f"{owner['kind'].lower()}/{owner['name']}"


def surging_kind(owner: str) -> str:
    """Returns the kind of a workload such as "deployment/web" if its rollouts can surge, or else ""."""
    return _SURGING.get(owner.partition("/")[0], "")
