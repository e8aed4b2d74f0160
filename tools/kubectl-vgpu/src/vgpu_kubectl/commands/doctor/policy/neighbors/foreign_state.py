"""Checks of what others have left on the GPUs, from dra-plugin's metrics: memory outside all shares, and compute modes. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from vgpu_kube.pods import short_form
from vgpu_kubectl.commands.doctor.finding import Finding, note, wrong
from vgpu_kubectl.installation.samples import parse_samples
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.amounts import format_gib
from vgpu_state.objects.foreign_state import PAGE, ForeignPod, ForeignState, describe_effect, describe_pods

_MEMORY = "vgpu_dra_foreign_memory_bytes"
_POD = "vgpu_dra_foreign_pod_memory_bytes"
_COMPUTE_MODE = "vgpu_dra_foreign_compute_mode"
_MAX_LISTED = 10
_REQUEST_A_SHARE = markup(
    t"give each such pod a share with the limit `{short_form.MEMORY}`, so that the scheduler counts it; that recreates the pod, "
    t"which waits until the other shares leave room"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Reported:
    """Foreign state that a node reports. It is not harmful if the GPU's current shares still fit."""

    state: ForeignState
    is_harmful: bool = True


def parse_foreign_state(metrics: bytes) -> Iterator[Reported]:
    """Parses metrics in Prometheus' text format. Malformed lines are ignored."""
    samples = parse_samples(metrics, _MEMORY, _POD, _COMPUTE_MODE)
    for labels, value in samples[_MEMORY]:
        if uuid := labels.get("uuid"):
            pods = tuple(
                ForeignPod(uid=pod.labels["pod_uid"], memory_bytes=int(pod.value))
                for pod in samples[_POD]
                if pod.labels.get("uuid") == uuid and "pod_uid" in pod.labels
            )
            state = ForeignState(gpu_uuid=uuid, memory_bytes=int(value), pods=pods)
            yield Reported(state=state, is_harmful=labels.get("harmful") == "true")
    for labels, value in samples[_COMPUTE_MODE]:
        if value and labels.keys() >= {"uuid", "mode"}:
            yield Reported(state=ForeignState(gpu_uuid=labels["uuid"], compute_mode=labels["mode"]))


def check_foreign_state(by_node: Mapping[str, Sequence[Reported]]) -> Iterator[Finding]:
    """Yields a finding for the compute modes, one for memory that shares lack now, and a note for memory that later ones will."""
    reported = [(node, entry) for node in sorted(by_node) for entry in by_node[node]]
    if modes := [(node, entry.state) for node, entry in reported if entry.state.compute_mode]:
        node, first = modes[0]
        yield wrong(
            f"shares need the default compute mode, but these GPUs have another:{_list(modes)}",
            markup(
                t"on {node}, run `nvidia-smi -i {first.gpu_uuid} --compute-mode=DEFAULT` as root, which stops no process"
                t"{', and likewise for the others' if modes[1:] else ''}: {Link(PAGE)}"
            ),
        )
    for is_harmful, report, effect in ((True, wrong, "their shares"), (False, note, "further shares would")):
        if memory := [
            (node, entry.state) for node, entry in reported if entry.state.memory_bytes and entry.is_harmful == is_harmful
        ]:
            yield report(
                f"memory outside all shares is in use on these GPUs, so {effect} get less than their limits:{_list(memory)}",
                _advise_on_memory(memory),
            )


def _advise_on_memory(states: Sequence[tuple[str, ForeignState]]) -> str:
    node, first = states[0]
    for_pods = markup(t"{_REQUEST_A_SHARE}; ") if any(state.pods for _, state in states[:_MAX_LISTED]) else ""
    return markup(
        t"{for_pods}on {node}, `nvidia-smi -i {first.gpu_uuid}` lists the processes; stop those without a share, which ends "
        t"their work; or shrink and recreate the pods that no longer fit, which stops them; dra-plugin holds back what a desktop "
        t"uses from new shares: {Link(PAGE)}"
    )


def _list(states: Sequence[tuple[str, ForeignState]]) -> str:
    lines = [f"{node}, {state.gpu_uuid}: {_describe(state)}" for node, state in states[:_MAX_LISTED]]
    if states[_MAX_LISTED:]:
        lines.append(f"and {len(states) - _MAX_LISTED} more")
    return "".join(f"\n- {line}" for line in lines)


def _describe(state: ForeignState) -> str:
    if state.compute_mode:
        return f"{state.compute_mode}, so {describe_effect(state.compute_mode)}"
    return format_gib(state.memory_bytes) + describe_pods(state)
