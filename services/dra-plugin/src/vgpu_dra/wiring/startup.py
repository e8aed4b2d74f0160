"""What dra-plugin does before it serves: it checks its directories, and recovers the claims that its predecessor left on disk."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import structlog

from vgpu_daemon.kernel import procfs
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_daemon.run import StartFailed
from vgpu_dra.claims.policy.recovery import ClaimOnDisk, RecoveryPlan, plan_recovery
from vgpu_dra.events.documents import Reason
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.kubelet.paths import KubeletPaths
from vgpu_dra.partitions.policy.start_check import contents_of
from vgpu_dra.settings import NodeSettings
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger, QuarantinedClaim
from vgpu_dra.tree.registration_sockets import name_of
from vgpu_gpus.driver_files import unlinked_nodes
from vgpu_state import durable
from vgpu_state.claims import Binding, ClaimRecord
from vgpu_state.container_abi import CompatibilityMode, Library
from vgpu_state.errors import StorageFailed
from vgpu_state.files.bindings import BindingUnusable
from vgpu_state.files.records import RecordUnusable
from vgpu_state.ids import ClaimUid, PartitionName
from vgpu_state.layout import Layout
from vgpu_state.reader import ClaimsReader

_log = structlog.get_logger()


def boot_id(proc_root: Path) -> str:
    """The id of the machine's current boot.

    Raises:
        StartFailed: the proc file system cannot be read.
    """
    try:
        return procfs.boot_id(proc_root)
    except OSError as exc:
        raise StartFailed(f"cannot read the boot id under {proc_root}: {exc.strerror} (--proc-root)") from exc


def check_host_manager_dir(agent: Layout, host: Layout, kernel: Procfs) -> None:
    """Checks that --manager-dir and the host's --host-manager-dir are the same directory of the same file system.

    It compares the mount tables of this process and of the host's PID 1, which every user may read.

    Raises:
        StartFailed: they differ. The container runtime would mount files from another directory than dra-plugin writes to.
    """
    if not (host_mounts := kernel.mounts(1)):
        _log.info(
            "skipping the host path check of the manager directory", reason="process 1 has no mount table under --proc-root"
        )
        return
    try:
        path = Path(agent.root).resolve(strict=True)
    except OSError as exc:
        raise StartFailed(f"cannot find the manager directory {agent.root}: {exc.strerror} (--manager-dir)") from exc
    ours, theirs = contents_of(kernel.mounts("self"), [str(path)]), contents_of(host_mounts, [str(host.root)])
    if [*ours.values()] != [*theirs.values()]:
        raise StartFailed(
            f"--manager-dir {agent.root} is not the host's {host.root}: the runtime would mount another directory; mount that "
            "one here, or correct --host-manager-dir, which must be a path without symlinks"
        )


def make_tree(tree: ClaimsTree) -> None:
    """Makes the directories below the manager directory.

    Raises:
        StartFailed: a directory cannot be created.
    """
    try:
        tree.make_skeleton()
    except StorageFailed as exc:
        raise StartFailed(f"cannot initialize the manager directory: {exc}") from exc


def make_registry_directory(directory: Path) -> None:
    """Makes the directory in which registry has its lock and its debug socket. registry runs in our group, as another user.

    Raises:
        StartFailed: the directory cannot be made, or belongs to another user.
    """
    try:
        directory.mkdir(parents=True, exist_ok=True)
        directory.chmod(0o770)  # kubelet may have made it
    except OSError as exc:
        raise StartFailed(f"cannot create {directory}: {exc.strerror} (--run-dir)") from exc


def make_plugin_directory(kubelet: KubeletPaths) -> None:
    """Makes the directory in which kubelet finds this driver's socket.

    Raises:
        StartFailed: kubelet's directory is missing or not writable.
    """
    directory = kubelet.service.parent
    try:
        directory.mkdir(mode=0o750, exist_ok=True)
    except OSError as exc:
        raise StartFailed(f"cannot create {directory}: {exc.strerror} (--kubelet-dir)") from exc


def warn_of_host_proc(settings: NodeSettings) -> None:
    """Logs the risk that an operator takes by turning client mode off with the external library."""
    if settings.library is Library.EXTERNAL and settings.compatibility is not CompatibilityMode.CLIENT:
        _log.warning(
            "new vGPU containers see the host's processes",
            reason="client mode is disabled (feature gate DevicePluginClientMode): root in a vGPU container can access the files "
            "and environment of other containers through /proc; use only for pods that trust each other",
        )


def warn_of_unlinked_nodes(dev_root: Path) -> None:
    """Logs which device nodes running containers may lose. A warning is enough, because newer versions of runc need no links."""
    if missing := unlinked_nodes(dev_root):
        _log.warning(
            "device nodes have no symlink in /dev/char",
            device=missing,
            reason="with runc 1.1.3 to 1.1.6, `systemctl daemon-reload` revokes these devices from running containers: upgrade "
            "runc, or run `nvidia-ctk system create-dev-char-symlinks --create-all` on the node",
        )


def recover(tree: ClaimsTree, reader: ClaimsReader, ledger: Ledger, *, boot_id: str, clock: Callable[[], float]) -> None:
    """Loads the ledger from disk, and leaves every claim either fully prepared or fully rolled back.

    Raises:
        StorageFailed: the disk failed. A full disk is not a failure: what did not fit is written once there is space.
    """
    has_rebooted = tree.note_boot(boot_id)
    removed = tree.remove_leftovers()
    tree.load_specs()
    on_disk = {uid: _read_claim(reader, uid) for uid in reader.claim_uids()}
    plan = plan_recovery(on_disk, boot_id=boot_id, has_rebooted=has_rebooted)
    _apply_plan(plan, tree)
    known = {str(uid) for uid in (*plan.kept, *plan.renewed, *plan.quarantined)}
    orphans = [uid for uid in tree.spec_claims() if uid not in known]
    for orphan in orphans:
        tree.remove_spec(orphan)
    for uid, record in {**plan.kept, **plan.renewed}.items():
        ledger.note_record(replace(record, is_stale=True) if tree.is_marked_stale(uid) else record)
    for uid, bindings in plan.bindings.items():
        for name, binding in bindings.items():
            ledger.bind(uid, name, binding, now_s=clock())
    for uid, reason in plan.quarantined.items():
        # The record is unusable, but the claim's CDI file may still name its GPUs. That file is from this boot, so its minor
        # numbers are valid. Without it, no GPU counts as used, because blocking all GPUs would disable the whole node for one
        # claim.
        gpus = tree.spec_gpus(uid)
        ledger.quarantine(uid, QuarantinedClaim(reason=reason, gpus=gpus, claim=reader.claim_ref(uid)))
        _log.error("claim quarantined", claim_uid=uid, reason=reason, gpus=sorted(gpus) or "unknown, none counts as used")
    ledger.is_recovered = True
    _open_registrations(tree, ledger)
    _log.info(
        "recovered",
        claims=len(ledger.records),
        quarantined=len(plan.quarantined),
        undone=list(plan.undone),
        rebooted=len(plan.renewed),
        partitions_discarded=len(plan.discarded),
        partitions_vacated=len(plan.vacated),
        orphan_specs=orphans,
        leftovers=removed,
    )


def _apply_plan(plan: RecoveryPlan, tree: ClaimsTree) -> None:
    for uid, partition in plan.discarded:
        tree.discard_partition(uid, partition)
    for uid, partition in plan.vacated:
        tree.vacate_partition(uid, partition)
    for uid in plan.undone:
        tree.remove_claim(uid)
    for record in plan.renewed.values():
        with durable.unless_full():  # the record is then renewed again at the next start, unless Prepare has written it
            tree.write_record(record)


def _open_registrations(tree: ClaimsTree, ledger: Ledger) -> None:
    """Makes the registration sockets that were not taken over from a predecessor."""
    partitions = {uid: ledger.partitions(uid) for uid in ledger.records}
    known = {name_of(uid, name) for uid, names in partitions.items() for name in names}
    tree.sockets.forget(lambda name: name not in known)
    for uid, names in partitions.items():
        try:
            tree.let_registry_read(uid, {*names, *ledger.bindings(uid)})
            tree.open_registrations(uid, names)
        except StorageFailed as exc:  # one claim must not block the node; `restore_spec` retries
            _log.error("the claim's processes cannot register", claim_uid=uid, error=str(exc))


def report_quarantined(ledger: Ledger, recorder: Recorder) -> None:
    """Writes an Event on the node for every quarantined claim, and one on the claim if its record still names it."""
    for uid, entry in ledger.quarantined.items():
        note = f"claim {entry.claim or uid} is quarantined: {entry.reason}; delete its pods to unprepare it"
        recorder.node(Reason.CLAIM_QUARANTINED, note)
        if entry.claim is not None:
            recorder.claim(entry.claim, Reason.CLAIM_QUARANTINED, note)


def _read_claim(reader: ClaimsReader, uid: ClaimUid) -> ClaimOnDisk:
    record: ClaimRecord | str | None
    try:
        record = reader.record(uid)
    except (RecordUnusable, StorageFailed) as exc:
        record = str(exc)
    bindings: dict[PartitionName, Binding | str | None] = {}
    try:
        names = reader.partitions(uid)
    except StorageFailed as exc:
        return ClaimOnDisk(record=str(exc), bindings=bindings)
    for name in names:
        try:
            bindings[name] = reader.binding(uid, name)
        except (BindingUnusable, StorageFailed) as exc:
            bindings[name] = str(exc)
    return ClaimOnDisk(record=record, bindings=bindings)
