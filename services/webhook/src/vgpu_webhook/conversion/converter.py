"""Converts a pod's GPU resources to claims: the legacy names of vgpu-manager and HAMi, or the short form."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from vgpu_daemon import run
from vgpu_kube import fields
from vgpu_kube.cel.gpu_choice import USE_GPU
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.pods.short_form import generated_templates
from vgpu_kube.requests.asked import Kind
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_kube.requests.percentages import plan_bases
from vgpu_kube.requests.selectors import NO_MATCH
from vgpu_state.errors import MalformedInput
from vgpu_webhook.admission import AdmissionHandler, AdmissionResponse, Document, Review
from vgpu_webhook.cluster.unshared import explain_unshared
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.cluster.workloads import as_warnings, pod_of
from vgpu_webhook.conversion.missing_templates import MissingTemplates
from vgpu_webhook.conversion.policy import limit_ranges, lost_claims, maximum, short_form
from vgpu_webhook.conversion.policy.differences import explain_limit_range, explain_node_name, explain_opt_outs
from vgpu_webhook.conversion.policy.placement import explain_no_match
from vgpu_webhook.conversion.policy.pod_changes import Changes, ConversionContext, plan_changes
from vgpu_webhook.conversion.policy.pod_edits import plan_reapply
from vgpu_webhook.conversion.policy.recreation import plan_patch, plan_template, rescheduled
from vgpu_webhook.conversion.policy.settings import Settings
from vgpu_webhook.conversion.template_store import TemplateStore

type QuotaCheck = Callable[[str, str, Sequence[Document]], Awaitable[Sequence[str]]]
"""Takes a namespace, and the label and templates of a converted pod. Returns the denials of that namespace's quotas."""


