"""The names that Kubernetes defines for ResourceClaims: their API paths, and the annotations of those it generates. Pure."""

from urllib.parse import quote

ENTRY_ANNOTATION = "resource.kubernetes.io/pod-claim-name"
EXTENDED_RESOURCE_ANNOTATION = "resource.kubernetes.io/extended-resource-claim"


def claims_path(namespace: str) -> str:
    return f"/apis/resource.k8s.io/v1/namespaces/{quote(namespace, safe='')}/resourceclaims"
