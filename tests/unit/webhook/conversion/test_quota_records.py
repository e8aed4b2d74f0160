"""Under a ResourceQuota, a generated claim must be one that its pod's annotation records."""

import json
from datetime import date

import pytest

from vgpu_kube.pods.resource_claims import ENTRY_ANNOTATION
from vgpu_kube.requests import spreading
from vgpu_kube.requests.asked import Kind
from vgpu_kube.scheduling.defects import SchedulerDefect
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import conversion_context
from vgpu_testkit.webhook.legacy import box, patched, pod
from vgpu_testkit.webhook.objects import creation, devices, metadata
from vgpu_testkit.webhook.quotas import set_quota
from vgpu_testkit.webhook.slices import L4, gpu, slice_of
from vgpu_webhook.conversion.policy import short_form
from vgpu_webhook.conversion.policy.pod_changes import plan_changes
from vgpu_webhook.conversion.policy.settings import DEFAULTS
from vgpu_webhook.conversion.quota.claims import ClaimQuotaValidator
from vgpu_webhook.conversion.quota.usage import QuotaUsage

MEMORY, CORES, COUNT, MARK = (f"manager.nvidia.com/{name}" for name in ("memory", "cores", "count", "short-form"))
LEGACY_MARK, DEVICES = "manager.nvidia.com/old-names", "vgpu-manager.deviceclass.resource.k8s.io/devices"
BUDGET = "kubectl label namespace lab manager.nvidia.com/gpu-memory-budget=SIZE"
DENIED = [Mentions("the ResourceQuota gpus", "does not cover the claim", BUDGET)]
HARD = {f"requests.{MEMORY}": "1Ti", "limits.nvidia.com/gpumem": "1M"}


def share(name="main", /, **amounts):
    return {"name": name, "resources": {"limits": {f"manager.nvidia.com/{key}": str(value) for key, value in amounts.items()}}}


def annotated(document, **annotations):
    document["metadata"]["annotations"] = {f"nvidia.com/{key.replace('_', '-')}": text for key, text in annotations.items()}
    return document


async def errors(
    bench, document, edit=lambda _: None, *, settings=short_form.SETTINGS, hard=HARD, change=lambda spec: spec, **context
):
    """Converts the pod, edits and stores it, and validates each of its claims, whose spec has gone through `change`."""
    bench.server.put("resourceslices", slice_of("node", gpu(0), gpu(1, L4)))
    set_quota(bench, hard)
    await bench.start_view()
    sizes = {device.memory_bytes for device in bench.view.hardware.devices if device.kind is Kind.SHARE}
    given = conversion_context(day=date(2026, 3, 10), gpu_memories=sizes, unit_mib=1, settings=settings, **context)
    document["metadata"] |= metadata("copy")
    changes = plan_changes(document, "lab", given)
    specs = {template["metadata"]["name"]: template["spec"]["spec"] for template in changes.templates}
    edit(converted := patched(document, changes.patch))
    bench.server.put("pods", converted)
    short, legacy = (QuotaUsage(bench.api, bench.view, names, unit_mib=1) for names in (short_form.SETTINGS, DEFAULTS))
    validator, found = ClaimQuotaValidator(bench.api, bench.view, short_form=short, legacy=legacy), []
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "copy", "uid": metadata("copy")["uid"], "controller": True}
    for entry in converted["spec"]["resourceClaims"]:
        spec = specs.get(entry["resourceClaimTemplateName"]) or next(iter(specs.values()))
        claim = {"metadata": {"ownerReferences": [owner], "annotations": {ENTRY_ANNOTATION: entry["name"]}}, "spec": change(spec)}
        found += (await validator(creation("resourceclaims", claim))).errors
    return found


def setting(field, key, text):
    return lambda document: document["metadata"][field].update({key: text})


@pytest.mark.parametrize(
    "record",
    [
        {"main": {MEMORY: "7Gi", CORES: "30", COUNT: "2"}},
        {"main": {MEMORY: "8Gi", COUNT: "2"}},
        {"main": {MEMORY: "16Gi", CORES: "60"}},
        {"main": {MEMORY: "much"}},
        {"other": {MEMORY: "8Gi", CORES: "30", COUNT: "2"}},
        {},
    ],
)
async def test_claim_of_a_pod_that_records_less_is_denied(bench, record):
    edit = setting("annotations", MARK, json.dumps(record))

    assert await errors(bench, pod(share(memory="8Gi", cores=30, count=2)), edit) == DENIED


