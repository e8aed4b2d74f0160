"""Explains a container whose log ends with CUDA's out-of-memory error: its share, its peak, and a size that fits.

`why` and `recommend` both take the error and the size from here.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from urllib.parse import urlencode

from vgpu_kubectl.features.resize.lookup import find_target
from vgpu_kubectl.features.resize.policy.size import Size
from vgpu_kubectl.features.resize.policy.target import Target
from vgpu_kubectl.features.resize.suggestion import resize_command
from vgpu_kubectl.features.why.bound.cuda_errors import OutOfMemory, find_out_of_memory
from vgpu_kubectl.model.amounts import format_quantity, quantity, shown_gib
from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.model.services import pod_path, read_uses
from vgpu_kubectl.output.advice import sizes
from vgpu_kubectl.output.advice.changes import with_flags
from vgpu_kubectl.output.advice.lasting import find_lasting_change
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state.usage import PartUse

# JAX lists its buffers after the error, and vLLM adds the tracebacks of its other processes.
_FAILED_LINES = 500
# Unless it has failed, a program whose error is further up has recovered from it.
_RUNNING_LINES = 10
_RECENT_CRASH = timedelta(minutes=10)
_LOG_TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Share:
    """`limit_bytes` is the current limit, or the last one. `target` is None unless the pod runs."""

    limit_bytes: int
    peak_bytes: int | None
    gpu_bytes: int | None
    target: Target | None


def explain_out_of_memory(api: Api, pod: Object) -> Iterator[str]:
    """Messages for each container with a claim. Nothing if its log has no such error, or the user cannot read it."""
    spec = pod["spec"]
    for container in [*(spec.get("initContainers") or ()), *spec["containers"]]:
        name = container["name"]
        if (container.get("resources") or {}).get("claims") and (error := _find_error(api, pod, name)):
            denied = f" when it requested {shown_gib(error.denied_bytes)}" if error.denied_bytes else ""
            happened = f"container {name} ran out of GPU memory: {error.source} failed{denied}"
            share = _find_share(api, pod, container)
            if share is None:
                yield f"{happened}; no GPU share is known for it; it needs more GPU memory or must use less"
            else:
                peak = "unknown" if share.peak_bytes is None else shown_gib(share.peak_bytes)
                yield f"{happened}; its share is {format_quantity(share.limit_bytes)}, and its peak usage is {peak}"
                yield from _remedies(api, pod, name, error, share)


def read_error(api: Api, pod: Object, container: str) -> OutOfMemory | None:
    """The error at the end of the container's log, or of its previous one after a crash. It takes at most two requests.

    Raises:
        ApiFailed: no error was found, and a log could not be read.
    """
    failure = None
    for query in _log_queries(container_status(pod, container), now=datetime.now(UTC)):
        path = f"{pod_path(pod)}/log?{urlencode({'container': container, **query})}"
        try:
            if error := find_out_of_memory(api.read(path, timeout_s=_LOG_TIMEOUT_S).decode(errors="replace")):
                return error
        except ApiFailed as exc:
            failure = exc
    if failure:
        raise failure
    return None


def plan_memory_bytes(error: OutOfMemory, *, limit_bytes: int, gpu_bytes: int | None) -> int:
    """The size of a share that fits the denied allocation. It is the current limit if a larger share would not help."""
    needed = error.needed_bytes(limit_bytes)
    if _has_room(error, limit_bytes) or (gpu_bytes and (needed or limit_bytes + 1) > gpu_bytes):
        return limit_bytes
    size = sizes.fitting_memory_bytes(needed or limit_bytes * 3 // 2)
    return min(size, gpu_bytes >> 20 << 20) if gpu_bytes else size


def container_status(pod: Object, container: str) -> Object:
    """Empty if the container has none yet."""
    status = pod.get("status") or {}
    found = (one for kind in ("initContainerStatuses", "containerStatuses") for one in status.get(kind) or ())
    return next((one for one in found if one["name"] == container), {})


def _find_error(api: Api, pod: Object, container: str) -> OutOfMemory | None:
    with suppress(ApiFailed):
        return read_error(api, pod, container)
    return None


def _has_room(error: OutOfMemory, limit_bytes: int) -> bool:
    needed = error.needed_bytes(limit_bytes)
    return needed is not None and needed <= limit_bytes


def _log_queries(status: Object, *, now: datetime) -> Iterator[dict[str, object]]:
    """The container's current run, and the previous one if the container is in a crash loop."""
    state, last = status.get("state") or {}, (status.get("lastState") or {}).get("terminated") or {}
    if (state.get("terminated") or {}).get("exitCode"):
        yield {"tailLines": _FAILED_LINES}
    elif "running" in state or "terminated" in state:
        yield {"tailLines": _RUNNING_LINES}
    is_recent = "running" in state and last.get("finishedAt") and now - datetime.fromisoformat(last["finishedAt"]) < _RECENT_CRASH
    if last.get("exitCode") and ("waiting" in state or is_recent):
        yield {"tailLines": _FAILED_LINES, "previous": "true"}


