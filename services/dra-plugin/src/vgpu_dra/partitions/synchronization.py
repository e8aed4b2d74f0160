"""The call Synchronize: compares the runtime's list of live containers with the bindings.

Starts that were missed while nri-plugin was unavailable are recorded. Other differences are reported, not repaired.
A container that cannot be compared counts neither as correct nor as wrong, and is compared again when the GPUs change.
"""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import replace

import structlog

from vgpu_dra.partitions.holders import PartitionHolders
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.operations import Partitions
from vgpu_dra.partitions.policy import assigners, create_check, holding
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.partitions.values import ListedContainer, SynchronizeResult
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.inventory import Inventory
from vgpu_state.claims import HolderState
from vgpu_state.errors import NotReady, VgpuError
from vgpu_state.files import vgpu_config
from vgpu_state.files.vgpu_config import Limits, LimitsUnusable
from vgpu_state.ids import ClaimUid, GpuUuid, RuntimeId

_log = structlog.get_logger()


class Synchronization:
    """Compares the containers of an NRI session, and notes the session in `partitions.synchronized_session`."""

    def __init__(
        self, *, ledger: Ledger, partitions: Partitions, holders: PartitionHolders, files: ClaimsTree, node: NodeFacts
    ) -> None:
        self._ledger = ledger
        self.partitions = partitions
        self._holders = holders
        self._files = files
        self._node = node
        self._has_unchecked = False
        self._compared_gpus: Inventory | None = None

    @property
    def is_outdated(self) -> bool:
        """Whether the last comparison left a container unchecked, and the GPUs have changed or become known since."""
        return self._has_unchecked and self._known_gpus() != self._compared_gpus

    def synchronize(self, session: int, replayed: Collection[ListedContainer]) -> SynchronizeResult:
        """Compares the live containers that the runtime reports with the bindings.

        Releases containers of earlier sessions that the runtime does not list and that have no process. Records starts that
        happened while no plugin was connected, and binds containers that were created on an eager partition in that time.
        """
        gpus = self._known_gpus()
        present = {listed.runtime_id for listed in replayed}
        released = sorted(
            binding.runtime_id
            for _, _, binding in self._ledger.all_bindings()
            if binding.home is None
            and binding.session < session
            and binding.runtime_id not in present
            and not self._holders.is_live(binding)
        )
        for runtime_id in released:
            self.partitions.remove(runtime_id)
        self.partitions.note_synchronized(session)
        # A container may have exited since the runtime listed it.
        living = [listed for listed in replayed if listed.pid == 0 or self._holders.has_process(listed.runtime_id, listed.pid)]
        unchecked: list[RuntimeId] = []
        unbound, drifted, bound = [], [], []
        for listed in sorted(living, key=lambda listed: listed.pid == 0):  # running containers get their partitions first
            with _unchecked_on_error(listed, unchecked):
                self._check_not_quarantined(listed)
                if self._ledger.find(listed.runtime_id) is None and not self._try_adopt(listed, session):
                    if listed.pid:  # one that has not started cannot start without a binding
                        unbound.append(listed.runtime_id)
                elif self._record_missed_start(listed):
                    bound.append(listed)
                else:
                    drifted.append(listed.runtime_id)
        for listed in bound:  # afterwards, because processes wait to register until their start is recorded
            with _unchecked_on_error(listed, unchecked):
                if self._limits_differ(listed):
                    drifted.append(listed.runtime_id)
        self._has_unchecked, self._compared_gpus = bool(unchecked), gpus
        return SynchronizeResult(
            unbound=tuple(sorted(unbound)),
            drifted=tuple(sorted(drifted)),
            released=tuple(released),
            unchecked=tuple(sorted(unchecked)),
        )

    def adopt(self, facts: ContainerFacts, session: int) -> None:
        """Binds a container that was created without NRI to its eager partition.

        Does nothing for a container with lazy claims: without NRI it cannot have started.

        Raises:
            VgpuError: as for `Partitions.ensure`.
        """
        if all(self._is_eager(grant.claim_uid) for grant in facts.grants):
            self.partitions.ensure(facts, session=session)

    def _known_gpus(self) -> Inventory | None:
        try:
            return self._node.inventory()
        except NotReady:
            return None

    def _check_not_quarantined(self, container: ListedContainer) -> None:
        if container.facts is None:
            return
        for grant in container.facts.grants:
            if grant.claim_uid in self._ledger.quarantined:
                raise NotReady(f"claim {grant.claim_uid} is quarantined")

    def _try_adopt(self, container: ListedContainer, session: int) -> bool:
        facts = container.facts
        if facts is None:
            return False
        log_fields = {"container_id": container.runtime_id, "pod_uid": facts.pod.uid}
        log = _log.error if container.pid else _log.info  # without a binding it cannot start
        if (running_id := self._running_instance(facts)) is not None:
            log("container not bound", **log_fields, reason=f"another instance of it is running: {running_id[:12]}")
            return False
        try:
            self.adopt(facts, session)
        except NotReady:
            raise
        except VgpuError as exc:
            log("container not bound", **log_fields, reason=str(exc))
        return self._ledger.find(container.runtime_id) is not None

    def _running_instance(self, facts: ContainerFacts) -> RuntimeId | None:
        """Returns another instance of the container that holds its partition and is still running, or None.

        The runtime's list does not show which instance is newer. One that was created but never started may stay in the list for
        the lifetime of its pod.
        """
        bindings = [binding for uid in create_check.claims_of(facts) for binding in self._ledger.bindings(uid).values()]
        rivals = [
            binding for binding in bindings if holding.is_held_by(binding, facts) and binding.runtime_id != facts.runtime_id
        ]
        return next((binding.runtime_id for binding in rivals if self._holders.still_runs(binding)), None)

    def _is_eager(self, uid: ClaimUid) -> bool:
        record = self._ledger.records.get(uid)
        return record is not None and assigners.assigner_of(record).keeps_directory

    def _record_missed_start(self, container: ListedContainer) -> bool:
        """Records the start of a running container that has none. Returns False if it is rejected, or cannot be stored.

        Raises:
            NotReady: the start cannot be validated now.
        """
        binding = self.partitions.binding_of(container.runtime_id)
        if not container.pid or (binding and (binding.is_started or binding.state is HolderState.STOPPED)):
            return True
        try:
            self.partitions.record_start(container.runtime_id, container.pid)
        except NotReady:
            raise
        except VgpuError as exc:
            _log.error("missed start not recorded", container_id=container.runtime_id, reason=str(exc))
            return False
        return True

    def _limits_differ(self, container: ListedContainer) -> bool:
        """Compares the limits file with the container's grants and extensions. Raises VgpuError if it cannot."""
        held = self._ledger.find(container.runtime_id)
        if held is None or container.facts is None or not (granted := self._holders.granted(held)):
            return True
        content = self._files.read_limits(held.uid, held.name) or b""
        try:
            found = vgpu_config.decode_limits(content)
        except LimitsUnusable:
            return True
        inventory, assigner = self._node.inventory(), assigners.assigner_of(granted[0].record)
        limits = assigner.limits(held.binding, granted, inventory=inventory, ratios=self._node.settings.ratios)
        expected = _equivalent_files(limits, found=found)
        if not self._ledger.extensions_of(held.uid) and content in expected:
            return False
        for index, slot in found.slots.items():
            if vgpu_config.was_rewritten(content, index) and inventory.by_uuid(GpuUuid(slot.uuid)) is None:
                raise NotReady(f"the attached GPU {slot.uuid} is not known")
        with self._ledger.claim(held.uid):  # a resize may be in progress
            return not any(self.partitions.limits.matches(held, created) for created in expected)


@contextmanager
def _unchecked_on_error(container: ListedContainer, unchecked: list[RuntimeId]) -> Iterator[None]:
    try:
        yield
    except VgpuError as exc:
        unchecked.append(container.runtime_id)
        _log.warning("limits not checked", container_id=container.runtime_id, reason=str(exc))


def _equivalent_files(limits: Limits, *, found: Limits) -> tuple[bytes, bytes]:
    """Returns the files that enforce `limits`, with and without shared utilization: a container keeps its own setting.

    The library finds its slot by UUID, so a slot may be where it is in `found`. Only shared utilization is read by NVML's
    index. The versions in the header limit nothing.
    """
    current = replace(limits, driver_version=found.driver_version, cuda_version=found.cuda_version)
    index_by_uuid = {slot.uuid: index for index, slot in found.slots.items()}
    moved = {index_by_uuid[slot.uuid]: slot for slot in limits.slots.values() if slot.uuid in index_by_uuid}
    by_uuid = replace(current, slots=moved) if len(moved) == len(limits.slots) else current
    return vgpu_config.encode_limits(current, shares_loads=True), vgpu_config.encode_limits(by_uuid)
