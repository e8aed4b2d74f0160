"""Prepare and Unprepare on a real tree: whole or not at all, and a repetition writes nothing."""

import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_dra.claims.prepared import mint_nonce
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import QuarantinedClaim
from vgpu_gpus.inventory import RESCHEDULE_ADVICE
from vgpu_kube.allocation import Allocation
from vgpu_state.claims import Binding, ClaimRecord, ClaimRef, ClaimState
from vgpu_state.container_abi import Library
from vgpu_state.errors import NotReady, PreconditionFailed, StorageFailed, Superseded
from vgpu_state.ids import ClaimUid, DeviceName
from vgpu_state.objects.driver_faults import DriverFault
from vgpu_testkit.dra.tree import ALLOCATION, DraTree, allocated
from vgpu_testkit.dra.values import BINDING, CLAIM, CLAIM_UID, INVENTORY, PARTITION, POD, RUNTIME_ID, WHOLE, h100
from vgpu_testkit.messages import Mentions

WHO = "claim research/two-workers (3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10)"
CDI_FILE = "cdi/k8s.manager.nvidia.com-claim_shared.vgpu.json"


class FailingFiles(ClaimsTree):
    """The tree on a disk that fails the calls `fails`, counted from 1."""

    def __init__(self, node: DraTree, fails: set[int]) -> None:
        super().__init__(node.agent, node.cdi_dir)
        self.load_specs()
        self._fails = fails
        self.calls = 0

    def _step(self) -> None:
        self.calls += 1
        if self.calls in self._fails:
            raise StorageFailed(action="write", path="/full", error=OSError(28, "No space left on device"))

    def write_record(self, record: ClaimRecord) -> None:
        self._step()
        super().write_record(record)

    def write_spec(self, uid: ClaimUid, spec: bytes) -> bool:
        self._step()
        return super().write_spec(uid, spec)

    def remove_claim(self, uid: ClaimUid) -> None:
        self._step()
        super().remove_claim(uid)


class HalfFailingFiles(FailingFiles):
    """A disk that fails halfway: the claim's directory is created, but its record is not written."""

    def write_record(self, record: ClaimRecord) -> None:
        Path(self._agent.claim(record.claim.uid)).mkdir(mode=0o711)
        self._step()


def prepare(node: DraTree, requested_at_s: float = 1000.0) -> ClaimRecord:
    return node.claims.prepare(ALLOCATION, requested_at_s=requested_at_s)


def bind(node: DraTree, binding: Binding = BINDING) -> None:
    node.tree.make_partition(CLAIM_UID, PARTITION, limits=b"", binding=binding)
    node.ledger.bind(CLAIM_UID, PARTITION, binding, now_s=node.now_s)


def test_prepare_writes_record_and_cdi_file(node: DraTree) -> None:
    record = prepare(node)

    assert node.files() == [CLAIM_UID, f"{CLAIM_UID}/claim.json", CDI_FILE]
    assert node.reader.record(CLAIM_UID) == record
    assert (record.state, record.claim.name) == (ClaimState.PREPARED, "two-workers")
    assert f"/{record.vgpus[0].grant.nonce}" in (node.root / CDI_FILE).read_text()


def test_prepared_files_are_private(node: DraTree) -> None:
    prepare(node)

    claim = Path(node.agent.claim(CLAIM_UID))
    assert [oct(p.stat().st_mode & 0o777) for p in (claim, claim / "claim.json", node.root / CDI_FILE)] == [
        "0o751",
        "0o600",
        "0o600",
    ]


def test_repeated_prepare_answers_the_same_and_writes_nothing(node: DraTree) -> None:
    first = prepare(node)
    before = node.snapshot()

    assert prepare(node) == first
    assert node.snapshot() == before


def test_repeated_prepare_restores_a_lost_cdi_file(node: DraTree) -> None:
    prepare(node)
    content = (node.root / CDI_FILE).read_bytes()
    (node.root / CDI_FILE).unlink()

    prepare(node)

    assert (node.root / CDI_FILE).read_bytes() == content


def test_each_claim_gets_nonces_of_its_own() -> None:
    drawn = {mint_nonce() for _ in range(100)}

    assert len(drawn) == 100
    assert {len(n) for n in drawn} == {32}


@pytest.mark.parametrize("step", [1, 2, 3])
def test_disk_that_fails_at_a_step_leaves_nothing(node: DraTree, step: int) -> None:
    claims = node.claims_on(FailingFiles(node, {step}))

    with pytest.raises(StorageFailed, match=r"cannot write /full: ENOSPC"):
        claims.prepare(ALLOCATION, requested_at_s=1000.0)

    assert node.files() == []
    assert node.ledger.records == {}
    assert prepare(node).state is ClaimState.PREPARED


