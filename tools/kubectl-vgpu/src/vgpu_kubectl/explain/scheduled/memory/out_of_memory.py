"""Explains a container that lacks GPU memory: its error, an overrun on its GPU, and the size or setting that helps.

`why` and `recommend` both take the error and the size from here.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from urllib.parse import urlencode

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.fractions import find_fraction
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.explain.scheduled import borrowing
from vgpu_kubectl.explain.scheduled.memory.cuda_errors import OutOfMemory
from vgpu_kubectl.explain.scheduled.memory.engine_errors import find_error, may_be_ollama
from vgpu_kubectl.explain.scheduled.memory.foreign_state import explain_foreign_memory, explain_foreign_state
from vgpu_kubectl.explain.scheduled.memory.growth import explain_growth, explain_outgrown_manifest
from vgpu_kubectl.explain.scheduled.memory.overruns import (
    Container,
    exceeds_share,
    explain_offender,
    explain_risk,
    explain_victim,
    read_history,
)
from vgpu_kubectl.explain.scheduled.memory.shares import ContainerShare
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import sizes
from vgpu_kubectl.model.amounts import format_gib, format_quantity
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.services import pod_path
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed

# JAX lists its buffers after the error, and vLLM adds the tracebacks of its other processes.
_FAILED_LINES = 500
# Unless it has failed, a program whose error is further up has recovered from it.
_RUNNING_LINES = 10
# Ollama outlives the process that failed, whose goroutines it logs, and then logs each probe.
_OLLAMA_LINES = 2000
_RECENT_CRASH = timedelta(minutes=10)
_LOG_TIMEOUT_S = 3.0


def explain_out_of_memory(api: Api, pod: Document) -> Iterator[Reason]:
    """Yields messages for each container with a claim that was stopped, or has an error in its log or an overrun on its GPU."""
    for container in containers_with_claims(api, pod):
        yield from borrowing.explain_stop(container)
        yield from _explain(container, _find_error(container))


def containers_with_claims(api: Api, pod: Document) -> list[Container]:
    specs = [container for container in fields.containers(pod) if fields.claim_references(pod, container)]
    if not specs:
        return []
    history = read_history(api, pod)
    return [Container(api, pod, spec, container_status(pod, spec["name"]), history) for spec in specs]


def read_error(api: Api, pod: Document, container: str, *, now: datetime | None) -> OutOfMemory | None:
    """Returns the error at the end of the container's log, or of its previous log after a crash, in at most three requests.

    `now` is the time on the node's clock. It defaults to the API server's.

    Raises:
        ApiFailed: no error was found, and a log could not be read.
    """
    failure = None
    for query in _log_queries(container_status(pod, container), now=now or api.now()):
        try:
            if error := _error_in_log(api, pod, {"container": container, **query, "timestamps": "true"}):
                return error
        except ApiFailed as exc:
            failure = exc
    if failure:
        raise failure
    return None


def read_log(api: Api, pod: Document, query: dict[str, object]) -> str:
    return api.read(f"{pod_path(pod)}/log?{urlencode(query)}", timeout_s=_LOG_TIMEOUT_S).decode(errors="replace")


def plan_share_bytes(error: OutOfMemory, limit_bytes: int) -> int:
    """Returns the size of a share that fits the denied allocation, or the current limit if a larger one would not help."""
    if error.is_size_irrelevant or _has_room(error, limit_bytes):
        return limit_bytes
    return sizes.fitting_memory_bytes(error.needed_bytes(limit_bytes) or limit_bytes * 3 // 2)


def container_status(pod: Document, container: str) -> Document:
    """Returns the container's status, which is empty if it has none yet."""
    return next((entry for entry in fields.container_statuses(pod) if entry["name"] == container), {})


def _explain(container: Container, error: OutOfMemory | None) -> Iterator[Reason]:
    """Explains one container. An overrun comes first, because the advice for an error assumes that limits are enforced."""
    offence, is_error_explained = explain_offender(container, error)
    yield from about(Cause.OWN_ERROR, offence)
    if error is None:
        yield from () if offence else explain_risk(container)
    elif not is_error_explained:
        detail = error.detail or (f"when it requested {format_gib(error.denied_bytes)}" if error.denied_bytes else "")
        happened = f"container {container.name} ran out of GPU memory: {error.source} failed {detail}".rstrip()
        if victim := explain_victim(container, error, happened):
            yield from (*about(Cause.OWN_ERROR, victim), *explain_foreign_state(container))
        else:
            yield from _explain_without_overrun(container, error, happened)


