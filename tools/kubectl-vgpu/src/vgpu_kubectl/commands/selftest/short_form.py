"""Checks that a pod with the short form is admitted. The self-test's own pod has a claim, so it does not need the webhook."""

import re
from collections.abc import Iterator
from contextlib import suppress
from copy import copy

from vgpu_kube import fields
from vgpu_kubectl.commands.selftest import offers
from vgpu_kubectl.commands.selftest.policy import manifests
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, passed, skipped
from vgpu_kubectl.commands.selftest.policy.pod_check import DOCTOR
from vgpu_kubectl.commands.selftest.run import Run
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state import driver

_NAME = "short-form"
_LIMIT = f"{driver.NAME}/memory"


def validate_short_form(run: Run) -> Iterator[Check]:
    """Submits such a pod as a dry run. Yields nothing if the webhook is not installed, or is turned off for the namespace."""
    api, ports = copy(run.api), list[str]()
    try:
        if api.namespace in (find_installation(api), "kube-system"):  # the webhook skips these
            api.namespace = "default"
        ports = offers.read_ports(run.api, "webhook", "reviews")
        limits = {_LIMIT: f"{run.limit_bytes >> 20}Mi"}
        api.validate_mine("pods", manifests.plan_short_form(run.job.name, run.plan_pod(None)[0], limits))
    except (ApiFailed, offers.ProbeNotRunning) as failure:
        rejected = f"a pod with {_LIMIT} is rejected in namespace {api.namespace}"
        if re.search(rf'failed calling webhook "[\w.-]+\.{re.escape(driver.NAME)}"', str(failure)):
            cause = str(failure).rpartition('": ')[2]  # what precedes it is the webhook's URL, whose path is a secret
            remedy = markup(
                t"allow the control plane to reach port {', '.join(ports)} of the vgpu-webhook pods: docs/operate/webhook.md"
            )
            yield failed(_NAME, f"{rejected}: the API server cannot call the webhook ({cause})", remedy if ports else DOCTOR)
        elif "was not converted to a claim" not in str(failure):
            yield skipped(_NAME, markup(t"not tested in namespace {api.namespace}: {failure}"))
        elif ports and not _is_exempt(api):
            yield failed(_NAME, f"{rejected}: the webhook did not convert it", DOCTOR)
    else:
        yield passed(_NAME, f"a pod with {_LIMIT} is admitted in namespace {api.namespace}")


def _is_exempt(api: Api) -> bool:
    """Returns whether the webhook is turned off for the namespace, or may be because the user cannot read it."""
    with suppress(ApiFailed):
        return fields.labels(api.get(f"/api/v1/namespaces/{api.namespace}")).get(f"{driver.NAME}/webhook") == "off"
    return True
