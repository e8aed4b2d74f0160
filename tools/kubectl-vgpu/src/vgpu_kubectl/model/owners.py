"""Follows controller references from a workload to its pods."""

from collections.abc import Sequence

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.transport.api import Api

CREATOR_KINDS = {"Deployment": "ReplicaSet", "CronJob": "Job"}
"""The workloads that create their pods through objects of another kind, with that kind."""


def resource_of(kind: str) -> str:
    """Returns the API resource of a pod or a built-in workload, such as "deployments"."""
    return f"{kind.lower()}s"


def list_owned(api: Api, kind: str, owners: Sequence[Document]) -> list[Document]:
    """Returns the objects of a kind in the user's namespace whose controller is one of the owners."""
    uids = {owner["metadata"]["uid"] for owner in owners}
    candidates = api.in_full().list_all(resource_of(kind), namespace=api.namespace)
    return [candidate for candidate in candidates if (fields.controller(candidate) or {}).get("uid") in uids]


def list_workload_pods(api: Api, kind: str, name: str) -> list[Document]:
    """Returns the pods of a workload in the user's namespace, of all its revisions.

    Raises:
        NotFound: the workload does not exist.
    """
    workload = api.get_mine(resource_of(kind), name)
    creators = list_owned(api, CREATOR_KINDS[kind], [workload]) if kind in CREATOR_KINDS else [workload]
    return list_owned(api, "Pod", creators)
