"""Decides at startup what to do with each claim on disk. Pure.

Afterwards each claim is either fully prepared or removed. An interrupted Prepare is rolled back: kubelet got no response, so no
container uses the claim, and kubelet will retry. A directory that a container may have mounted is never changed.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from vgpu_state.claims import Binding, ClaimRecord, ClaimState
from vgpu_state.ids import ClaimUid, PartitionName


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimOnDisk:
    """The content of one claim directory.

    `record` is None if there is no claim.json, and a binding is None if the partition has no binding.json. For an unusable file,
    the value is the reason, as a string.
    """

    record: ClaimRecord | str | None
    bindings: Mapping[PartitionName, Binding | str | None]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryPlan:
    """What to do with each claim and partition.

    `kept` claims stay as they are. `renewed` claims are from an earlier boot: their records are rewritten as stale, and their
    bindings are removed. `undone` claims and `discarded` partitions are removed. `vacated` partitions are eager ones, which stay
    without a holder.
    """

    kept: Mapping[ClaimUid, ClaimRecord]
    renewed: Mapping[ClaimUid, ClaimRecord]
    quarantined: Mapping[ClaimUid, str]
    undone: tuple[ClaimUid, ...]
    bindings: Mapping[ClaimUid, Mapping[PartitionName, Binding]]
    discarded: tuple[tuple[ClaimUid, PartitionName], ...]
    vacated: tuple[tuple[ClaimUid, PartitionName], ...]


def plan_recovery(found: Mapping[ClaimUid, ClaimOnDisk], *, boot_id: str, has_rebooted: bool) -> RecoveryPlan:
    """The plan for all claims on disk.

    A claim from an earlier boot loses its bindings, because all its containers have exited. In a claim from this boot, a
    partition with an unusable binding may belong to a live container. Such a claim is quarantined, and its directory stays as it
    is.

    After a reboot, no container uses a claim until kubelet prepares it again. So a claim with an unusable record, which a power
    failure may have corrupted, is then removed.
    """
    kept: dict[ClaimUid, ClaimRecord] = {}
    renewed: dict[ClaimUid, ClaimRecord] = {}
    quarantined: dict[ClaimUid, str] = {}
    undone: list[ClaimUid] = []
    bindings: dict[ClaimUid, dict[PartitionName, Binding]] = {}
    discarded: list[tuple[ClaimUid, PartitionName]] = []
    vacated: list[tuple[ClaimUid, PartitionName]] = []
    for uid, claim in found.items():
        match claim.record:
            case str() if has_rebooted:
                undone.append(uid)
            case str() as reason:
                quarantined[uid] = reason
            case ClaimRecord() as record if record.claim.uid != uid:
                quarantined[uid] = f"claim.json is the record of claim {record.claim.uid}"
            case ClaimRecord(state=ClaimState.PREPARED, boot_id=recorded_boot_id) as record if recorded_boot_id != boot_id:
                renewed[uid] = replace(record, boot_id=boot_id, is_stale=True)
                own = _made_at_prepare(record)
                discarded += [(uid, name) for name in claim.bindings if name not in own]
                vacated += [(uid, name) for name in claim.bindings if name in own]
            case ClaimRecord(state=ClaimState.PREPARED) as record:
                unusable = _unusable(claim.bindings, vacant=_made_at_prepare(record))
                if unusable:
                    quarantined[uid] = unusable[0]
                    continue
                kept[uid] = record
                bindings[uid] = {name: binding for name, binding in claim.bindings.items() if isinstance(binding, Binding)}
            case _:
                undone.append(uid)
    return RecoveryPlan(
        kept=kept,
        renewed=renewed,
        quarantined=quarantined,
        undone=tuple(undone),
        bindings=bindings,
        discarded=tuple(discarded),
        vacated=tuple(vacated),
    )


def _made_at_prepare(record: ClaimRecord) -> frozenset[PartitionName]:
    return frozenset(partition.name for partition in record.eager_partitions)


def _unusable(bindings: Mapping[PartitionName, Binding | str | None], *, vacant: frozenset[PartitionName]) -> list[str]:
    """Returns an error for each partition whose binding.json is invalid or missing. Those in `vacant` may lack it."""
    unusable = {
        name: binding
        for name, binding in bindings.items()
        if not isinstance(binding, Binding) and not (binding is None and name in vacant)
    }
    return [f"partition {name}: {reason or 'it has no binding.json'}" for name, reason in unusable.items()]
