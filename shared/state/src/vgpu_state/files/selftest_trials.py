"""The self-test's trials: which ones `kubectl vgpu selftest` requests, and what the probe reports. Each runs in a new process.

The request is an environment variable. Both sides ignore unknown fields and results, because their versions may differ.
"""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, fields
from enum import StrEnum
from typing import Any

from vgpu_state import jsonshape
from vgpu_state.files.selftest_log import PREFIX

PLAN_VARIABLE = "VGPU_SELFTEST_PLAN"
RUNTIME_DIR = "/opt/cuda-runtime"  # where the pod has the libcudart of `--cuda-image`


class Lookup(StrEnum):
    """How a process finds CUDA's functions. The CUDA runtime and cuda-bindings use cuGetProcAddress."""

    PROC_ADDRESS = "cuGetProcAddress"
    DLSYM = "dlsym"
    BYPASS = "bypass"  # libc's own dlopen and dlsym, which return the driver's functions despite the library


class AllocationRoute(StrEnum):
    PLAIN = "plain"
    PITCH = "pitch"
    MANAGED = "managed"
    HOST_MANAGED = "host-managed"
    ASYNC = "async"
    POOL = "pool"
    POOL_REUSE = "pool-reuse"
    VMM = "vmm"
    ARRAY = "array"
    ARRAY_2D = "array-2d"
    GRAPH = "graph"


class Question(StrEnum):
    """The built-in library's assumptions that only a GPU can confirm, by the names of their checks."""

    RUNTIME = "runtime"
    OWN_PID = "own-pid"
    POOL_GROWTH = "pool-growth"
    CAPTURE = "capture"
    DENIED_CONTEXT = "denied-context"
    GRAPH_REUSE = "graph-reuse"
    IMPORTED_MEMORY = "imported-memory"
    PROCESS_LIST = "process-list"
    COMPUTE_SHORT = "compute-short"
    COMPUTE_GAPS = "compute-gaps"
    COMPUTE_SHARED = "compute-shared"


class PidSource(StrEnum):
    """How the built-in library finds a process in NVML's list."""

    GETPID = "getpid"
    TEST_ALLOCATION = "test-allocation"
    REGISTRY = "registry"
    NONE = "none"


TIMED_QUESTIONS = (Question.COMPUTE_SHORT, Question.COMPUTE_GAPS, Question.COMPUTE_SHARED)
SMALL_ALLOCATIONS = 1000
BYPASSED_ROUTES = (AllocationRoute.PLAIN, AllocationRoute.VMM, AllocationRoute.POOL, AllocationRoute.GRAPH)
MANAGED_ROUTES = (AllocationRoute.MANAGED, AllocationRoute.HOST_MANAGED)
LAUNCH_FUNCTIONS = ("cuLaunchKernel", "cuLaunchKernelEx", "cuGraphLaunch")
GRAPH_COUNT = 300


@dataclass(frozen=True, slots=True, kw_only=True)
class TrialPlan:
    """The trials that the self-test requests from the probe.

    `timeout_s` applies to each process. `window_ms` is how long a launch rate is measured, and 0 omits the compute trials.
    """

    is_share: bool = True
    is_mig: bool = False
    timeout_s: int = 20
    window_ms: int = 0
    reads_time_slice: bool = False
    asks_questions: bool = False
    uses_managed_memory: bool = True

    @property
    def questions(self) -> list[Question]:
        """The questions that the probe answers if the container has the built-in library."""
        return [question for question in Question if self.asks_questions and (self.window_ms or question not in TIMED_QUESTIONS)]

    @property
    def launch_trial_s(self) -> int:
        """The duration of one launch function's trial: a warm-up, a measurement and two short controls."""
        return self.window_ms * 3 // 1000


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteResult:
    """One route's three allocations: a small one, then one that exceeds the limit beside it, then most of the share alone.

    POOL_REUSE has only the first and the last. A denial is not an `error`. `charged_bytes` is what the first allocation added to
    dmem.current. The `driver_` amounts bypass the enforcement library, and are read after the first allocation.
    `is_omitted` means that the plan excludes the route.
    """

    route: str
    lookup: str
    error: str = ""
    is_supported: bool = True
    is_omitted: bool = False
    total_bytes: int = 0
    free_bytes: int = 0
    first_bytes: int = 0
    is_first_allowed: bool = False
    held_free_bytes: int = 0
    charged_bytes: int = 0
    driver_total_bytes: int = 0
    driver_free_bytes: int = 0
    above_bytes: int = 0
    is_above_allowed: bool = False
    released_free_bytes: int = 0
    fill_bytes: int = 0
    is_fill_allowed: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class CgroupResult:
    """The container's dmem.max. `limit_bytes` is 0 without a limit."""

    limit_bytes: int = 0
    is_writable: bool = False
    is_mount_writable: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceResult:
    """A GPU or MIG device that is not a share. `uuid` has only hex digits. `largest_bytes` is measured for MIG and MPS.

    `is_mps_client` is also true if the container has an MPS pipe, and the driver is too old to tell.
    """

    error: str = ""
    gpu: str = ""
    count: int = 0
    uuid: str = ""
    total_bytes: int = 0
    multiprocessors: int = 0
    kernel_error: str = ""
    has_mps_pipe: bool = False
    is_mps_client: bool = False
    largest_bytes: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class LaunchResult:
    """The duration of one kernel, and the mean time per launch: under the limit, and without it before and afterwards.

    `cpu_percent` is the part of the time under the limit in which the process did not wait for a CPU, or 0 if that is unknown.
    """

    function: str
    error: str = ""
    kernel_ns: int = 0
    before_ns: int = 0
    limited_ns: int = 0
    after_ns: int = 0
    cpu_percent: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class OverheadResult:
    """The host's time for a launch, for an allocation with its release, and for cuMemGetInfo.

    `async_ns` is 0 if the GPU has no memory pools.
    """

    lookup: str
    error: str = ""
    launch_ns: int = 0
    plain_ns: int = 0
    async_ns: int = 0
    info_ns: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeSliceResult:
    """The time slice of the container's GPU, as nvidia-smi names it."""

    error: str = ""
    interval: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class LibraryResult:
    """The container's enforcement library, as a `container_abi.Library`."""

    library: str


