"""The related errors of one GPU, counted so that their order does not matter. Pure.

One fault can show as several XIDs, an ECC event, a higher error count and a recovery action, with health checks in between.

After XID 94, a contained error, newer drivers may still request a reset, because the GPU has less memory until then.
"""

from dataclasses import dataclass, replace

from vgpu_gpus.readings import NO_RECOVERY
from vgpu_gpus.xids import BLOCKING_CLASSES, SILENCED, XidClass


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident:
    """The errors of one GPU that arrived close together.

    `had_ecc_error` and `earlier_action` are the GPU's state before the incident, which nothing in the incident explains.

    `count_increases` counts the health checks that found a higher ECC error count, and `polls` those since the last error.
    """

    had_ecc_error: bool
    earlier_action: int
    has_critical_xid: bool
    has_memory_xid: bool = False
    contained_xids: int = 0
    silenced_xids: int = 0
    ecc_events: int = 0
    count_increases: int = 0
    polls: int = 0

    @property
    def is_silenced(self) -> bool:
        return self.silenced_xids > 0 and not self.has_critical_xid

    @property
    def has_unexplained_error(self) -> bool:
        """Each contained or silenced XID explains one memory error, in however many ways that error was reported."""
        errors = max(self.has_memory_xid, self.ecc_events, self.count_increases)
        return errors > self.contained_xids + (self.silenced_xids if self.is_silenced else 0)

    def with_xid(self, rated: XidClass) -> Incident:
        return replace(
            self,
            has_critical_xid=self.has_critical_xid or rated in BLOCKING_CLASSES,
            has_memory_xid=self.has_memory_xid or rated is XidClass.MEMORY,
            contained_xids=self.contained_xids + (rated is XidClass.CONTAINED),
            silenced_xids=self.silenced_xids + (rated in SILENCED),
        )

    def after_recovery(self) -> Incident:
        """The incident without the errors from which the GPU has recovered. Reports that belong to its last XID may follow."""
        return Incident(
            had_ecc_error=False,
            earlier_action=NO_RECOVERY,
            has_critical_xid=False,
            contained_xids=min(self.contained_xids, 1),
            silenced_xids=min(self.silenced_xids, 1),
        )