def _explain_without_overrun(container: Container, error: OutOfMemory, happened: str) -> Iterator[Reason]:
    """Explains the error by memory outside all shares, unless it would have occurred on an empty GPU too."""
    foreign = explain_foreign_memory(container, happened, moment=error.logged_at or container.last_ran_at)
    if foreign and not (container.share and exceeds_share(error, container.share.limit_bytes)):
        yield from about(Cause.OWN_ERROR, foreign)
        return
    yield from about(Cause.OWN_ERROR, _explain_error(container, error, happened))
    if foreign:  # the larger share needs that memory too
        yield from explain_foreign_state(container)


def _explain_error(container: Container, error: OutOfMemory, happened: str) -> Iterator[Part]:
    if (share := container.share) is None:
        yield Explanation(happened, "no GPU share is known for it", error.setting or "it needs more GPU memory or must use less")
        return
    if not error.is_size_irrelevant and (denial := borrowing.explain_denial(container, error, happened)):
        yield from denial
        return
    peak = "unknown" if share.peak_bytes is None else format_gib(share.peak_bytes)
    yield Explanation(happened, f"its share is {format_quantity(share.limit_bytes)}, and its peak usage is {peak}")
    if error.is_size_irrelevant:
        yield error.setting
        return
    yield from borrowing.explain_unavailable(container)
    size, *others = _explain_size(container, error, share)
    yield Explanation(size, error.setting and Explanation(error.setting).after("or change the engine's settings: "))
    yield from others


def _explain_size(container: Container, error: OutOfMemory, share: ContainerShare) -> Iterator[Part]:
    if _has_room(error, share.limit_bytes):
        yield (
            Explanation(
                "the share has room for that allocation: restart the program if the share has grown since",
                markup(
                    "otherwise the GPU is oversubscribed, another pod briefly exceeded its limit, or the program limits itself: "
                    "docs/use/right-size.md#cuda-out-of-memory"
                ),
            )
        )
        yield from explain_outgrown_manifest(container.api, container.pod, container.name)
        return
    if error.is_vague and _is_oversubscribed(container, share):
        yield (
            Explanation(
                "its GPU is oversubscribed, so an allocation can fail below the share",
                markup(
                    "a larger share may not help, and the peak omits managed memory: docs/use/limits.md#oversubscribed-memory"
                ),
            )
        )
        return
    size = plan_share_bytes(error, share.limit_bytes)
    amount = format_quantity(size)
    fits = (
        Explanation("no amount was recognized in the log", f"try {amount}")
        if error.denied_bytes is None
        else f"{amount} fits that allocation"
    )
    yield from explain_growth(
        container.api, container.pod, container.name, share, size, lead=fits, least_bytes=error.needed_bytes(share.limit_bytes)
    )


def _is_oversubscribed(container: Container, share: ContainerShare) -> bool:
    facts = Facts(container.api, container.pod["metadata"]["namespace"])
    return any(facts.is_oversubscribed(container.pod, own.gpu) for own in (share.target.shares if share.target else ()))


def _error_in_log(api: Api, pod: Document, query: dict[str, object]) -> OutOfMemory | None:
    log = read_log(api, pod, query)
    if query["tailLines"] == _RUNNING_LINES and may_be_ollama(log):
        longer = read_log(api, pod, {**query, "tailLines": _OLLAMA_LINES})
        if (error := find_error(longer)) and error.source == "Ollama":
            return replace(error, logged_at=_time_of_error(longer))
    error = find_error(log, find_fraction(pod, str(query["container"])))
    return error and replace(error, logged_at=_time_of_error(log))


def _time_of_error(log: str) -> datetime | None:
    """Returns the runtime's timestamp of the last line that is an error by itself, or else of the last line."""
    lines = log.rstrip().split("\n")[::-1]
    line = next((line for line in lines if find_error(line)), lines[0])
    with suppress(ValueError):
        time = datetime.fromisoformat(line.partition(" ")[0])
        return time if time.tzinfo else None
    return None


def _find_error(container: Container) -> OutOfMemory | None:
    with suppress(ApiFailed):
        return read_error(container.api, container.pod, container.name, now=container.now)
    return None


def _has_room(error: OutOfMemory, limit_bytes: int) -> bool:
    needed = error.needed_bytes(limit_bytes)
    return needed is not None and needed <= limit_bytes


def _log_queries(status: Document, *, now: datetime) -> Iterator[dict[str, object]]:
    """Yields the log queries for the container's current run, and for the previous one if it is in a crash loop."""
    state, last = status.get("state") or {}, fields.mapping(status, "lastState", "terminated")
    if fields.mapping(state, "terminated").get("exitCode"):
        yield {"tailLines": _FAILED_LINES}
    elif "running" in state or "terminated" in state:
        yield {"tailLines": _RUNNING_LINES}
    is_recent = "running" in state and last.get("finishedAt") and now - datetime.fromisoformat(last["finishedAt"]) < _RECENT_CRASH
    if last.get("exitCode") and ("waiting" in state or is_recent):
        yield {"tailLines": _FAILED_LINES, "previous": "true"}
