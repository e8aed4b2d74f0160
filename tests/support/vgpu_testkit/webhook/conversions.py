"""Converts pods with legacy resource names, and summarizes the result."""

from datetime import date

from vgpu_testkit.webhook.bare import conversion_context
from vgpu_testkit.webhook.legacy import patched
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.config import parse_config
from vgpu_webhook.conversion.policy.pod_changes import Changes, plan_changes


def convert(document: Object, settings: str = "", *, gpus_mib: tuple[int, ...] = (80000,), unit_mib: int = 1) -> Changes:
    parsed = parse_config([], {"VGPU_OLD_NAMES_SETTINGS": settings}).old_names
    given = conversion_context(
        day=date(2026, 3, 10), gpu_memories=[mib << 20 for mib in gpus_mib], unit_mib=unit_mib, settings=parsed
    )
    changes = plan_changes(document, "lab", given)
    assert changes is not None
    return changes


def converted(document: Object, settings: str = "") -> Object:
    return patched(document, convert(document, settings).patch)


def claims(changes: Changes) -> list[str]:
    """Each claim of the pod as "COUNT MEMORY CORES"."""
    requests = {
        template["metadata"]["name"]: template["spec"]["spec"]["devices"]["requests"][0]["exactly"]
        for template in changes.templates
    }
    used = [requests[entry["resourceClaimTemplateName"]] for entry in changes.patch[-1]["value"].get("resourceClaims", ())]
    return [
        "{count} {memory} {cores}".format_map({"memory": "all", **request, **request["capacity"]["requests"]}) for request in used
    ]


def other_warnings(changes: Changes) -> tuple[str, ...]:
    """The warnings except that for omitted cores, which has its own test."""
    return tuple(warning for warning in changes.remarks if "sets no cores" not in warning)