class Converter(ABC):
    """Converts the resource names of `settings` to claims.

    `unit_mib` is their unit of memory. `has_packing` returns whether components/packing is installed.
    """

    def __init__(
        self, api: KubeApi, cluster: ClusterView, *, unit_mib: int, settings: Settings, has_packing: Callable[[], bool]
    ) -> None:
        self._has_packing = has_packing
        self._api = api
        self._settings = settings
        self._namespaces = cluster.namespaces
        self._unit_mib = unit_mib
        self._templates = TemplateStore(api, cluster.templates)
        self._missing = MissingTemplates(api, cluster, self._circumstances, settings.mark)
        self._classes = cluster.classes
        self._hardware = cluster.hardware
        self._scheduler = cluster.scheduler

    async def mutate(self, review: Review) -> AdmissionResponse:
        """Returns the patch that gives the pod claims. One without these names, such as a converted pod, keeps its limits."""
        if review.resource == "pods/resize":
            return await self._resize(review)
        if review.operation == "UPDATE":
            return self._update(review.object, review.old_object)
        answer, _ = await self._convert(review)
        return answer

    async def validate_final(self, quota: AdmissionHandler, review: Review) -> AdmissionResponse:
        """Rejects a new pod that has lost a share after its conversion. Passes any other pod to the handler `quota`."""
        errors = tuple(lost_claims.explain_loss(review.object, self._settings))
        return AdmissionResponse(errors=errors) if errors else await quota(review)

    def plan_templates(self, pod: Document) -> list[Document]:
        """Returns the templates of a converted pod, as far as its annotation describes them."""
        templates = []
        for name in set(generated_templates(pod["spec"]).values()):
            with suppress(MalformedInput):  # the other conversion's template, or one that the pod's author has named
                templates.append(plan_template(pod, name, self._circumstances(pod)))
        return templates

    async def _convert(self, review: Review) -> tuple[AdmissionResponse, Changes | None]:
        try:
            return await self._convert_or_raise(review)
        except MalformedInput as exc:
            error = self._explain_no_match(review.object, str(exc)) or str(exc)
        except ApiRejected as exc:
            error = self._explain_no_match(review.object, exc.reason) or f"cannot create a claim for the pod's GPUs: {exc.reason}"
        except ApiUnavailable as exc:
            error = f"cannot create a claim for the pod's GPUs yet, try again: {exc}"
        return AdmissionResponse(errors=(error,)), None

    async def _convert_template(self, review: Review, quotas: QuotaCheck | None) -> tuple[AdmissionResponse, Changes | None]:
        """Converts a workload's pod template in a dry run."""
        answer, changes = await self._convert(replace(review, object=pod_of(review.object), is_dry_run=True))
        if changes and quotas:
            answer = replace(answer, errors=tuple(await quotas(review.namespace, self._settings.mark, changes.templates)))
        return answer, changes

    @abstractmethod
    def _explain_no_match(self, pod: Document, rejection: str) -> str:
        """Returns a rejection for selectors in terms of the pod, whose author has never seen them. "" for any other."""

    @abstractmethod
    def _of_cluster(self, review: Review) -> list[str]:
        """Returns the warnings about a converted pod that depend on the cluster."""

    async def _convert_or_raise(self, review: Review) -> tuple[AdmissionResponse, Changes | None]:
        written, settings = review.object, self._settings
        ranges: Sequence[Document] = ()
        with suppress(ApiUnavailable, ApiRejected):  # the API server enforces their bounds anyway, but with a vaguer message
            ranges = await self._limit_ranges(review.namespace)
        pod = rescheduled(maximum.without_unwritten(written) if settings.is_short_form else written, settings.mark)
        pod = lost_claims.repaired(pod, settings, limit_ranges.read_defaults(ranges, settings))
        warnings = (*explain_node_name(written["spec"], pod["spec"]), *lost_claims.explain_repair(written, pod, settings))
        changes = plan_changes(pod, review.namespace, self._circumstances(pod))
        if changes is None:
            return AdmissionResponse(patch=tuple(plan_patch(written, pod)), warnings=warnings), None
        if conflicts := tuple(error for limit_range in ranges for error in explain_limit_range(limit_range, changes.removed)):
            return AdmissionResponse(errors=conflicts), None
        await self._ensure_templates(changes, is_dry_run=review.is_dry_run)
        unshared = explain_unshared(self._hardware.devices) if changes.templates else ()
        return AdmissionResponse(
            patch=changes.patch, warnings=(*warnings, *changes.remarks, *self._of_cluster(review), *unshared)
        ), changes

    def _update(self, pod: Document, stored: Document) -> AdmissionResponse:
        return AdmissionResponse(patch=plan_reapply(pod, stored, self._settings))

    async def _resize(self, review: Review) -> AdmissionResponse:
        try:
            defaults = limit_ranges.read_defaults(await self._limit_ranges(review.namespace), self._settings)
        except (ApiUnavailable, ApiRejected) as exc:
            return AdmissionResponse(errors=(f"cannot read the LimitRanges of namespace {review.namespace}, try again: {exc}",))
        pod, stored = review.object, review.old_object
        answer = self._update(limit_ranges.without_defaults(pod, stored, defaults), stored)
        return replace(answer, warnings=tuple(limit_ranges.explain_ignored(pod, stored, defaults, self._settings.mark)))

    async def _ensure_templates(self, changes: Changes, *, is_dry_run: bool) -> None:
        for template in changes.templates:
            await self._templates.ensure(template, is_dry_run=is_dry_run)

    async def _limit_ranges(self, namespace: str) -> list[Document]:
        return list((await self._api.request("GET", f"/api/v1/namespaces/{namespace}/limitranges"))["items"])

    def _chosen_gpus(self, pod: Document) -> Iterable[DeviceModel]:
        """Returns the devices that the short form's annotation allows. One size makes a percentage an `exactly` request."""
        with suppress(MalformedInput):  # the conversion reports it
            if self._settings.is_short_form:
                selectors = short_form.read_placement(JsonObject(doc=pod).inner("metadata")).selectors
                return [device for device in self._hardware.pinned(selectors) if device.may_match(selectors)]
        return ()

    def _circumstances(self, pod: Document) -> ConversionContext:
        return ConversionContext(
            day=self._api.now().date(),
            gpu_memories=plan_bases(self._chosen_gpus(pod)) or plan_bases(self._hardware.devices),
            unit_mib=self._unit_mib,
            settings=self._settings,
            has_packing=self._has_packing(),
            scheduler_defects=self._scheduler.assumed_defects,
            class_resources={device_class["spec"]["extendedResourceName"] for device_class in self._classes},
        )