def _find_share(api: Api, pod: Object, container: Object) -> _Share | None:
    """With several GPUs, the largest share. A terminated pod has lost its claim, but the monitor or the template has its size."""
    target = None
    with suppress(ApiFailed):
        target = find_target(api, pod["metadata"]["name"], container["name"])
    uses, _ = read_uses(api, [pod["spec"]["nodeName"]], namespace=pod["metadata"]["namespace"])
    identity = pod["metadata"].get("uid"), container["name"]
    found = (one for use in uses for one in (*use.containers, *use.exited) if (one.pod_uid, one.container) == identity)
    parts = [part for one in found for part in one.parts]
    if limits := _limits(target, parts) or ([] if parts else list(_requested(api, pod, container))):
        peaks = [part.memory_peak_bytes for part in parts if part.memory_peak_bytes is not None]
        gpu_bytes = max(filter(None, (sizes.gpu_bytes_of(part, use.gpus) for use in uses for part in parts)), default=None)
        return _Share(limit_bytes=max(limits), peak_bytes=max(peaks, default=None), gpu_bytes=gpu_bytes, target=target)
    return None


def _limits(target: Target | None, parts: Sequence[PartUse]) -> list[int]:
    if target:
        return [share.limit.memory_bytes for share in target.shares]
    return [part.memory_limit_bytes for part in parts if part.memory_limit_bytes and part.device.startswith("vgpu-")]


def _requested(api: Api, pod: Object, container: Object) -> Iterator[int]:
    used = {one["name"]: one.get("request") for one in container["resources"]["claims"]}
    for entry in (one for one in pod["spec"].get("resourceClaims") or () if one["name"] in used):
        with suppress(ApiFailed):
            if template := entry.get("resourceClaimTemplateName"):
                claim = api.get_mine("resourceclaimtemplates", template)["spec"]
            else:
                claim = api.get_mine("resourceclaims", entry["resourceClaimName"])
            for request in (claim["spec"].get("devices") or {}).get("requests") or ():
                memory = (((request.get("exactly") or {}).get("capacity") or {}).get("requests") or {}).get("memory")
                if memory and used[entry["name"]] in (None, request["name"]):
                    yield quantity(memory)


def _remedies(api: Api, pod: Object, container: str, error: OutOfMemory, share: _Share) -> Iterator[str]:
    if _has_room(error, share.limit_bytes):
        yield (
            "the share has room for that allocation: restart the program if the share has grown since; otherwise the GPU is "
            "oversubscribed, or the program limits itself: docs/use/right-size.md#cuda-out-of-memory"
        )
        return
    size = plan_memory_bytes(error, limit_bytes=share.limit_bytes, gpu_bytes=share.gpu_bytes)
    if size <= share.limit_bytes:
        yield f"its GPU has only {shown_gib(share.gpu_bytes)}, so it needs a larger GPU or must use less memory"
        return
    amount = format_quantity(size)
    fits = f"the log has no amount; try {amount}" if error.denied_bytes is None else f"{amount} fits that allocation"
    commands = [with_flags(one, api.kubectl_flags) for one in _resize_commands(share.target, size) if one]
    lasting = find_lasting_change(api, pod, container, memory_bytes=size)
    edit = f"{lasting.edit}: `{lasting.command}`" if lasting.command else lasting.edit
    yield f"{fits}; run {' and '.join(f'`{one}`' for one in commands)}" if commands else f"{fits}; {edit}"
    if commands and lasting.controller:
        yield f"for the pod's replacements: {edit}"
    if lasting.first:
        yield f"before that: {lasting.first.edit}: `{lasting.first.command}`"


def _resize_commands(target: Target | None, memory_bytes: int) -> Iterator[str]:
    for share in target.shares if target else ():
        if target and share.limit.memory_bytes < memory_bytes:
            yield resize_command(target, share, Size(memory_bytes, share.limit.cores_percent))
