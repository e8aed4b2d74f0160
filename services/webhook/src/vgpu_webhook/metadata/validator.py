"""Warns about our annotations, labels and resources if they are misspelt or have no effect. It never rejects an object."""

from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from itertools import chain, islice

from vgpu_kube import fields
from vgpu_kube.cel.gpu_choice import USE_GPU
from vgpu_kube.compute_policy import POLICY_ANNOTATION, read_policy
from vgpu_kube.documents import MAX_FINDINGS, JsonObject
from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kube.pods import short_form
from vgpu_kube.requests.asked import Kind
from vgpu_state.errors import MalformedInput
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.claims.amounts import explain_maximum
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.conversion.policy.pod_edits import MARK, find_gpu_containers
from vgpu_webhook.conversion.policy.settings import DEFAULT_DOMAIN, Settings
from vgpu_webhook.metadata.keys import MetadataOwner, explain_keys
from vgpu_webhook.metadata.resources import explain_bypassed_scheduler, explain_misspelt, explain_unconverted
from vgpu_webhook.packing.policy.choice import (
    Choice,
    GpuPolicy,
    NodePolicy,
    TopologyPolicy,
    choose_gpu_policy,
    choose_node_policy,
    choose_topology_policy,
)

_MOST_KEYS = 256  # an object has room for thousands, and each is compared with our keys


class MetadataValidator:
    """Returns those warnings for an object. `legacy_resources` are the resource names that components/old-names converts."""

    def __init__(
        self,
        cluster: ClusterView,
        *,
        legacy_resources: Collection[str],
        has_packing: Callable[[], bool],
        legacy_settings: Settings,
        has_old_names: Callable[[], bool],
    ) -> None:
        self._has_old_names = has_old_names
        self._legacy_settings = legacy_settings
        self._cluster = cluster
        self._legacy_resources = {*legacy_resources, *short_form.NAMES.all}
        self._has_packing = has_packing

    async def __call__(self, review: Review) -> AdmissionResponse:
        *outer, inner = _layers(review)
        of_inner = (
            chain(self._of_claim(inner), self._of_maximum(review, inner))
            if review.resource.startswith("resourceclaim")
            else self._of_pod(inner)
        )
        of_gpu_policy = choose_gpu_policy(inner, {}, {}, GpuPolicy.NONE, legacy_domain=DEFAULT_DOMAIN).warnings
        of_outer = (explain_keys(_keys(layer, beside=inner), MetadataOwner.OTHER) for layer in outer)
        warnings = dict.fromkeys(
            chain(self._of_resources(review, inner), of_inner, of_gpu_policy, *of_outer, _of_late_change(review))
        )
        return AdmissionResponse(warnings=tuple(islice(warnings, MAX_FINDINGS)))

    def _of_resources(self, review: Review, pod: Document) -> Iterator[str]:
        of_classes = {device_class["spec"]["extendedResourceName"] for device_class in self._cluster.classes}
        yield from explain_misspelt(pod, of_classes | self._legacy_resources)
        if not self._has_old_names():
            yield from explain_unconverted(pod, self._legacy_resources - short_form.NAMES.all - of_classes - {short_form.GPU})
        # In an update, the scheduler may have set `nodeName`.
        if review.operation == "CREATE" and not self._will_be_converted(review, pod):
            yield from explain_bypassed_scheduler(pod, converted=self._legacy_resources, of_classes=of_classes)

    def _will_be_converted(self, review: Review, pod: Document) -> bool:
        """Returns whether the legacy conversion applies to a workload's pods. A pod has already passed that conversion."""
        with suppress(MalformedInput):
            return review.resource != "pods" and bool(find_gpu_containers(JsonObject(doc=pod), self._legacy_settings))
        return False

    def _of_claim(self, claim: Document) -> Iterator[str]:
        metadata = _keys(claim)
        yield from explain_keys(metadata, MetadataOwner.CLAIM)
        yield from read_policy(JsonObject(doc=metadata))[1]
        yield from self._of_placement(choose_topology_policy(claim, {}, TopologyPolicy.NONE))
        if key := next((key for key in metadata["annotations"] if key.endswith(POLICY_ANNOTATION)), None):
            kinds = {asked.kind for asked in chain(*self._cluster.read_requests(claim.get("spec") or {}))}
            if kinds.isdisjoint((Kind.SHARE, Kind.UNKNOWN)):
                yield f"annotation {key} has no effect, because the claim requests no share; remove it"

    def _of_maximum(self, review: Review, claim: Document) -> Iterator[str]:
        if MAX_MEMORY not in fields.annotations(claim):
            return
        requests = list(chain(*self._cluster.read_requests(claim.get("spec") or {})))
        if review.operation == "UPDATE":  # a new claim is rejected instead
            yield from explain_maximum(claim, requests)
        if not any(asked.kind in (Kind.SHARE, Kind.UNKNOWN) for asked in requests):
            yield f"annotation {MAX_MEMORY} has no effect, because the claim requests no share; remove it"
        for asked in requests:
            if asked.kind is Kind.SHARE and asked.memory is None:
                yield (
                    f"{asked.who} gets all memory of its GPU, so its pods cannot start if that exceeds the annotation "
                    f"{MAX_MEMORY}; request an amount of memory, or remove the annotation"
                )

    def _of_pod(self, pod: Document) -> Iterator[str]:
        metadata = _keys(pod)
        limits = (name for container in fields.containers(pod) for name in fields.mapping(container, "resources", "limits"))
        resources = self._legacy_resources.intersection(limits)
        if short_form.MARK in metadata["labels"] or resources & short_form.NAMES.all:
            yield from explain_keys(metadata, MetadataOwner.SHORT_FORM_POD)
            yield from read_policy(JsonObject(doc=metadata))[1]
        else:
            is_converted = MARK in metadata["labels"] or bool(resources)
            yield from explain_keys(metadata, MetadataOwner.LEGACY_POD if is_converted else MetadataOwner.POD)
        # Without the legacy annotations, for which components/old-names has its own warnings.
        ours = {
            kind: {key: value for key, value in keys.items() if "scheduler-policy" not in key} for kind, keys in metadata.items()
        }
        yield from self._of_placement(choose_node_policy({"metadata": ours}, {}, NodePolicy.NONE, legacy_domain=DEFAULT_DOMAIN))

    def _of_placement(self, choice: Choice[NodePolicy] | Choice[TopologyPolicy]) -> Iterator[str]:
        yield from choice.warnings  # components/packing may return the same text, and the API server removes duplicates
        if choice.policy not in (NodePolicy.NONE, TopologyPolicy.NONE) and not self._has_packing():
            yield f"{choice.own_source} has no effect; remove it, or add components/packing (Helm: components.packing=true)"


