"""Claims for MIG placements at a real dra-plugin and gpu-setup: the instance exists exactly as long as the claim is prepared."""

import asyncio
import json
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from vgpu_simulator import polling
from vgpu_simulator.node.manifests import Manifest
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu
from vgpu_testkit.mig_bench import MigBench

ONE, TWO, THREE = "gpu-0-mig-19-2-1", "gpu-0-mig-14-2-2", "gpu-1-mig-9-4-4"
GPU = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000"


@pytest.fixture
async def mig(bench: DraBench, native: Path) -> AsyncIterator[MigBench]:
    node = MigBench(bench, native=native)
    yield node
    node.kill()


def recorded_uuids(mig: MigBench, claim: Manifest) -> list[str]:
    return [
        result["mig_uuid"] for result in json.loads((mig.bench.claim_dir(claim) / "claim.json").read_text())["payload"]["results"]
    ]


async def test_prepare_creates_the_instances_and_unprepare_destroys_them(mig: MigBench) -> None:
    claim = mig.claim("both", ONE, THREE)
    await mig.start()
    empty = mig.bench.picture()

    devices = await mig.bench.prepare(claim)

    assert [device.device_name for device in devices] == mig.devices() == mig.reachable(claim) == [ONE, THREE]
    instances = mig.driver.instances()
    assert recorded_uuids(mig, claim) == [instance.uuid for instance in instances]
    assert await mig.bench.prepare(claim) == devices
    assert mig.driver.instances() == instances

    await mig.bench.unprepare(claim)

    await mig.bench.until_trash_is_empty()
    assert (mig.devices(), await mig.has_journal()) == ([], False)
    assert mig.bench.picture().keys() == empty.keys()


async def test_a_claim_reaches_only_its_own_instance(mig: MigBench) -> None:
    first, second = mig.claim("first", ONE), mig.claim("second", "gpu-0-mig-19-3-1")
    await mig.start()

    await mig.bench.prepare(first, second)

    assert (mig.reachable(first), mig.reachable(second)) == ([ONE], ["gpu-0-mig-19-3-1"])


@pytest.mark.parametrize("device", [ONE, TWO, "gpu-0-mig-0-0-8"])
async def test_overlapping_claim_waits_until_the_other_is_unprepared(mig: MigBench, device: str) -> None:
    first, second = mig.claim("first", ONE), mig.claim("second", device)
    await mig.start()
    await mig.bench.prepare(first)

    assert await mig.prepare(second) == (
        f"claim research/second ({second.uid}) request r0: {device} cannot be prepared: GPU {GPU} is in use as MIG devices: "
        f"{ONE} by claim research/first ({first.uid}) request r0; it is released when the pods of that claim terminate"
    )
    await mig.bench.unprepare(first)
    assert (await mig.prepare(second), mig.devices(), mig.reachable(second)) == ("", [device], [device])


async def test_an_administrators_instance_is_used_as_it_is_and_never_destroyed(mig: MigBench) -> None:
    foreign = mig.driver.create(GPU, 19, 2)
    static, overlapping = mig.claim("static", ONE), mig.claim("overlapping", THREE, TWO)
    await mig.start()

    assert "which gpu-setup does not own" in await mig.prepare(overlapping)
    assert not mig.bench.claim_dir(overlapping).exists()
    assert (await mig.prepare(static), mig.reachable(static)) == ("", [ONE])
    await mig.bench.unprepare(static, overlapping)

    assert mig.driver.instances() == [foreign]


async def test_node_that_has_not_opted_in_creates_nothing_but_releases_what_it_has(mig: MigBench) -> None:
    old, new = mig.claim("old", ONE), mig.claim("new", THREE)
    await mig.start()
    await mig.bench.prepare(old)
    mig.bench.dra.kill()
    mig.bench.dra.environment["VGPU_FEATURE_GATES"] = ""
    await mig.start()

    assert "this node does not create MIG instances" in await mig.prepare(new)
    assert (await mig.prepare(old), mig.devices()) == ("", [ONE])
    assert (await mig.unprepare(old), mig.devices()) == ("", [])


async def test_after_a_reboot_only_claims_that_kubelet_prepares_get_an_instance(mig: MigBench) -> None:
    wanted, gone = mig.claim("wanted", ONE), mig.claim("gone", THREE)
    await mig.start()
    devices = await mig.bench.prepare(wanted)
    await mig.bench.prepare(gone)
    before = recorded_uuids(mig, wanted)
    mig.power_cycle()
    await mig.bench.start()

    assert await mig.prepare(wanted) == (
        f"claim research/wanted ({wanted.uid}): gpu-setup has not reported the MIG devices of GPU {GPU}; check the pod "
        "vgpu-gpu-setup on this node"
    )
    await mig.start()
    assert await mig.bench.prepare(wanted) == devices
    assert mig.devices() == mig.reachable(wanted) == [ONE]
    assert before != recorded_uuids(mig, wanted) == [instance.uuid for instance in mig.driver.instances()]
    assert (await mig.unprepare(gone), mig.devices()) == ("", [ONE])


