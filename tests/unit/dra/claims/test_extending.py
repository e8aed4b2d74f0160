"""Extensions on a real claims/ tree: resize, attach and detach, restarts, and every rejection."""

from __future__ import annotations

import fcntl
import json
import mmap
import os
import struct
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from vgpu_daemon.workers import Workers
from vgpu_dra.claims.manifests import DirectorySource, ManifestClaims
from vgpu_dra.claims.orphans import OrphanedExtensions
from vgpu_dra.claims.policy.extending import ShrinkPending
from vgpu_dra.claims.policy.occupancy import DeviceInUse
from vgpu_dra.claims.prepared import Removal
from vgpu_dra.partitions.policy.assigner import PrepareMode
from vgpu_dra.partitions.policy.create_check import ContainerDeviceNode
from vgpu_dra.partitions.policy.start_check import FinalSpec
from vgpu_dra.partitions.values import ListedContainer
from vgpu_dra.rules import Ratios
from vgpu_gpus.owners import Owners, parse_owners
from vgpu_gpus.use import ProcessUsage
from vgpu_kube.allocation import parse_allocation
from vgpu_simulator.node.manifests import Manifest, PodManifest, Share, whole
from vgpu_state.claims import ClaimRecord, EagerReason
from vgpu_state.container_abi import Mount
from vgpu_state.errors import MalformedInput, NotReady, PreconditionFailed, Superseded
from vgpu_state.files import vgpu_config
from vgpu_state.grants import PresentedGrant
from vgpu_state.ids import ClaimUid, RuntimeId
from vgpu_state.reader import DirectoryCache
from vgpu_testkit.dra import values
from vgpu_testkit.dra.bench import half_a_gpu
from vgpu_testkit.dra.extensions import HOTPLUG, UNPRIVILEGED_STATUS, extension
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import CLAIM_UID, FACTS, GIB, NEXT_RUNTIME_ID, PARTITION, POD, RUNTIME_ID, gpu_node, gpu_uuid
from vgpu_testkit.node import cdi_specs

OWN = half_a_gpu()  # 8Gi and 50 cores of GPU 5
OPT_IN = replace(OWN, shares=(HOTPLUG,))
MORE = extension()  # 4Gi and 10 cores of GPU 5
MORE_UID = ClaimUid(MORE.uid)
RIVAL = Manifest(name="rival", shares=(Share(request="gpu", device="vgpu-5", memory="70Gi", cores="1"),))
SLOT_5 = 1152
NEXT_BOOT = "22222222-2222-4222-8222-222222222222"


