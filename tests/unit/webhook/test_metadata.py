"""Our annotations, labels and resources get a warning if they are misspelt, or on an object that does not read them."""

import re
from pathlib import Path

import pytest
import yaml

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import claim_validator
from vgpu_testkit.webhook.legacy import MISSPELT_RESOURCES
from vgpu_testkit.webhook.objects import allocated, claim, container, creation, devices, pod, update
from vgpu_webhook.conversion.policy.settings import DEFAULTS
from vgpu_webhook.metadata.validator import MetadataValidator

COMPUTE, NODE, TOPOLOGY = "nvidia.com/vgpu-compute-policy", "manager.nvidia.com/node-policy", "manager.nvidia.com/topology-policy"
SHARE = devices(memory="8Gi", cores="30")
CLAIM, POD = claim(a=SHARE)["spec"], pod(container())["spec"]
ENTRIES = yaml.safe_load((Path(__file__).parents[3] / "deploy/kustomize/components/webhook/admission.yaml").read_text())


def annotated(key, value):
    return {"annotations": {key: value}}


def labelled(key, value):
    return {"labels": {key: value}}


def claims(metadata):
    """Each way of giving a claim this metadata."""
    inner = {"metadata": metadata, "spec": CLAIM}
    return [("resourceclaims", inner), ("resourceclaimtemplates", {"spec": inner})]


def pods(metadata, spec=POD):
    inner = {"metadata": metadata, "spec": spec}
    job = {"spec": {"template": inner}}
    return [("pods", inner), ("deployments", job), ("cronjobs", {"spec": {"jobTemplate": job}})]


@pytest.fixture
async def validator(bench):
    await bench.start_view()
    return MetadataValidator(
        bench.view,
        legacy_resources=DEFAULTS.resources,
        has_packing=lambda: True,
        legacy_settings=DEFAULTS,
        has_old_names=lambda: True,
    )


async def check(validator, objects, *expected):
    for resource, document in objects:
        answer = await validator(creation(resource, document))
        assert (answer.errors, answer.warnings) == ((), expected), resource


async def test_unknown_compute_policy_is_reported_in_the_words_of_the_event(validator):
    expected = f"annotation {COMPUTE} is 'balanced'; expected one of fixed, balance, none: defaulting to fixed"

    await check(validator, claims(annotated(COMPUTE, "balanced")), expected)


@pytest.mark.parametrize(
    ("objects", "facts"),
    [
        (claims(annotated("example.com/vgpu-compute-policy", "Balance")), ("'Balance'", "fixed, balance")),
        (claims(labelled(TOPOLOGY, "off")), ("'off'", "prefer, none")),
        (pods(annotated(NODE, "bin-pack")), ("'bin-pack'", "binpack, spread")),
        (claims(labelled(COMPUTE, "balance")), (f"label {COMPUTE} has no effect", "annotation of the ResourceClaim")),
        (pods(annotated(COMPUTE, "balance")), ("has no effect", "annotation of the ResourceClaim")),
        (pods(labelled(TOPOLOGY, "none")), ("has no effect", "ResourceClaim")),
        (claims(annotated(NODE, "spread")), ("has no effect", "pod")),
        (pods(labelled("manager.nvidia.com/trusted", "true")), ("has no effect", "label of the namespace")),
        (pods(labelled("manager.nvidia.com/vgpu", "true")), ("has no effect", "label of the node")),
        (claims(labelled("manager.nvidia.com/gpu-memory-budget", "8Gi")), ("has no effect", "label of the namespace")),
        (pods(annotated("nvidia.com/gpumem", "3000")), ("annotation nvidia.com/gpumem has no effect", "resources.limits")),
        (pods(labelled("manager.nvidia.com/colour", "red")), ("is unknown", TOPOLOGY, NODE)),
        (
            [("resourceclaimtemplates", {"metadata": annotated(COMPUTE, "balance"), "spec": {"spec": CLAIM}})],
            ("has no effect", "spec.metadata"),
        ),
        (
            [("deployments", {"metadata": annotated(NODE, "spread"), "spec": {"template": {"spec": POD}}})],
            ("has no effect", "pod template"),
        ),
        (
            [("cronjobs", {"spec": {"jobTemplate": {"metadata": labelled(NODE, "spread"), "spec": {"template": {}}}}})],
            ("has no effect", "pod template"),
        ),
        (
            [("resourceclaims", {"metadata": annotated(COMPUTE, "balance"), "spec": claim(a=devices("gpu-manager"))["spec"]})],
            ("has no effect", "no share"),
        ),
    ],
)
async def test_wrong_value_or_place_gets_a_warning(validator, objects, facts):
    await check(validator, objects, Mentions(*facts))


