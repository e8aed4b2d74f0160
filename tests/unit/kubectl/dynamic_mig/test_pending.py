"""What `why` says of claims for dynamic MIG and admin access. test_why_oracle compares its verdicts with the scheduler."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_dra.settings import PublishSettings
from vgpu_kubectl.commands.why import why
from vgpu_kubectl.model.requests import DEFAULT_CLASSES
from vgpu_testkit.dra.values import h100
from vgpu_testkit.dynamic_mig import dynamic_gpu, dynamic_node, pool_settings, with_instance
from vgpu_testkit.kubectl.documents import Object, claim, our_pod
from vgpu_testkit.kubectl.extended import pod_with
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, Verdict, claim_for, published, request, snapshot_of, verdict
from vgpu_testkit.kubectl.terminal import EVENT, Terminal
from vgpu_testkit.messages import Mentions
from vgpu_testkit.nvidia.mig_layouts import LAYOUTS

ONE = dynamic_node("node-a", gpus=1)
HOLES = [claim("left", "left", device="gpu-0-mig-19-2-1"), claim("right", "right", device="gpu-0-mig-19-6-1")]
SAME_GPU = [{"matchAttribute": "manager.nvidia.com/parentUUID"}]
STILL_FITS = "one MIG device of these profiles would fit: 1g.10gb (9984Mi), 1g.20gb (20096Mi), 2g.20gb (20096Mi)"
ALL_GPUS = request("gpu-manager", allocationMode="All", adminAccess=True)


def profile(name: str, **fields: Any) -> Object:
    return request("mig-manager", f"{ATTRIBUTES}.profile == '{name}'", **fields)


def memory(amount: str) -> Object:
    return request("mig-manager", capacity={"requests": {"memory": amount}})


def on(slices: list[Object], held: list[Object], *requests: Object, constraints: Any = ()) -> Verdict:
    return verdict(
        snapshot_of(slices, held, classes=replace(DEFAULT_CLASSES, is_complete=True)),
        claim_for(*requests, constraints=constraints),
    )


def test_fragmentation_is_explained_with_what_would_fit() -> None:
    found = on(ONE, HOLES, profile("4g.40gb"))

    assert found.reasons == [
        "request r0 needs a MIG device (4g.40gb), but the remaining memory slices are fragmented: node-a, GPU 0 has 0-1, 3-5, 7 "
        "left, and 4g.40gb needs 0-3; these instances block it: 1g.10gb at 2 (default/left); it would fit on node-a, GPU 0, "
        "without default/left",
        STILL_FITS,
    ]
    assert on(ONE, HOLES[1:], profile("4g.40gb")) == on(ONE, HOLES, profile("2g.20gb")) == Verdict(reasons=[], fits=True)


@pytest.mark.parametrize(
    ("wanted", "facts", "without"),
    [
        (memory("20Gi"), ("with 20Gi (3g.40gb)", "fragmented", "needs 0-3 or 4-7"), 1),
        (memory("80Gi"), ("the largest profile that it can get is 7g.80gb with 81152Mi",), 0),
        (profile("7g.80gb"), ("takes 8 memory slices, but at most 6 are left",), 2),
        (profile("3g.20gb"), ("3g.20gb, which no node publishes", "3g.40gb (40448Mi)"), 0),
        (profile("2g.20gb", count=3), ("at most 2 are allocatable",), 1),
        (request("mig-manager", allocationMode="All"), ("placements overlap; request a count",), 0),
    ],
)
def test_each_cause_has_its_message(wanted: Object, facts: tuple[str, ...], without: int) -> None:
    found = on(ONE, HOLES, wanted)

    assert (found.fits, found.reasons, len(found.fits_without)) == (False, [Mentions(*facts), STILL_FITS], without)


def test_twelve_memory_slices_are_allocated_and_explained() -> None:
    slices = dynamic_node("node-a", "rtx-pro-6000", gpus=1)
    held = [claim("left", "left", device="gpu-0-mig-14-3-3"), claim("right", "right", device="gpu-0-mig-14-9-3")]

    assert [on(slices, [], profile("1g.24gb", count=count)).fits for count in (4, 5)] == [True, False]
    assert on(slices, held, profile("2g.48gb")).reasons == [
        Mentions("has 0-2, 6-8 left, and 2g.48gb needs 0-5 or 6-11"),
        "one MIG device of these profiles would fit: 1g.24gb (24192Mi)",
    ]


@pytest.mark.parametrize(("name", "has_room"), [("1g.24gb+gfx", True), ("1g.24gb-me", True), ("1g.24gb+me.all", False)])
def test_static_instance_with_a_suffix_fits_beside_placements(name: str, has_room: bool) -> None:
    slices = published("node-a", with_instance(dynamic_gpu(0, "rtx-pro-6000"), name, 9), settings=pool_settings())

    assert [on(slices, [], profile(profile_name)).fits for profile_name in (name, "2g.48gb", "4g.96gb")] == [
        True,
        has_room,
        False,
    ]
    assert (Mentions("all media engines", "node-a, GPU 0") in on(slices, [], profile("4g.96gb")).reasons) == (not has_room)


def test_a_full_gpu_suggests_no_profile() -> None:
    found = on(ONE, [claim("all", "all", device="gpu-0-mig-0-0-8")], memory("1Gi"))

    assert found.reasons == [Mentions("no GPU that could serve it has a memory slice left", "without default/all")]


def test_a_static_instance_is_named_instead_of_the_taint_that_it_causes() -> None:
    slices = published("node-a", with_instance(dynamic_gpu(0), "1g.10gb", 0), settings=pool_settings())

    assert on(slices, [], profile("4g.40gb")).reasons == [
        Mentions("has 1-7 left", "block it: 1g.10gb at 0"),
        Mentions("did not create", "(node-a, GPU 0: 1g.10gb at 0)", "only an administrator"),
        Mentions("would fit", "3g.40gb"),
    ]


def test_tainted_placements_are_named() -> None:
    stuck = replace(dynamic_gpu(1), blocked_slices=frozenset(range(8)))
    slices = published("node-a", dynamic_gpu(0), stuck, tainted=[dynamic_gpu(0)], settings=pool_settings())

    assert on(slices, [], profile("1g.10gb")).reasons == [
        Mentions("no GPU that could serve it is schedulable"),
        "matching MIG placements are tainted: node-a, GPU 0 (xid 79); node-a, GPU 1 (mig-blocked)",
    ]


@pytest.mark.parametrize("board", LAYOUTS)
def test_each_layout_of_mig_parted_fits_on_one_gpu(board: str) -> None:
    for name, counts in LAYOUTS[board].items():
        slices = dynamic_node("node-a", board, gpus=1, pool=f"mig: instances\nmigProfiles: {list(counts)}")
        requests = [profile(profile_name, count=count) for profile_name, count in counts.items()]

        assert on(slices, [], *requests).fits is True, name
        assert on(slices, [], *requests, requests[-1]).fits is False, name


@pytest.mark.parametrize(
    ("requests", "constraints", "fits"),
    [
        ([*[profile("1g.10gb")] * 4, profile("4g.40gb")], (), False),
        ([profile("2g.20gb", count=9)], (), False),
        ([profile("2g.20gb", count=8)], (), True),
        ([request("mig-manager", count=4)], SAME_GPU, False),
        ([request("mig-manager")] * 3, SAME_GPU, True),
        ([request("mig-manager")] * 3, [{"matchAttribute": "manager.nvidia.com/cudaComputeCapability"}], True),
    ],
)
def test_claims_with_many_combinations_get_a_verdict(requests: list[Object], constraints: Any, fits: bool) -> None:
    held = [claim(f"c{gpu}", f"c{gpu}", device=f"gpu-{gpu}-mig-5-0-4") for gpu in range(8)]

    assert on(dynamic_node("node-a"), held, *requests, constraints=constraints).fits is fits


@pytest.mark.parametrize(("has_device", "ending"), [(True, "all GPUs of a node"), (False, "#the-admin-device")])
def test_admin_access_to_a_busy_gpu_is_sent_to_gpu_admin(has_device: bool, ending: str) -> None:
    slices = published("node-a", h100(0), settings=PublishSettings(has_admin_device=has_device))
    busy = [claim("small", "small", device="vgpu-0", gib=1, cores=1)]

    *_, reason = on(slices, busy, ALL_GPUS).reasons

    assert reason == Mentions("has adminAccess", "use the device class gpu-admin")
    assert reason.endswith(ending)
    assert on(slices, busy, ALL_GPUS | {"deviceClassName": "gpu-admin"}).fits is has_device


def test_a_missing_admin_device_is_named_with_its_flag() -> None:
    assert on(published("node-a", h100(0)), [], request("gpu-admin", adminAccess=True)).reasons == [
        Mentions("needs the device admin, which is not published on node-a", "--admin-device")
    ]


@pytest.mark.parametrize(
    ("ready", "expected"),
    [
        ([], [Mentions("no gpu-setup pod runs on node-a")]),
        ([False], [Mentions("gpu-setup on node-a is not ready")]),
        ([True], []),
    ],
)
def test_a_failed_prepare_leads_to_the_state_of_gpu_setup(terminal: Terminal, ready: list[bool], expected: list[str]) -> None:
    helpers = [our_pod("gpu-setup", node="node-a", port=1, is_ready=is_ready) for is_ready in ready]
    pod = pod_with("notebook", "small") | {"status": {"phase": "Pending"}}
    failure = {"reason": "FailedPrepareDynamicResources", "message": "Failed to prepare dynamic resources: gpu-setup unreachable"}
    terminal.objects["pods"] = [pod, our_pod("dra-plugin", node="node-a", port=9401), *helpers]
    terminal.objects["events"] = [EVENT | failure | {"involvedObject": {"kind": "Pod", "name": "notebook"}}]

    assert json_output(terminal, why, pod="notebook")["reasons"] == [*expected, Mentions("gpu-setup unreachable")]


def test_a_search_that_timed_out_is_explained(terminal: Terminal) -> None:
    message = 'running "DynamicResources" filter plugin: node node-a: timed out trying to allocate devices'
    terminal.objects["events"] = [EVENT | {"message": message}]

    assert Mentions("too many combinations", "parentUUID") in json_output(terminal, why, pod="trainer")["reasons"]


def test_profiles_on_gpus_that_the_selectors_exclude_are_not_suggested() -> None:
    wanted = request("mig-manager", f"{ATTRIBUTES}.profile == '7g.80gb' && {ATTRIBUTES}.minor == 0")

    assert on(dynamic_node("node-a", gpus=2), HOLES, wanted).reasons[1:] == [STILL_FITS]
