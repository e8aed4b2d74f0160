"""Examines the admission webhook for `doctor`: first its objects, then whether the API server really calls it."""

from collections.abc import Iterator
from contextlib import suppress
from copy import copy

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding, Severity, note, wrong
from vgpu_kubectl.commands.doctor.policy import webhook_checks
from vgpu_kubectl.commands.doctor.policy.webhook_checks import CONFIGURATION, NAME, PACKING_CONFIGURATION, Webhook
from vgpu_kubectl.installation.cordon import explain_cordon
from vgpu_kubectl.installation.reading import ADMISSION, RBAC, find, items, read_controllers
from vgpu_kubectl.model.installed.workloads import services_of
from vgpu_kubectl.output.prose import as_text
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden


def examine_webhook(api: Api, namespace: str) -> Iterator[Finding]:
    """Yields the findings about the webhook, or none if it is not installed.

    Raises:
        Forbidden: the user cannot read its objects.
    """
    deployments = read_controllers(api, namespace, "deployments")
    deployment = next((deployment for deployment in deployments if "webhook" in services_of(deployment)), None)
    try:
        webhook = _read_webhook(api, namespace, deployment)
    except Forbidden:
        yield from webhook_checks.check_deployment(deployment, namespace)
        raise
    if not webhook.is_installed:
        return
    failures = list(webhook_checks.check_objects(webhook))
    if failures and (cordon := explain_cordon(api)):
        cause, remedy = cordon
        yield wrong(cause, as_text(remedy))
    yield from failures
    if failures or not webhook.claims_entry:
        return
    probed = webhook_checks.validate_probe(webhook, _probe(api, webhook.claims_entry))
    yield probed
    if probed.verdict is not Severity.WRONG:
        yield from _examine_short_form(api, webhook.claims_entry)
        yield from _examine_packing(api, webhook.claims_entry)


def _read_webhook(api: Api, namespace: str, deployment: Document | None) -> Webhook:
    slices = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector=kubernetes.io/service-name={NAME}"
    return Webhook(
        namespace=namespace,
        deployment=deployment,
        service=find(api, f"/api/v1/namespaces/{namespace}/services/{NAME}"),
        endpoint_slices=items(api, slices),
        validating=find(api, f"{ADMISSION}/validatingwebhookconfigurations/{CONFIGURATION}"),
        mutating=find(api, f"{ADMISSION}/mutatingwebhookconfigurations/{CONFIGURATION}"),
        has_legacy_role=find(api, f"{RBAC}/clusterroles/{NAME}-old-names") is not None,
    )


def _probe(api: Api, entry: Document) -> str | None:
    """Submits an invalid claim as a dry run. Returns the error, or None if the claim was admitted."""
    probing = copy(api)
    try:
        probing.namespace = _covered_namespace(api, entry)
        probing.validate_mine("resourceclaims", webhook_checks.PROBE)
    except ApiFailed as failure:
        return str(failure)
    return None


def _covered_namespace(api: Api, entry: Document) -> str:
    """Returns a namespace whose claims the webhook validates, preferably the user's own."""
    with suppress(Forbidden):
        listed = api.list_all("namespaces", labelSelector=webhook_checks.namespace_selector(entry))
        names = [namespace["metadata"]["name"] for namespace in listed if "deletionTimestamp" not in namespace["metadata"]]
        if names:
            return api.namespace if api.namespace in names else str(names[0])
    raise ApiFailed("no namespace that it validates is visible to you")


def _examine_short_form(api: Api, claims_entry: Document) -> Iterator[Finding]:
    name = webhook_checks.SHORT_FORM_CONFIGURATION
    try:
        configuration = find(api, f"{ADMISSION}/mutatingwebhookconfigurations/{name}")
    except Forbidden:
        yield note(f"the MutatingWebhookConfiguration {name} was not checked: you lack permission to get it")
    else:
        yield from webhook_checks.check_short_form(configuration, claims_entry)


def _examine_packing(api: Api, claims_entry: Document) -> Iterator[Finding]:
    """Checks the configuration for packing. A role that lists the other configurations by name may not include it."""
    try:
        packing = find(api, f"{ADMISSION}/mutatingwebhookconfigurations/{PACKING_CONFIGURATION}")
    except Forbidden:
        yield note(f"the MutatingWebhookConfiguration {PACKING_CONFIGURATION} was not checked: you lack permission to get it")
    else:
        yield from webhook_checks.check_packing(packing, claims_entry)