@pytest.mark.parametrize(
    ("key", "meant"),
    [
        ("nvidia.com/vgpu-compute-polcy", COMPUTE),
        ("nvidia.com/vgpu_compute_policy", COMPUTE),
        ("nvidia.com/vgpuComputePolicy", COMPUTE),
        ("manager.nvidia.com/compute-policy", COMPUTE),
        ("vgpu-compute-policy", COMPUTE),
        ("example.com/vpgu-compute-policy", COMPUTE),
        ("manager.nvidia.com/nodePolicy", NODE),
        ("manager.nvida.com/node-policy", NODE),
        ("nvidia.com/node-policy", NODE),
        ("manger.nvidia.com/topology-policy", TOPOLOGY),
        ("manager.nvidia.com/topolgy-policy", TOPOLOGY),
        ("manager.nvidia.com/trust", "manager.nvidia.com/trusted"),
    ],
)
async def test_misspelt_key_reaches_the_webhook_and_gets_a_suggestion(validator, key, meant):
    (entry,) = (entry for entry in ENTRIES["webhooks"] if entry["name"].startswith("metadata."))
    assert re.search(re.search(r"matches\('(.*?)'\)", entry["matchConditions"][-1]["expression"])[1], key)

    await check(
        validator, [*claims(annotated(key, "none")), *pods(labelled(key, "none"))], Mentions(key, f"did you mean {meant}?")
    )


@pytest.mark.parametrize(
    "objects",
    [
        claims({"annotations": {COMPUTE: "balance", "example.com/vgpu-compute-policy": "fixed", TOPOLOGY: " None "}}),
        pods({"labels": {NODE: "spread", "manager.nvidia.com/packing": "spread", "manager.nvidia.com/old-names": "hami"}}),
        pods({"labels": dict.fromkeys(("nvidia.com/gpu", "example.com/node-policy", "example.com/compute-policy", "vgpu"), "x")}),
        pods({"annotations": dict.fromkeys(("nvidia.com/node-scheduler-policy", "nvidia.com/device-topology-mode"), "spread")}),
        pods(annotated(COMPUTE, "balance"), {"containers": [{"resources": {"limits": {"nvidia.com/vgpu-number": "1"}}}]}),
        pods({**annotated(COMPUTE, "balance"), **labelled("manager.nvidia.com/old-names", "vgpu-manager")}),
        # The API server copies the labels of a Job's pod template to the Job.
        [("jobs", {"metadata": labelled(NODE, "spread"), "spec": {"template": {"metadata": labelled(NODE, "spread")}}})],
    ],
)
async def test_effective_and_foreign_keys_get_no_warning(validator, objects):
    await check(validator, objects)


@pytest.mark.usefixtures("validator")
async def test_placement_policy_without_packing_gets_a_warning(bench):
    validator = MetadataValidator(
        bench.view, legacy_resources=(), has_packing=lambda: False, legacy_settings=DEFAULTS, has_old_names=lambda: True
    )

    await check(
        validator, [*pods(labelled(NODE, "spread")), *claims(labelled(TOPOLOGY, "prefer"))], Mentions("components/packing")
    )
    await check(validator, pods(labelled(NODE, "none")))


async def test_new_compute_policy_of_an_allocated_claim_gets_a_warning(validator):
    old = allocated(claim(a=SHARE), {"a": "vgpu-0"}, "train")
    new = old | {"metadata": annotated(COMPUTE, "balance")}

    assert (await validator(update("resourceclaims", old, new))).warnings == (Mentions("already allocated", "delete its pods"),)
    assert (await validator(update("resourceclaims", new, new))).warnings == ()


