"""`PodSteering` gives GPU pods the label and the preferences of their node policy."""

from copy import deepcopy
from typing import Any

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, container, creation, devices, metadata, pod, template_of, update
from vgpu_testkit.webhook.slices import DRIVER, Object
from vgpu_webhook.admission import AdmissionResponse
from vgpu_webhook.packing.pods import PodSteering
from vgpu_webhook.packing.policy.choice import NodePolicy

LABEL, POLICY = "manager.nvidia.com/packing", "manager.nvidia.com/node-policy"
HAMI, UPSTREAM = "hami.io/node-scheduler-policy", "nvidia.com/node-scheduler-policy"
PREFERRED, REQUIRED = "preferredDuringSchedulingIgnoredDuringExecution", "requiredDuringSchedulingIgnoredDuringExecution"
OWN_TERM = {"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": "kubernetes.io/hostname"}
OWN_CONSTRAINT = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway"}
OWN_PREFERENCES: list[Object] = [
    {"affinity": {"nodeAffinity": {PREFERRED: [{"weight": 1, "preference": {}}]}}},
    {"affinity": {"podAffinity": {PREFERRED: [{"weight": 1, "podAffinityTerm": OWN_TERM}]}}},
    {"affinity": {"podAntiAffinity": {PREFERRED: [{"weight": 1, "podAffinityTerm": OWN_TERM}]}}},
    {"topologySpreadConstraints": [OWN_CONSTRAINT]},
]
EXTENSION = {"opaque": {"driver": DRIVER, "parameters": {"kind": "Extension"}}}


async def start(bench: Bench, default: NodePolicy = NodePolicy.BINPACK) -> PodSteering:
    steering = PodSteering(bench.api, bench.view, default, legacy_domain="corp.example", packs_itself=lambda: False)
    await bench.start({**bench.view.background(), "packing": steering.serve()})
    return steering


@pytest.fixture(autouse=True)
def one_share(bench: Bench) -> None:
    bench.server.put("resourceclaims", claim(gpu=devices()))


@pytest.fixture
async def steering(bench: Bench) -> PodSteering:
    return await start(bench)


def gpu_pod(spec: Object | None = None, **fields: Any) -> Object:
    document = pod(container(), **deepcopy(spec or {}))
    document["metadata"] |= fields
    return document


def patched(document: Object, answer: AdmissionResponse) -> Object:
    assert answer.errors == ()
    changed = deepcopy(document)
    for operation in answer.patch:
        _, parent, field = operation["path"].split("/")
        if operation["op"] == "remove":
            del changed[parent][field]
        else:
            changed[parent][field] = deepcopy(operation["value"])
    return changed


async def created(steering: PodSteering, document: Object) -> Object:
    return patched(document, await steering.mutate(creation("pods", document)))


def label_of(document: Object) -> str | None:
    return document["metadata"].get("labels", {}).get(LABEL)  # type: ignore[no-any-return]


def namespace(policy: str) -> Object:
    return {"metadata": {"name": "lab", "labels": {POLICY: policy}}}


async def test_binpack_prefers_the_nodes_of_binpack_pods_and_disables_default_spreading(steering: PodSteering) -> None:
    found = await created(steering, gpu_pod(labels={"app": "web"}))

    selector = {"matchLabels": {LABEL: "binpack"}}
    term = {"labelSelector": selector, "namespaceSelector": {}, "topologyKey": "kubernetes.io/hostname"}
    assert found["metadata"]["labels"] == {"app": "web", LABEL: "binpack"}
    assert found["spec"]["affinity"] == {"podAffinity": {PREFERRED: [{"weight": 1, "podAffinityTerm": term}]}}
    assert found["spec"]["topologySpreadConstraints"] == [
        {
            "maxSkew": 1,
            "topologyKey": "manager.nvidia.com/no-default-spreading",
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": selector,
        }
    ]


async def test_spread_avoids_the_nodes_of_all_steered_pods(steering: PodSteering) -> None:
    found = await created(steering, gpu_pod(annotations={POLICY: "spread"}))

    selector = {"matchExpressions": [{"key": LABEL, "operator": "Exists"}]}
    term = {"labelSelector": selector, "namespaceSelector": {}, "topologyKey": "kubernetes.io/hostname"}
    assert label_of(found) == "spread"
    assert found["spec"]["affinity"] == {"podAntiAffinity": {PREFERRED: [{"weight": 1, "podAffinityTerm": term}]}}
    assert "topologySpreadConstraints" not in found["spec"]


