"""Whether requests fit on GPUs, and which pods are in their way. test_why_oracle compares this with the scheduler."""

from typing import Any

import pytest

from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_kubectl.model.requests import read_listed_classes
from vgpu_testkit.dra.values import gpu_uuid, h100
from vgpu_testkit.kubectl.documents import Object, claim, device_class, share_device, slice_of
from vgpu_testkit.kubectl.scheduling import (
    ATTRIBUTES,
    XID,
    claim_for,
    evaluate,
    l4,
    pod_for,
    published,
    request,
    share,
    snapshot_of,
    verdict,
    with_mig,
)
from vgpu_testkit.messages import Mentions

ONE = published("node-a", h100(0))
MIXED = published("node-a", h100(0), l4(5))
WHOLE = request("gpu-manager")


def held(pod: str, gib: int, cores: int, gpu: int = 0) -> Object:
    return claim(pod, pod, device=f"vgpu-{gpu}", gib=gib, cores=cores)


@pytest.mark.parametrize(
    "selector",
    [
        f"{ATTRIBUTES}.productName == 'NVIDIA L4'",
        f"!{ATTRIBUTES}.productName.contains('H100')",
        f"{ATTRIBUTES}.minor == 5",
        f"({ATTRIBUTES}.minor in [5, 6])",
        f"{ATTRIBUTES}.uuid == '{gpu_uuid(5).lower()}' || false",
        f"{ATTRIBUTES}.cudaComputeCapability == semver('8.9.0')",
        "!has(device.attributes['example.com'].x) && device.attributes['resource.kubernetes.io'].numaNode == 1",
    ],
)
def test_selected_gpu_is_named_with_its_holder(selector: str) -> None:
    cluster = snapshot_of(MIXED, [held("other", 1, 1), held("holder", 20, 10, gpu=5)])

    assert verdict(cluster, claim_for(share(8, 10, selector))).reasons == [
        "request r0, whose selectors match 1 of the GPUs (NVIDIA L4), needs 8Gi and 10 % of the compute of a GPU, but none "
        "has that much allocatable; the least allocated GPU has 2074Mi and 90 % left (node-a, GPU 5); "
        "it would fit on node-a, GPU 5, without default/holder"
    ]


def test_selectors_of_the_class_count() -> None:
    small = device_class("gpu.nvidia.com", "gpu")
    small["spec"]["selectors"].append({"cel": {"expression": f"{ATTRIBUTES}.productName.endsWith('L4')"}})
    cluster = snapshot_of(MIXED, [held("holder", 1, 1, gpu=5)], classes=read_listed_classes([small]))

    found = verdict(cluster, claim_for(request("gpu.nvidia.com")))

    assert found.reasons == [Mentions("NVIDIA L4", "GPU 5", "without default/holder")]


@pytest.mark.parametrize(
    ("document", "fits"),
    [
        (claim_for(WHOLE, WHOLE), True),
        (claim_for(WHOLE, share(40, 10)), True),
        (claim_for(WHOLE, WHOLE, share(1, 1)), False),
        (claim_for(share(39, 50), share(39, 50), WHOLE), True),
        (claim_for(share(1, 51), share(1, 50), WHOLE), False),
        (claim_for(share(1, 1, count=3)), False),
        (claim_for([share(40, 10), share(8, 10)], share(79, 10)), True),
        (claim_for(share(30, 1, allocationMode="All"), WHOLE), True),
        (claim_for(share(1, 1, allocationMode="All"), WHOLE), False),
        (claim_for(request("mig-manager", allocationMode="All")), False),
        (claim_for(WHOLE | {"capacity": {"requests": {"cores": "1"}}}), False),
        (claim_for(WHOLE, WHOLE, constraints=[{"matchAttribute": "manager.nvidia.com/productName"}]), False),
        (claim_for(WHOLE, WHOLE, constraints=[{"matchAttribute": "manager.nvidia.com/productName", "requests": ["r1"]}]), True),
        (claim_for(share(30, 1), share(30, 1), constraints=[{"distinctAttribute": "manager.nvidia.com/uuid"}]), False),
        (claim_for(WHOLE, constraints=[{"matchAttribute": "manager.nvidia.com/profile"}]), False),
    ],
)
def test_requests_are_placed_together_on_an_h100_and_an_l4(document: Object, fits: bool) -> None:
    found = verdict(snapshot_of(MIXED), document)

    assert (found.fits, not found.reasons) == (fits, fits)


@pytest.mark.parametrize(
    ("ratio", "cores", "fits"),
    [
        (200, ["100", "100"], True),
        (200, ["101"], False),
        (100, ["50.1", "49.1"], False),
        (100, ["100", "0"], False),
        (50, [""], True),
    ],
)
def test_request_policy_rounds_and_limits(ratio: int, cores: list[str], fits: bool) -> None:
    slices = published("node-a", h100(0), settings=PublishSettings(ratios=Ratios(cores_percent=ratio)))
    requests = [
        request("vgpu-manager", capacity={"requests": {"memory": "1Gi"} | ({"cores": percent} if percent else {})})
        for percent in cores
    ]

    assert verdict(snapshot_of(slices), claim_for(*requests)).fits is fits


def test_search_gives_up_without_a_verdict() -> None:
    found = verdict(snapshot_of(published("node-a", *map(h100, range(8)))), claim_for(*[share(50, 10)] * 9))

    assert (found.fits, found.reasons) == (None, [Mentions("too many combinations")])


