"""The notes below the recommendations: what got no advice, and the risks of the advice. Pure."""

import re
from collections.abc import Iterator, Sequence

from vgpu_kube import fields
from vgpu_kubectl.commands.recommend.allocations import Kind, ObservedAllocation
from vgpu_kubectl.commands.recommend.findings import SizeIssue, has_borrowed
from vgpu_kubectl.commands.recommend.plan import Recommendation
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_duration
from vgpu_kubectl.model.sizes import UNUSED_S
from vgpu_kubectl.output.lists import listed
from vgpu_state.usage import CONTENDED_IDLE_S

MAX_LOGS = 20
"""The number of containers whose logs one run reads. Each read is a request to a kubelet."""
_CURRENT_S = 60
_FULL_PERCENT = 75  # JAX takes this much of a GPU at startup, and vLLM and TensorFlow more.
_FILLING = {
    "vLLM": re.compile(r"vllm", re.IGNORECASE),
    "JAX": re.compile(r"\bjax\b|XLA_PYTHON_CLIENT", re.IGNORECASE),
    "TensorFlow": re.compile(r"(?i:tensorflow)|\bTF_(CPP|CONFIG|FORCE|GPU|ENABLE|XLA)"),
}
_GROWS_ON_DEMAND = {("TF_FORCE_GPU_ALLOW_GROWTH", "true"), ("XLA_PYTHON_CLIENT_PREALLOCATE", "false")}


def explain_inconclusive(held: Sequence[ObservedAllocation], min_observed_s: float) -> Iterator[str]:
    unknown = [observed for observed in held if observed.use is None or observed.use.memory_peak_bytes is None]
    known = [(observed, observed.use) for observed in held if observed.use and observed.use.memory_peak_bytes is not None]
    if short := [(observed, use) for observed, use in known if not observed.need.is_conclusive]:
        longest = max((use for _, use in short), key=lambda use: use.observed_s)
        yield (
            f"Observed too briefly for a size: {shown_count([observed for observed, _ in short])} "
            f"({format_duration(longest.observed_s)} at most{shown_age(longest.age_s)}). "
            f"--min-observation is {format_duration(min_observed_s)}."
        )
    if unknown:
        yield f"Without usage history: {shown_count(unknown)}."
    if unmeasured := [observed for observed, use in known if None in (use.compute_used_percent, use.compute_peak_percent)]:
        yield f"No advice on compute, because utilization is not measured, as with MIG or MPS: {shown_count(unmeasured)}."


def explain_unchanged(found: Sequence[Recommendation], held: Sequence[ObservedAllocation]) -> Iterator[str]:
    """Yields the reasons why shares that look too large, too tight or idle keep their size."""
    if oversubscribed := [observed for observed in held if observed.is_oversubscribed]:
        yield f"No smaller memory, because NVML misses usage on an oversubscribed GPU: {shown_count(oversubscribed)}."
    for setting in dict.fromkeys(observed.setting for observed in held if observed.setting):
        pods = list(dict.fromkeys(observed.target.name for observed in held if observed.setting == setting))
        yield f"Out of memory, but not for lack of a larger share: {listed(pods)}: {setting}."
    borrowers = [observed for observed in held if has_borrowed(observed.share, observed.last_use)]
    if failed := [observed.target.name for observed in borrowers if observed.has_run_out]:
        yield markup(t"Out of memory while borrowing: {listed(failed)}. `kubectl vgpu why POD` names the cause.")
    if borrowers:
        yield f"A borrowed peak is no reason for a larger share: {shown_count(borrowers)}."
    idle = [advice for advice in found if SizeIssue.IDLE in advice.findings and not advice.actions]
    if any((advice.idle_s or 0) < UNUSED_S for advice in idle):
        yield f"What has been idle for less than {UNUSED_S // 3600} hours may be in daily use."
    if partly_idle := [advice.controller or advice.pod for advice in idle if (advice.idle_s or 0) >= UNUSED_S]:
        yield f"Only partly idle, so fewer replicas or GPUs may be enough: {listed(list(dict.fromkeys(partly_idle)))}."


def caveats(found: Sequence[Recommendation], held: Sequence[ObservedAllocation]) -> Iterator[str]:
    shrinking = [advice for advice in found if SizeIssue.MEMORY_TOO_LARGE in advice.findings]
    if unread := [advice.pod for advice in shrinking if advice.is_out_of_memory is None]:
        yield (
            markup(
                t"Peaks exclude denied allocations, and at most {MAX_LOGS} logs are read. Run `kubectl vgpu why POD` before you "
                t"shrink one whose log was not: {listed(unread)}."
            )
        )
    tight = {(advice.namespace, advice.pod, advice.container) for advice in found if _is_only_tight(advice)}
    if any(observed.container_key in tight and _filling_framework(observed) == "TensorFlow" for observed in held):
        yield markup("TensorFlow fills any share by default, so it always looks tight: docs/use/right-size.md.")
    if any(advice.kind is Kind.GPU for advice in shrinking):
        yield markup("Unlike a whole GPU, a share has approximate compute limits and weaker isolation: docs/use/limits.md.")
    if any(map(_may_be_missed, found)):
        yield markup(
            "Beside a busy neighbor, rare and short requests can look idle. Check before you stop: docs/use/right-size.md."
        )
    for framework in sorted(set(map(_filling_framework, filter(_is_full_gpu, held))) - {""}):
        yield markup(t"{framework} fills a whole GPU at startup, so it never looks too large: docs/use/right-size.md.")


def shown_count(held: Sequence[ObservedAllocation]) -> str:
    noun = "share" if all(observed.kind is Kind.SHARE for observed in held) else "allocation"
    return f"1 {noun}" if len(held) == 1 else f"{len(held)} {noun}s"


def shown_age(age_s: int | None) -> str:
    """Formats the age of a claim's status. A steady claim's status is rarely rewritten, so its times lag behind."""
    return f", as of {format_duration(age_s)} ago" if age_s is not None and age_s >= _CURRENT_S else ""


def _is_only_tight(advice: Recommendation) -> bool:
    return SizeIssue.MEMORY_TOO_TIGHT in advice.findings and not advice.is_out_of_memory


def _filling_framework(observed: ObservedAllocation) -> str:
    """Returns the framework that fills its memory at startup, if the container's image, command or environment names one."""
    spec = next((spec for spec in fields.containers(observed.target.pod) if spec["name"] == observed.target.container), {})
    variables = {(variable["name"], variable.get("value", "").lower()) for variable in spec.get("env") or ()}
    if variables & _GROWS_ON_DEMAND:
        return ""
    words = [spec.get("image", ""), *(spec.get("command") or ()), *(spec.get("args") or ()), *(name for name, _ in variables)]
    return next((name for name, pattern in _FILLING.items() if any(map(pattern.search, words))), "")


def _may_be_missed(advice: Recommendation) -> bool:
    """Returns whether the idle time may include time in which NVML gave its samples to other containers."""
    is_shared = advice.kind in (Kind.SHARE, Kind.REPLICA)
    return is_shared and SizeIssue.IDLE in advice.findings and (advice.idle_s or 0) >= CONTENDED_IDLE_S


def _is_full_gpu(observed: ObservedAllocation) -> bool:
    peak = observed.use.memory_peak_bytes if observed.use else None
    return observed.kind is Kind.GPU and bool(peak and observed.gpu_bytes and peak * 100 >= observed.gpu_bytes * _FULL_PERCENT)
