"""Corrects the needs of containers whose logs end with an out-of-memory error. A peak does not show a denied allocation."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain

from vgpu_kube import fields
from vgpu_kubectl.commands.recommend.allocations import Kind, ObservedAllocation
from vgpu_kubectl.commands.recommend.findings import has_borrowed, is_full
from vgpu_kubectl.commands.recommend.notes import MAX_LOGS
from vgpu_kubectl.commands.recommend.plan import Workload
from vgpu_kubectl.explain.scheduled.memory.cuda_errors import OutOfMemory
from vgpu_kubectl.explain.scheduled.memory.out_of_memory import container_status, plan_share_bytes, read_error
from vgpu_kubectl.explain.scheduled.memory.overruns import exceeds_share, read_history
from vgpu_kubectl.model.sizes import Size
from vgpu_kubectl.output.prose import as_text
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state.usage import DeviceUsage

_WITHIN_S = 7.0  # for a container's two logs

_Key = tuple[str, str, str]


def with_logs(api: Api, workloads: Sequence[Workload]) -> list[Workload]:
    """Returns the workloads with corrected needs. It reads the logs of containers that crashed, are full or would change."""
    candidates = [list(_candidates(workload)) for workload in workloads]
    ranked = sorted(chain.from_iterable(candidates), key=lambda pair: pair[0])
    chosen = {"/".join(held.container_key): held for _, held in ranked[:MAX_LOGS]}
    crashed = {name: held.target.pod for name, held in chosen.items() if _has_crashed(held)}
    node_times = {name: read_history(api, pod).on_node_clock(api.now()) for name, pod in crashed.items()}

    def read(name: str) -> OutOfMemory | ApiFailed | None:
        try:
            return read_error(api, chosen[name].target.pod, chosen[name].target.container, now=node_times.get(name))
        except ApiFailed as failure:  # The output lists which logs were not read.
            return failure

    answers = api.run_concurrently(read, chosen, within_s=_WITHIN_S)
    errors = {
        chosen[name].container_key: error and _checked_for_overrun(api, chosen[name], error)
        for name, error in answers.items()
        if not isinstance(error, ApiFailed)
    }
    return [
        _with_errors(workload, errors) if of_workload else workload
        for workload, of_workload in zip(workloads, candidates, strict=True)
    ]


def _with_errors(workload: Workload, errors: Mapping[_Key, OutOfMemory | None]) -> Workload:
    """Returns the corrected workload. One that is unchanged keeps the suggestions that it has computed."""
    allocations = list(_corrected(workload.allocations, errors))
    return workload if allocations == workload.allocations else replace(workload, allocations=allocations)


def _checked_for_overrun(api: Api, observed: ObservedAllocation, error: OutOfMemory) -> OutOfMemory:
    """Marks an error that an overrun or foreign memory caused. That victim needs no more, and its peak shows too little."""
    if exceeds_share(error, observed.share.limit.memory_bytes):
        return error
    history = read_history(api, observed.target.pod)
    moment = error.logged_at or history.on_node_clock(api.now())
    has_foreign_memory = any(state.memory_bytes for state in history.foreign_states(moment))
    is_victim = has_foreign_memory or history.of_others(observed.target.container, moment)
    return replace(error, is_size_irrelevant=True, setting="") if is_victim and not error.is_size_irrelevant else error


def _candidates(workload: Workload) -> Iterator[tuple[tuple[bool, bool, int, int], ObservedAllocation]]:
    """Yields each container with its rank: shrinking ones first, those that restarted, one replica of each workload, the largest.

    Any replica's error decides for all, so those without advice are candidates too.
    """
    freed: defaultdict[str, int] = defaultdict(int)
    for held, size, _ in workload.suggestions:
        if saved := held.share.limit.memory_bytes - size.memory_bytes:
            freed[held.target.container] += max(saved, 0)
    relevant = (
        held for held in workload.allocations if held.target.container in freed or _has_crashed(held) or _may_be_full(held)
    )
    containers = {held.container_key: held for held in relevant}
    for at, held in enumerate(containers.values()):
        has_restarted = container_status(held.target.pod, held.target.container).get("restartCount")
        yield (not freed[held.target.container], not has_restarted, at, -freed[held.target.container]), held


def _may_be_full(held: ObservedAllocation) -> bool:
    """Returns whether a share may be full. Its peak gives no size if it has its whole GPU, or if NVML misses a part of it."""
    return bool(held.target.shares) and (held.is_oversubscribed or is_full(held.share, held.use))


def _has_crashed(held: ObservedAllocation) -> bool:
    """Returns whether the container of a share has failed, in this run or the previous one."""
    status = container_status(held.target.pod, held.target.container)
    exits = (fields.mapping(status, state, "terminated").get("exitCode") for state in ("state", "lastState") if state in status)
    return bool(held.target.shares) and any(exits)


def _corrected(
    allocations: Sequence[ObservedAllocation], errors: Mapping[_Key, OutOfMemory | None]
) -> Iterator[ObservedAllocation]:
    for held in allocations:
        if held.container_key not in errors:
            yield replace(held, need=held.need.at_least(held.share.limit)) if _has_crashed(held) else held
        elif (error := errors[held.container_key]) is None:
            yield replace(held, has_run_out=False)
        else:
            size = _after_error(held, error, [sibling for sibling in allocations if sibling.container_key == held.container_key])
            needed = error.needed_bytes(held.share.limit.memory_bytes) or 0
            least_bytes = needed if needed > held.share.limit.memory_bytes else None
            need, setting = (
                replace(held.need, size=size, least_bytes=least_bytes),
                as_text(error.setting) if error.is_size_irrelevant else "",
            )
            corrected = replace(held, need=need, has_run_out=True, setting=setting)
            if size.memory_bytes > held.share.limit.memory_bytes and _has_crashed(held):
                # The error is evidence enough: a container in a crash loop never gets a long history.
                use = held.last_use or DeviceUsage(gpu_uuid="", device=f"vgpu-{held.share.gpu}")
                corrected = replace(corrected, use=use, need=replace(corrected.need, is_conclusive=True))
            yield corrected


def _after_error(held: ObservedAllocation, error: OutOfMemory, of_container: Sequence[ObservedAllocation]) -> Size:
    """Returns the memory that `why` suggests, and no less compute: a program that fails has not shown how much it needs."""
    limit = held.share.limit
    if held.kind is not Kind.SHARE or not held.target.shares or has_borrowed(held.share, held.last_use):
        return limit
    if held.is_oversubscribed and error.is_vague:  # It can fail below its share there.
        return limit
    largest = max(sibling.share.limit.memory_bytes for sibling in of_container)
    memory_bytes = plan_share_bytes(error, largest)
    if memory_bytes <= largest:
        memory_bytes = max(held.need.size.memory_bytes, limit.memory_bytes)
    return Size(memory_bytes, max(held.need.size.cores_percent, limit.cores_percent))