class LegacyConverter(Converter):
    """Converts the legacy resource names of vgpu-manager and HAMi."""

    async def review_workload(self, review: Review, quotas: QuotaCheck | None = None) -> AdmissionResponse:
        """Warnings about the conversion of a workload's pods. Changes nothing."""
        answer, _ = await self._convert_template(review, quotas)
        return as_warnings(answer)

    async def serve(self, is_installed: Callable[[], bool]) -> None:
        """Deletes unused templates and recreates missing ones, until cancelled. `is_installed` refers to components/old-names."""
        async with run.background_tasks({"missing templates": self._missing.serve(is_installed)}):
            await self._templates.serve()

    def _explain_no_match(self, pod: Document, rejection: str) -> str:
        if NO_MATCH not in rejection:
            return ""
        models = (str(device.attributes.get("productName")) for device in self._hardware.devices if device.kind is Kind.SHARE)
        return explain_no_match(pod.get("metadata") or {}, models, self._settings.domain)

    def _of_cluster(self, review: Review) -> list[str]:
        return [*self._opt_outs(review), *self._without_shares()]

    def _opt_outs(self, review: Review) -> list[str]:
        labelled = (review.object, self._namespaces.get("", review.namespace) or {})
        return [warning for document in labelled for warning in explain_opt_outs(fields.labels(document))]

    def _without_shares(self) -> list[str]:
        """Returns a warning if no node publishes shares. The one about the pod's template reaches only the webhook."""
        if {device.kind for device in self._hardware.devices} != {Kind.WHOLE}:
            return []
        return [
            "legacy resource names request shares, but the nodes publish only whole GPUs; use a claim of the device class "
            "gpu-manager, or change deviceKind: docs/operate/node-pools.md"
        ]


class ShortFormConverter(Converter):
    """Converts the short form. `validate` returns the errors of a converted pod, given the templates that it references."""

    def __init__(
        self, api: KubeApi, cluster: ClusterView, validate: Callable[[Document, Sequence[Document]], Awaitable[AdmissionResponse]]
    ) -> None:
        super().__init__(api, cluster, unit_mib=1, settings=short_form.SETTINGS, has_packing=lambda: False)
        self._validate = validate

    async def review_workload(self, review: Review, quotas: QuotaCheck | None = None) -> AdmissionResponse:
        """Returns a workload's warnings, with the errors of the pod validator, which sees no claims in the workload itself.

        Only a newly invalid maximum is an error. A larger share alone can cause it, and a rollout would stop the old pods first.
        """
        pod = pod_of(review.object)
        known = set(maximum.explain_invalid(pod_of(review.old_object))) if review.operation == "UPDATE" else set()
        if invalid := tuple(error for error in maximum.explain_invalid(pod) if error not in known):
            return AdmissionResponse(errors=invalid)
        answer, changes = await self._convert_template(review, quotas)
        if changes:
            spec = next(operation["value"] for operation in changes.patch if operation["path"] == "/spec")
            errors = (*answer.errors, *(await self._validate({**pod, "spec": spec}, changes.templates)).errors)
            answer = replace(answer, errors=errors, warnings=(*short_form.explain_fractions(pod), *answer.warnings))
        return as_warnings(answer)

    async def serve(self, is_installed: Callable[[], bool]) -> None:
        """Recreates missing templates, until cancelled. `LegacyConverter` deletes the unused ones of both."""
        await self._missing.serve(is_installed)

    async def _convert(self, review: Review) -> tuple[AdmissionResponse, Changes | None]:
        answer, changes = await super()._convert(review)
        return replace(answer, warnings=(*answer.warnings, *maximum.explain_unwritten(review.object))), changes

    def _update(self, pod: Document, stored: Document) -> AdmissionResponse:
        errors = tuple(short_form.explain_change(pod, stored))
        return AdmissionResponse(errors=errors) if errors else super()._update(pod, stored)

    async def _ensure_templates(self, changes: Changes, *, is_dry_run: bool) -> None:
        for template in changes.templates:
            try:
                await self._templates.ensure(template, is_dry_run=is_dry_run)
            except ApiRejected as exc:
                reason = next(short_form.explain_missing_shares(self._hardware.devices), exc.reason)
                owner = changes.owner_of(template, reason)
                raise MalformedInput(short_form.explain_rejection(reason, *owner)) from exc

    def _of_cluster(self, review: Review) -> list[str]:
        return [*short_form.explain_missing_shares(self._hardware.devices), *self._of_choice(review.object)]

    def _of_choice(self, pod: Document) -> Iterator[str]:
        return short_form.explain_choice(JsonObject(doc=pod).inner("metadata"), self._hardware)

    def _explain_no_match(self, pod: Document, rejection: str) -> str:
        with suppress(MalformedInput):  # the choice is invalid, as the rejection says
            if "its selector" in rejection and fields.annotations(pod).get(USE_GPU):
                return next(self._of_choice(pod), rejection.replace("its selectors", f"the pod's annotation {USE_GPU}"))
        return ""
