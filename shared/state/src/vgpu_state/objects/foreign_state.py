"""The Events about foreign state: memory or a compute mode that others have left on a GPU, and that keeps shares from working.

dra-plugin writes the messages, and `kubectl vgpu` parses them. The two can have different versions, so a parser needs only a
message's first sentence, and that sentence must not change.
"""

import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime

REASON = "VgpuForeignGpuState"  # on the pods with a share of the GPU: a Warning while it lasts, and then a Normal Event
PAGE = "docs/operate/overruns.md"
MEMORY, COMPUTE_MODE = "memory", "compute mode"

_GPU = r"GPU (?P<gpu>[\w-]{1,80})"
_MEMORY = re.compile(rf"(?P<mib>\d{{1,12}}) MiB of {_GPU} are in use outside all shares\.", re.ASCII)
_POD = re.compile(r"The pod with the UID ([0-9a-f-]{1,36}) holds (\d{1,12}) MiB of that\.", re.ASCII)
_COMPUTE_MODE = re.compile(rf"{_GPU} is in the compute mode (?P<mode>[A-Z_]{{1,40}})\.", re.ASCII)
_ENDED = re.compile(
    rf"The (?P<kind>memory|compute mode) of {_GPU} has suited its shares since (?P<at>[\dT:-]{{19}}Z)\.", re.ASCII
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ForeignPod:
    """A pod that holds GPU memory without a share. Events omit `name`, because the pod can belong to another tenant."""

    uid: str
    memory_bytes: int
    name: str = ""  # with its namespace


@dataclass(frozen=True, slots=True, kw_only=True)
class ForeignState:
    """One finding about a GPU: either the memory in use outside its shares, or a compute mode as nvidia-smi names it.

    `pods` are the pods that hold the most of that memory.
    """

    gpu_uuid: str
    memory_bytes: int = 0
    compute_mode: str = ""
    pods: tuple[ForeignPod, ...] = ()

    @property
    def kind(self) -> str:
        return COMPUTE_MODE if self.compute_mode else MEMORY


@dataclass(frozen=True, slots=True, kw_only=True)
class ForeignStateEnded:
    """The time of the first poll at which the finding of this kind no longer applied."""

    gpu_uuid: str
    kind: str
    at: datetime


def describe_effect(compute_mode: str) -> str:
    """Returns what the compute mode does to shares. Source: nvml.h, nvmlComputeMode_t."""
    return "no process can use it" if compute_mode == "PROHIBITED" else "only one process at a time can use it"


def describe(state: ForeignState) -> str:
    """Returns the first sentence of a warning."""
    if state.compute_mode:
        return f"GPU {state.gpu_uuid} is in the compute mode {state.compute_mode}."
    return f"{state.memory_bytes >> 20} MiB of GPU {state.gpu_uuid} are in use outside all shares."


def describe_pods(state: ForeignState) -> str:
    """Returns a clause that follows the amount of foreign memory, or "" if no pod holds any of it."""
    parts = [f"{pod.memory_bytes >> 20}Mi in the pod {pod.name or f'with the UID {pod.uid}'}" for pod in state.pods]
    return f", including {' and '.join(parts)} without a request for that GPU" if parts else ""


def warning_message(state: ForeignState) -> str:
    effect = describe_effect(state.compute_mode) if state.compute_mode else "this pod can run out of GPU memory below its limit"
    pods = "".join(f" The pod with the UID {pod.uid} holds {pod.memory_bytes >> 20} MiB of that." for pod in state.pods)
    return f"{describe(state)}{pods} So {effect}. Tell the cluster's operator. See {PAGE}"


def ended_message(ended: ForeignStateEnded) -> str:
    return f"The {ended.kind} of GPU {ended.gpu_uuid} has suited its shares since {ended.at.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}."


def parse_warning(message: str) -> ForeignState | None:
    """Parses the result of `warning_message`. Returns None for any other text."""
    if match := _MEMORY.match(message):
        pods = tuple(ForeignPod(uid=uid, memory_bytes=int(mib) << 20) for uid, mib in _POD.findall(message))
        return ForeignState(gpu_uuid=match["gpu"], memory_bytes=int(match["mib"]) << 20, pods=pods)
    if match := _COMPUTE_MODE.match(message):
        return ForeignState(gpu_uuid=match["gpu"], compute_mode=match["mode"])
    return None


def parse_ended(message: str) -> ForeignStateEnded | None:
    """Parses the result of `ended_message`. Returns None for any other text."""
    if match := _ENDED.match(message):
        with suppress(ValueError):
            return ForeignStateEnded(gpu_uuid=match["gpu"], kind=match["kind"], at=datetime.fromisoformat(match["at"]))
    return None