def test_constraint_error_on_one_node_also_concerns_the_others() -> None:
    wanted = claim_for(WHOLE | {"allocationMode": "All"}, constraints=[{"matchAttribute": "manager.nvidia.com/productName"}])

    found = verdict(snapshot_of([*ONE, *published("node-b", h100(0), l4(1))]), wanted)

    assert (found.fits, found.reasons) == (None, [Mentions("node-b", "productName", "error")])


def test_tainted_gpu_needs_a_toleration() -> None:
    cluster = snapshot_of(published("node-a", h100(1), tainted=[h100(1)]))

    assert verdict(cluster, claim_for(WHOLE)).reasons == [Mentions("no GPU"), Mentions("GPU 1", "xid 79")]
    assert verdict(cluster, claim_for(WHOLE | {"tolerations": [{"key": XID.key, "value": "79"}]})).fits


def test_only_a_complete_newest_generation_counts() -> None:
    newer = published("node-a", h100(0))
    for resource_slice in newer:
        resource_slice["spec"]["pool"]["generation"] = 2

    assert verdict(snapshot_of([*MIXED, newer[1]]), claim_for(WHOLE)).reasons[-1] == Mentions("node-a", "incomplete")
    assert verdict(snapshot_of([*newer, *MIXED]), claim_for(WHOLE, WHOLE)).fits is False


def test_every_alternative_is_explained() -> None:
    assert verdict(snapshot_of(ONE), claim_for([share(200, 1), share(100, 1)])).reasons == [Mentions("200Gi"), Mentions("100Gi")]


@pytest.mark.parametrize(
    ("holders", "wanted", "names"),
    [
        ([held("a", 19, 1), held("b", 20, 1), held("c", 40, 1)], share(30, 1), "c"),
        ([held("a", 30, 10), held("b", 20, 10), held("c", 10, 40), held("d", 1, 40)], share(1, 50), "ac"),
        ([held(name, 1, 1) for name in "abcdefg"], WHOLE, "abcdefg"),
        ([claim("a", "a", device="gpu-0")], share(1, 1), "a"),
        ([claim("idle", device="gpu-0")], WHOLE, ["idle (claim)"]),
    ],
)
def test_named_holders_are_all_needed_and_free_enough(holders: list[Object], wanted: Object, names: Any) -> None:
    (message,) = verdict(snapshot_of(ONE, holders), claim_for(wanted)).reasons

    assert message.partition(" without ")[2] == ", ".join(f"default/{name}" for name in names)


def test_mig_request_waits_for_its_profile() -> None:
    cluster = snapshot_of(published("node-a", with_mig(0)), [claim("a", "a", device="gpu-0-mig-19-2-1")])

    assert verdict(cluster, claim_for(request("mig-manager"))).fits
    assert verdict(cluster, claim_for(request("mig-manager", f"{ATTRIBUTES}.profile == '1g.10gb'"))).reasons == [
        Mentions("1g.10gb", "MIG device", "without default/a")
    ]


def test_admin_access_needs_capacity_but_takes_none() -> None:
    user = held("a", 79, 100)
    assert verdict(snapshot_of(ONE, [user]), claim_for(share(1, 1, adminAccess=True))).fits is False

    user["status"]["allocation"]["devices"]["results"][0]["adminAccess"] = True
    assert verdict(snapshot_of(ONE, [user]), claim_for(WHOLE)).fits


def test_admin_access_needs_nothing_and_takes_nothing_since_1_38() -> None:
    busy, idle = (snapshot_of(ONE, claims, charges_admin_access=False) for claims in ([held("a", 79, 100)], []))
    admin = {**WHOLE, "adminAccess": True}

    assert [verdict(busy, claim_for(gpu_request)).fits for gpu_request in (share(1, 1, adminAccess=True), admin, WHOLE)] == [
        True,
        True,
        False,
    ]
    assert verdict(idle, claim_for(admin), claim_for(WHOLE, name="second")).fits is True
    assert verdict(idle, claim_for(admin, WHOLE)).fits is False  # a claim gets a device only once


def test_template_for_nvidias_driver_is_read_as_the_webhook_translates_it() -> None:
    cluster = snapshot_of(
        MIXED, [held("holder", 20, 10, gpu=5)], classes=read_listed_classes([device_class("gpu.nvidia.com", "gpu")])
    )
    spec = claim_for(request("gpu.nvidia.com", "device.attributes['gpu.nvidia.com'].productName == 'NVIDIA L4'"))["spec"]
    pod = pod_for("new", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "l4"}])

    reasons = " ".join(evaluate(pod, [{"spec": spec}], cluster).reasons)

    assert reasons == Mentions("match 1 of the GPUs (NVIDIA L4)", "in use (node-a, GPU 5)")


@pytest.mark.parametrize(("gib", "cores", "is_named"), [(42, 10, True), (44, 10, True), (45, 10, False), (8, 95, False)])
def test_memory_that_is_held_back_is_named_if_the_share_would_fit_with_it(gib: int, cores: int, is_named: bool) -> None:
    device = share_device(0)
    device["attributes"]["heldBackMiB"] = {"int": 4096}
    cluster = snapshot_of([slice_of("node-a", device)], [claim("a", "holder", device="vgpu-0", gib=40, cores=10)])

    _, *others = verdict(cluster, claim_for(share(gib, cores))).reasons

    assert others == [Mentions("held back for processes outside pods", "(node-a, GPU 0: 4Gi)")] * is_named
