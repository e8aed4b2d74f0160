"""Resizes on a real claims/ tree, with restarts and every rejection."""

import fcntl
import json
import mmap
import os
import struct
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_daemon.workers import Workers
from vgpu_dra.claims.manifests import DirectorySource, ManifestClaims
from vgpu_dra.claims.orphans import OrphanedExtensions
from vgpu_dra.claims.policy.extending import ShrinkPending
from vgpu_dra.claims.policy.occupancy import DeviceInUse
from vgpu_dra.claims.prepared import Removal
from vgpu_dra.settings import Ratios
from vgpu_gpus.use import ProcessUsage
from vgpu_simulator.node.manifests import Manifest, PodManifest, whole
from vgpu_state.errors import NotReady, PreconditionFailed, Superseded
from vgpu_state.files import vgpu_config
from vgpu_state.reader import DirectoryCache
from vgpu_testkit.dra import values
from vgpu_testkit.dra.extension_scene import MORE, MORE_UID, NEXT_BOOT, OWN, RIVAL, Scene, after_each_write
from vgpu_testkit.dra.extensions import HOTPLUG, extension
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import CLAIM_UID, GIB, NEXT_RUNTIME_ID, PARTITION, POD, RUNTIME_ID, gpu_uuid

SLOT_5 = 1152


@pytest.fixture
def scene(node: DraTree) -> Scene:
    return Scene(node)


@pytest.fixture
def grown(scene: Scene) -> Scene:
    scene.start(OWN)
    scene.prepare(MORE)
    return scene


def test_mapped_limit_changes_only_while_the_counter_is_odd_even_under_a_read_lock(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    scene.start(OWN)
    with scene.file.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapped:
        fcntl.fcntl(file, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_RDLCK, 0, 0, 0, 0))
        seen = after_each_write(monkeypatch, lambda: struct.unpack_from("<I52xQ", mapped, SLOT_5))

        scene.prepare(MORE)
        scene.release()

    assert seen == [(1, 8 * GIB), (1, 12 * GIB), (2, 12 * GIB), (3, 12 * GIB), (3, 8 * GIB), (4, 8 * GIB)]


def test_extensions_add_up_and_are_released_separately(grown: Scene) -> None:
    grown.prepare(extension("second", memory="1Gi", cores="5"))
    assert (grown.limits(), grown.has_drifted()) == ({5: (13, 65)}, False)

    grown.release()

    assert (grown.limits(), grown.has_drifted()) == ({5: (9, 55)}, False)


def test_repeated_prepare_and_repair_write_nothing(grown: Scene) -> None:
    before = grown.node.snapshot()

    grown.prepare(MORE)
    grown.restart()

    assert grown.node.snapshot() == before


def test_compute_limit_stays_enabled_and_stops_at_100(scene: Scene) -> None:
    scene.configure(ratios=Ratios(cores_percent=200))
    scene.start(OWN)

    scene.prepare(extension(cores="70"))

    # hard_core, soft_core, core_limit, hard_limit, memory_limit, oversold, activate
    assert struct.unpack_from("<7i", scene.file.read_bytes(), SLOT_5 + 72) == (100, 100, 1, 1, 1, 0, 1)
    assert not scene.has_drifted()


def test_balance_policy_allows_only_more_memory(scene: Scene) -> None:
    scene.start(replace(OWN, annotations={"nvidia.com/vgpu-compute-policy": "balance"}))

    with pytest.raises(PreconditionFailed, match="policy balance, running processes ignore a new compute limit; request 1 core"):
        scene.prepare(MORE)
    scene.prepare(extension(cores="1"))

    assert scene.limits() == {5: (12, 50)}
    assert vgpu_config.decode_limits(scene.file.read_bytes()).slots[5].ceiling_percent == 100


def test_companion_gets_a_read_only_directory_and_no_gpu(grown: Scene) -> None:
    (edits,) = [device["containerEdits"] for device in json.loads(grown.spec(MORE))]

    assert (edits["env"], edits["deviceNodes"]) == (["NVIDIA_VISIBLE_DEVICES=void"], [])
    assert [(m["containerPath"], m["options"][0]) for m in edits["mounts"]] == [("/run/vgpu-extension", "ro")]


def test_restarted_container_keeps_its_size(grown: Scene) -> None:
    grown.node.partitions.remove(RUNTIME_ID)

    grown.start(OWN, runtime_id=NEXT_RUNTIME_ID)

    assert (grown.limits(), grown.has_drifted(), grown.marker.exists()) == ({5: (12, 60)}, False, True)


