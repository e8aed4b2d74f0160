"""The rules by which ResourceQuotas count converted pods. `test_quota` tests them through admission."""

import pytest

from vgpu_kube.pods.quota_scopes import is_in_scope
from vgpu_testkit.webhook.legacy import box, pod
from vgpu_webhook.conversion.policy import short_form
from vgpu_webhook.conversion.policy.settings import DEFAULTS
from vgpu_webhook.conversion.quota.policy.charges import Accounting, format_amount
from vgpu_webhook.conversion.quota.policy.retries import controller_of, plan_attempt
from vgpu_webhook.conversion.quota.policy.scopes import is_active

MEMORY = "limits.manager.nvidia.com/memory"


def charges(document, key, settings=DEFAULTS, **spec):
    quota = {"metadata": {"name": "gpus"}, "spec": {"hard": {key: "1"}, **spec}}
    return dict(Accounting(settings=settings, unit_mib=1, gpu_bytes=lambda _: 80 << 30).charges(document, [quota]))


@pytest.mark.parametrize(("now_s", "expected"), [(100, True), (130, True), (131, False)])
def test_terminating_pod_counts_until_its_grace_period_has_passed(now_s, expected):
    metadata = {"deletionTimestamp": "1970-01-01T00:01:40Z", "deletionGracePeriodSeconds": 30}

    assert is_active({"metadata": metadata}, now_s) is expected


@pytest.mark.parametrize(("phase", "expected"), [("Running", True), ("Succeeded", False), ("Failed", False)])
def test_pod_counts_until_it_has_terminated(phase, expected):
    assert is_active({"metadata": {}, "status": {"phase": phase}}, 0) is expected


@pytest.mark.parametrize(
    ("scope", "expected"),
    [("BestEffort", ["BestEffort"]), ("NotBestEffort", ["Burstable", "Guaranteed"]), ("VolumeAttributesClass", [])],
)
def test_scope_selects_pods_by_their_qos_class(scope, expected):
    pods = {qos: {"spec": {}, "status": {"qosClass": qos}} for qos in ("BestEffort", "Burstable", "Guaranteed")}

    assert [qos for qos, document in pods.items() if is_in_scope(document, {"spec": {"scopes": [scope]}})] == expected


@pytest.mark.parametrize(("namespaces", "expected"), [(["other"], True), ([], False)])
def test_affinity_that_lists_namespaces_is_in_the_cross_namespace_scope(namespaces, expected):
    terms = {"preferredDuringSchedulingIgnoredDuringExecution": [{"podAffinityTerm": {"namespaces": namespaces}}]}
    quota = {"spec": {"scopes": ["CrossNamespacePodAffinity"]}}

    assert is_in_scope({"spec": {"affinity": {"podAntiAffinity": terms}}}, quota) is expected


def test_scopes_apply_to_the_limits_of_the_short_form():
    record = {"manager.nvidia.com/short-form": '{"main": {"manager.nvidia.com/memory": "1Gi"}}'}
    document = pod({"name": "main"}, annotations=record)

    assert charges(document, MEMORY, short_form.SETTINGS, scopes=["NotTerminating"]) == {("gpus", MEMORY): 1 << 30}
    assert charges(document, MEMORY, short_form.SETTINGS, scopes=["Terminating"]) == {}


def test_only_hami_charges_limits():
    assert charges(pod(box(gpumem=500)), "limits.nvidia.com/gpumem") == {("gpus", "limits.nvidia.com/gpumem"): 500}
    assert charges(pod(box(vgpu_memory=500)), "limits.nvidia.com/vgpu-memory") == {}


@pytest.mark.parametrize(("count", "expected"), [(0, 0), (1, 100)])
def test_default_cores_are_charged_only_to_a_container_with_a_gpu(count, expected):
    key = "requests.nvidia.com/vgpu-cores"

    assert sum(charges(pod(box(vgpu_number=count)), key).values()) == expected


@pytest.mark.parametrize(
    ("key", "amount", "text"),
    [
        (MEMORY, 0, "0"),
        (MEMORY, 501 << 20, "501Mi"),
        (MEMORY, 501_000_000, "501M"),
        (MEMORY, 300_000_001, "300000001"),
        ("requests.nvidia.com/gpumem", 1_000_000, "1000000"),
    ],
)
def test_only_bytes_are_shown_with_a_unit(key, amount, text):
    assert format_amount(key, amount) == text


@pytest.mark.parametrize(
    ("kind", "is_controller", "expected"), [("Job", True, "owner"), ("Job", False, ""), ("RayCluster", True, "")]
)
def test_only_a_controller_with_known_batches_has_retries(kind, is_controller, expected):
    owner = {"kind": kind, "uid": "owner", "controller": is_controller}

    assert controller_of({"metadata": {"ownerReferences": [owner]}}) == expected


def test_retry_voids_only_the_reservations_of_its_own_controller():
    reserved = {f"{controller}-0": plan_attempt(controller, [], {})[0] for controller in ("web", "batch")}

    assert plan_attempt("web", [], reserved)[1] == {"web-0"}


def test_attempt_after_a_success_is_no_retry():
    first, _ = plan_attempt("web", [], {})
    retry, _ = plan_attempt("web", [], {"web-0": first})

    fields, void = plan_attempt("web", ["uid-of-web-1"], {"web-1": retry})

    assert (retry["retry"], fields["retry"], void) == (True, False, set())


def test_annotation_does_not_lower_the_charge_of_an_unconverted_pod():
    document = pod(box(gpumem=500), annotations={"manager.nvidia.com/old-names": '{"main": {"nvidia.com/gpumem": "1"}}'})

    assert charges(document, "requests.nvidia.com/gpumem") == {("gpus", "requests.nvidia.com/gpumem"): 500}