@pytest.mark.usefixtures("validator")
@pytest.mark.parametrize(("requests", "is_ignored"), [([], False), (["b"], False), (["a"], True)])
async def test_configuration_for_a_driver_that_serves_none_of_its_requests_gets_a_warning(bench, requests, is_ignored):
    network = {"selectors": [{"cel": {"expression": "device.driver == 'dra.net'"}}]}
    await bench.put("deviceclasses", {"metadata": {"name": "nic"}, "spec": network})
    document = claim(a=SHARE, b=devices("nic"))
    document["spec"]["devices"]["config"] = [{"requests": requests, "opaque": {"driver": "vgpu-manager", "parameters": {}}}]

    answer = await claim_validator(bench.view, larger_gpus_may_come=False)(creation("resourceclaims", document))

    expected = Mentions("config[0]", "'vgpu-manager'", "has no effect", "manager.nvidia.com")
    assert (answer.errors, answer.warnings) == ((), (expected,) if is_ignored else ())


def with_limits(limits, kind="containers"):
    return {kind: [{"name": "main", "resources": {"limits": limits}}]}


@pytest.mark.parametrize("kind", ["containers", "initContainers"])
async def test_resource_in_the_wrong_domain_gets_a_suggestion(validator, kind):
    expected = (
        "container main: the pod stays Pending unless a node advertises nvidia.com/memory; "
        "did you mean manager.nvidia.com/memory?"
    )

    await check(validator, pods({}, with_limits({"nvidia.com/gpu": "1", "nvidia.com/memory": "8Gi"}, kind)), expected)


@pytest.mark.parametrize("resource", ["nvidia.com/gpumem", "nvidia.com/vgpu-number"])
@pytest.mark.parametrize("is_installed", [False, True])
@pytest.mark.usefixtures("validator")
async def test_legacy_resource_names_the_component_unless_it_is_installed(bench, resource, is_installed):
    validator = MetadataValidator(
        bench.view,
        legacy_resources=DEFAULTS.resources,
        has_packing=lambda: True,
        has_old_names=lambda: is_installed,
        legacy_settings=DEFAULTS,
    )
    expected = Mentions(f"container main: the pod stays Pending unless a node advertises {resource}", "add components/old-names")

    await check(validator, pods({}, with_limits({"nvidia.com/gpu": "1", resource: "1"})), *[expected] * (not is_installed))


def test_misspelt_resources_reach_the_webhook_and_usual_ones_do_not():
    (entry,) = (entry for entry in ENTRIES["webhooks"] if entry["name"].startswith("metadata."))
    pattern = re.search(r"name\.matches\('(.*?)'\)", entry["matchConditions"][-1]["expression"])[1]
    usual = ["memory", "nvidia.com/gpu", "nvidia.com/gpu.shared", "nvidia.com/mig-1g.10gb", "example.com/memory"]

    assert [name for name in (*MISSPELT_RESOURCES, *usual) if re.search(pattern, name)] == list(MISSPELT_RESOURCES)


@pytest.mark.usefixtures("validator")
async def test_resource_that_is_served_or_not_requested_gets_no_suggestion(bench):
    await bench.put("deviceclasses", {"metadata": {"name": "large"}, "spec": {"extendedResourceName": "nvidia.com/count"}})
    validator = MetadataValidator(
        bench.view,
        legacy_resources=["nvidia.com/vram"],
        has_packing=lambda: True,
        legacy_settings=DEFAULTS,
        has_old_names=lambda: True,
    )
    silent = {"nvidia.com/count": "1", "nvidia.com/vram": "8000", "nvidia.com/memory": "0", "manager.nvidia.com/mem": "8Gi"}

    await check(validator, pods({}, with_limits({**silent, "nvidia.com/cores": "30"})), Mentions("manager.nvidia.com/cores?"))


@pytest.mark.parametrize("resource", ["manager.nvidia.com/memory", "nvidia.com/gpumem", "nvidia.com/vgpu-number"])
async def test_mirror_pod_is_warned_that_its_static_pod_gets_no_share(validator, resource):
    spec = with_limits({"nvidia.com/gpu": "1", resource: "1"})
    mirror = {"metadata": annotated("kubernetes.io/config.mirror", "0f3a"), "spec": spec}

    await check(validator, [("pods", mirror)], Mentions("container main", resource, "static pod", "DaemonSet"))
    await check(validator, [("pods", {"spec": spec}), ("pods", mirror | {"spec": with_limits({"nvidia.com/gpu": "1"})})])


