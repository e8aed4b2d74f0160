"""Steers GPU pods to nodes by their node policy. It never rejects a pod."""

import asyncio
from collections.abc import Callable
from itertools import islice

from vgpu_daemon import run
from vgpu_kube import fields
from vgpu_kube.cluster.kept import has_extension
from vgpu_kube.cluster.watched import WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.cluster.workloads import pod_of
from vgpu_webhook.packing.policy.choice import Choice, NodePolicy, choose_node_policy
from vgpu_webhook.packing.policy.halves import OWNER_LABEL, Half, Replica, choose_half, service_of
from vgpu_webhook.packing.policy.steering import can_be_divided, own_preferences, plan_restoration, plan_steering

_MOST_CLAIMS = 64  # each may take a request to the API server
_FIRST_LIST_S = 0.5
_SIBLINGS_S = 1.0  # the API server waits three seconds for us
_MOST_SIBLINGS = 20  # enough to see whether a half is missing
_CLASS_RESOURCE = "deviceclass.resource.kubernetes.io/"
_CROSS_NAMESPACE = "CrossNamespacePodAffinity"


class PodSteering:
    """Mutates pods. `default` is the cluster's policy, and `legacy_domain` the prefix of vgpu-manager's annotations.

    `packs_itself` returns whether another part of the cluster chooses the nodes of packed pods. Replicas are then not divided.
    """

    def __init__(
        self, api: KubeApi, cluster: ClusterView, default: NodePolicy, *, legacy_domain: str, packs_itself: Callable[[], bool]
    ) -> None:
        self._api = api
        self._packs_itself = packs_itself
        self._cluster = cluster
        self._default = default
        self._legacy_domain = legacy_domain
        self._is_needed = asyncio.Event()
        self._has_waited = asyncio.Event()
        self._quotas = WatchCache(api, "/api/v1/resourcequotas", _limited_namespace, on_change=self._note_quota)
        self._limited: dict[tuple[str, str], str] = {}

    async def mutate(self, review: Review) -> AdmissionResponse:
        """Returns the patch that adds the label and the preferences of the pod's policy. A pod without our GPUs is unchanged."""
        if review.operation == "UPDATE":
            return AdmissionResponse(patch=plan_restoration(review.object, review.old_object))
        if not await self._has_gpus(review.namespace, review.object["spec"]):
            return AdmissionResponse()
        self._is_needed.set()
        await self._has_waited.wait()
        choice = self._choice(review.namespace, review.object)
        # Such a quota can reject a pod whose affinity selects other namespaces.
        is_limited = self._quotas.fault is not None or review.namespace in self._limited.values()
        replica = await self._find_replica(review.namespace, review.object, choice)
        patch = plan_steering(review.object, choice.policy, namespaces=None if is_limited else {}, replica=replica)
        return AdmissionResponse(patch=patch, warnings=_warnings(review.object, choice))

    async def review_workload(self, review: Review) -> AdmissionResponse:
        """The warnings that a workload's pods will get. Changes nothing."""
        pod = pod_of(review.object)
        return AdmissionResponse(warnings=_warnings(pod, self._choice(review.namespace, pod)))

    async def serve(self) -> None:
        """Watches from the first GPU pod on, until cancelled. Without components/packing, the webhook may not list quotas."""
        await self._is_needed.wait()
        async with run.background_tasks({"packing quotas": self._quotas.serve()}):
            try:
                async with asyncio.timeout(_FIRST_LIST_S):
                    await self._quotas.wait_listed()
            except TimeoutError:
                pass  # pods are steered within their namespace until the quotas are known
            self._has_waited.set()
            await asyncio.Future()

    def _note_quota(self, key: tuple[str, str], _before: str | None, now: str | None) -> None:
        self._limited.pop(key, None)
        if now:
            self._limited[key] = now

    def _choice(self, namespace: str, pod: Document) -> Choice[NodePolicy]:
        cached = self._cluster.namespaces.get("", namespace) or {}
        return choose_node_policy(pod, cached, self._default, legacy_domain=self._legacy_domain)

    async def _find_replica(self, namespace: str, pod: Document, choice: Choice[NodePolicy]) -> Replica | None:
        """Returns the pod's place in its service. None for other pods, and for one that has chosen `binpack` itself."""
        is_packed_by_default = choice.policy is NodePolicy.BINPACK and not choice.own_source and not self._packs_itself()
        if not (is_packed_by_default and (owner := service_of(pod)) and can_be_divided(pod)):
            return None
        query = {
            "labelSelector": f"{OWNER_LABEL}={owner}",
            "fieldSelector": "status.phase!=Failed,status.phase!=Succeeded",
            "limit": str(_MOST_SIBLINGS),
        }
        try:
            async with asyncio.timeout(_SIBLINGS_S):
                siblings = await self._api.request("GET", f"/api/v1/namespaces/{namespace}/pods", query=query)
        except ApiUnavailable, ApiRejected, TimeoutError:
            return Replica(owner=owner, half=Half.FIRST)
        return Replica(owner=owner, half=choose_half(siblings["items"]))

    async def _has_gpus(self, namespace: str, spec: Document) -> bool:
        if self._takes_gpus({"devices": {"requests": self._extended_requests(spec)}}):
            return True
        for entry in islice(spec.get("resourceClaims") or (), _MOST_CLAIMS):
            claim = await self._cluster.find_claim_spec(namespace, entry)
            # Helm creates a workload before its ResourceClaimTemplate, so a missing one counts as a request for GPUs.
            if claim is None or self._takes_gpus(claim):
                return True
        return False

    def _extended_requests(self, spec: Document) -> list[Document]:
        """The requests of the claim that the scheduler will create for the pod's extended resources."""
        containers = (*(spec.get("initContainers") or ()), *(spec.get("containers") or ()))
        limits = (fields.mapping(container, "resources", "limits") for container in containers)
        names = {name for amounts in limits for name, amount in amounts.items() if amount != "0"}
        resources = (
            (device_class["metadata"]["name"], device_class["spec"].get("extendedResourceName"))
            for device_class in self._cluster.classes
        )
        classes = (name for name, resource in resources if {resource, _CLASS_RESOURCE + name} & names)
        return [{"name": name, "exactly": {"deviceClassName": name}} for name in classes]

    def _takes_gpus(self, claim_spec: Document) -> bool:
        """Whether the claim reserves our GPUs. An extension does not count, because its running pod is counted already."""
        requests = self._cluster.read_requests(claim_spec)
        return not has_extension(claim_spec) and any(_takes_gpu(asked) for alternatives in requests for asked in alternatives)


def _takes_gpu(asked: RequestedDevices) -> bool:
    return asked.kind not in (Kind.OTHER, Kind.HOTPLUG) and not asked.has_admin_access


def _warnings(pod: Document, choice: Choice[NodePolicy]) -> tuple[str, ...]:
    own = own_preferences(pod)
    if not (own and choice.own_source) or choice.policy is NodePolicy.NONE:
        return choice.warnings
    return (*choice.warnings, f"{choice.own_source} has no effect, because the pod has its own {' and '.join(own)}")


def _limited_namespace(quota: Document) -> str:
    """The namespace of a quota on cross-namespace pod affinity. "" for any other quota."""
    spec = quota.get("spec") or {}
    selected = (expression["scopeName"] for expression in fields.sequence(spec, "scopeSelector", "matchExpressions"))
    return quota["metadata"]["namespace"] if _CROSS_NAMESPACE in (*(spec.get("scopes") or ()), *selected) else ""
