"""Checks of the admission webhook. Most of its entries fail open, so an outage causes no error by itself."""

import base64
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding, good, join_names, note, wrong
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed.managers import find_manager
from vgpu_kubectl.model.messages.explanation import REINSTALL, Part
from vgpu_state import driver

NAME = "vgpu-webhook"
CONFIGURATION = "vgpu-manager"
PACKING_CONFIGURATION = f"{CONFIGURATION}-packing"
SHORT_FORM_CONFIGURATION = f"{CONFIGURATION}-limits"
PROBE: Document = {
    "kind": "ResourceClaim",
    "metadata": {"generateName": "vgpu-doctor-"},
    "spec": {
        "devices": {
            "requests": [{"name": "gpu", "exactly": {"deviceClassName": "vgpu-manager"}}],
            "config": [{"opaque": {"driver": driver.NAME, "parameters": {"kind": "DoctorProbe"}}}],
        }
    },
}
"""A claim that only the webhook rejects: the API server and the admission policies accept any opaque parameters."""

_CLAIMS = f"claims.{driver.NAME}"
# The entries that every installation has, and the effect of their absence.
_REQUIRED_ENTRIES = {
    _CLAIMS: "claims are not validated",
    f"pods.{driver.NAME}": "pods are not validated",
    f"reservations.{driver.NAME}": "pods can be scheduled with claims that the node rejects",
    f"memory-budget.{driver.NAME}": "GPU memory budgets are not enforced",
    f"cores-budget.{driver.NAME}": "GPU compute budgets are not enforced",
}
_OURS = rf'webhook "[\w-]+\.{re.escape(driver.NAME)}"'
_CERTIFICATE = re.compile(rb"-----BEGINCERTIFICATE-----([^-]+)")
_TERMS = {"In": "{} in ({})", "NotIn": "{} notin ({})", "Exists": "{}", "DoesNotExist": "!{}"}
_UNVALIDATED = "claims and pods are not validated"
_SHORT_FORM_REJECTED = f"pods with {driver.NAME}/memory are rejected"
_DIFFER = f"differ from {_CLAIMS} in secret path, Service or caBundle"
_UNREACHABLE = markup(
    "check the caBundle, the webhook's log, and that the control plane can reach its pods: docs/operate/webhook.md"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Webhook:
    """The webhook's objects, each None if it does not exist. `has_legacy_role` means that components/old-names is installed."""

    namespace: str
    deployment: Document | None
    service: Document | None
    endpoint_slices: Sequence[Document]
    validating: Document | None
    mutating: Document | None
    has_legacy_role: bool

    @property
    def is_installed(self) -> bool:
        return any((self.deployment, self.service, self.validating, self.mutating))

    @property
    def entries(self) -> list[Document]:
        return [
            entry
            for configuration in (self.validating, self.mutating)
            if configuration
            for entry in configuration.get("webhooks") or ()
        ]

    @property
    def claims_entry(self) -> Document | None:
        return next((entry for entry in self.entries if entry["name"] == _CLAIMS), None)


def check_objects(webhook: Webhook) -> Iterator[Finding]:
    """Reports the failures that are visible in the webhook's objects, without a request to it."""
    yield from _check_configuration(webhook)
    if webhook.has_legacy_role and not webhook.mutating:
        effect = "pods with legacy resource names are not converted, and stay Pending"
        yield wrong(f"the MutatingWebhookConfiguration {CONFIGURATION} is missing, so {effect}", REINSTALL)
    if all("service" in entry["clientConfig"] for entry in webhook.entries):  # otherwise it runs outside of the cluster
        if cause := _backend_fault(webhook):
            yield wrong(f"{cause[0]}, so {_outage_effect(webhook)}", cause[1])
        else:
            yield from _check_entries(webhook)


def check_deployment(deployment: Document | None, namespace: str) -> Iterator[Finding]:
    """Reports the failures that the Deployment alone shows, for a user who cannot read the other objects."""
    if deployment and (cause := _deployment_fault(deployment, namespace)):
        yield wrong(f"{cause[0]}, so {_UNVALIDATED}, and some may be rejected", cause[1])


def validate_probe(webhook: Webhook, rejection: str | None) -> Finding:
    """Returns the verdict on a dry run of PROBE. `rejection` is None if it was admitted."""
    if rejection is None or re.search(f"failed calling {_OURS}", rejection):
        # What precedes the cause is the webhook's URL, whose path is a secret.
        cause = rejection.rpartition('": ')[2] if rejection else "an invalid test claim was admitted"
        return wrong(f"the API server gets no response from the webhook ({cause}), so {_outage_effect(webhook)}", _UNREACHABLE)
    if re.search(f"{_OURS} denied", rejection):
        return good("the webhook validates claims")
    advice = "the test creates a ResourceClaim as a dry run; use -n with a namespace where you can do that"
    return note(f"whether the API server reaches the webhook was not checked: {rejection}", advice)


def check_packing(packing: Document | None, claims_entry: Document) -> Iterator[Finding]:
    """Reports entries of components/packing that do not reach the webhook in the same way as the probed entry."""
    if differing := _differing((packing or {}).get("webhooks") or (), claims_entry):
        yield wrong(
            f"the entries {join_names(differing)} of the MutatingWebhookConfiguration {PACKING_CONFIGURATION} {_DIFFER}, "
            "so pods are not packed, or claims get no topology preferences",
            markup(
                "check the webhook's log, that its ClusterRole permits updating this configuration, and with cert-manager, "
                "that the configuration has the annotation: docs/operate/webhook.md"
            ),
        )


def check_short_form(configuration: Document | None, claims_entry: Document) -> Iterator[Finding]:
    """Reports a missing or misconfigured entry for the short form.

    Its entries must reach the webhook in the same way as the probed entry.
    """
    subject = f"the MutatingWebhookConfiguration {SHORT_FORM_CONFIGURATION}"
    if configuration is None:
        yield wrong(f"{subject} is missing, so {_SHORT_FORM_REJECTED}", REINSTALL)
    elif differing := _differing(configuration.get("webhooks") or (), claims_entry):
        yield wrong(
            f"the entries {join_names(differing)} of {subject} {_DIFFER}, so {_SHORT_FORM_REJECTED}",
            markup(
                "check the webhook's log, that it has the ClusterRole vgpu-webhook-short-form, and with cert-manager, "
                "that the configuration has the annotation: docs/operate/webhook.md"
            ),
        )


def namespace_selector(entry: Document) -> str:
    """Returns the entry's namespaceSelector in the syntax of a list request."""
    selector = entry.get("namespaceSelector") or {}
    terms = [f"{key}={value}" for key, value in (selector.get("matchLabels") or {}).items()]
    expressions = selector.get("matchExpressions") or ()
    terms += [
        _TERMS[expression["operator"]].format(expression["key"], ",".join(expression.get("values") or ()))
        for expression in expressions
    ]
    return ",".join(terms)


def _check_configuration(webhook: Webhook) -> Iterator[Finding]:
    subject = f"the ValidatingWebhookConfiguration {CONFIGURATION}"
    if not webhook.validating:
        yield wrong(f"{subject} is missing, so {_UNVALIDATED}, and GPU budgets are not enforced", REINSTALL)
        return
    present = {entry["name"] for entry in webhook.entries}
    for name, effect in _REQUIRED_ENTRIES.items():
        if name not in present:
            yield wrong(f"{subject} lacks the entry {name}, so {effect}", REINSTALL)


def _backend_fault(webhook: Webhook) -> tuple[str, Part] | None:
    """Returns why no pod receives the webhook's requests, and the remedy."""
    where = f"{NAME} -n {webhook.namespace}"
    if webhook.deployment is None:
        return f"the Deployment {NAME} is missing", REINSTALL
    if cause := _deployment_fault(webhook.deployment, webhook.namespace):
        return cause
    if webhook.service is None:
        return f"the Service {NAME} is missing", REINSTALL
    endpoints = [
        endpoint
        for endpoint_slice in webhook.endpoint_slices
        if endpoint_slice.get("ports")
        for endpoint in endpoint_slice.get("endpoints") or ()
    ]
    if not any((endpoint.get("conditions") or {}).get("ready", True) for endpoint in endpoints):
        return f"the Service {NAME} has no ready endpoint", markup(
            t"check its selector and port: `kubectl describe service/{where}`"
        )
    return None


def _deployment_fault(deployment: Document, namespace: str) -> tuple[str, str] | None:
    where = f"{NAME} -n {namespace}"
    if deployment["spec"].get("replicas") == 0:
        manager = find_manager(deployment)
        risk = f"use the number of replicas that {manager} sets, because another is undone or makes its next update fail: "
        return "the webhook is scaled to 0", markup(
            t"{risk if manager else ''}run `kubectl scale deployment/{where} --replicas=2`"
        )
    if not fields.status(deployment).get("readyReplicas"):
        return "no webhook pod is ready", markup(t"see `kubectl describe deployment/{where}`")
    return None


def _check_entries(webhook: Webhook) -> Iterator[Finding]:
    """Reports entries whose address or CA differs from the probed entry's, because the probe says nothing about them."""
    if not webhook.claims_entry:
        return
    if differing := _differing(webhook.entries, webhook.claims_entry):
        effect = "some requests are not validated, or are rejected"
        yield wrong(f"the webhook entries {join_names(differing)} {_DIFFER}, so {effect}", REINSTALL)


def _differing(entries: Sequence[Document], probed: Document) -> list[str]:
    return [entry["name"] for entry in entries if not _is_equivalent(entry["clientConfig"], probed["clientConfig"])]


def _is_equivalent(config: Document, probed: Document) -> bool:
    """Compares two clientConfigs. Each entry has its own secret path, so only the presence of a path is compared."""
    services = [client.get("service", {}) for client in (config, probed)]
    addresses = [{**service, "path": bool(service.get("path"))} for service in services]
    first, second = _authorities(config), _authorities(probed)
    return addresses[0] == addresses[1] and (first == second or bool(first & second))


def _authorities(client: Document) -> set[bytes]:
    return set(_CERTIFICATE.findall(b"".join(base64.b64decode(client.get("caBundle") or "").split())))


def _outage_effect(webhook: Webhook) -> str:
    closed = {entry["name"].partition(".")[0] for entry in webhook.entries if entry.get("failurePolicy", "Fail") == "Fail"}
    effects = ["all new claims are rejected" if "claims" in closed else _UNVALIDATED]
    if closed & {"memory-budget", "cores-budget"}:
        effects.append("namespaces with a GPU budget cannot create claims or allocate GPUs")
    if "old-names" in closed:
        effects.append("pods with legacy resource names are rejected")
    return "; ".join([*effects, _SHORT_FORM_REJECTED])