@pytest.mark.parametrize(
    ("default", "of_namespace", "own", "expected"),
    [
        ("none", "", {}, None),
        ("spread", "", {}, "spread"),
        ("none", "binpack", {}, "binpack"),
        ("binpack", "none", {}, None),
        ("binpack", "spread", {"annotations": {POLICY: "none"}}, None),
        ("none", "binpack", {"labels": {POLICY: "spread"}}, "spread"),
        ("none", "", {"annotations": {POLICY: "binpack"}, "labels": {POLICY: "spread"}}, "binpack"),
        ("none", "binpack", {"annotations": {HAMI: "spread"}}, "spread"),
        ("none", "", {"annotations": {UPSTREAM: " Binpack"}}, "binpack"),
        ("none", "", {"annotations": {"corp.example/node-scheduler-policy": "spread"}}, "spread"),
        ("none", "", {"annotations": {HAMI: "spread", POLICY: "binpack"}}, "binpack"),
        ("spread", "", {"annotations": {POLICY: ""}}, "spread"),
    ],
)
async def test_pod_overrides_namespace_which_overrides_cluster(
    bench: Bench, default: str, of_namespace: str, own: Object, expected: str | None
) -> None:
    bench.server.put("namespaces", namespace(of_namespace))
    document = gpu_pod(**own)

    answer = await (await start(bench, NodePolicy(default))).mutate(creation("pods", document))

    assert (label_of(patched(document, answer)), answer.warnings) == (expected, ())
    assert bool(answer.patch) == bool(expected)


async def test_invalid_policies_are_ignored_with_a_warning_also_for_a_workload(bench: Bench, steering: PodSteering) -> None:
    await bench.put("namespaces", namespace("tight"))
    document = gpu_pod(annotations={POLICY: "pack"})
    deployment = {"metadata": metadata("web"), "spec": {"template": document}}

    answer = await steering.mutate(creation("pods", document))

    assert label_of(patched(document, answer)) == "binpack"
    assert answer.warnings == (
        "annotation manager.nvidia.com/node-policy is 'pack' and is ignored; expected one of binpack, spread, none",
        Mentions("namespace's label", "'tight'"),
    )
    assert await steering.review_workload(creation("deployments", deployment)) == AdmissionResponse(warnings=answer.warnings)


@pytest.mark.parametrize("spec", OWN_PREFERENCES)
async def test_pod_with_its_own_preferences_is_unchanged(steering: PodSteering, spec: Object) -> None:
    assert await steering.mutate(creation("pods", gpu_pod(spec))) == AdmissionResponse()
    assert await steering.mutate(creation("pods", gpu_pod(spec, annotations={HAMI: "spread"}))) == AdmissionResponse(
        warnings=(Mentions(HAMI, "has no effect", "its own"),)
    )


async def test_hard_rules_are_kept_beside_the_preferences(steering: PodSteering) -> None:
    constraints = [OWN_CONSTRAINT | {"whenUnsatisfiable": "DoNotSchedule"}]
    affinity = {"podAffinity": {REQUIRED: [OWN_TERM]}, "nodeAffinity": {REQUIRED: {"nodeSelectorTerms": []}}}

    found = await created(steering, gpu_pod({"affinity": affinity, "topologySpreadConstraints": constraints}))

    assert len(found["spec"]["affinity"]["podAffinity"].pop(PREFERRED)) == 1
    assert (found["spec"]["affinity"], found["spec"]["topologySpreadConstraints"]) == (affinity, constraints)


@pytest.mark.parametrize("policy", ["binpack", "spread"])
async def test_second_call_changes_nothing(steering: PodSteering, policy: str) -> None:
    once = await created(steering, gpu_pod(annotations={POLICY: policy}))

    assert await steering.mutate(creation("pods", once)) == AdmissionResponse()


