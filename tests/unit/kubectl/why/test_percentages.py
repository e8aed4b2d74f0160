"""`why` for a pod with a percentage of a GPU's memory, whose claim the real conversion has made."""

from datetime import date

from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.scheduling import evaluate, l4, pod_for, published, snapshot_of
from vgpu_testkit.kubectl.tenant import MEMORY, Tenant
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import conversion_context
from vgpu_testkit.webhook.legacy import patched
from vgpu_webhook.conversion.policy.pod_changes import plan_changes
from vgpu_webhook.conversion.policy.short_form import SETTINGS

PERCENT = "manager.nvidia.com/memory-percent"


def why(percent: int, *claims: Object, created_on_mib: int = 22554, held_mib: int = 0) -> list[str]:
    written = pod_for("new")
    written["spec"]["containers"] = [{"name": "main", "resources": {"limits": {PERCENT: str(percent)}}}]
    given = conversion_context(day=date(2026, 3, 10), gpu_memories=[created_on_mib << 20], unit_mib=1, settings=SETTINGS)
    changes = plan_changes(written, "default", given)
    assert changes is not None
    slices = published("node-a", l4(0))
    (device,) = (device for stored in slices for device in stored["spec"].get("devices", ()) if device["name"] == "vgpu-0")
    device["attributes"]["heldBackMiB"] = {"int": held_mib}
    device["capacity"]["memory"] = {"value": f"{22554 - held_mib}Mi"}
    return list(evaluate(patched(written, changes.patch), [changes.templates[0]["spec"]], snapshot_of(slices, claims)).reasons)


def test_half_that_has_no_room_is_told_its_amount() -> None:
    reasons = why(50, claim("a", "holder", device="vgpu-0", gib=20, cores=10), held_mib=768)

    assert reasons[0] == Mentions(
        "container main needs 11277Mi and 10 % of the compute of a GPU, but none has that much allocatable"
    )
    assert Mentions(f"container main has {PERCENT}: 50") in reasons


def test_all_memory_is_told_about_the_game() -> None:
    assert why(100, held_mib=16384)[:2] == [
        "container main needs all memory of a GPU, and takes none of which processes outside pods have more than a quarter",
        Mentions("held back for processes outside pods", "(node-a, GPU 0: 16Gi)"),
    ]


def test_percentage_of_a_size_that_is_gone_must_be_recreated() -> None:
    assert why(50, created_on_mib=7786)[0] == Mentions("a size of GPU that no node publishes now", "recreate the pod")


def test_quota_that_rejects_a_percentage_is_explained_also_without_the_gpus(tenant: Tenant) -> None:
    job, key = tenant.workload("Job", "train", 8), f"requests.{MEMORY}"
    job["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"] = {PERCENT: "50"}
    tenant.add("ResourceQuota", "gpus", spec={"hard": {key: "10Gi"}}, status={"used": {key: "0"}})
    denial = f"is forbidden: exceeded quota: gpus, requested: {key}=11277Mi, used: {key}=0, limited: {key}=10Gi"
    tenant.warn(job, "FailedCreate", denial)
    assert tenant.why("Job/train")[0] == Mentions("it waits for the ResourceQuota gpus")

    tenant.objects["resourceslices"] = published("node-a", l4(0))
    tenant.terminal.hidden = []

    assert tenant.why("Job/train")[:2] == [
        "it waits for the ResourceQuota gpus: it requests 11277Mi of GPU memory, and the limit is 10Gi",
        Mentions(f"replace `{PERCENT}` by `{MEMORY}: 10Gi`"),
    ]
