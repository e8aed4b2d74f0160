"""A node switches between shares only, whole GPUs only and both, and the scheduler never allocates a GPU in both kinds."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest
from structlog.testing import capture_logs

from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_state.claims import DeviceKind
from vgpu_state.ids import DeviceName
from vgpu_testkit.dra.kind_bench import ALL_FEATURES, BINDING_S, STALE_S, Claim, KindBench
from vgpu_testkit.messages import Mentions
from vgpu_testkit.virtual_time import VirtualTime

VGPU, GPU = DeviceKind.VGPU, DeviceKind.GPU
SHARES, WHOLE = "vgpu-0 vgpu-1 vgpu-2", "gpu-0 gpu-1 gpu-2"
BOTH = "vgpu-0+ gpu-0+ vgpu-1+ gpu-1+ vgpu-2+ gpu-2+"
CLOSING_SHARES = "vgpu-0+! gpu-0+ vgpu-1+! gpu-1+ vgpu-2+! gpu-2+"
ONE_SHARED = "vgpu-0+! gpu-0+ gpu-1 gpu-2"
NO_COUNTERS = replace(ALL_FEATURES, has_counters=False)
NO_TAINTS = replace(ALL_FEATURES, has_taints=False, has_informing_taints=False)
CLUSTERS = {
    "all": ALL_FEATURES,
    "no counters": NO_COUNTERS,
    "no taints": NO_TAINTS,
    "neither": replace(NO_TAINTS, has_counters=False),
}


@pytest.fixture
async def bench(tmp_path: Path, virtual_time: VirtualTime) -> AsyncIterator[KindBench]:
    found = KindBench(tmp_path, virtual_time)
    yield found
    await found.stop()


async def after(bench: KindBench, seconds: float) -> str:
    await bench.time.advance(seconds)
    return bench.shown()


async def start(bench: KindBench, kind: DeviceKind | None) -> str:
    await bench.stop()
    bench.kind = kind
    bench.start()
    return await after(bench, 5)


@pytest.mark.parametrize(("kind", "expected"), [(VGPU, SHARES), (GPU, WHOLE), (None, BOTH)])
async def test_a_new_node_and_a_restart_list_no_claims(bench: KindBench, kind: DeviceKind | None, expected: str) -> None:
    assert await start(bench, kind) == expected
    assert await start(bench, kind) == expected
    bench.wipe()
    assert await start(bench, kind) == expected

    assert (await after(bench, 600), bench.lists, bench.switch.show()["device_kind_switch"]) == (expected, 0, None)


async def test_a_node_serves_shares_until_the_last_one_is_released(bench: KindBench) -> None:
    await start(bench, VGPU)
    claim = bench.allocate("vgpu")
    bench.configure(GPU)
    found = []

    for seconds in (5, 600):
        await after(bench, seconds)
        found.append(bench.switch.may_have_claims_beside(GPU))
    del bench.claims[str(claim)]
    await after(bench, 60)

    assert [*found, bench.switch.may_have_claims_beside(GPU)] == [True, True, False]


@pytest.mark.parametrize("before", [VGPU, None])
@pytest.mark.parametrize("is_prepared", [True, False])
async def test_only_a_gpu_that_is_held_in_the_other_kind_keeps_counters_until_it_is_released(
    bench: KindBench, before: DeviceKind | None, is_prepared: bool
) -> None:
    await start(bench, before)
    claim = bench.allocate("vgpu")
    assert claim is not None
    bench.claims[claim].is_prepared = is_prepared

    bench.configure(GPU)

    assert await after(bench, 55) == CLOSING_SHARES
    assert await after(bench, 600) == ONE_SHARED
    progress = {"are_claims_listed": True, "waiting_for": {"default/claim-1": ["vgpu-0"]}}
    assert bench.switch.show() == {"device_kind": "gpu", "device_kind_switch": progress}
    del bench.claims[claim]
    assert (await after(bench, 15), bench.lists) == (WHOLE, 1)
    assert bench.switch.show() == {"device_kind": "gpu", "device_kind_switch": None}


async def test_free_gpus_are_available_in_the_new_kind_at_once(bench: KindBench) -> None:
    await start(bench, GPU)
    bench.allocate("gpu")

    bench.configure(VGPU)
    await bench.time.advance(2)

    assert bench.allocate("gpu") is None
    assert bench.claims[bench.allocate("vgpu") or ""].device == "vgpu-1"


async def test_both_kinds_need_no_waiting(bench: KindBench) -> None:
    await start(bench, VGPU)
    bench.allocate("vgpu")

    bench.configure(None)

    assert (await after(bench, 2), bench.lists) == (BOTH, 0)
    assert bench.claims[bench.allocate("gpu") or ""].device == "gpu-1"


@pytest.mark.parametrize(("kind", "expected", "lists"), [(None, BOTH, 0), (VGPU, SHARES, 1)])
async def test_a_new_switch_ends_the_random_delay_of_the_previous_one(
    bench: KindBench, kind: DeviceKind | None, expected: str, lists: int
) -> None:
    await start(bench, VGPU)
    bench.delay_s = 600
    bench.configure(GPU)
    await bench.time.advance(100)

    bench.delay_s = 0
    bench.configure(kind)

    assert await after(bench, 70) == expected
    assert (await after(bench, 600), bench.lists) == (expected, lists)


async def test_a_switch_that_is_superseded_while_it_lists_is_not_logged_as_finished(bench: KindBench) -> None:
    await start(bench, VGPU)
    bench.listing_s = 20
    bench.configure(GPU)
    await bench.time.advance(70)

    with capture_logs() as logs:
        bench.configure(VGPU)
        await bench.time.advance(200)

    assert [line["kind"] for line in logs if line["event"] == "device kind switched"] == ["vgpu"]


async def test_an_allocation_from_stale_slices_is_found(bench: KindBench) -> None:
    await start(bench, VGPU)
    await bench.time.advance(STALE_S)
    bench.configure(GPU)
    await bench.time.advance(STALE_S - 1)

    assert bench.allocate("vgpu", stale_s=STALE_S, binding_s=BINDING_S) is not None
    assert await after(bench, 600) == ONE_SHARED


async def test_an_unprepared_claim_that_stays_allocated_keeps_its_gpu(bench: KindBench) -> None:
    await start(bench, VGPU)
    bench.prepare(bench.allocate("vgpu"))
    bench.configure(GPU)
    await bench.time.advance(100)

    bench.claims["default/claim-1"].is_prepared = False

    assert await after(bench, 600) == ONE_SHARED


@pytest.mark.parametrize("before", [VGPU, None])
@pytest.mark.parametrize("lost", ["slices", "file", "slices and file content"])
async def test_a_switch_while_dra_plugin_is_down_is_noticed(bench: KindBench, before: DeviceKind | None, lost: str) -> None:
    await start(bench, before)
    bench.allocate("vgpu")
    await bench.stop()
    if lost == "file":
        bench.file.unlink()
    else:
        bench.wipe()
    if lost == "slices and file content":
        bench.file.write_text("{")

    assert await start(bench, GPU) == CLOSING_SHARES
    assert await after(bench, 100) == ONE_SHARED


async def hold_shares(bench: KindBench, *, gpus: int) -> None:
    """Switches to whole GPUs while each of the first GPUs has one unprepared share."""
    await start(bench, VGPU)
    bench.claims = {f"default/old-{index}": Claim(device=DeviceName(f"vgpu-{index}"), stored_at_s=0) for index in range(gpus)}
    bench.configure(GPU)
    await bench.time.advance(100)


@pytest.mark.parametrize(
    ("cluster", "gpus", "expected"),
    [("all", 1, ONE_SHARED), ("no counters", 1, "vgpu-0! gpu-1 gpu-2"), ("neither", 1, "gpu-1 gpu-2"), ("neither", 3, "")],
)
async def test_a_restart_resumes_a_switch_whose_claims_are_listed(
    bench: KindBench, cluster: str, gpus: int, expected: str
) -> None:
    bench.features = CLUSTERS[cluster]
    await hold_shares(bench, gpus=gpus)

    assert [await start(bench, GPU), await start(bench, GPU), await after(bench, 100)] == [expected] * 3
    bench.claims.clear()
    assert (await after(bench, 15), bench.lists) == (WHOLE, 1)
    assert bench.file.read_text() == '{"kinds": ["gpu"], "schema": 1}'


@pytest.mark.parametrize("opened_by", ["both", "both at startup", "vgpu", "rollback", "rollback, slices deleted"])
async def test_a_switch_is_not_resumed_once_the_other_kind_was_open_again(bench: KindBench, opened_by: str) -> None:
    await hold_shares(bench, gpus=3)
    if opened_by.startswith("rollback"):
        await bench.roll_back()
    elif opened_by == "both at startup":
        await start(bench, None)
    else:
        bench.configure(VGPU if opened_by == "vgpu" else None)
    await bench.time.advance(5)
    assert bench.allocate("vgpu") == "default/claim-1"
    await bench.stop()
    if opened_by.endswith("deleted"):
        bench.wipe()

    await start(bench, GPU)
    await start(bench, GPU)
    bench.claims = {"default/claim-1": bench.claims["default/claim-1"]}

    assert (await after(bench, 100), bench.lists) == (ONE_SHARED, 2)


async def test_the_other_kind_stays_closed_until_the_stored_claims_are_discarded(bench: KindBench) -> None:
    await hold_shares(bench, gpus=1)
    bench.file.unlink()
    bench.file.mkdir()

    bench.configure(None)

    assert (await after(bench, 100), bench.switch.fault) == (ONE_SHARED, Mentions("deviceKind", "device-kinds.json", "EISDIR"))
    bench.file.rmdir()
    assert (await after(bench, 600), bench.switch.fault) == (BOTH, None)


async def test_a_claim_that_is_prepared_after_the_switch_gets_the_counters_back(bench: KindBench) -> None:
    await start(bench, GPU)

    bench.claims["default/late"] = Claim(device=DeviceName("vgpu-0"), stored_at_s=0, is_prepared=True)

    assert await after(bench, 10) == ONE_SHARED
    bench.claims.clear()
    assert await after(bench, 15) == WHOLE


@pytest.mark.parametrize(
    ("failure", "fault"),
    [
        (ApiUnavailable("timed out"), None),
        (ApiRejected("GET", status=403, reason="denied"), Mentions("deviceKind", "denied", "list")),
    ],
)
async def test_the_counters_stay_while_claims_cannot_be_listed(bench: KindBench, failure: Exception, fault: object) -> None:
    await start(bench, VGPU)
    bench.failure = failure

    bench.configure(GPU)

    assert (await after(bench, 600), bench.switch.fault) == (CLOSING_SHARES, fault)
    bench.failure = None
    assert (await after(bench, 600), bench.switch.fault) == (WHOLE, None)


@pytest.mark.parametrize(("cluster", "held"), [("no counters", "vgpu-0!"), ("no taints", ""), ("neither", "")])
async def test_without_counters_or_taints_the_new_kind_waits_for_the_list(bench: KindBench, cluster: str, held: str) -> None:
    bench.features = CLUSTERS[cluster]
    await start(bench, VGPU)
    bench.prepare(bench.allocate("vgpu"))

    bench.configure(GPU)

    assert await after(bench, 55) == held
    assert bench.offer is not None
    assert bench.offer.withheld[-1] == Mentions("000000000002", "published as gpu when", "no claim holds vgpu-2")
    assert await after(bench, 15) == f"{held} gpu-1 gpu-2".strip()
    bench.claims.clear()
    assert await after(bench, 15) == WHOLE


async def test_a_whole_gpu_without_memory_is_no_reason_to_switch(bench: KindBench) -> None:
    bench.inventory = replace(bench.inventory, gpus=(replace(bench.inventory.gpus[0], memory_bytes=0),))
    await start(bench, VGPU)
    bench.prepare(bench.allocate("gpu"))

    assert (await start(bench, VGPU), bench.switch.show()["device_kind_switch"]) == ("gpu-0", None)


async def random_restart(bench: KindBench, random: Random) -> None:
    await bench.stop()
    match random.choices(["rollout", "wipe", "rollback"], [4, 1, 1])[0]:
        case "wipe":
            await bench.time.advance(30)
            bench.wipe()
        case "rollback" if bench.features.has_counters:  # without counters, the old release itself allocates a GPU twice
            await bench.roll_back()
            bench.allocate(random.choice(["vgpu", "gpu"]))
    bench.kind = random.choices([bench.kind, VGPU, GPU, None], [12, 1, 1, 1])[0]
    bench.start()


async def random_step(bench: KindBench, random: Random) -> None:
    claim = random.choice([*bench.claims, None])
    weights = {"configure": 2, "allocate": 12, "prepare": 3, "release": 6, "restart": 4, "outage": 1}
    match random.choices(list(weights), list(weights.values()))[0]:
        case "configure":
            bench.delay_s, bench.listing_s = random.choice([0, 0, 30]), random.choice([0, 5])
            bench.configure(random.choice([VGPU, GPU, None]))
        case "allocate":
            prefix = random.choice(["vgpu", "gpu"])
            bench.allocate(prefix, stale_s=random.choice([0, STALE_S]), binding_s=random.choice([0, BINDING_S]))
        case "prepare" if claim:
            bench.prepare(claim)
        case "release" if claim:
            del bench.claims[claim]
        case "restart":
            await random_restart(bench, random)
        case "outage":
            bench.failure = random.choice([ApiUnavailable("timed out"), None, None])
    await bench.time.advance(random.choice([0.125, 0.375, 1, 4, 35]))


@pytest.mark.parametrize("cluster", CLUSTERS)
@pytest.mark.parametrize("seed", range(3))
async def test_no_sequence_of_switches_allocates_a_gpu_in_both_kinds(bench: KindBench, cluster: str, seed: int) -> None:
    random = Random(seed)
    bench.features = CLUSTERS[cluster]
    await start(bench, None)

    for _ in range(250):
        await random_step(bench, random)
        held = {claim.device for claim in bench.claims.values()}
        assert not [device for device in held if f"v{device}" in held]

    bench.failure = None
    bench.claims.clear()
    bench.configure(GPU)
    assert await after(bench, 400) == WHOLE