@pytest.mark.parametrize("policy", ["spread", "none"])
async def test_copy_of_a_steered_pod_follows_its_new_policy(steering: PodSteering, policy: str) -> None:
    copy = await created(steering, gpu_pod(labels={"app": "web"}))
    copy["metadata"]["annotations"] = {POLICY: policy}

    assert await created(steering, copy) == await created(steering, gpu_pod(labels={"app": "web"}, annotations={POLICY: policy}))


async def test_preference_that_a_later_webhook_adds_replaces_ours(steering: PodSteering) -> None:
    steered = await created(steering, gpu_pod(ownerReferences=[{"kind": "ReplicaSet", "controller": True}]))
    steered["spec"]["topologySpreadConstraints"].append(OWN_CONSTRAINT)

    found = await created(steering, steered)

    assert (label_of(found), found["spec"]) == (None, gpu_pod({"topologySpreadConstraints": [OWN_CONSTRAINT]})["spec"])


async def test_pod_of_a_controller_gets_the_label(steering: PodSteering) -> None:
    assert label_of(await created(steering, gpu_pod(ownerReferences=[{"kind": "ReplicaSet", "controller": True}]))) == "binpack"


async def test_label_that_a_controller_may_select_is_kept(steering: PodSteering) -> None:
    document = gpu_pod(
        labels={LABEL: "binpack"},
        annotations={POLICY: "none"},
        ownerReferences=[{"kind": "ReplicaSet", "controller": True}],
        managedFields=[{"fieldsV1": {"f:metadata": {"f:labels": {f"f:{LABEL}": {}}}}}],
    )

    assert await steering.mutate(creation("pods", document)) == AdmissionResponse()


@pytest.mark.parametrize(("owners", "expected"), [([{"kind": "ReplicaSet", "controller": True}], "binpack"), ([], None)])
async def test_label_that_the_client_sent_is_kept_only_for_a_controller(
    steering: PodSteering, owners: list[Object], expected: str | None
) -> None:
    managers = [{"fieldsV1": {"f:spec": {}}}, {"fieldsV1": {"f:metadata": {"f:labels": {f"f:{LABEL}": {}}}}}]
    document = gpu_pod(labels={LABEL: "binpack"}, annotations={POLICY: "none"}, ownerReferences=owners, managedFields=managers)

    assert label_of(await created(steering, document)) == expected


async def test_pod_with_a_node_name_only_attracts_others(steering: PodSteering) -> None:
    document = gpu_pod({"nodeName": "node-a"})

    found = await created(steering, document)

    assert (label_of(found), found["spec"]) == ("binpack", document["spec"])


async def test_daemon_set_pod_is_unchanged(steering: PodSteering) -> None:
    assert (
        await steering.mutate(creation("pods", gpu_pod(ownerReferences=[{"kind": "DaemonSet", "controller": True}])))
        == AdmissionResponse()
    )