@dataclass(frozen=True, slots=True, kw_only=True)
class QuestionResult:
    """The observations for one `Question`. Its trial in `vgpu_selftest.questions` says what the figures mean.

    `obstacle` is why the question cannot be answered here. Unlike an `error`, it is no fault of the library.
    `cpu_percent` is as in `LaunchResult`.
    """

    question: str
    error: str = ""
    obstacle: str = ""
    detail: str = ""
    size_bytes: int = 0
    counted_bytes: int = 0
    is_allowed: bool = False
    unit_ns: int = 0
    bare_ns: int = 0
    limited_ns: int = 0
    cpu_percent: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class BusyCpuResult:
    """The probe's own times. It reports them once, as soon as it has waited for a CPU for longer than it has run."""

    running_ns: int
    waiting_ns: int


TrialResult = (
    RouteResult
    | CgroupResult
    | DeviceResult
    | LaunchResult
    | OverheadResult
    | TimeSliceResult
    | LibraryResult
    | QuestionResult
    | BusyCpuResult
)
_NAMES = {
    RouteResult: "route",
    CgroupResult: "cgroup",
    DeviceResult: "device",
    LaunchResult: "launch",
    OverheadResult: "overhead",
    TimeSliceResult: "time-slice",
    LibraryResult: "library",
    QuestionResult: "question",
    BusyCpuResult: "busy-cpu",
}
_READERS: dict[object, Callable[[dict[str, Any], str], object]] = {
    str: jsonshape.text,
    int: jsonshape.whole,
    bool: jsonshape.flag,
}


def encode_plan(plan: TrialPlan) -> str:
    return json.dumps(asdict(plan))


def decode_plan(text: str) -> TrialPlan:
    """Decodes a plan. Raises ValueError or ShapeError if the text is not one."""
    return _decode(TrialPlan, _parse_object(text))


def encode_trial(result: TrialResult) -> str:
    return f"{PREFIX}{json.dumps({'trial': _NAMES[type(result)], **asdict(result)})}\n"


def decode_trials[T: TrialResult | TrialPlan](log: str, kind: type[T]) -> list[T]:
    """The results of one kind in a log. Other output and incomplete lines are ignored."""
    results = []
    for line in log.splitlines():
        with suppress(ValueError, TypeError, RecursionError, jsonshape.ShapeError):
            doc = _parse_object(line.partition(PREFIX)[2])
            if doc.get("trial") == _NAMES[kind]:
                results.append(_decode(kind, doc))
    return results


def _parse_object(text: str) -> dict[str, Any]:
    doc = json.loads(text)
    if not isinstance(doc, dict):
        raise jsonshape.ShapeError("expected an object")
    return doc


def _decode[T: TrialResult | TrialPlan](kind: type[T], doc: dict[str, Any]) -> T:
    values: dict[str, Any] = {field.name: _READERS[field.type](doc, field.name) for field in fields(kind) if field.name in doc}
    result: T = kind(**values)
    return result
