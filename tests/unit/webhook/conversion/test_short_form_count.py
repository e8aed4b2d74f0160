"""nvidia.com/gpu beside manager.nvidia.com/memory is the number of shares, and converted pods tolerate the GPU taint."""

from dataclasses import replace
from datetime import date

import pytest

from vgpu_kube.pods.short_form import written_limits
from vgpu_state.errors import MalformedInput
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import conversion_context
from vgpu_testkit.webhook.legacy import patched, pod
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.conversion.policy import limit_ranges, lost_claims
from vgpu_webhook.conversion.policy.pod_changes import Changes, ConversionContext, plan_changes
from vgpu_webhook.conversion.policy.pod_edits import plan_reapply
from vgpu_webhook.conversion.policy.recreation import plan_template
from vgpu_webhook.conversion.policy.settings import DEFAULTS, parse_settings
from vgpu_webhook.conversion.policy.short_form import SETTINGS, explain_change
from vgpu_webhook.conversion.quota.policy.charges import Accounting
from vgpu_webhook.pods.policy.used_claims import gpus_beside_claims

MEMORY, CORES, COUNT = (f"manager.nvidia.com/{name}" for name in ("memory", "cores", "count"))
GPU = "nvidia.com/gpu"
GIVEN = conversion_context(day=date(2026, 3, 10), gpu_memories={80 << 30}, unit_mib=1, settings=SETTINGS)
TWO = {MEMORY: "8Gi", GPU: "2"}


def box(limits: Object, name: str = "main") -> Object:
    return {"name": name, "resources": {"limits": dict(limits), "requests": dict(limits)}}


def changes(document: Object, given: ConversionContext = GIVEN) -> Changes:
    found = plan_changes(document, "lab", given)
    assert found is not None
    return found


def converted(document: Object, given: ConversionContext = GIVEN) -> Object:
    return patched(document, changes(document, given).patch)


def counts(document: Object) -> list[int]:
    return [template["spec"]["spec"]["devices"]["requests"][0]["exactly"]["count"] for template in changes(document).templates]


def resources(document: Object, index: int = 0) -> Object:
    found: Object = document["spec"]["containers"][index]["resources"]
    return found


def toleration(key: str) -> Object:
    """What the admission plugin ExtendedResourceToleration adds."""
    return {"key": key, "operator": "Exists", "effect": "NoSchedule"}


@pytest.mark.parametrize(
    ("amounts", "count", "left"),
    [
        ({GPU: "1"}, 1, {}),
        ({GPU: "2"}, 2, {}),
        ({GPU: "2", COUNT: "2"}, 2, {}),
        ({GPU: "0"}, 1, {GPU: "0"}),
        ({GPU: "0", COUNT: "3"}, 3, {GPU: "0"}),
    ],
)
def test_gpu_is_the_count_and_is_removed(amounts: Object, count: int, left: Object) -> None:
    document = pod(box({MEMORY: "8Gi", **amounts}))

    assert (counts(document), changes(document).remarks) == ([count], ())
    assert resources(converted(document)) == {"limits": left, "requests": left, "claims": [{"name": "main"}]}


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        (TWO | {COUNT: "1"}, f"{GPU} is 2, but {COUNT} is 1; both are the number of GPUs, so remove one"),
        (TWO | {COUNT: "0"}, f"{GPU} is 2, but {COUNT} is 0"),
        (TWO | {GPU: "17"}, f"{GPU} is 17; expected a whole number from 1 to 16"),
        (TWO | {GPU: "500m"}, f"{GPU} is 0.5; expected"),
        (TWO | {GPU: "-1"}, f"{GPU} is -1; expected"),
        ({GPU: "1", CORES: "30"}, f"has {CORES} and {GPU}; for a share set {MEMORY}, such as 8Gi; otherwise remove"),
        ({GPU: "1", CORES: "30", MEMORY: "0"}, f"has {CORES} and {GPU}; for a share"),
        (TWO | {"nvidia.com/gpucores": "30"}, f"remove nvidia.com/gpucores, and use {CORES}"),
        (TWO | {"nvidia.com/vgpu-cores": "30"}, f"remove nvidia.com/vgpu-cores, and use {CORES}"),
        (TWO | {"nvidia.com/vgpu-number": "2"}, f"remove nvidia.com/vgpu-number, and use {COUNT}"),
        (TWO | {"nvidia.com/priority": "1"}, f"has both {MEMORY} and nvidia.com/priority; remove nvidia.com/priority"),
        ({CORES: "30", "nvidia.com/gpumem": "1000"}, f"remove nvidia.com/gpumem, and use {MEMORY}"),
    ],
)
def test_contradiction_is_rejected(limits: Object, message: str) -> None:
    with pytest.raises(MalformedInput) as raised:
        changes(pod(box(limits)))

    assert str(raised.value) == Mentions("container main", message)