class Scene:
    """The container `train`, as process 41, on a node with hotplug."""

    def __init__(self, node: DraTree) -> None:
        self.node = node
        self.file = Path(node.agent.limits(CLAIM_UID, PARTITION))
        self.marker = Path(node.agent.companion(MORE_UID)) / "active"
        self.configure(hotplug=Owners())
        self.use({})

    def configure(self, **rules: Any) -> None:
        self.node.node.rules = replace(self.node.node.rules, **rules)

    def use(self, bytes_by_pid: dict[int, int | None]) -> None:
        found = [ProcessUsage(pid=pid, memory_bytes=used, compute_percent=0) for pid, used in bytes_by_pid.items()]
        self.node.node.gpu_processes = lambda _: found

    def prepare(self, claim: Manifest, **how: Any) -> ClaimRecord:
        self.node.now_s += 1
        allocation = parse_allocation(claim.document(), expected_uid=ClaimUid(claim.uid))
        return self.node.claims.prepare(allocation, asked_at_s=self.node.now_s, **how)

    def start(
        self,
        *claims: Manifest,
        runtime_id: RuntimeId = RUNTIME_ID,
        status: str = UNPRIVILEGED_STATUS,
        volumes: tuple[Mount, ...] = (),
    ) -> None:
        records = [self.prepare(claim) for claim in claims]
        shares = [(record.claim.uid, share) for record in records for share in record.vgpus]
        grants = tuple(
            PresentedGrant(key=s.grant.key, claim_uid=uid, request=s.request, nonce=s.grant.nonce) for uid, s in shares
        )
        minors = [minor for minor in range(8) if any(f'"/dev/nvidia{minor}"' in self.spec(claim) for claim in claims)]
        self.facts = replace(FACTS, runtime_id=runtime_id, grants=grants, devices=tuple(map(gpu_node, minors)))
        self.mounts = self.node.partitions.ensure(self.facts, session=1).mounts
        self.node.run_container(runtime_id, POD, [41], mounts=self.node.container_mounts((*self.mounts, *volumes)))
        (self.node.proc / "41/status").write_text(status)
        self.node.partitions.record_start(runtime_id, 41)

    def release(self) -> None:
        self.node.claims.unprepare(MORE_UID)

    def restart(self, **how: str) -> None:
        self.node.restart(**how)
        for uid in self.node.ledger.records:
            self.node.claims.restore_spec(uid)

    def spec(self, claim: Manifest) -> str:
        return json.dumps(cdi_specs.devices(self.node.cdi_dir, claim.uid))

    def limits(self) -> dict[int, tuple[float, int]]:
        slots = vgpu_config.decode_limits(self.file.read_bytes()).slots
        return {index: (slot.memory_bytes / GIB, slot.cores_percent) for index, slot in slots.items()}

    def open_gates(self) -> dict[str, int]:
        return {gate.name: mode for gate in (self.file.parents[1] / "gates").iterdir() if (mode := gate.stat().st_mode & 0o777)}

    def has_drifted(self) -> bool:
        return self.node.synchronization.has_drifted(ListedContainer(runtime_id=self.facts.runtime_id, pid=41, facts=self.facts))


@pytest.fixture
def scene(node: DraTree) -> Scene:
    return Scene(node)


@pytest.fixture
def grown(scene: Scene) -> Scene:
    scene.start(OWN)
    scene.prepare(MORE)
    return scene


def after_each_write(monkeypatch: pytest.MonkeyPatch, observe: Callable[[], object]) -> list[object]:
    seen, pwrite = [], os.pwrite

    def observed(fd: int, content: bytes, offset: int) -> int:
        written = pwrite(fd, content, offset)
        seen.append(observe())
        return written

    monkeypatch.setattr(os, "pwrite", observed)
    return seen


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
        grown.node.claims.unprepare_vanished(MORE_UID, asked_at_s=2000)

    grown.node.end_container(RUNTIME_ID, POD)

    assert grown.node.claims.unprepare_vanished(MORE_UID, asked_at_s=2000) is Removal.REMOVED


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


