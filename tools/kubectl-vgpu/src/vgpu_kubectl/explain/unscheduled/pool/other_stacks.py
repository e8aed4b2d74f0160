"""Translates the resource names of other GPU sharing stacks to the short form. Pure.

Source: the READMEs of volcano-vgpu-device-plugin and of Alibaba's gpushare-scheduler-extender, for their default units.
"""

from collections.abc import Collection, Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods.legacy_names import HAMI, VGPU_MANAGER, ResourceNames
from vgpu_kube.pods.short_form import CORES, COUNT, MEMORY, PERCENT
from vgpu_kube.scheduling.schedulers import is_kube_scheduler
from vgpu_kubectl.explain.unscheduled.unknowns import scheduler_of
from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.amounts import format_quantity, quantity
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_state.units import GIB, MIB

_VOLCANO = ResourceNames(
    stack="volcano",
    count="volcano.sh/vgpu-number",
    cores="volcano.sh/vgpu-cores",
    memory="volcano.sh/vgpu-memory",
    memory_percent="volcano.sh/vgpu-memory-percentage",
)
_ALIYUN = ResourceNames(stack="aliyun", count="aliyun.com/gpu-count", cores="", memory="aliyun.com/gpu-mem")
_UNIT_BYTES = {HAMI: MIB, VGPU_MANAGER: MIB, _VOLCANO: MIB, _ALIYUN: GIB}


def explain_short_form(pod: Document, unserved: Collection[str]) -> Iterator[Explanation]:
    """Yields the limits that give each container the same share here, if nothing serves its own names."""
    for spec in fields.containers(pod):
        limits = fields.mapping(spec, "resources", "limits")
        for names, unit_bytes in _UNIT_BYTES.items():
            if not any(name in unserved and name in limits for name in names.all - {HAMI.count}):
                continue
            memory, cores, count = (quantity(str(limits.get(name, 0))) for name in (names.memory, names.cores, names.count))
            percent = 0 if memory else quantity(str(limits.get(names.memory_percent, 0)))
            amounts = {
                **({PERCENT: percent} if percent else {MEMORY: format_quantity(memory * unit_bytes) if memory else "SIZE"}),
                CORES: cores,
                COUNT: count > 1 and count,
            }
            lines = join(" and ", (markup(t"`{name}: {amount}`") for name, amount in amounts.items() if amount))
            replaced = ", ".join(sorted(names.all.intersection(limits)))
            yield Explanation(
                markup(t"for a share of this driver, replace {replaced} by {lines} in the limits of container {spec['name']}"),
                "" if is_kube_scheduler(scheduler_of(pod)) else "also remove its schedulerName",
            )