@pytest.mark.parametrize(
    ("wanted", "config", "expected"),
    [
        (devices("gpu-manager"), [], "binpack"),
        (devices("mig-manager"), [], "binpack"),
        ([devices("nic"), devices()], [], "binpack"),
        (devices("nic"), [], None),
        (devices("gpu-manager") | {"adminAccess": True}, [], None),
        (devices(), [EXTENSION], None),
    ],
)
async def test_only_pods_that_take_our_gpus_are_steered(
    bench: Bench, steering: PodSteering, wanted: Object | list[Object], config: list[Object], expected: str | None
) -> None:
    document = claim(gpu=wanted)
    document["spec"]["devices"]["config"] = config
    nic = {"metadata": {"name": "nic"}, "spec": {"selectors": [{"cel": {"expression": "device.driver == 'nic.example'"}}]}}
    await bench.put("deviceclasses", nic)
    await bench.put("resourceclaims", document)
    await bench.put("resourceclaimtemplates", template_of(document))
    from_template = gpu_pod({"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "gpus"}]})

    assert [label_of(await created(steering, document)) for document in (gpu_pod(), from_template)] == [expected, expected]


async def test_pod_that_precedes_its_template_is_steered(steering: PodSteering) -> None:
    document = gpu_pod({"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "later"}]})

    assert label_of(await created(steering, document)) == "binpack"


@pytest.mark.parametrize(
    ("served", "limits", "expected"),
    [
        ("nvidia.com/gpu", {"nvidia.com/gpu": "1"}, "binpack"),
        ("nvidia.com/gpu", {"nvidia.com/gpu": "0"}, None),
        ("", {"nvidia.com/gpu": "1"}, None),
        ("", {"deviceclass.resource.kubernetes.io/gpu-manager": "1"}, "binpack"),
    ],
)
async def test_extended_resource_counts_if_a_class_of_ours_provides_it(
    bench: Bench, steering: PodSteering, served: str, limits: Object, expected: str | None
) -> None:
    device_class = bench.server.get("deviceclasses", "gpu-manager")
    device_class["spec"]["extendedResourceName"] = served
    await bench.put("deviceclasses", device_class)

    found = await created(steering, pod({"name": "main", "resources": {"limits": limits}}, resourceClaims=[]))

    assert label_of(found) == expected


async def crosses_namespaces(steering: PodSteering) -> bool:
    (term,) = (await created(steering, gpu_pod()))["spec"]["affinity"]["podAffinity"][PREFERRED]
    return "namespaceSelector" in term["podAffinityTerm"]


@pytest.mark.parametrize(
    "spec",
    [
        {"scopes": ["CrossNamespacePodAffinity"]},
        {"scopeSelector": {"matchExpressions": [{"scopeName": "CrossNamespacePodAffinity"}]}},
    ],
)
async def test_affinity_stays_in_a_namespace_while_a_quota_restricts_it(
    bench: Bench, steering: PodSteering, spec: Object
) -> None:
    bench.server.put("resourcequotas", {"metadata": metadata("cpu"), "spec": {"scopes": ["BestEffort"]}})
    bench.server.put("resourcequotas", {"metadata": {"namespace": "other", "name": "local"}, "spec": spec})
    bench.server.put("resourcequotas", {"metadata": metadata("local"), "spec": spec})
    assert not await crosses_namespaces(steering)

    bench.server.delete("resourcequotas", "local", "lab")
    await bench.settle()

    assert await crosses_namespaces(steering)


async def test_affinity_stays_in_its_namespace_while_quotas_are_unknown(bench: Bench, steering: PodSteering) -> None:
    bench.server.failures["list resourcequotas"] = 403

    assert not await crosses_namespaces(steering)


@pytest.mark.usefixtures("steering")
async def test_quotas_are_not_listed_before_the_first_pod(bench: Bench) -> None:
    await bench.time.advance(60)

    assert "list resourcequotas" not in bench.server.requests


async def test_pod_of_a_device_plugin_does_not_wait_for_the_quotas(bench: Bench, steering: PodSteering) -> None:
    plain = {"metadata": metadata("plain"), "spec": {"containers": [{"resources": {"limits": {"nvidia.com/gpu": "1"}}}]}}

    assert await steering.mutate(creation("pods", plain)) == AdmissionResponse()
    assert "list resourcequotas" not in bench.server.requests


@pytest.mark.parametrize("policy", ["binpack", "spread"])
async def test_update_that_drops_the_preferences_gets_them_back(steering: PodSteering, policy: str) -> None:
    written = gpu_pod({"affinity": {"podAffinity": {REQUIRED: [OWN_TERM]}}}, annotations={POLICY: policy})
    stored = await created(steering, written)

    assert patched(written, await steering.mutate(update("pods", stored, written)))["spec"] == stored["spec"]
    unlabelled = stored | {"metadata": stored["metadata"] | {"labels": {}}}
    assert list(patched(unlabelled, await steering.mutate(update("pods", stored, unlabelled)))["metadata"]["labels"]) == [
        "manager.nvidia.com/packing"
    ]
    assert await steering.mutate(update("pods", stored, stored)) == AdmissionResponse()


@pytest.mark.parametrize("spec", [OWN_PREFERENCES[1], OWN_PREFERENCES[3]], ids=["affinity", "constraints"])
async def test_update_that_adds_or_drops_an_own_preference_is_left_to_the_api_server(steering: PodSteering, spec: Object) -> None:
    steered = await created(steering, gpu_pod())
    with_own = steered | {"spec": steered["spec"] | spec}

    assert await steering.mutate(update("pods", steered, with_own)) == AdmissionResponse()
    assert await steering.mutate(update("pods", gpu_pod(spec), gpu_pod())) == AdmissionResponse()
