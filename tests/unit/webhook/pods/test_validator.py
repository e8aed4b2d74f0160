"""`PodValidator` validates new pods and new reservations against the cluster's objects. `test_pod_rules` pins the messages."""

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import allocated, claim, container, creation, devices, metadata, pod, template_of, update
from vgpu_testkit.webhook.slices import H100, L4, Object, gpu, slice_of
from vgpu_webhook.config import parse_config
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.validator import PodValidator

RULES = parse_config([], {}).containers
TRUSTED = "manager.nvidia.com/trusted"
PRIVILEGED = container(securityContext={"privileged": True})
SHARE = claim(a=devices())
FROM_TEMPLATE = [{"name": "gpu", "resourceClaimTemplateName": "gpus"}]


@pytest.fixture
async def validator(bench: Bench) -> PodValidator:
    await bench.start_view()
    return PodValidator(ClaimFinder(bench.api, bench.view), bench.view, RULES)


async def create(validator: PodValidator, document: Object) -> tuple[str, ...]:
    return (await validator.validate_new_pod(creation("pods", document), planners=())).errors


async def reserve(validator: PodValidator, old: Object, new: Object) -> tuple[str, ...]:
    return (await validator.validate_reservation(update("resourceclaims/status", old, new))).errors


async def add_nodes(bench: Bench) -> None:
    """node-a has an H100 and NRI. node-b has an L4 and no NRI."""
    share, whole = gpu(0, L4)
    share["attributes"]["worksWithoutNri"] = {"bool": True}
    await bench.put("resourceslices", slice_of("node-a", gpu(0)))
    await bench.put("resourceslices", slice_of("node-b", (share, whole)))


async def test_valid_pod_is_admitted_from_the_cache(bench: Bench, validator: PodValidator) -> None:
    await bench.put("resourceclaims", SHARE)
    bench.server.requests.clear()

    assert await create(validator, pod(container())) == ()
    assert bench.server.requests == []


@pytest.mark.parametrize("labels", [None, {TRUSTED: "false"}, {TRUSTED: ""}, {TRUSTED: "True"}, {"trusted": "true"}], ids=str)
async def test_namespace_is_trusted_only_while_its_label_is_true(
    bench: Bench, validator: PodValidator, labels: Object | None
) -> None:
    await bench.put("resourceclaims", SHARE)
    await bench.put("runtimeclasses", {"metadata": {"name": "sandbox"}, "handler": "runsc"})
    for name in ("lab", "other"):
        await bench.put("namespaces", {"metadata": {"name": name, "labels": {TRUSTED: "true"}}})
    unsafe = pod(PRIVILEGED, runtimeClassName="sandbox")
    assert await create(validator, unsafe) == ()

    await bench.put("namespaces", {"metadata": {"name": "lab", "labels": labels}})

    handler, privileged = await create(validator, unsafe)
    assert "'runsc'" in handler
    assert "privileged" in privileged


async def test_trusted_namespace_cannot_share_a_request_between_containers(bench: Bench, validator: PodValidator) -> None:
    await bench.put("resourceclaims", SHARE)
    await bench.put("namespaces", {"metadata": {"name": "lab", "labels": {TRUSTED: "true"}}})

    (message,) = await create(validator, pod(container("one"), container("two")))

    assert "claim lab/gpus" in message
    assert "one and two" in message


async def test_share_beside_a_device_plugin_gpu_is_rejected(bench: Bench, validator: PodValidator) -> None:
    await bench.put("resourceclaims", SHARE)
    both = container()
    both["resources"]["limits"] = {"nvidia.com/gpu": "1"}

    (message,) = await create(validator, pod(both))

    assert "nvidia.com/gpu" in message


async def test_claim_and_template_of_the_same_apply_are_found(bench: Bench, validator: PodValidator) -> None:
    with bench.server.watches_delayed():
        await bench.put("resourceclaims", SHARE)
        await bench.put("resourceclaimtemplates", template_of(SHARE))

        (by_claim,) = await create(validator, pod(container(request="typo")))
        (by_template,) = await create(validator, pod(container(request="typo"), resourceClaims=FROM_TEMPLATE))

    assert "typo of claim lab/gpus" in by_claim
    assert "typo of claim gpu of template gpus" in by_template


@pytest.mark.parametrize("status", [403, 404, 503])
async def test_pod_is_admitted_if_its_claim_cannot_be_read(bench: Bench, validator: PodValidator, status: int) -> None:
    bench.server.failures = {"get resourceclaims": status, "get resourceclaimtemplates": status}

    assert await create(validator, pod(PRIVILEGED)) == ()
    assert await create(validator, pod(PRIVILEGED, resourceClaims=FROM_TEMPLATE)) == ()