async def test_node_name_gets_a_warning_once_a_device_class_serves_the_resource(bench, validator):
    spec = with_limits({"nvidia.com/gpu": "1"})
    pinned = spec | {"nodeName": "node-a"}
    await check(validator, pods({}, pinned))

    await bench.put("deviceclasses", {"metadata": {"name": "whole"}, "spec": {"extendedResourceName": "nvidia.com/gpu"}})

    await check(validator, pods({}, pinned), Mentions("starts without nvidia.com/gpu", "nodeName", "use a nodeSelector"))
    mirror = {"metadata": annotated("kubernetes.io/config.mirror", "0f3a"), "spec": pinned}
    await check(validator, [("pods", mirror)], Mentions("starts without nvidia.com/gpu", "static pod"))
    await check(validator, pods({}, spec))
    await check(validator, pods({}, pinned | with_limits({"nvidia.com/gpu": "1", "manager.nvidia.com/memory": "8Gi"})))
    assert (await validator(update("pods", {"spec": pinned}, {"metadata": labelled("a", "b"), "spec": pinned}))).warnings == ()


@pytest.mark.parametrize(
    ("metadata", "scheduler"), [({}, "hami-scheduler"), (annotated("nvidia.com/use-gputype", "H100"), "default-scheduler")]
)
async def test_node_name_gets_no_warning_in_a_workload_whose_pods_are_converted_from_hami(bench, validator, metadata, scheduler):
    await bench.put("deviceclasses", {"metadata": {"name": "whole"}, "spec": {"extendedResourceName": "nvidia.com/gpu"}})
    unconverted, *workloads = pods(
        metadata, with_limits({"nvidia.com/gpu": "1"}) | {"nodeName": "node-a", "schedulerName": scheduler}
    )

    await check(validator, workloads)
    await check(validator, [unconverted], Mentions("starts without nvidia.com/gpu", "nodeName"))


async def test_maximum_is_read_only_in_the_annotations_of_a_claim_with_a_sized_share(validator):
    maximum = "manager.nvidia.com/max-memory"
    metadata = annotated(maximum, "16Gi")
    whole = {"metadata": metadata, "spec": claim(a=devices("gpu-manager"))["spec"]}

    await check(validator, claims(metadata))
    await check(validator, [*pods(metadata), *claims(labelled(maximum, "16Gi"))], Mentions("no effect here", "resources.limits"))
    await check(validator, [("resourceclaims", whole)], Mentions("has no effect, because the claim requests no share"))
    await check(validator, claims(annotated("manager.nvidia.com/memory-max", "16Gi")), Mentions(f"did you mean {maximum}?"))


@pytest.mark.parametrize("others", [{}, {"b": SHARE}], ids=["alone", "beside a sized share"])
async def test_maximum_beside_a_share_of_all_memory_is_not_called_harmless(validator, others):
    metadata = annotated("manager.nvidia.com/max-memory", "16Gi")
    unsized = {"metadata": metadata, "spec": claim(a=devices(cores="30"), **others)["spec"]}

    await check(
        validator,
        [("resourceclaims", unsized)],
        "request a gets all memory of its GPU, so its pods cannot start if that exceeds the annotation "
        "manager.nvidia.com/max-memory; request an amount of memory, or remove the annotation",
    )


async def test_changed_maximum_gets_a_warning_if_it_is_invalid_or_too_late(validator):
    waiting = claim(a=SHARE)
    running = allocated(waiting, {"a": "vgpu-0"}, "train")

    async def warnings(old, maximum):
        new = old | {"metadata": annotated("manager.nvidia.com/max-memory", maximum)}
        return (await validator(update("resourceclaims", old, new))).warnings

    assert await warnings(waiting, "16Gi") == ()
    assert await warnings(waiting, "4Gi") == (Mentions("below the share of 8192Mi"),)
    assert await warnings(running, "16Gi") == (Mentions("already allocated", "keep their maximum"),)
