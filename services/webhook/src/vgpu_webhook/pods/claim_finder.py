"""Finds the claims that a pod uses, and the pods that have a claim."""

import asyncio
from collections.abc import Mapping, Sequence
from itertools import islice

from vgpu_kube import fields
from vgpu_kube.allocation import reserved_pods
from vgpu_kube.cluster.kept import DAY_LABEL
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.pods.claims import ConsumerPod, claim_names, consumer_pod
from vgpu_state import ids
from vgpu_state.claims import ClaimRef, PodRef
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.pods.policy.used_claims import ClaimSource, UsedClaim, use_claims

# Each may take a request to the API server.
_MOST_CLAIMS = 64
_MOST_PODS = 64


class ClaimFinder:
    """Looks up claims and pods. It omits what does not exist or cannot be read now, because the node validates the pod again."""

    def __init__(self, api: KubeApi, cluster: ClusterView) -> None:
        self._api = api
        self._cluster = cluster

    async def claims_of(
        self, pod: PodRef, document: Document, *, newest: Document | None = None, planned: Sequence[Document] = ()
    ) -> list[UsedClaim]:
        """The claims of the pod. `newest` is a claim that the API server is about to store. `planned` are future templates."""
        templates = {template["metadata"]["name"]: template for template in planned}
        root = JsonObject(doc=document, name=f"pod {pod}")
        generated, sources = claim_names(root), {}
        for reference in islice(root.inner("spec").entries("resourceClaims"), _MOST_CLAIMS):
            entry, template = reference.text("name"), reference.text_or_none("resourceClaimTemplateName") or ""
            if entry in generated:
                if claim := await self._claim(pod.namespace, generated[entry], newest):
                    sources[entry] = ClaimSource(name=f"{pod.namespace}/{generated[entry]}", claim=claim)
            elif source_template := templates.get(template) or await self._cluster.templates.find(pod.namespace, template):
                is_converted = DAY_LABEL in source_template["metadata"].get("labels", ())
                claim = {"spec": self._cluster.claim_spec(source_template["spec"]["spec"])}
                sources[entry] = ClaimSource(name=f"{entry} of template {template}", claim=claim, is_converted=is_converted)
        return use_claims(pod, document, sources, self._cluster.read_requests)

    async def pods(self, pods: Sequence[PodRef]) -> Mapping[PodRef, Document]:
        """Returns those of the pods that have not terminated and are not being deleted."""
        documents = await asyncio.gather(*(self._pod(pod) for pod in pods[:_MOST_PODS]))
        return {pod: document for pod, document in zip(pods, documents, strict=False) if document is not None}

    async def other_users(self, claim: UsedClaim) -> list[ConsumerPod]:
        """Returns the other pods for which the claim is reserved. Empty if it has no share."""
        document = claim.source.claim
        if not claim.shares or not fields.reserved_for(document):
            return []
        metadata = document["metadata"]
        ref = ClaimRef(namespace=metadata["namespace"], name=metadata["name"], uid=ids.parse_claim_uid(metadata["uid"]))
        others = await self.pods([pod for pod in reserved_pods(document) if pod.uid != claim.user.pod.uid])
        return [consumer_pod(other_pod, ref) for other_pod in others.values()]

    async def _claim(self, namespace: str, name: str, newest: Document | None) -> Document | None:
        if newest is not None and newest["metadata"]["name"] == name:
            return newest
        return await self._cluster.claims.find(namespace, name)

    async def _pod(self, pod: PodRef) -> Document | None:
        try:
            document = await self._api.request("GET", f"/api/v1/namespaces/{pod.namespace}/pods/{pod.name}")
        except ApiUnavailable, ApiRejected:
            return None
        metadata = document["metadata"]
        is_going = metadata["uid"] != pod.uid or "deletionTimestamp" in metadata or fields.has_terminated(document)
        return None if is_going else document