@pytest.mark.parametrize("first", [OWN, MORE], ids=["target", "extension"])
def test_size_survives_a_reboot_whichever_claim_is_prepared_first(grown: Scene, first: Manifest) -> None:
    grown.restart(boot_id=NEXT_BOOT)

    grown.prepare(first)
    grown.start(OWN, runtime_id=NEXT_RUNTIME_ID)

    assert (grown.limits(), grown.marker.exists()) == ({5: (12, 60)}, True)


def test_interrupted_write_is_drift_until_the_next_start_repairs_it(grown: Scene) -> None:
    with grown.file.open("r+b") as file:
        os.pwrite(file.fileno(), struct.pack("<I", 3), SLOT_5)
        os.pwrite(file.fileno(), struct.pack("<Q", 8 * GIB), SLOT_5 + 56)
    assert grown.has_drifted()

    grown.restart()

    assert (grown.limits(), grown.file.read_bytes()[SLOT_5]) == ({5: (12, 60)}, 4)


def test_cached_readers_see_a_write_that_was_followed_by_a_crash(grown: Scene) -> None:
    os.utime(grown.file.parents[1], (0, 0))
    cached = DirectoryCache(grown.node.agent.partition(CLAIM_UID, PARTITION), read=grown.limits)
    assert (cached.refresh(), cached.refresh()) == (True, False)

    grown.restart()

    assert cached.refresh()


def test_limit_is_lowered_if_an_older_release_removed_the_extension(grown: Scene) -> None:
    grown.node.tree.remove_claim(MORE_UID)

    grown.restart()

    assert grown.limits() == {5: (8, 50)}


def test_slot_keeps_its_place_when_the_gpus_are_renumbered(grown: Scene) -> None:
    grown.node.inventory = replace(values.INVENTORY, gpus=tuple(replace(g, index=7 - g.index) for g in values.INVENTORY.gpus))

    grown.release()

    assert grown.limits() == {5: (8, 50)}


def test_used_share_stays_occupied_without_a_time_limit_and_across_restarts(grown: Scene) -> None:
    for _ in range(2):
        grown.use({41: 9 * GIB})
        for _ in range(2):
            with pytest.raises(ShrinkPending) as pending:
                grown.release()
            grown.node.now_s += 3600
        grown.restart()
        with pytest.raises(DeviceInUse):
            grown.prepare(RIVAL)
        assert grown.limits() == {5: (8, 50)}

    grown.use({41: 8 * GIB, 99: 30 * GIB})  # 99 is in another container
    grown.release()
    grown.prepare(RIVAL)

    assert str(pending.value) == (
        f"claim research/more ({MORE.uid}) stays allocated: container train of pod research/two-workers-0 uses 9216Mi on GPU "
        f"{gpu_uuid(5)}, more than its new limit of 8192Mi; free GPU memory"
    )


def test_extension_that_blocks_a_pod_taints_its_gpu_only_while_it_shrinks(grown: Scene) -> None:
    reservations = grown.node.claims.reservations
    grown.use({41: 9 * GIB})
    with pytest.raises(DeviceInUse):
        grown.prepare(RIVAL)
    assert list(reservations.with_taints({})) == []

    with pytest.raises(ShrinkPending):
        grown.release()

    assert list(reservations.with_taints({})) == [gpu_uuid(5)]


def test_oversubscribed_usage_must_fit_the_part_of_the_limit_that_is_on_the_gpu(scene: Scene) -> None:
    scene.configure(ratios=Ratios(memory_percent=200))
    scene.start(OWN)
    scene.prepare(MORE)
    scene.use({41: 5 * GIB})

    with pytest.raises(ShrinkPending, match="4096Mi of physical memory"):
        scene.release()


def test_unknown_usage_blocks_the_release_only_while_the_target_runs(grown: Scene) -> None:
    grown.use({41: None})
    with pytest.raises(ShrinkPending, match="NVML does not report"):
        grown.release()
    grown.restart()  # without NVML
    with pytest.raises(ShrinkPending, match="is unknown"):
        grown.node.claims.unprepare_vanished(MORE_UID, requested_at_s=2000)

    grown.node.end_container(RUNTIME_ID, POD)

    assert grown.node.claims.unprepare_vanished(MORE_UID, requested_at_s=2000) is Removal.REMOVED


def test_quarantined_target_blocks_the_release(grown: Scene) -> None:
    Path(grown.node.agent.record(CLAIM_UID)).write_text("{")
    grown.restart()

    with pytest.raises(ShrinkPending, match="quarantined"):
        grown.release()


def test_prepare_during_the_usage_check_keeps_the_extension(grown: Scene) -> None:
    def slow_nvml(_: str) -> list[ProcessUsage]:
        grown.prepare(MORE)
        return []

    grown.node.node.gpu_processes = slow_nvml

    with pytest.raises(Superseded):
        grown.release()
    assert (grown.limits(), grown.marker.exists()) == ({5: (12, 60)}, True)