@pytest.mark.parametrize(
    ("limits", "message"), [(TWO | {GPU: "1"}, f"the request for {GPU} differs"), ({MEMORY: "8Gi"}, f"{GPU} is only in")]
)
def test_request_without_an_equal_limit_is_rejected(limits: Object, message: str) -> None:
    with pytest.raises(MalformedInput, match=message):
        changes(pod({"name": "main", "resources": {"limits": limits, "requests": TWO}}))


def test_other_containers_keep_their_whole_gpus() -> None:
    whole, opted_out = box({GPU: "1"}, "whole"), box({GPU: "1", MEMORY: "0"}, "opted-out")
    document = pod(box(TWO), whole, opted_out)

    once = converted(document)

    assert (once["spec"]["containers"][1:], changes(document).remarks) == ([whole, opted_out], ())
    assert lost_claims.repaired(once, SETTINGS, frozenset()) == once


def test_count_in_a_workload_is_no_whole_gpu_beside_its_claims() -> None:
    document = pod(box(TWO), box({GPU: "1"}, "whole"), box(TWO | {f"{GPU}.shared": "1"}, "replica"))

    assert gpus_beside_claims(document) == {"whole": GPU, "replica": f"{GPU}.shared"}


def test_init_container_reuses_the_share_or_gets_a_warning_about_its_whole_gpu() -> None:
    sidecar = box({MEMORY: "1Gi", GPU: "1"}, "cache") | {"restartPolicy": "Always"}
    document = pod(box(TWO), initContainers=[sidecar, box(TWO, "fetch"), box({GPU: "1"}, "check")])

    inits = converted(document)["spec"]["initContainers"]

    assert [(container["resources"]["limits"], container["resources"].get("claims")) for container in inits] == [
        ({}, [{"name": "cache"}]),
        ({}, [{"name": "main"}]),
        ({GPU: "1"}, None),
    ]
    assert changes(document).remarks == (Mentions("init container check", "whole GPUs", f"add {MEMORY}"),)


@pytest.mark.parametrize(
    ("settings", "more"),
    [
        (f"resourceCountName={GPU}", {}),
        ("", {"schedulerName": "hami-scheduler"}),
        ("", {"annotations": {"nvidia.com/use-gputype": "A100"}}),
    ],
)
def test_conversion_of_legacy_names_leaves_the_count(settings: str, more: Object) -> None:
    legacy, document = replace(GIVEN, settings=parse_settings(settings)), pod(box(TWO), **more)
    with_default = converted(document)
    resources(with_default)["limits"][GPU] = "1"

    assert [plan_changes(variant, "lab", legacy) for variant in (document, with_default)] == [None, None]


def test_container_with_hamis_names_may_be_in_the_same_pod_but_not_the_same_container() -> None:
    legacy, hami = replace(GIVEN, settings=DEFAULTS), {GPU: "1", "nvidia.com/gpumem": "1000"}

    assert counts(converted(pod(box(TWO), box(hami, "old")), legacy)) == [2]
    with pytest.raises(MalformedInput, match=r"remove nvidia\.com/gpumem"):
        changes(converted(pod(box(TWO | hami)), legacy))