def _layers(review: Review) -> list[Document]:
    """The object and the templates in it. The last one is, or becomes, a claim or a pod."""
    layers, spec = [review.object], review.object.get("spec") or {}
    if review.resource == "resourceclaimtemplates":
        return [*layers, spec]
    for field in ("jobTemplate", "template"):
        if field in spec:
            layers.append(spec[field])
            spec = spec[field].get("spec") or {}
    return layers


def _keys(document: Document, *, beside: Document | None = None) -> Document:
    """The annotations and labels, without those that `beside` has too."""
    own, inherited = document.get("metadata") or {}, (beside or {}).get("metadata") or {}
    return {
        kind: {
            key: value
            for key, value in islice(fields.mapping(own, kind).items(), _MOST_KEYS)
            if fields.mapping(inherited, kind).get(key) != value
        }
        for kind in ("annotations", "labels")
    }


def _of_late_change(review: Review) -> Iterator[str]:
    is_pod_update = (review.resource, review.operation) == ("pods", "UPDATE")
    if is_pod_update and fields.annotations(review.object).get(USE_GPU) != fields.annotations(review.old_object).get(USE_GPU):
        yield f"annotation {USE_GPU} is read only when a pod is created; recreate the pod from its manifest"
    if review.resource != "resourceclaims" or not fields.allocation(review.old_object):
        return
    old, new = (read_policy(JsonObject(doc=claim).inner("metadata"))[0] for claim in (review.old_object, review.object))
    if old is not new:
        yield f"the claim is already allocated, so its containers keep the compute policy {old}; delete its pods to apply {new}"
    if fields.annotations(review.object).get(MAX_MEMORY) != fields.annotations(review.old_object).get(MAX_MEMORY):
        yield f"the claim is already allocated, so its containers keep their maximum; delete its pods to apply {MAX_MEMORY}"
