"""Reads ResourceClaims and Pods from the API server. Writes nothing there."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import aclosing
from typing import Any
from urllib.parse import quote

from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiAway, ApiNotFound, ApiRefused
from vgpu_kube.pods.resource_claims import claims_path
from vgpu_kube.reads import read
from vgpu_state.claims import ClaimRef, PodRef
from vgpu_state.errors import MalformedInput, NotReady, PreconditionFailed

# deploy/kustomize/base does not let dra-plugin read pods.
_PODS_FORBIDDEN = (
    "dra-plugin must read the pods of a claim that it prepares without NRI; the pod starts when nri-plugin is available again, "
    "or when a cluster administrator adds components/eager-claims (Helm: components.eager-claims=true)"
)


class ApiClaims:
    """Looks claims up by namespace and name."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api

    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        """The claim as the API server has it.

        Raises:
            PreconditionFailed: there is no such claim, or the API server refused the request, and will do so again.
            NotReady: the API server is away, or has just started and refuses our credentials. A later try may succeed.
        """
        path = claim_path(claim.namespace, claim.name)
        try:
            return await read(self._api, path, what=f"ResourceClaim {claim.namespace}/{claim.name}")
        except ApiNotFound as exc:
            raise PreconditionFailed(f"ResourceClaim {claim.namespace}/{claim.name} no longer exists; delete the pod") from exc

    async def has_terminated(self, pod: PodRef) -> bool:
        """Whether no claim is reserved for the pod. False if that is unknown.

        dra-plugin cannot read pods. But a pod's claims are reserved for it from before its binding until it has terminated.
        """
        try:
            async with aclosing(self._api.pages(claims_path(pod.namespace))) as pages:
                async for page in pages:
                    users = (user for one in page["items"] for user in one.get("status", {}).get("reservedFor") or ())
                    if any(user["uid"] == pod.uid or user["resource"] != "pods" for user in users):  # a PodGroup may include it
                        return False
        except (ApiAway, ApiRefused):
            return False
        return True

    async def has_vanished(self, claim: ClaimRef) -> bool:
        """Whether the claim is gone: the API server has no claim of that name, or one with another uid.

        Raises:
            ApiAway: the API server is away, or its answer is not about this claim.
            ApiRefused: the API server refused the request.
        """
        try:
            found = await self._api.request("GET", claim_path(claim.namespace, claim.name))
        except ApiNotFound as exc:
            if is_claim_missing(exc, claim.name):
                return True
            raise ApiAway(f"API server does not serve ResourceClaims: {exc.reason}") from exc
        try:
            uid = JsonObject(doc=found).inner("metadata").text("uid")
        except MalformedInput as exc:
            raise ApiAway(f"the response is not a valid ResourceClaim: {exc}; it did not come from an API server") from exc
        return uid != claim.uid


class ApiPods:
    """Looks pods up by namespace and name."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api

    async def fetch_pod(self, pod: PodRef) -> Mapping[str, Any] | None:
        """The pod of that name as the API server has it, or None if there is none.

        Raises:
            PreconditionFailed: the API server refused the request, and will do so again.
            NotReady: the API server is away, or has just started and refuses our credentials. A later try may succeed.
        """
        path = f"/api/v1/namespaces/{quote(pod.namespace, safe='')}/pods/{quote(pod.name, safe='')}"
        try:
            return await read(self._api, path, what=f"pod {pod}", if_forbidden=_PODS_FORBIDDEN)
        except ApiNotFound as exc:
            # Only this exact message counts: a pod that is wrongly taken for gone would get no partition.
            if exc.reason == f'pods "{pod.name}" not found':
                return None
            raise NotReady(f"unexpected API server response for pod {pod}: {exc.status} {exc.reason}") from exc


def claim_path(namespace: str, name: str) -> str:
    """The names come from kubelet as text. A slash in one must not lead to another path."""
    return f"{claims_path(namespace)}/{quote(name, safe='')}"


def is_claim_missing(error: ApiNotFound, name: str) -> bool:
    """Only the API's own message counts: a server that does not serve resource.k8s.io/v1 answers 404 for every claim."""
    return error.reason == f'resourceclaims.resource.k8s.io "{name}" not found'