@pytest.mark.parametrize("keeps_uuids", [False, True])
async def test_after_a_gpu_reset_the_instance_returns_without_kubelet(mig: MigBench, keeps_uuids: bool) -> None:
    claim = mig.claim("both", ONE, THREE)
    await mig.start()
    await mig.bench.prepare(claim)
    untouched = mig.driver.instances(mig.gpus[1])

    mig.driver.reset(GPU, keeps_uuids=keeps_uuids)

    async def is_restored() -> bool:
        return mig.reachable(claim) == [ONE, THREE] and recorded_uuids(mig, claim) == [
            instance.uuid for instance in mig.driver.instances()
        ]

    await polling.until(is_restored)
    assert mig.driver.instances(mig.gpus[1]) == untouched
    assert (await mig.unprepare(claim), mig.devices()) == ("", [])


async def test_instance_in_use_fails_unprepare_and_stays_occupied(mig: MigBench) -> None:
    first, second = mig.claim("first", ONE), mig.claim("second", TWO)
    await mig.start()
    await mig.bench.prepare(first)

    with mig.driver.in_use(GPU, 2):
        assert (await mig.unprepare(first)).startswith(f"claim research/first ({first.uid}): cannot destroy GPU instance")
        assert "is in use as MIG devices" in await mig.prepare(second)

    await mig.until_devices([])
    assert (await mig.unprepare(first), await mig.prepare(second), mig.devices()) == ("", "", [TWO])


async def test_claim_that_is_prepared_after_a_failed_unprepare_keeps_its_instance(mig: MigBench) -> None:
    claim = mig.claim("first", ONE)
    await mig.start()
    await mig.bench.prepare(claim)
    before = mig.driver.instances()

    with mig.driver.in_use(GPU, 2):
        assert await mig.unprepare(claim) != ""
        assert await mig.prepare(claim) == ""
    mig.setup.kill()
    await mig.start()  # its first poll destroys what is still released

    assert mig.driver.instances() == before


async def test_without_gpu_setup_prepared_claims_go_on_and_others_wait(mig: MigBench) -> None:
    running, new, whole_gpu = mig.claim("running", ONE), mig.claim("new", THREE), mig.claim("whole", "gpu-5")
    await mig.start()
    await mig.bench.prepare(running)
    mig.setup.kill()

    assert [await mig.prepare(running), await mig.prepare(whole_gpu), await mig.unprepare(whole_gpu)] == ["", "", ""]
    assert "gpu-setup is unavailable" in await mig.prepare(new)
    assert "gpu-setup is unavailable" in await mig.unprepare(running)

    await mig.start()
    assert (await mig.prepare(new), await mig.unprepare(running), mig.devices()) == ("", "", [THREE])


@pytest.mark.parametrize("operation", ["prepare", "unprepare"])
async def test_claims_that_wait_for_a_hung_gpu_delay_no_share(mig: MigBench, operation: str) -> None:
    """There are more of them than dra-plugin has threads."""
    claims = [mig.claim(f"claim-{start}", f"gpu-0-mig-19-{start}-1") for start in range(6)]
    half_a_gpu().write(mig.bench.claims)
    await mig.start()
    if operation == "unprepare":
        await mig.bench.prepare(*claims)
    mig.setup.process.send_signal(signal.SIGSTOP)
    waiting = [asyncio.create_task(getattr(mig, operation)(claim)) for claim in claims]

    async def have_arrived() -> bool:
        records = [file.read_text() for file in mig.bench.node.manager_dir.glob("claims/*/claim.json")]
        return any('"started"' in text or '"stale"' in text for text in records)

    await polling.until(have_arrived)
    assert [device.device_name for device in await mig.bench.prepare(half_a_gpu())] == ["vgpu-5"]
    await mig.bench.ensure(half_a_gpu(), Container())

    mig.setup.process.send_signal(signal.SIGCONT)
    assert await asyncio.gather(*waiting) == [""] * 6


async def test_successor_that_waits_for_the_writer_lock_releases_nothing(mig: MigBench) -> None:
    first, second = mig.claim("first", ONE), mig.claim("second", THREE)
    await mig.start()
    await mig.bench.prepare(first)
    before = mig.driver.instances()
    predecessor = mig.bench.dra.succeed()
    await mig.bench.dra.stands_by()

    await mig.bench.prepare(second)  # the successor sees the inventory change, while its ledger is empty
    predecessor.stop()
    await mig.bench.serving()

    assert (await mig.unprepare(second), mig.driver.instances()) == ("", before)


async def test_quarantined_claim_keeps_its_instance_until_it_is_unprepared(mig: MigBench) -> None:
    spoilt, other = mig.claim("spoilt", ONE), mig.claim("other", THREE)
    await mig.start()
    await mig.bench.prepare(spoilt)
    mig.bench.dra.kill()
    (mig.bench.claim_dir(spoilt) / "claim.json").write_text("{")
    await mig.start()

    await mig.bench.prepare(other)  # releases orphans first
    assert mig.devices() == [ONE, THREE]
    await mig.bench.unprepare(spoilt)

    assert mig.devices() == [THREE]


async def test_node_that_lost_gpu_setup_lets_pods_terminate(mig: MigBench) -> None:
    claim = mig.claim("first", ONE)
    await mig.start()
    await mig.bench.prepare(claim)
    mig.kill()
    for name in gpu_setup.peer_environment(mig.bench.node):
        del mig.bench.dra.environment[name]
    mig.bench.dra.environment["VGPU_FEATURE_GATES"] = ""
    await mig.bench.start()

    assert (await mig.unprepare(claim), mig.devices()) == ("", [ONE])
    assert "this node no longer has gpu-setup" in mig.bench.dra.log.read_text()