def test_companion_is_dismissed_for_good_with_the_claim_of_its_target(grown: Scene) -> None:
    with pytest.raises(NotReady):
        grown.node.claims.unprepare(CLAIM_UID)
    assert grown.marker.exists()
    grown.node.end_container(RUNTIME_ID, POD)

    grown.node.claims.unprepare(CLAIM_UID)

    assert not grown.marker.exists()
    grown.restart(boot_id=NEXT_BOOT)
    grown.prepare(MORE)
    assert list(grown.marker.parent.iterdir()) == []
    grown.release()
    assert grown.node.files() == []


def test_companion_stays_dismissed_if_its_record_could_not_be_written(grown: Scene) -> None:
    (grown.marker.parents[1] / ".new-claim.json").mkdir()
    grown.node.end_container(RUNTIME_ID, POD)
    grown.node.claims.unprepare(CLAIM_UID)

    grown.restart()
    grown.prepare(MORE)

    assert not grown.marker.exists()


def test_size_survives_a_power_failure_that_corrupts_the_record_of_the_target(grown: Scene) -> None:
    Path(grown.node.agent.record(CLAIM_UID)).write_text("")
    grown.restart(boot_id=NEXT_BOOT)
    grown.prepare(MORE)
    grown.node.claims.restore_spec(MORE_UID)

    grown.start(OWN, runtime_id=NEXT_RUNTIME_ID)

    assert (grown.limits(), grown.marker.exists()) == ({5: (12, 60)}, True)


def test_extension_does_not_block_the_unprepare_of_its_target(grown: Scene) -> None:
    grown.file.unlink()
    with pytest.raises(NotReady):
        grown.node.claims.unprepare(CLAIM_UID)
    grown.node.end_container(RUNTIME_ID, POD)

    grown.node.claims.unprepare(CLAIM_UID)

    assert not grown.marker.exists()


async def test_companion_stays_while_its_target_waits_for_a_restart(grown: Scene, tmp_path: Path) -> None:
    replace(OWN, reserved_for=(PodManifest(name=POD.name, uid=POD.uid),)).write(tmp_path / "api")
    source = DirectorySource(ManifestClaims(tmp_path / "api"))
    orphans = OrphanedExtensions(source, grown.node.claims.extensions, grown.node.ledger, Workers())
    grown.node.end_container(RUNTIME_ID, POD)

    await orphans.poll()
    assert grown.marker.exists()

    OWN.write(tmp_path / "api")
    await orphans.poll()
    assert not grown.marker.exists()


async def test_companion_stays_while_a_pod_group_reserves_the_claim_of_its_target(grown: Scene, tmp_path: Path) -> None:
    group = {"apiGroup": "scheduling.k8s.io", "resource": "podgroups", "name": "workers", "uid": values.OTHER_POD.uid}
    claim = OWN.document()
    claim["status"]["reservedFor"] = [group]
    (tmp_path / "claim.json").write_text(json.dumps(claim))
    source = DirectorySource(ManifestClaims(tmp_path))
    grown.node.end_container(RUNTIME_ID, POD)

    await OrphanedExtensions(source, grown.node.claims.extensions, grown.node.ledger, Workers()).poll()

    assert grown.marker.exists()


@pytest.mark.parametrize(
    ("claim", "reason"),
    [
        (extension(namespace="other"), "cannot extend container train of pod other/two-workers-0: this node has no such"),
        (extension(pod="mine"), "no such container"),
        (extension(pod_uid=values.OTHER_POD.uid), "no such container"),
        (extension(container="sidecar"), "whole GPUs and MIG devices cannot be resized"),
        (extension(device="vgpu-2"), "has not opted in to hotplug"),
        (extension(memory="72Gi"), "has a capacity of 81559Mi memory"),
        (extension(cores="51"), "has a capacity of 100 cores"),
        (replace(MORE, shares=(whole("more", "gpu-2"),)), "exactly one share"),
        (replace(MORE, shares=(HOTPLUG,)), "exactly one share"),
        (replace(MORE, shares=(*MORE.shares, *RIVAL.shares)), "exactly one share"),
    ],
)
def test_rejected_extension_changes_nothing(scene: Scene, claim: Manifest, reason: str) -> None:
    scene.start(OWN)
    before = scene.node.snapshot()

    with pytest.raises(PreconditionFailed, match=reason):
        scene.prepare(claim)

    assert (scene.node.snapshot(), list(scene.node.ledger.records)) == (before, [CLAIM_UID])


def test_eager_claim_cannot_be_extended(scene: Scene) -> None:
    scene.node.tree.write_record(values.EAGER_RECORD)
    scene.restart()

    with pytest.raises(PreconditionFailed, match=r"its claim is eager \(prepared without NRI\)"):
        scene.prepare(MORE)