async def test_request_that_another_pod_holds_is_rejected(bench: Bench, validator: PodValidator) -> None:
    await bench.put("pods", pod(container(request="a"), name="holder"))
    await bench.put("resourceclaims", allocated(claim(a=devices(), b=devices()), {"a": "vgpu-0", "b": "vgpu-0"}, "holder"))

    (message,) = await create(validator, pod(container(request="a")))

    assert "lab/holder" in message
    assert await create(validator, pod(container(request="b"))) == ()


@pytest.mark.parametrize(
    "change",
    [
        pytest.param({"status": {"phase": "Succeeded"}}, id="completed"),
        pytest.param({"metadata": metadata("holder") | {"deletionTimestamp": "2026-01-01T00:00:00Z"}}, id="terminating"),
        pytest.param({"metadata": metadata("successor") | {"name": "holder"}}, id="recreated"),
        pytest.param({"metadata": metadata("unrelated")}, id="deleted"),
    ],
)
async def test_former_holder_does_not_block_its_replacement(bench: Bench, validator: PodValidator, change: Object) -> None:
    await bench.put("pods", pod(container(), name="holder") | change)
    await bench.put("resourceclaims", allocated(SHARE, {"a": "vgpu-0"}, "holder"))

    assert await create(validator, pod(container())) == ()


async def test_reservation_is_validated_against_the_allocation_being_stored(bench: Bench, validator: PodValidator) -> None:
    either = await bench.put("resourceclaims", claim(a=[devices(), devices("gpu-manager")]))
    assert await create(validator, await bench.put("pods", pod(PRIVILEGED))) == ()

    (message,) = await reserve(validator, either, allocated(either, {"a/option-0": "vgpu-0"}, "train"))

    assert "privileged" in message
    assert await reserve(validator, either, allocated(either, {"a/option-1": "gpu-0"}, "train")) == ()


async def test_only_pods_that_join_a_reservation_are_validated(bench: Bench, validator: PodValidator) -> None:
    for name in ("first", "second"):
        await bench.put("pods", pod(container(), name=name))
    for_one_pod, for_two_pods = allocated(SHARE, {"a": "vgpu-0"}, "first"), allocated(SHARE, {"a": "vgpu-0"}, "first", "second")

    assert await reserve(validator, SHARE, for_one_pod) == ()
    (message,) = await reserve(validator, for_one_pod, for_two_pods)
    assert "lab/first" in message
    assert await reserve(validator, for_two_pods, for_two_pods) == ()


@pytest.mark.parametrize(("node", "expected"), [("node-a", []), ("node-b", [True])])
async def test_pods_share_a_claim_only_on_a_node_with_nri(
    bench: Bench, validator: PodValidator, node: str, expected: list[bool]
) -> None:
    await add_nodes(bench)
    await bench.put("pods", pod(container(request="a"), name="holder"))
    for_two_pods = claim(a=devices(), b=devices())
    await bench.put("resourceclaims", allocated(for_two_pods, {"a": "vgpu-0", "b": "vgpu-0"}, "holder", node=node))

    messages = await create(validator, pod(container(request="b")))

    assert ["node-b works without NRI" in message for message in messages] == expected


@pytest.mark.parametrize(("model", "expected"), [(H100, []), (L4, [True])])
async def test_rules_without_nri_apply_only_if_such_a_node_matches_all_shares(
    bench: Bench, validator: PodValidator, model: str, expected: list[bool]
) -> None:
    await add_nodes(bench)
    await bench.put("resourceclaims", SHARE)
    selector = f"device.attributes['manager.nvidia.com'].productName == '{model}'"
    await bench.put("resourceclaims", claim("more", a=devices(selector=selector)))
    both = container(resources={"claims": [{"name": "gpus"}, {"name": "more"}]})
    references = [{"name": name, "resourceClaimName": name} for name in ("gpus", "more")]

    messages = await create(validator, pod(both, resourceClaims=references))

    assert ["node-b works without NRI" in message for message in messages] == expected


@pytest.mark.parametrize(("count", "rejections"), [("0", 0), ("1", 1)])
async def test_device_plugin_gpus_of_init_containers_count_unless_zero(
    bench: Bench, validator: PodValidator, count: str, rejections: int
) -> None:
    await bench.put("resourceclaims", SHARE)
    init = container("init")
    init["resources"]["limits"] = {"nvidia.com/gpu": count}

    assert len(await create(validator, pod({"name": "main"}, initContainers=[init]))) == rejections


async def test_allocated_mig_device_beside_a_share_is_reported_as_such(bench: Bench, validator: PodValidator) -> None:
    await bench.put(
        "resourceclaims", allocated(claim(a=devices(), b=devices("mig-manager")), {"a": "vgpu-0", "b": "gpu-1-mig-19-0-1"})
    )

    (message,) = await create(validator, pod(container()))

    assert "MIG device of request b" in message


async def test_only_user_of_a_claim_is_admitted_on_a_node_without_nri(bench: Bench, validator: PodValidator) -> None:
    await add_nodes(bench)
    await bench.put("resourceclaims", SHARE)

    assert await create(validator, pod(container())) == ()
