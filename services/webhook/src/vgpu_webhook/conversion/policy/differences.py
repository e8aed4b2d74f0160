"""Warnings about the fields of a pod that meant something else under HAMi or vgpu-manager. Pure.

`placement` covers the annotations, and `init_claims` the init containers.
"""

import re
from collections.abc import Collection, Iterator, Mapping

from vgpu_kube.documents import JsonObject
from vgpu_kube.pods.legacy_names import ResourceNames
from vgpu_kube.scheduling.schedulers import is_kube_scheduler
from vgpu_state import driver
from vgpu_webhook.admission import Document
from vgpu_webhook.conversion.policy.asks import (
    HAMI_POLICY,
    WHOLE_PERCENT,
    core_policy,
    limits_of,
    read_amounts,
    request_from_amounts,
)
from vgpu_webhook.conversion.policy.node_choice import legacy_labels, required_labels
from vgpu_webhook.conversion.policy.settings import Settings

_OPT_OUTS = {"hami.io/webhook": "ignore", "vgpu-manager.io/ignore-webhook": "true"}
_VERSION_LABEL = re.compile(r"nvidia\.com/node-(driver-version|cuda-(version|major|minor))")
_VARIABLES = {
    "CUDA_DISABLE_CONTROL|DISABLE_VGPU_CONTROL": "a share always has limits; for all memory of a GPU, request a full share",
    "CUDA_OVERSUBSCRIBE|CUDA_MEM_OVERSOLD": "deviceMemoryRatio of the node's pool controls oversubscription",
    r"CUDA_DEVICE_(MEMORY|SM)_LIMIT(_\d+)?": "only the container's resources set its limits",
    "CUDA_TASK_PRIORITY": "shares have no priorities",
}


def explain_container(container: JsonObject, names: ResourceNames, settings: Settings) -> Iterator[str]:
    """Warnings for a container that gets a claim."""
    for warning in (*_of_resources(limits_of(container), names), *_of_process(container, names, settings)):
        yield f"container {container.text('name')}: {warning}"


def explain_scheduling(spec: Document) -> Iterator[str]:
    """Warnings for the spec of a pod after its conversion."""
    if not is_kube_scheduler(scheduler := spec.get("schedulerName")):
        yield f"schedulerName {scheduler} is kept; the pod starts only if that scheduler supports DRA with consumable capacity"
    # A pod template has no priority yet, only the name of its class.
    if spec.get("priorityClassName") and spec.get("priority", 1) > 0 and spec.get("preemptionPolicy") != "Never":
        yield (
            f"priorityClassName {spec['priorityClassName']} frees a GPU only with components/preemption: Kubernetes does not "
            "preempt pods that have GPU shares"
        )
    for label in sorted(filter(_VERSION_LABEL.fullmatch, required_labels(spec))):
        yield f"the node label {label} is no longer maintained; select driverVersion or cudaDriverVersion in a claim"


def explain_node_choice(written: Document, converted: Document) -> Iterator[str]:
    """Warnings for the node constraints that the conversion of a pod spec has replaced or removed."""
    yield from explain_node_name(written, converted)
    for label in sorted(legacy_labels(written)):
        yield f"the requirement for the node label {label} is removed, because migrated nodes do not have that label"


def explain_opt_outs(labels: Mapping[str, str]) -> Iterator[str]:
    """Warnings for the labels of a pod or namespace that bypassed the legacy webhooks."""
    for label, value in _OPT_OUTS.items():
        if labels.get(label) == value:
            yield f"the label {label}={value} does not prevent the conversion; label the namespace {driver.OPT_OUT_LABEL}=off"


def explain_limit_range(limit_range: Document, removed: Collection[str]) -> Iterator[str]:
    """Errors for bounds on the `removed` resources. The API server checks them after the conversion, and requires a value.

    Source: kubernetes plugin/pkg/admission/limitranger/admission.go.
    """
    rules = JsonObject(doc=limit_range).inner("spec").entries("limits")
    for bound in ("min", "max", "maxLimitRequestRatio"):
        for name in sorted({name for rule in rules for name in rule.inner(bound).doc if name in removed}):
            yield (
                f"LimitRange {limit_range['metadata']['name']} has a {bound} for {name}, which no pod can meet after its "
                "conversion to claims; remove it from the LimitRange, and use a ResourceQuota or a GPU budget instead"
            )


def explain_node_name(written: Document, converted: Document) -> Iterator[str]:
    if (node := written.get("nodeName")) and not converted.get("nodeName"):
        yield f"nodeName {node} becomes a node affinity, so a cordon or an untolerated taint keeps the pod Pending"


def _of_resources(limits: JsonObject, names: ResourceNames) -> Iterator[str]:
    for name in filter(limits.has, names.others):
        yield f"{name} has no equivalent and is dropped"
    if limits.has(names.cores) and limits.quantity(names.cores) > WHOLE_PERCENT:
        yield f"{names.cores} is reduced to {WHOLE_PERCENT}, as in HAMi: it is a percentage of each GPU"
    for name in sorted(limits.doc.keys() - names.all):
        if "gpu" in name.rpartition("/")[2] and limits.quantity(name):
            yield (
                f"{name} is not converted, so the pod stays Pending unless a node advertises it; to configure renamed resources, "
                "see docs/migrate/legacy-names.md"
            )


def _of_process(container: JsonObject, names: ResourceNames, settings: Settings) -> Iterator[str]:
    ask = request_from_amounts(read_amounts(limits_of(container), names, settings), names, mib=1, settings=settings)
    if names == settings.hami and core_policy(container, settings) == "disable" and ask and ask.cores_percent:
        yield f"{HAMI_POLICY}=disable becomes the compute policy balance: the container may use idle compute"
    for variable in container.entries("env"):
        name = variable.text("name")
        if name == HAMI_POLICY and variable.has("valueFrom"):
            yield f"{name} is ignored with valueFrom; set its value in the pod"
        if (variable.text_or_none("value") or "").lower() not in ("false", "f"):
            yield from (f"{name} has no effect; {advice}" for known, advice in _VARIABLES.items() if re.fullmatch(known, name))
    if container.inner("securityContext").flag("privileged"):
        yield "a privileged container can bypass its limits, and is rejected by default; see docs/operate/webhook.md"