def test_directory_without_a_record_does_not_stay(node: DraTree) -> None:
    claims = node.claims_on(HalfFailingFiles(node, {1}))

    with pytest.raises(StorageFailed):
        claims.prepare(ALLOCATION, requested_at_s=1000.0)

    assert node.files() == []


def test_retry_goes_on_under_the_same_grants_when_the_undo_failed_too(node: DraTree) -> None:
    claims = node.claims_on(FailingFiles(node, {2, 3}))
    with pytest.raises(StorageFailed):
        claims.prepare(ALLOCATION, requested_at_s=1000.0)
    left = node.reader.record(CLAIM_UID)

    record = prepare(node)

    assert left is not None
    assert left.state is ClaimState.STARTED
    assert record == replace(left, state=ClaimState.PREPARED)


@pytest.mark.parametrize("missing", ["libvgpu-control.so", "ld.so.preload", "registry/device-client"])
def test_prepare_without_the_library_set_says_which_file_is_missing(node: DraTree, missing: str) -> None:
    node.switch_to(Library.EXTERNAL)
    (Path(node.agent.root) / missing).unlink()

    with pytest.raises(PreconditionFailed) as rejection:
        prepare(node)

    assert str(rejection.value) == Mentions(f"{node.agent.root}/{missing}", "missing", "components/library-set")
    assert node.files() == []


def test_prepare_without_the_gpus_device_node_leaves_no_trace(node: DraTree) -> None:
    (node.dev_root / "nvidia1").unlink()

    with pytest.raises(PreconditionFailed) as rejection:
        prepare(node)

    assert str(rejection.value) == (
        f"{WHO} request server: GPU GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001 has no device node under {node.dev_root}; run "
        "`nvidia-modprobe -c=1` on the node as root"
    )
    assert node.files() == []


def test_prepare_without_the_nodes_that_cuda_needs_leaves_no_trace(node: DraTree) -> None:
    for name in ("nvidiactl", "nvidia-uvm"):
        (node.dev_root / name).unlink()

    with pytest.raises(PreconditionFailed) as rejection:
        prepare(node)

    assert str(rejection.value) == (
        f"{WHO}: {node.dev_root}/nvidiactl and {node.dev_root}/nvidia-uvm must exist, or CUDA does not start in any container; "
        "run `nvidia-modprobe -u -c=0` on the node as root"
    )
    assert node.files() == []


def test_prepare_asked_before_an_unprepare_loses(node: DraTree) -> None:
    node.now_s = 1005.0
    node.claims.unprepare(CLAIM_UID)

    with pytest.raises(Superseded) as rejection:
        prepare(node, requested_at_s=1004.0)

    assert str(rejection.value) == f"{WHO} was unprepared while it was being prepared; kubelet may retry"
    assert node.files() == []
    assert prepare(node, requested_at_s=1006.0).state is ClaimState.PREPARED


def test_quarantined_claim_is_rejected_and_can_be_unprepared(node: DraTree) -> None:
    prepare(node)
    node.ledger.drop_claim(CLAIM_UID, now_s=node.now_s)
    node.ledger.quarantine(CLAIM_UID, QuarantinedClaim(reason="claim record is corrupt: torn"))

    with pytest.raises(PreconditionFailed) as rejection:
        prepare(node)
    node.claims.unprepare(CLAIM_UID)

    assert str(rejection.value) == (f"{WHO} is quarantined (claim record is corrupt: torn); delete its pods to unprepare it")
    assert node.files() == []
    assert node.ledger.quarantined == {}


def test_unprepare_removes_record_partitions_and_cdi_file(node: DraTree) -> None:
    prepare(node)
    bind(node)

    node.claims.unprepare(CLAIM_UID)

    assert node.files() == []
    assert node.ledger.records == {}
    assert node.ledger.all_bindings() == []


def test_unprepare_of_an_unknown_claim_succeeds(node: DraTree) -> None:
    node.claims.unprepare(CLAIM_UID)
    node.claims.unprepare(CLAIM_UID)

    assert node.files() == []


