"""The default resource and scheduler names of HAMi and vgpu-manager. The webhook converts pods that use them. Pure.

Source: vgpu-manager pkg/util/consts.go; HAMi charts/hami/values.yaml.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ResourceNames:
    """The resource names of one GPU sharing stack. `others` have no counterpart here."""

    stack: str
    count: str
    cores: str
    memory: str
    memory_percent: str = ""
    others: tuple[str, ...] = ()

    @property
    def all(self) -> frozenset[str]:
        return frozenset((self.count, self.cores, self.memory, self.memory_percent, *self.others)) - {""}


VGPU_MANAGER = ResourceNames(
    stack="vgpu-manager",
    count="nvidia.com/vgpu-number",
    cores="nvidia.com/vgpu-cores",
    memory="nvidia.com/vgpu-memory",
)
HAMI = ResourceNames(
    stack="hami",
    count="nvidia.com/gpu",
    cores="nvidia.com/gpucores",
    memory="nvidia.com/gpumem",
    memory_percent="nvidia.com/gpumem-percentage",
    others=("nvidia.com/priority",),
)
LEGACY_RESOURCES = (VGPU_MANAGER.all | HAMI.all) - {HAMI.count}
"""Excludes `nvidia.com/gpu`, which device plugins and DeviceClasses also serve."""

HAMI_SCHEDULER = "hami-scheduler"
LEGACY_SCHEDULERS = frozenset({"vgpu-scheduler", HAMI_SCHEDULER})