def test_gate_is_open_only_between_the_slot_writes_of_attach_and_detach(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    scene.start(OPT_IN)
    assert (scene.limits(), scene.open_gates()) == ({}, {})
    seen = after_each_write(monkeypatch, scene.open_gates)

    scene.prepare(MORE)
    assert (scene.limits(), scene.open_gates(), scene.has_drifted()) == ({5: (4, 10)}, {"nvidia5": 0o666}, False)
    scene.release()

    assert (scene.limits(), scene.open_gates(), scene.has_drifted()) == ({5: (0, 1)}, {}, False)
    assert seen == [{}] * 6


def test_detach_waits_for_processes_that_hold_no_memory(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    scene.use({41: 0})

    with pytest.raises(ShrinkPending, match="still has processes on the detached GPU"):
        scene.release()
    assert scene.open_gates() == {}


def test_gates_cover_the_shareable_gpus_except_the_containers_own(scene: Scene) -> None:
    scene.configure(hotplug=parse_owners(gpus="2,3,4,5,6", device_plugin_gpus="4"))
    scene.node.enter_mig_mode()
    opt_in = replace(OPT_IN, name="opt-in", uid="ffffffff-8f0a-4f57-9d0e-6a6d1b2c7e10")
    scene.start(OWN, opt_in)

    scene.prepare(extension(device="vgpu-6"))

    assert [m.destination for m in scene.mounts if m.destination.startswith("/dev")] == ["/dev/nvidia2", "/dev/nvidia6"]
    assert scene.limits() == {5: (8, 50), 6: (4, 10)}
    assert scene.node.tree.spec_gpus(ClaimUid(opt_in.uid)) == frozenset()  # in quarantine it would block no GPU
    with pytest.raises(PreconditionFailed, match="could not be shared when the pod started"):
        scene.prepare(extension(device="vgpu-0"))


def test_attached_gpu_survives_a_reboot(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    scene.restart(boot_id=NEXT_BOOT)

    scene.start(OPT_IN, runtime_id=NEXT_RUNTIME_ID)

    assert (scene.limits(), scene.open_gates()) == ({5: (4, 10)}, {"nvidia5": 0o666})


def lose_gpu(node: DraTree, minor: int) -> None:
    node.inventory = replace(node.inventory, lost=node.inventory.lost | {gpu_uuid(minor)})
    (node.dev_root / f"nvidia{minor}").unlink()


def bring_back(node: DraTree, minor: int) -> None:
    node.inventory = values.INVENTORY
    (node.dev_root / f"nvidia{minor}").touch()


def gated(scene: Scene) -> str:
    """The minor numbers of the container's gates."""
    return "".join(m.destination[-1] for m in scene.mounts if m.destination.startswith("/dev"))


def test_hotplug_container_starts_without_a_lost_gpu_and_can_attach_another(scene: Scene) -> None:
    lose_gpu(scene.node, 2)

    scene.start(OPT_IN)
    scene.prepare(MORE)

    assert (gated(scene), scene.open_gates()) == ("0134567", {"nvidia5": 0o666})


def test_hotplug_container_restarts_without_an_attached_gpu_that_was_lost(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    lose_gpu(scene.node, 5)

    scene.node.claims.restore_spec(CLAIM_UID)

    assert '"/dev/nvidia5"' not in scene.spec(OPT_IN)
    scene.start(OPT_IN, runtime_id=NEXT_RUNTIME_ID)
    assert (gated(scene), scene.open_gates()) == ("0123467", {})


def test_gpu_that_returns_can_be_attached_after_a_container_restart(scene: Scene) -> None:
    lose_gpu(scene.node, 5)
    scene.start(OPT_IN)
    bring_back(scene.node, 5)
    with pytest.raises(PreconditionFailed, match="was missing when the container started; restart it"):
        scene.prepare(MORE)

    scene.start(OPT_IN, runtime_id=NEXT_RUNTIME_ID)
    scene.prepare(MORE)

    assert (gated(scene), scene.open_gates()) == ("01234567", {"nvidia5": 0o666})


def test_gpu_that_returns_while_the_container_is_created_gets_no_gate_and_must_not_be_added(scene: Scene) -> None:
    lose_gpu(scene.node, 5)
    scene.start(OPT_IN)
    bring_back(scene.node, 5)
    facts = replace(scene.facts, runtime_id=NEXT_RUNTIME_ID)  # from the CDI spec without the GPU

    scene.mounts = scene.node.partitions.ensure(facts, session=1).mounts

    assert gated(scene) == "0123467"
    scene.node.run_container(NEXT_RUNTIME_ID, POD, [41], mounts=scene.node.container_mounts(scene.mounts))
    (scene.node.proc / "41/status").write_text(UNPRIVILEGED_STATUS)
    added = FinalSpec(facts=facts, env={"NVIDIA_VISIBLE_DEVICES": "void"}, allowed=((195, 5),))
    with pytest.raises(PreconditionFailed, match="/dev/nvidia5, for which it has no grant"):
        scene.node.partitions.record_start(NEXT_RUNTIME_ID, 41, added)
    scene.node.partitions.record_start(NEXT_RUNTIME_ID, 41, replace(added, allowed=()))


def test_host_directory_in_which_a_lost_gpu_may_return_is_rejected(scene: Scene) -> None:
    for minor in range(8):
        lose_gpu(scene.node, minor)

    with pytest.raises(PreconditionFailed, match="exposes the host's GPU device nodes"):
        scene.start(OPT_IN, volumes=(Mount(destination="/host", source=str(scene.node.dev_root)),))


def test_admin_access_skips_lost_gpus_while_one_of_its_gpus_remains(scene: Scene) -> None:
    admin = replace(OWN, shares=tuple(whole("all", f"gpu-{minor}", has_admin_access=True) for minor in (2, 5)))
    lose_gpu(scene.node, 2)

    scene.prepare(admin)

    assert [f'"/dev/nvidia{minor}"' in scene.spec(admin) for minor in (2, 5)] == [False, True]
    lose_gpu(scene.node, 5)
    with pytest.raises(NotReady, match="is lost"):
        scene.prepare(replace(admin, name="other", uid=RIVAL.uid))


def test_gpu_that_was_missing_when_the_container_started_cannot_be_attached(scene: Scene) -> None:
    scene.prepare(OPT_IN)
    scene.node.inventory = replace(values.INVENTORY, gpus=values.INVENTORY.gpus[:5])
    scene.start(OPT_IN)
    scene.node.inventory = values.INVENTORY

    with pytest.raises(PreconditionFailed, match="was missing when the container started; restart it"):
        scene.prepare(MORE)

    assert scene.limits() == {}


def test_attach_never_overwrites_the_slot_of_another_gpu(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    scene.node.inventory = replace(values.INVENTORY, gpus=tuple(replace(g, index=7 - g.index) for g in values.INVENTORY.gpus))
    before = scene.node.snapshot()

    with pytest.raises(PreconditionFailed, match="renumbered"):
        scene.prepare(extension("second", device="vgpu-2"))

    assert scene.node.snapshot() == before


@pytest.mark.parametrize(("safe", "unsafe"), [("1000", "0"), ("0000000000000000", "2"), ("Privs:\t1", "Privs:\t0")])
def test_container_that_could_open_a_closed_gate_does_not_start(scene: Scene, safe: str, unsafe: str) -> None:
    with pytest.raises(PreconditionFailed, match="could open GPUs that are not attached"):
        scene.start(OPT_IN, status=UNPRIVILEGED_STATUS.replace(safe, unsafe))


@pytest.mark.parametrize("name", ["", "nvidia2"])
def test_hotplug_container_with_the_hosts_nodes_does_not_start(scene: Scene, name: str) -> None:
    with pytest.raises(PreconditionFailed, match="exposes the host's GPU device nodes"):
        scene.start(OPT_IN, volumes=(Mount(destination="/host", source=str(scene.node.dev_root / name)),))


def test_second_node_of_a_gated_gpu_is_rejected(scene: Scene) -> None:
    scene.start(OPT_IN)
    alias = ContainerDeviceNode(path="/dev/other", major=195, minor=2)

    with pytest.raises(PreconditionFailed, match="/dev/nvidia2"):
        scene.node.partitions.ensure(replace(scene.facts, runtime_id=NEXT_RUNTIME_ID, devices=(alias,)), session=1)


def test_disabled_hotplug_rejects_new_claims_but_still_detaches(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    scene.configure(hotplug=None)

    for claim in (extension(device="vgpu-2"), Manifest(name="other", shares=(HOTPLUG,))):
        with pytest.raises(PreconditionFailed, match="is disabled on this node"):
            scene.prepare(claim)
    scene.release()

    assert scene.open_gates() == {}


def test_hotplug_claim_needs_nri_and_no_other_device(scene: Scene) -> None:
    with pytest.raises(PreconditionFailed, match="requires NRI"):
        scene.prepare(OPT_IN, assignment=PrepareMode(reason=EagerReason.NRI_LOST))
    with pytest.raises(MalformedInput, match="use two claims"):
        scene.prepare(replace(OWN, shares=(*OWN.shares, HOTPLUG)))

    assert scene.node.files() == []