def test_unprepare_changes_nothing_while_a_container_runs(node: DraTree) -> None:
    prepare(node)
    bind(node)
    node.run_container(RUNTIME_ID, POD, range(41, 48))
    before = node.files()

    with pytest.raises(NotReady) as rejection:
        node.claims.unprepare(CLAIM_UID)

    assert str(rejection.value) == Mentions(
        f"claim {CLAIM_UID}: container train of pod research/two-workers-0", "still running (PID 41, 42, 43, 44, 45 and 2 more)"
    )
    assert node.files() == before


def test_unprepare_goes_on_at_once_when_the_container_has_ended(node: DraTree) -> None:
    prepare(node)
    bind(node)
    node.run_container(RUNTIME_ID, POD, [41])
    with pytest.raises(NotReady):
        node.claims.unprepare(CLAIM_UID)

    node.end_container(RUNTIME_ID, POD)

    assert not node.claims.unprepare(CLAIM_UID)
    assert node.files() == []


def test_unprepare_can_be_retried_after_a_disk_error(node: DraTree) -> None:
    prepare(node)
    claims = node.claims_on(FailingFiles(node, {1}))

    with pytest.raises(StorageFailed):
        claims.unprepare(CLAIM_UID)
    assert CLAIM_UID in node.ledger.records

    claims.unprepare(CLAIM_UID)
    assert node.files() == []


def test_cdi_file_of_a_prepared_claim_is_restored_once(node: DraTree) -> None:
    prepare(node)
    content = (node.root / CDI_FILE).read_bytes()
    (node.root / CDI_FILE).unlink()

    assert node.claims.restore_spec(CLAIM_UID) is True
    assert node.claims.restore_spec(CLAIM_UID) is False
    assert (node.root / CDI_FILE).read_bytes() == content


def test_cdi_file_is_restored_for_no_claim_that_is_not_prepared(node: DraTree) -> None:
    assert node.claims.restore_spec(CLAIM_UID) is False

    with pytest.raises(StorageFailed):
        node.claims_on(FailingFiles(node, {2, 3})).prepare(ALLOCATION, requested_at_s=1000.0)

    assert node.claims.restore_spec(CLAIM_UID) is False
    assert CDI_FILE not in node.files()


def test_cdi_file_follows_a_gpu_that_got_another_minor(node: DraTree) -> None:
    prepare(node)
    node.inventory = replace(INVENTORY, gpus=(h100(5, minor=2), h100(1, minor=7)))

    assert node.claims.restore_spec(CLAIM_UID) is True

    assert '"path":"/dev/nvidia2"' in (node.root / CDI_FILE).read_text()


def _claims(count: int) -> Iterator[Allocation]:
    for number in range(count):
        uid = ClaimUid(f"{number:08x}-8f0a-4f57-9d0e-6a6d1b2c7e10")
        small = tuple(replace(r, cores_percent=5, memory_bytes=4 << 30) for r in ALLOCATION.results)  # all fit at once
        yield replace(ALLOCATION, claim=ClaimRef(namespace="research", name=f"claim-{number}", uid=uid), results=small)


def test_claims_that_come_and_go_in_many_threads_do_not_disturb_each_other(node: DraTree) -> None:
    def churn(allocation: Allocation) -> None:
        for _ in range(5):
            node.claims.prepare(allocation, requested_at_s=2000.0)
            node.claims.unprepare(allocation.claim.uid)

    with ThreadPoolExecutor(8) as threads:
        list(threads.map(churn, _claims(16)))

    assert node.files() == []


def test_unprepare_waits_a_minute_for_each_container_that_a_prepare_has_come_between(node: DraTree) -> None:
    """The minute is one for the containers that keep kubelet waiting now, whatever was asked an hour ago."""
    prepare(node)
    bind(node)
    node.run_container(RUNTIME_ID, POD, [41])
    with pytest.raises(NotReady):
        node.claims.unprepare(CLAIM_UID)

    node.now_s += 3600
    prepare(node, requested_at_s=node.now_s)

    with pytest.raises(NotReady):
        node.claims.unprepare(CLAIM_UID)


@pytest.mark.parametrize("fault", DriverFault)
def test_missing_driver_libraries_fail_prepare_without_a_trace(node: DraTree, fault: DriverFault) -> None:
    library = node.root / "driver/usr/lib64/libcuda.so.550.90.07"
    library.rename(library.with_name("libcuda.so.570.00"))
    library.with_name("libcuda.so.1").unlink(missing_ok=True)
    if fault is DriverFault.MISMATCH:
        library.with_name("libcuda.so.1").symlink_to("libcuda.so.570.00")

    with pytest.raises(PreconditionFailed) as rejection:
        prepare(node)

    assert str(rejection.value) == (
        f"{WHO}: the driver's libraries of version 550.90.07 are not under {node.root}/driver (--driver-root); NVML still "
        f"reports 550.90.07: {fault.message}"
    )
    assert node.files() == []


