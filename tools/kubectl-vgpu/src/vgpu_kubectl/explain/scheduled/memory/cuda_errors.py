"""Recognizes CUDA's out-of-memory error at the end of a container's log, and derives how much memory was needed. Pure.

The log comes from a tenant, so only numbers are taken from it.

Source: PyTorch c10/cuda/CUDACachingAllocator.cpp; XLA tsl/framework/bfc_allocator.cc and pjrt; TensorFlow
core/framework/op_kernel.cc; vLLM v1/core/kv_cache_utils.py; CuPy cuda/memory.pyx; the reports in their trackers.
"""

import math
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from vgpu_kubectl.model.messages.explanation import Part

_NUMBER = r"[0-9]{1,15}(?:\.[0-9]{1,6})?"
_AMOUNT = rf"{_NUMBER} ?(?:[KMGT]iB|bytes|B)"
_UNITS = {"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40}
_JAX_POOL = 0.75  # By default, JAX allocates only from this part of the memory.
_BITS = {"float": 32, "double": 64, "half": 16, "bool": 8}

_PYTORCH = re.compile(rf"CUDA out of memory\. Tried to allocate ({_AMOUNT})(.{{0,300}})")
_PYTORCH_TOTAL = re.compile(rf"total capaci?ty of ({_AMOUNT})|({_AMOUNT}) total capacity")  # 2.1 misspells it.
_PYTORCH_FREE = re.compile(rf"({_AMOUNT}) (?:is )?free")
_JAX = re.compile(
    rf"(?:RESOURCE_EXHAUSTED|Resource exhausted): (?:Out of memory while trying to allocate|Failed to allocate request for) "
    rf"({_AMOUNT})"
)
_TENSORFLOW = re.compile(r"OOM when allocating tensor with shape ?\[([0-9,]{0,200})\] and type (\w{1,20}) on \S{0,200}GPU")
_VLLM = re.compile(rf"\(({_AMOUNT}) KV cache is needed, which is larger than the available KV cache memory \(({_AMOUNT})")
_CUPY = re.compile(r"OutOfMemoryError: Out of memory allocating ([0-9][0-9,]{0,19}) bytes \(allocated so far")
_WITHOUT_AMOUNT = {
    "vLLM": re.compile(r"No available memory for the cache blocks|larger than the maximum number of tokens that can be stored"),
    "TensorFlow": re.compile(r"ResourceExhaustedError: .{0,300}GPU.{0,100}failed to allocate memory"),
}
_ONNX_ARENA = re.compile(r"BFCArena::.{0,200}Failed to allocate memory for requested buffer of size ([0-9]{1,15})\b")

# Each library wraps CUDA's error in its own words. Such a line names the GPU, a lack of memory, and a failure.
_OF_ANY_LIBRARY = (
    re.compile(r"cu(?:da|blas|dnn|fft|sparse|solver|rand|tensor|py|mem)|nccl|rmm|\bgpu\b(?!-)|vram|on device|device (?:out|mem)"),
    re.compile(
        r"out.?of.?(?:gpu.|device.)?memory|alloc(?:ation)?.failed|errormemoryallocation|bad_alloc|allocation on device"
        r"|(?:failed to|unable to|cannot|could not) (?:allocate|cudamalloc)"
        r"|(?:insufficient|not enough|out of) (?:\w+ ){0,4}(?:memory|vram)"
        # A library that checks the free memory itself, before it allocates.
        r"|(?:requires?|needs?) more (?:\w+ ){0,2}(?:memory|vram)"
        r"|exceeds? (?:the )?(?:available|free) (?:\w+ ){0,2}(?:memory|vram)"
        r"|(?:not|n't|too large to) fit (?:in|into|on) (?:\w+ ){0,3}(?:memory|vram)|memory (?:is )?(?:insufficient|not enough)"
    ),
    re.compile(r"error|exception|fail|fatal|panic|abort|what\(\)|cuda out of memory|out of memory in cu"),
)
# Attempts that the program survives. XLA logs "from device" and retries with a smaller pool.
_SURVIVED = re.compile(r"retry|fall(?:ing)?.?back|from device: ")
# A line that mentions the host counts only if it says that the GPU's memory is lacking, and a warning only if it is fatal.
_HOST = re.compile(r"(?<!local)host(?!name)|cpu|pinned|(?:shared|system) memory|shm|heap")
_LACK_ON_GPU = re.compile(r"cuda out of memory|(?:out of|insufficient|not enough) (?:free )?(?:gpu|device|vram)|cudamalloc\b")
_WARNING = re.compile(r"warn|\[w\]")
_FATAL = re.compile(r"fatal|abort|panic|exiting|terminating|what\(\)|\werror: ")
# A hint has the words of an error too. It is conditional, has a low log level, or precedes the error that ended the program.
_CONDITION = re.compile(r"\b(?:if|in case of|to (?:avoid|prevent))\b")
_LOW_LEVEL = re.compile(r"\b(?:info|debug|hint|tip|note)\b")
_RAISED = re.compile(r"(?:error|exception): ")


@dataclass(frozen=True, slots=True, kw_only=True)
class OutOfMemory:
    """An out-of-memory error in a log. `source` is the program that reported it. An amount is None if the log lacks it.

    `denied_bytes` is the size of the denied allocation. `total_bytes` and `free_bytes` are the memory that the program saw.
    `used_bytes` is its usage, if only the step that failed shows it. `detail` is a clause that continues "SOURCE failed".
    `setting` is the change to an engine's settings that helps. If `is_size_irrelevant`, only that change does.
    `logged_at` is the time of the error. If it `is_within_fraction`, the engine lacked memory in the part that it allows itself.
    """

    source: str
    denied_bytes: int | None = None
    total_bytes: int | None = None
    free_bytes: int | None = None
    used_bytes: int | None = None
    detail: str = ""
    setting: Part = ""
    is_size_irrelevant: bool = False
    is_within_fraction: bool = False
    logged_at: datetime | None = None

    @property
    def is_vague(self) -> bool:
        """Whether the log shows neither the denied size nor the step that failed, so that the share may not be the cause."""
        return self.denied_bytes is None and not self.detail

    def needed_bytes(self, limit_bytes: int) -> int | None:
        """Returns the memory with which the denied allocation would have succeeded.

        Unless the log has the usage, the share counts as full: the monitor's samples can miss the last allocations.
        """
        if self.denied_bytes is None:
            return None
        used_bytes = self.used_bytes or (self.total_bytes or limit_bytes) - (self.free_bytes or 0)
        return used_bytes + math.ceil(self.denied_bytes / (_JAX_POOL if self.source == "JAX" else 1))


def find_out_of_memory(log: str) -> OutOfMemory | None:
    """Returns the last error that has an amount, or else the last without one. Frameworks wrap the former in the latter."""
    lines = log.splitlines()[::-1]
    named = [source for source, pattern in _WITHOUT_AMOUNT.items() if any(map(pattern.search, lines))]
    if _has_any_librarys_error(line.lower() for line in lines):
        named.append("CUDA")
    if (sizes := _ONNX_ARENA.findall(log)) and "cuda" in log.lower():  # its arena for host memory has the same message
        return OutOfMemory(source="ONNX Runtime", denied_bytes=int(sizes[-1]))
    return next(filter(None, map(_with_amount, lines)), None) or next((OutOfMemory(source=source) for source in named), None)


def _has_any_librarys_error(newest_first: Iterable[str]) -> bool:
    """Returns whether a line reports a lack of GPU memory. Only a raised error counts before another one, which may wrap it."""
    is_before_error = False
    for line in newest_first:
        is_raised = bool(_RAISED.search(line))
        if _is_any_librarys_error(line) and (is_raised or not (is_before_error or _LOW_LEVEL.search(line))):
            return True
        is_before_error |= is_raised
    return False


def _is_any_librarys_error(line: str) -> bool:
    if not all(pattern.search(line) for pattern in _OF_ANY_LIBRARY) or _SURVIVED.search(line):
        return False
    is_of_host = _HOST.search(line) and not _LACK_ON_GPU.search(line)
    is_harmless = _WARNING.search(line) and not _FATAL.search(line)
    is_conditional = _CONDITION.search(_OF_ANY_LIBRARY[1].split(line)[0])
    return not (is_of_host or is_harmless or is_conditional)


def _with_amount(line: str) -> OutOfMemory | None:
    if match := _PYTORCH.search(line):
        total, free = _PYTORCH_TOTAL.search(match[2]), _PYTORCH_FREE.search(match[2])
        seen = (_bytes(total[1] or total[2]), _bytes(free[1])) if total and free else (None, None)
        return OutOfMemory(source="PyTorch", denied_bytes=_bytes(match[1]), total_bytes=seen[0], free_bytes=seen[1])
    if match := _JAX.search(line):
        return OutOfMemory(source="JAX", denied_bytes=_bytes(match[1]), is_within_fraction=True)
    if match := _TENSORFLOW.search(line):
        return OutOfMemory(source="TensorFlow", denied_bytes=_tensor_bytes(match[1], match[2]))
    if match := _CUPY.search(line):
        return OutOfMemory(source="CuPy", denied_bytes=int(match[1].replace(",", "")))
    if match := _VLLM.search(line):
        return OutOfMemory(source="vLLM", denied_bytes=_bytes(match[1]), free_bytes=_bytes(match[2]))
    return None


def _bytes(amount: str) -> int:
    unit = amount.lstrip("0123456789.")
    return int(float(amount.removesuffix(unit)) * _UNITS.get(unit.strip(), 1))


def _tensor_bytes(shape: str, data_type: str) -> int | None:
    width = re.fullmatch(r"[a-z]+(8|16|32|64|128)", data_type)
    bits = int(width[1]) if width else _BITS.get(data_type)
    return bits and math.prod(int(dimension) for dimension in shape.split(",") if dimension) * bits // 8
