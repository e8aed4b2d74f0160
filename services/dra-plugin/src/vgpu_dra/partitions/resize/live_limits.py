"""Makes the limits file, the limits in the kernel and the gates of a lazy partition match the records of its extensions.

The records are the only state, so the same step resizes a container, restores its size, and repairs an interrupted write.
A borrower's loan is stored only in its limits file, so that step keeps it.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from vgpu_dra.partitions.holders import PartitionHolders
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.policy.maximum import usable_maxima
from vgpu_dra.partitions.resize import gates, slots
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import HeldPartition, Ledger
from vgpu_gpus.inventory import Gpu
from vgpu_state.claims import ClaimRecord
from vgpu_state.container_abi import MAX_DEVICES
from vgpu_state.errors import NotReady, PreconditionFailed, VgpuError
from vgpu_state.files import vgpu_config
from vgpu_state.files.vgpu_config import Slot
from vgpu_state.ids import ClaimUid, GpuUuid
from vgpu_state.objects.extensions import Target


class LiveLimits:
    """Applies extensions to the limits of running containers. The caller must hold the lock of the partition's claim."""

    def __init__(self, *, ledger: Ledger, files: ClaimsTree, node: NodeFacts, holders: PartitionHolders) -> None:
        self._ledger = ledger
        self._files = files
        self._node = node
        self._holders = holders

    def initialize(self, held: HeldPartition, present: Collection[Gpu]) -> None:
        """Gives a new container its gates and the extensions of its predecessor, and has the driver limit its pod. Idempotent.

        `present` are the GPUs whose device nodes the container has.
        """
        for gpu in gates.gated_gpus(self._holders.granted(held), self._node.inventory()):
            if gpu in present:
                self._files.live.make_gate(held.uid, held.name, gpu.minor, device=self._node.device_path(gpu))
        if usable_maxima(self._holders.granted(held), self._node.settings):  # now, so that no registration has to create the file
            self._files.live.write_totals(held.uid, held.name, {})
        if self._extensions(held):
            self.apply(held)
        else:
            self._holders.driver_limits.limit(held)

    def apply(self, held: HeldPartition) -> None:
        """Puts the container's own shares plus its active extensions in force.

        Raises:
            VgpuError: the GPUs are unknown, the limits file is invalid, the disk failed, or the kernel rejected a limit.
        """
        self._apply(held, loans={})

    def lend(self, held: HeldPartition, gpu_uuid: GpuUuid, loan_bytes: int) -> None:
        """Sets the container's limit on a GPU to its shares plus this loan, up to its maximum. Raises as `apply`."""
        self._apply(held, loans={gpu_uuid: loan_bytes})

    def show_total(self, held: HeldPartition, gpu_uuid: GpuUuid, total_bytes: int) -> None:
        """Sets the total memory that the built-in library reports on a GPU. 0 means the limit. Raises as `apply`."""
        if total_bytes or self._files.live.has_totals(held.uid, held.name):
            found = vgpu_config.decode_limits(self._read(held)).slots
            by_slot = {index: total_bytes for index, slot in found.items() if slot.uuid == gpu_uuid}
            self._files.live.write_totals(held.uid, held.name, by_slot)

    def loan_bytes(self, held: HeldPartition, gpu_uuid: GpuUuid) -> int | None:
        """Returns by how much the container's limit on a GPU exceeds its shares, or None if it has never changed.

        Needs no lock. Raises as `apply`.
        """
        content = self._read(held)
        found = vgpu_config.decode_limits(content).slots
        for index, share in self._plan_shares(held, content).items():
            if share.uuid == gpu_uuid and index in found:
                return max(found[index].memory_bytes - share.memory_bytes, 0)
        return None

    def _apply(self, held: HeldPartition, *, loans: Mapping[str, int]) -> None:
        content = self._read(held)
        planned = self._plan(held, content, loans=loans)
        attached = {slot.uuid for slot in planned.values() if slot.memory_bytes}
        gated = gates.gated_gpus(self._holders.granted(held), self._node.inventory())
        # A gate is open only while the slot has its limits.
        for gpu in (gpu for gpu in gated if gpu.uuid not in attached):
            self._files.live.close_gate(held.uid, held.name, gpu.minor)
        # Raise the kernel's limit first. If it were the lower one, it would deny memory that the library reports as free.
        driver_limits = self._holders.driver_limits
        with suppress(VgpuError):  # the next call reports it; a shrink must still reach the library
            driver_limits.limit(held, at_least={slot.uuid: slot.real_memory_bytes for slot in planned.values()})
        self._files.live.write_slots(held.uid, held.name, planned, found=content)
        driver_limits.limit(held)
        for gpu in (gpu for gpu in gated if gpu.uuid in attached):
            self._files.live.open_gate(held.uid, held.name, gpu.minor)

    def check_applicable(self, held: HeldPartition, extension: ClaimRecord) -> None:
        """Raises VgpuError if `apply` could not put one more prepared extension in force. Writes nothing."""
        self._holders.driver_limits.check_resizable(held)
        self._plan_shares(held, self._read(held), extension)
        for gpu in gates.gated_gpus(self._holders.granted(held), self._node.inventory()):
            if gpu.uuid == extension.results[0].gpu_uuid and not self._files.live.has_gate(held.uid, held.name, gpu.minor):
                raise PreconditionFailed(
                    f"GPU {gpu.uuid} cannot be attached: it was missing when the container started; restart it"
                )

    def repair(self, uid: ClaimUid) -> None:
        """Applies the limits of the claim's resized partitions, also where the extension's record is gone."""
        for binding in self._ledger.bindings(uid).values():
            held = self._ledger.find(binding.runtime_id)
            if held is not None and held.uid == uid and self._is_resized(held, self._read(held)):
                self.apply(held)

    def matches(self, held: HeldPartition, created: bytes) -> bool:
        """Whether the limits file is `created` plus the container's extensions."""
        content = self._read(held)
        planned = self._plan(held, content, loans={}) if self._is_resized(held, content) else {}
        return content == vgpu_config.with_slots(created, planned, found=content)

    def slot(self, held: HeldPartition, gpu_uuid: str) -> Slot | None:
        """The limits that are in force on a GPU, without a loan."""
        content = self._read(held)
        found = vgpu_config.decode_limits(content).slots
        if gpu_uuid in usable_maxima(self._holders.granted(held), self._node.settings):
            found = {**found, **self._plan_shares(held, content)}
        return next((slot for slot in found.values() if slot.uuid == gpu_uuid), None)

    def with_existing_gates(self, held: HeldPartition, granted: Sequence[GrantedShares]) -> Sequence[GrantedShares]:
        """The container's shares, with only the GPUs attachable for which `initialize` made a gate."""
        if not any(claim.record.is_hotplug for claim in granted):
            return granted
        gpus = self._node.inventory().gpus
        return gates.restricted_to(granted, (gpu for gpu in gpus if self._files.live.has_gate(held.uid, held.name, gpu.minor)))

    def _plan(self, held: HeldPartition, found: bytes, *, loans: Mapping[str, int]) -> dict[int, Slot]:
        maxima = usable_maxima(self._holders.granted(held), self._node.settings)
        return slots.with_loans(self._plan_shares(held, found), found, maxima=maxima, loans=loans)

    def _plan_shares(self, held: HeldPartition, found: bytes, *more: ClaimRecord) -> dict[int, Slot]:
        own, node = self._holders.granted(held), self._node
        # Without one of its claims, which may be quarantined, the container's own shares are unknown.
        if sum(len(claim.results) for claim in own) < len(held.binding.grants):
            raise NotReady(f"the limits of {held.binding} cannot change: one of its claims is quarantined or unprepared")
        extensions = [*self._extensions(held), *more]
        return slots.plan_slots(found, own, extensions, inventory=node.inventory(), ratios=node.settings.ratios)

    def _is_resized(self, held: HeldPartition, found: bytes) -> bool:
        if len(found) != vgpu_config.FILE_BYTES:
            return False
        return any(vgpu_config.was_rewritten(found, index) for index in range(MAX_DEVICES)) or bool(self._extensions(held))

    def _extensions(self, held: HeldPartition) -> list[ClaimRecord]:
        target = Target(pod=held.binding.pod, container=held.binding.container)
        records = self._ledger.extensions_of(held.uid) if held.name == target.partition else []
        return [record for record in records if record.extension is not None and record.extension.target == target]

    def _read(self, held: HeldPartition) -> bytes:
        return self._files.read_limits(held.uid, held.name) or b""