@pytest.mark.parametrize("added", [{GPU: "1"}, {GPU: "1", MEMORY: "0"}, {GPU: "1", CORES: "30"}])
def test_second_call_removes_a_gpu_that_was_added_after_the_conversion(added: Object) -> None:
    once = converted(pod(box(TWO)))
    resources(once)["limits"] |= added

    twice = converted(lost_claims.repaired(once, SETTINGS, frozenset(added.items())))

    assert (GPU in resources(twice)["limits"], written_limits(twice)) == (False, {"main": TWO})
    assert changes(once).remarks == tuple(Mentions(f"{name}={added[name]}", "is ignored") for name in sorted(added))


def test_count_survives_the_loss_of_the_claims_and_of_the_template() -> None:
    (template,), stored = changes(pod(box(TWO))).templates, converted(pod(box(TWO)))
    stored["metadata"]["namespace"] = "lab"
    stripped = {**stored, "spec": {"containers": [box({})]}}

    assert counts(lost_claims.repaired(stripped, SETTINGS, frozenset())) == [2]
    assert plan_template(stored, template["metadata"]["name"], GIVEN) == template


def test_manifest_can_be_applied_again_but_not_with_another_count() -> None:
    stored = converted(pod(box(TWO)))
    same, other = ({**stored, "spec": {**stored["spec"], "containers": [box(limits)]}} for limits in (TWO, TWO | {GPU: "1"}))

    assert patched(same, plan_reapply(same, stored, SETTINGS)) == stored
    assert list(explain_change(other, stored)) == [
        f"container main: {GPU} cannot change from 2 to 1 in an existing pod; recreate the pod"
    ]


def test_resize_of_the_cpu_does_not_get_the_default_gpu_of_a_limit_range() -> None:
    stored, resized = converted(pod(box(TWO))), converted(pod(box(TWO)))
    resources(resized)["limits"][GPU] = "1"
    defaults = limit_ranges.read_defaults([{"spec": {"limits": [{"default": {GPU: "1"}}]}}], SETTINGS)

    assert limit_ranges.without_defaults(resized, stored, defaults) == stored


def test_quotas_count_the_shares_and_no_whole_gpu() -> None:
    hard = {f"requests.{name}": "100Gi" for name in (MEMORY, COUNT, GPU)}
    quotas = [{"metadata": {"name": "gpus"}, "spec": {"hard": hard}}]
    short, legacy = (Accounting(settings=settings, unit_mib=1, gpu_bytes=lambda _: 80 << 30) for settings in (SETTINGS, DEFAULTS))
    stored = converted(pod(box(TWO)))

    assert short.charges(stored, quotas) == {("gpus", f"requests.{MEMORY}"): 16 << 30, ("gpus", f"requests.{COUNT}"): 2}
    assert legacy.charges(stored, quotas) == {}


@pytest.mark.parametrize(
    ("limits", "before", "after"),
    [
        ({MEMORY: "8Gi"}, [], []),
        ({MEMORY: "8Gi"}, ["example.com/nic"], ["example.com/nic"]),
        ({MEMORY: "8Gi", CORES: "30"}, [CORES, MEMORY], [CORES, MEMORY, GPU]),
        (TWO, [MEMORY, GPU], [MEMORY, GPU]),
        ({MEMORY: "8Gi", COUNT: "0"}, [COUNT, MEMORY], [COUNT, MEMORY]),
    ],
)
def test_pod_with_a_share_tolerates_the_gpu_taint_if_it_tolerates_our_name(limits, before, after) -> None:
    result = converted(pod(box(limits), tolerations=[toleration(key) for key in before]))

    assert result["spec"]["tolerations"] == [toleration(key) for key in after]


@pytest.mark.parametrize(("settings", "name"), [(SETTINGS, MEMORY), (DEFAULTS, "nvidia.com/gpumem")])
def test_replaced_pod_keeps_the_toleration(settings, name) -> None:
    document = pod(box({name: "8Gi" if name == MEMORY else "1000"}), tolerations=[toleration(name)])
    stored = converted(document, replace(GIVEN, settings=settings))

    replaced = patched(document, plan_reapply(document, stored, settings))

    assert replaced["spec"]["tolerations"] == [toleration(name), toleration(GPU)]