@pytest.mark.parametrize(
    ("container", "edit"),
    [
        (box(gpu=1, gpucores=10), setting("annotations", LEGACY_MARK, '{"main": {"nvidia.com/gpumem": "1000"}}')),
        (box(gpu=1, gpucores=10), setting("annotations", "nvidia.com/use-gputype", "L4")),
        (box(gpumem_percentage=50), setting("annotations", "nvidia.com/use-gputype", "L4")),
        (box(gpumem=1000), setting("annotations", "nvidia.com/vgpu-mode", "mig")),
        (box(vgpu_number=1), setting("labels", LEGACY_MARK, "hami")),
    ],
)
async def test_claim_of_an_edited_legacy_pod_is_denied(bench, container, edit):
    assert await errors(bench, pod(container), edit, settings=DEFAULTS) == DENIED


@pytest.mark.parametrize(
    "exactly",
    [
        devices(memory="9Gi", cores="30"),
        devices(memory="8Gi"),
        devices(cores="30"),
        devices(memory="8Gi", cores="30") | {"allocationMode": "All"},
        devices("mig-manager", memory="8Gi"),
    ],
)
async def test_claim_from_a_replaced_template_is_denied(bench, exactly):
    spec = {"devices": {"requests": [{"name": "vgpu", "exactly": exactly}]}}

    assert await errors(bench, pod(share(memory="8Gi", cores=30)), change=lambda _: spec) == DENIED


async def test_one_record_does_not_cover_two_claims(bench):
    def repeat(document):
        document["spec"]["resourceClaims"].append({**document["spec"]["resourceClaims"][0], "name": "again"})
        document["spec"]["containers"][0]["resources"]["claims"].append({"name": "again"})

    assert await errors(bench, pod(share(memory="8Gi")), repeat) == DENIED


@pytest.mark.parametrize(
    ("hard", "is_denied"),
    [
        ({"requests.nvidia.com/gpu": "0"}, True),
        ({"requests.nvidia.com/gpu.shared": "0"}, True),
        ({"requests.nvidia.com/gpu": "0", DEVICES: "4"}, False),
        ({MEMORY: "1Ti", DEVICES: "4"}, True),
        ({"requests.cpu": "1"}, False),
    ],
)
async def test_users_template_with_the_conversions_label_needs_a_quota_that_counts_it(bench, hard, is_denied):
    def use_own_template(document):
        document["metadata"] |= {"labels": {}, "annotations": {}}
        document["spec"]["resourceClaims"][0]["resourceClaimTemplateName"] = "own"

    found = await errors(bench, pod(share(memory="8Gi")), use_own_template, hard=hard)

    assert found == [Mentions("cannot count this request; an administrator", BUDGET)] * is_denied


async def test_converted_pod_gets_no_claim_under_a_quota_that_has_none_of_its_names(bench):
    found = await errors(bench, pod(box(gpumem=1000)), settings=DEFAULTS, hard={"requests.nvidia.com/gpu.shared": "0"})

    assert found == [Mentions("cannot count this request; an administrator", BUDGET)]


async def test_claim_is_denied_if_its_pod_cannot_be_read(bench):
    found = await errors(bench, pod(share(memory="8Gi")), lambda document: document["metadata"].update(name="other"))

    assert found == ["a ResourceQuota counts this claim by its pod copy, which cannot be read"]


@pytest.mark.parametrize("defects", [frozenset(), frozenset({SchedulerDefect.REPEATS_GPUS})])
@pytest.mark.parametrize(
    ("document", "settings"),
    [
        (pod(share(memory="8G", count=3), share("none", memory=0)), short_form.SETTINGS),
        (pod(share(memory="1Gi", count=2), initContainers=[share("init", memory="1500Mi", cores=40)]), short_form.SETTINGS),
        (pod(box(gpu=2, gpumem_percentage=50), box("all", gpucores=10), initContainers=[box("i", gpumem=900)]), DEFAULTS),
        (annotated(pod(box(gpumem_percentage=50), box("all", gpucores=10)), use_gputype="L4"), DEFAULTS),
        (annotated(pod(box(gpumem_percentage=50), box("all", gpucores=10)), use_gputype="B300"), DEFAULTS),
        (annotated(pod(box(gpu=2, gpumem=900)), numa_bind="true"), DEFAULTS),
        (annotated(pod(box(gpumem=900), box("all", gpu=1)), vgpu_mode="mig"), DEFAULTS),
        (pod(box(vgpu_number=2)), DEFAULTS),
    ],
)
async def test_claims_of_an_unedited_pod_are_admitted(bench, document, settings, defects):
    assert await errors(bench, document, settings=settings, scheduler_defects=defects) == []


async def test_claim_that_spreads_is_admitted(bench):
    assert await errors(bench, pod(share(memory="8Gi")), change=lambda spec: spreading.with_levels(spec, ["vgpu"])) == []
