"""Rejects a new ResourceClaim or ResourceClaimTemplate that a node would reject, or that no GPU can ever serve."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import chain

from vgpu_kube.device_config import NVIDIA_CLASSES
from vgpu_kube.documents import JsonObject
from vgpu_kube.requests.asked import Kind, RequestedDevices, selectors_of
from vgpu_kube.requests.limits import explain_class
from vgpu_kube.requests.other_kind import explain_other_kind
from vgpu_kube.requests.topology import as_written
from vgpu_webhook.admission import AdmissionHandler, AdmissionResponse, Review, is_generated_template
from vgpu_webhook.claims.admin_access import explain_blocked
from vgpu_webhook.claims.amounts import explain_amounts, explain_maximum, explain_prefixes
from vgpu_webhook.claims.configuration import explain_configuration, explain_other_drivers
from vgpu_webhook.claims.extensions import explain_extension, explain_hotplug
from vgpu_webhook.claims.nvidia_driver import explain_nvidia_names, explain_own_class
from vgpu_webhook.claims.placements import explain_distinct_uuids, validate_placements
from vgpu_webhook.claims.possible import explain_impossible, needs_held_back_memory, needs_other_kind
from vgpu_webhook.claims.scheduler_defects import explain_constraints, explain_crash
from vgpu_webhook.cluster.oversized import explain_oversized
from vgpu_webhook.cluster.unshared import explain_unshared
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.search.guard import explain_search


class ClaimValidator:
    """Validates each new claim and template.

    With `larger_gpus_may_come`, a claim that no GPU can serve gets a warning and waits, such as for the cluster's autoscaler.
    `validate_owner` validates a generated claim together with the other claims of its pod.
    """

    def __init__(self, cluster: ClusterView, *, larger_gpus_may_come: bool, validate_owner: AdmissionHandler) -> None:
        self._validate_owner = validate_owner
        self._cluster = cluster
        self._larger_gpus_may_come = larger_gpus_may_come

    async def __call__(self, review: Review) -> AdmissionResponse:
        claim = review.object
        spec = JsonObject(doc=claim).inner("spec")
        if review.resource == "resourceclaimtemplates":
            claim = spec.doc
            spec = replace(spec.inner("spec"), doc=self._cluster.claim_spec(spec.inner("spec").doc))
        requests = self._cluster.read_requests(spec.doc)
        if is_generated_template(review):
            requests = tuple(tuple(replace(asked, subject="it") for asked in alternatives) for alternatives in requests)
        errors, warnings = explain_configuration(spec.inner("devices"), requests), list[str]()
        errors += [*explain_extension(spec.doc, requests), *explain_hotplug(requests), *explain_maximum(claim, chain(*requests))]
        defects, devices = self._cluster.scheduler.defects or (), self._cluster.hardware.devices
        errors += explain_crash(requests, defects, devices)
        warnings += explain_other_drivers(spec.inner("devices"), requests)
        classes = self._cluster.selectors_of_class
        warnings += explain_blocked(spec.doc, self._cluster.offers, classes)
        for asked in chain(*requests):
            warnings += explain_own_class(asked, classes)
            warnings += await self._explain_class(asked)
            warnings += self._explain_unshared(asked)
            errors += [] if asked.has_admin_access else explain_amounts(asked)
            errors += explain_prefixes(asked, self._cluster.scheduler.release)
            # Only an alias promises the meaning that NVIDIA's driver gave the claim.
            (errors if asked.device_class in NVIDIA_CLASSES else warnings).extend(
                explain_nvidia_names(spec.inner("devices"), asked)
            )
        for answer in (validate_placements(alternatives, classes, self._cluster.hardware) for alternatives in requests):
            errors += answer.errors
            warnings += answer.warnings
        errors = errors or explain_search(self._cluster, {"": spec.doc}) or [*(await self._validate_owner(review)).errors]
        if not errors:
            impossible = chain.from_iterable(self._explain_impossible(request) for request in requests)
            (warnings if self._larger_gpus_may_come else errors).extend(impossible)
        if not errors:
            has_dynamic_mig = bool(self._cluster.hardware.dynamic_nodes)
            warnings += chain.from_iterable(
                explain_oversized(asked, has_dynamic_mig=has_dynamic_mig) for asked in chain(*requests)
            )
            warnings += chain.from_iterable(map(self._explain_other_kind, requests))
            warnings += chain.from_iterable(map(self._explain_held_back, requests))
            warnings += chain.from_iterable(map(self._explain_too_few_gpus, requests))
            warnings += explain_distinct_uuids(as_written(spec.doc), requests, self._cluster.hardware)
            if defects:
                warnings += explain_constraints(as_written(spec.doc), requests, defects, devices)
        return AdmissionResponse(errors=tuple(dict.fromkeys(errors)), warnings=tuple(dict.fromkeys(warnings)))

    async def _explain_class(self, asked: RequestedDevices) -> list[str]:
        """Returns a warning if the device class does not exist. It may still be created, also for another driver."""
        if await self._cluster.has_class(asked.device_class):
            return []
        return list(explain_class(asked, [device_class["metadata"]["name"] for device_class in self._cluster.classes]))

    def _explain_unshared(self, asked: RequestedDevices) -> list[str]:
        is_share = asked.kind is Kind.SHARE and not asked.has_admin_access
        return list(explain_unshared(self._cluster.hardware.devices)) if is_share else []

    def _explain_impossible(self, alternatives: Sequence[RequestedDevices]) -> list[str]:
        """Why none of the alternatives can ever be served. Empty if one can, or if the GPUs are not known."""
        reasons = []
        for asked in alternatives:
            sentences = self._explain_by_gpus(asked)
            if not sentences:
                return []
            reasons += sentences
        return reasons

    def _explain_too_few_gpus(self, alternatives: Sequence[RequestedDevices]) -> list[str]:
        """Warnings if the request fits only with several shares on one GPU, which older schedulers allow."""
        if any(asked.count == 1 for asked in alternatives) or self._explain_impossible(alternatives):
            return []
        return [
            f"{sentence.partition('; ')[0]}: since Kubernetes 1.36, the shares of a request are on different GPUs; "
            "use one request per share"
            for sentence in self._explain_impossible([replace(asked, is_distinct=True) for asked in alternatives])
        ]

    def _explain_other_kind(self, alternatives: Sequence[RequestedDevices]) -> list[str]:
        """Returns warnings if the request needs shares where nodes publish only whole GPUs, or the reverse."""
        waiting = [asked for asked in alternatives if self._needs_other_kind(asked)]
        if not waiting or not all(asked in waiting or self._explain_by_gpus(asked) for asked in alternatives):
            return []
        return [explain_other_kind(asked) for asked in waiting]

    def _explain_by_gpus(self, asked: RequestedDevices) -> list[str]:
        selectors = self._class_selectors(asked)
        reasons = [] if selectors is None else explain_impossible(asked, selectors, self._cluster.hardware)
        return [] if reasons and (self._needs_other_kind(asked) or self._needs_held_back_memory(asked)) else reasons

    def _explain_held_back(self, alternatives: Sequence[RequestedDevices]) -> list[str]:
        """Returns warnings if the request fits only after processes outside pods have freed memory."""
        waiting = [asked for asked in alternatives if self._needs_held_back_memory(asked)]
        if not waiting or not all(asked in waiting or self._explain_by_gpus(asked) for asked in alternatives):
            return []
        return [
            f"{asked.who} waits until a desktop or another process outside pods frees GPU memory; or request less: "
            "docs/operate/overruns.md"
            for asked in waiting
        ]

    def _needs_held_back_memory(self, asked: RequestedDevices) -> bool:
        selectors = self._class_selectors(asked)
        return selectors is not None and needs_held_back_memory(asked, selectors, self._cluster.hardware)

    def _needs_other_kind(self, asked: RequestedDevices) -> bool:
        selectors = self._class_selectors(asked)
        return selectors is not None and needs_other_kind(asked, selectors, self._cluster.hardware)

    def _class_selectors(self, asked: RequestedDevices) -> tuple[str, ...] | None:
        """Returns the selectors of the request's class, or None if the request is not compared with the cluster's GPUs."""
        device_class = self._cluster.classes.get("", asked.device_class)
        if asked.has_admin_access or device_class is None or self._cluster.offers.fault is not None:
            return None
        return selectors_of(device_class["spec"])
