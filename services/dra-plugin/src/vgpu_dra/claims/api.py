"""Reads ResourceClaims, Pods and the own Node from the API server. Writes nothing there."""

from collections.abc import Mapping
from contextlib import aclosing, suppress
from typing import Any
from urllib.parse import quote

from vgpu_kube.allocation import may_be_reserved_for
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.pods.resource_claims import claims_path
from vgpu_kube.reads import read
from vgpu_state.claims import ClaimRef, PodRef
from vgpu_state.errors import MalformedInput, NotReady, PreconditionFailed
from vgpu_state.ids import NodeName

# deploy/kustomize/base lets dra-plugin read only the pods of its own node, but a claim can be reserved for others too.
_PODS_FORBIDDEN = (
    "dra-plugin must read the pods of a claim that it prepares without NRI; the pod starts when nri-plugin is available again, "
    "or when a cluster administrator adds components/eager-claims (Helm: components.eager-claims=true)"
)


class ApiClaims:
    """Looks claims up by namespace and name."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api

    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        """Fetches the ResourceClaim from the API server.

        Raises:
            PreconditionFailed: there is no such claim, or the API server rejected the request permanently.
            NotReady: the API server is unavailable, or has just started and rejects our credentials. A retry may succeed.
        """
        path = claim_path(claim.namespace, claim.name)
        try:
            return await read(self._api, path, what=f"ResourceClaim {claim.namespace}/{claim.name}")
        except ApiNotFound as exc:
            raise PreconditionFailed(f"ResourceClaim {claim.namespace}/{claim.name} no longer exists; delete the pod") from exc

    async def check_access(self) -> None:
        """Checks that claims may be read. Raises as `KubeApi` does."""
        with suppress(ApiNotFound):
            await self._api.request("GET", claim_path("default", "vgpu-access-check"))

    async def has_terminated(self, pod: PodRef) -> bool:
        """Returns whether the pod has terminated, meaning that no claim is reserved for it. False if that is unknown.

        dra-plugin cannot read all pods. But a pod's claims are reserved for it from before its binding until it has terminated.
        """
        try:
            async with aclosing(self._api.pages(claims_path(pod.namespace))) as pages:
                async for page in pages:
                    if any(may_be_reserved_for(claim, pod) for claim in page["items"]):
                        return False
        except ApiUnavailable, ApiRejected:
            return False
        return True

    async def has_vanished(self, claim: ClaimRef) -> bool:
        """Whether the claim is gone: the API server has no claim of that name, or one with another uid.

        Raises:
            ApiUnavailable: the API server is unavailable, or its response is not about this claim.
            ApiRejected: the API server rejected the request.
        """
        try:
            document = await self._api.request("GET", claim_path(claim.namespace, claim.name))
        except ApiNotFound as exc:
            if is_claim_missing(exc, claim.name):
                return True
            raise ApiUnavailable(f"API server does not serve ResourceClaims: {exc.reason}") from exc
        try:
            uid = JsonObject(doc=document).inner("metadata").text("uid")
        except MalformedInput as exc:
            raise ApiUnavailable(f"the response is not a valid ResourceClaim: {exc}; it did not come from an API server") from exc
        return uid != claim.uid


class ApiPods:
    """Looks pods up by namespace and name."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api

    async def fetch_pod(self, pod: PodRef) -> Mapping[str, Any] | None:
        """Fetches the pod by namespace and name. Returns None if it does not exist.

        Raises:
            PreconditionFailed: the API server rejected the request permanently.
            NotReady: the API server is unavailable, or has just started and rejects our credentials. A retry may succeed.
        """
        try:
            return await read(self._api, _pod_path(pod), what=f"pod {pod}", if_forbidden=_PODS_FORBIDDEN)
        except ApiNotFound as exc:
            # Only this exact message counts, because a pod that is wrongly considered deleted would get no partition.
            if exc.reason == f'pods "{pod.name}" not found':
                return None
            raise NotReady(f"unexpected API server response for pod {pod}: {exc.status} {exc.reason}") from exc


class ApiNodeObjects:
    """Reads this node and its pods. Both methods raise as `KubeApi` does."""

    def __init__(self, api: KubeApi, node: NodeName) -> None:
        self._api = api
        self._node = node

    async def fetch_node(self) -> Mapping[str, Any]:
        return await self._api.request("GET", f"/api/v1/nodes/{self._node}")

    async def fetch_pod(self, pod: PodRef) -> Mapping[str, Any]:
        """Fetches the pod in the name of the node, which may read only its own pods.

        That needs the feature gate ConstrainedImpersonation. Without it, components/eager-claims permits a plain request.
        """
        try:
            return await self._api.get_as(f"system:node:{self._node}", _pod_path(pod))
        except ApiRejected:
            with suppress(ApiRejected):
                return await self._api.request("GET", _pod_path(pod))
            raise


def claim_path(namespace: str, name: str) -> str:
    """Returns the claim's API path. The names from kubelet are unvalidated, so a slash in them is escaped."""
    return f"{claims_path(namespace)}/{quote(name, safe='')}"


def is_claim_missing(error: ApiNotFound, name: str) -> bool:
    """Returns whether a 404 means that this claim does not exist.

    The message is compared, because a server that does not serve resource.k8s.io/v1 returns 404 for every claim.
    """
    return error.reason == f'resourceclaims.resource.k8s.io "{name}" not found'


def _pod_path(pod: PodRef) -> str:
    return f"/api/v1/namespaces/{quote(pod.namespace, safe='')}/pods/{quote(pod.name, safe='')}"
