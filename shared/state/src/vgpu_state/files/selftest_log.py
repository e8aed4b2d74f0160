"""What the self-test probe writes to its log and `kubectl vgpu selftest` reads: one line for each step."""

import json
from contextlib import suppress
from dataclasses import asdict, dataclass
from enum import StrEnum

from vgpu_state import jsonshape

PROBE_MODULE = "vgpu_selftest"
PREFIX = "vgpu-selftest/1 "
OUT_OF_MEMORY = "CUDA_ERROR_OUT_OF_MEMORY"


class ProbeStep(StrEnum):
    """The steps in their order. END is always the last one, also if a failure has skipped others."""

    BEFORE_ATTACH = "before-attach"
    AFTER_ATTACH = "after-attach"
    START = "start"
    BELOW = "below"
    ABOVE = "above"
    SECOND_START = "second-start"
    SECOND_BELOW = "second-below"
    SECOND_ABOVE = "second-above"
    BUSY = "busy"  # starts a light load, which lasts until the probe exits
    END = "end"


@dataclass(frozen=True, slots=True, kw_only=True)
class StepResult:
    """The result of one step of the probe.

    `error` is empty after a success. `total_bytes` and `free_bytes` are cuMemGetInfo's after the step, `device_bytes` is
    cuDeviceTotalMem's. Only the attach steps count GPUs and their device nodes.
    """

    step: ProbeStep
    error: str = ""
    gpu: str = ""
    requested_bytes: int = 0
    device_bytes: int = 0
    total_bytes: int = 0
    free_bytes: int = 0
    cuda_gpus: int = 0
    nvml_gpus: int = 0
    open_nodes: int = 0
    closed_nodes: int = 0


def encode_result(result: StepResult) -> str:
    return f"{PREFIX}{json.dumps(asdict(result))}\n"


def decode_results(log: str) -> dict[ProbeStep, StepResult]:
    """The results in a log. Other output, incomplete lines and the additional steps of a newer probe are ignored."""
    results = {}
    for line in log.splitlines():
        with suppress(ValueError, RecursionError, jsonshape.ShapeError):
            result = _decode_result(line.partition(PREFIX)[2])
            results[result.step] = result
    return results


def _decode_result(text: str) -> StepResult:
    doc = json.loads(text)
    if not isinstance(doc, dict):
        raise jsonshape.ShapeError("expected an object")
    return StepResult(
        step=ProbeStep(jsonshape.text(doc, "step")),
        error=jsonshape.text(doc, "error"),
        gpu=jsonshape.text(doc, "gpu"),
        requested_bytes=jsonshape.whole(doc, "requested_bytes"),
        device_bytes=jsonshape.whole(doc, "device_bytes"),
        total_bytes=jsonshape.whole(doc, "total_bytes"),
        free_bytes=jsonshape.whole(doc, "free_bytes"),
        cuda_gpus=jsonshape.whole(doc, "cuda_gpus"),
        nvml_gpus=jsonshape.whole(doc, "nvml_gpus"),
        open_nodes=jsonshape.whole(doc, "open_nodes"),
        closed_nodes=jsonshape.whole(doc, "closed_nodes"),
    )