def test_cdi_file_of_a_lost_gpu_is_rejected_by_its_name(node: DraTree) -> None:
    prepare(node)
    before = node.snapshot()
    node.inventory = replace(INVENTORY, gpus=INVENTORY.gpus[:5])

    with pytest.raises(PreconditionFailed) as rejection:
        node.claims.restore_spec(CLAIM_UID)

    assert str(rejection.value) == Mentions(
        f"{WHO}: GPU {h100(5).uuid} of request trainer", "no longer on this node", RESCHEDULE_ADVICE
    )
    assert node.snapshot() == before


# After a reboot


SWAPPED = replace(INVENTORY, gpus=tuple(replace(g, minor={1: 5, 5: 1}.get(g.minor, g.minor)) for g in INVENTORY.gpus))
ANOTHER = replace(CLAIM, uid=ClaimUid("11111111-2222-4333-8444-555555555555"))


def test_claims_whose_gpus_swapped_places_are_prepared_again_after_a_reboot(node: DraTree) -> None:
    """Each claim has by its name what the other one had. The records of that time must not keep them from it."""
    whole = Allocation(claim=ANOTHER, results=(replace(allocated(WHOLE), device=DeviceName("gpu-5")),))
    share = replace(ALLOCATION, results=ALLOCATION.results[1:])  # of GPU 1
    node.claims.prepare(share, requested_at_s=1000.0)
    node.claims.prepare(whole, requested_at_s=1000.0)

    node.inventory = SWAPPED
    node.restart(boot_id="next")
    assert [node.claims.restore_spec(uid) for uid in (CLAIM_UID, ANOTHER.uid)] == [False, False]
    records = [node.claims.prepare(claim, requested_at_s=1000.0) for claim in (share, whole)]

    assert [(r.results[0].device, r.results[0].gpu_uuid) for r in records] == [("vgpu-1", h100(5).uuid), ("gpu-5", h100(1).uuid)]
    assert [(r.state, r.is_stale) for r in records] == [(ClaimState.PREPARED, False)] * 2
    assert node.reader.record(CLAIM_UID) == records[0]
    before = node.snapshot()
    assert node.claims.prepare(share, requested_at_s=1000.0) == records[0]
    assert node.snapshot() == before


def test_a_claim_is_prepared_after_a_reboot_with_the_devices_that_it_had_and_is_not_stale_any_more(node: DraTree) -> None:
    record = prepare(node)
    node.restart(boot_id="next")
    assert node.ledger.records[CLAIM_UID].is_stale

    assert prepare(node) == replace(record, boot_id="next")

    node.restart(boot_id="next")
    assert node.ledger.records == {CLAIM_UID: replace(record, boot_id="next")}


def test_claim_whose_gpu_was_replaced_while_idle_is_prepared_again_without_a_reboot(node: DraTree) -> None:
    prepare(node)
    bind(node)
    node.run_container(RUNTIME_ID, POD, [41])
    node.inventory = replace(INVENTORY, gpus=(*INVENTORY.gpus[:5], replace(h100(9), index=5, minor=5), *INVENTORY.gpus[6:]))

    with pytest.raises(PreconditionFailed) as rejection:
        prepare(node)

    assert str(rejection.value) == Mentions(
        f"{WHO} is prepared with trainer=node-a/vgpu-5 (GPU {h100(5).uuid}, 50 cores, 42949672960 bytes",
        "share 8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c01)",
        "now",
        f"trainer=node-a/vgpu-5 (GPU {h100(9).uuid}, 50 cores, 42949672960 bytes",
        "share 8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c01)",
    )
    assert node.claims.keeps_record(ALLOCATION)  # so there is no lookup of whether the claim is lazy or eager now
    node.end_container(RUNTIME_ID, POD)
    assert not node.claims.keeps_record(ALLOCATION)
    assert prepare(node).results[0].gpu_uuid == h100(9).uuid
    assert node.ledger.all_bindings() == []


def test_records_removed_with_their_directory_are_rewritten(node: DraTree) -> None:
    """Else a container that is restarted after that could never have its share again."""
    record = prepare(node)
    shutil.rmtree(node.agent.claims)

    assert node.claims.restore_spec(CLAIM_UID) is True

    node.restart()
    assert node.ledger.records == {CLAIM_UID: record}
    assert node.claims.restore_spec(CLAIM_UID) is False
