"""Reports each NVML call of this process, and adds the function's name to each NVML error.

nvidia-ml-py has no hook for either, so this module wraps its function lookup and its error class. Only the check's worker process
is traced.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pynvml

# NVML returns these in normal operation: no event, no sample, or the size of a list.
_NORMAL_RESULTS = frozenset(
    {pynvml.NVML_SUCCESS, pynvml.NVML_ERROR_TIMEOUT, pynvml.NVML_ERROR_NOT_FOUND, pynvml.NVML_ERROR_INSUFFICIENT_SIZE}
)
_ERROR_NAMES = {code: name for name, code in vars(pynvml).items() if name.startswith("NVML_ERROR_")}


@dataclass(frozen=True, slots=True, kw_only=True)
class CallStarted:
    function: str


@dataclass(frozen=True, slots=True, kw_only=True)
class CallReturned:
    """The return of an NVML call. `error` is the name in nvml.h, or None if the call succeeded."""

    function: str
    error: str | None


def trace_nvml(send: Callable[[CallStarted | CallReturned], None]) -> None:
    """Traces until the process exits."""
    trace = _Trace(send, pynvml._nvmlGetFunctionPointer)  # noqa: SLF001
    describe = pynvml.NVMLError.__str__
    pynvml._nvmlGetFunctionPointer = trace.look_up  # noqa: SLF001
    pynvml.NVMLError.__init__ = lambda error, _code: setattr(error, "function", trace.function)
    pynvml.NVMLError.__str__ = lambda error: f"{error.function}: {describe(error)}"


class _Trace:
    """Wraps NVML's functions to report their calls. `function` is the last one that was looked up or called."""

    def __init__(self, send: Callable[[CallStarted | CallReturned], None], look_up: Callable[[str], Any]) -> None:
        self._send, self._look_up = send, look_up
        self.function = "NVML"

    def look_up(self, name: str) -> Any:  # Any: a ctypes function
        if name == "nvmlErrorString":  # it returns text, and its caller sets attributes of the ctypes function
            return self._look_up(name)
        self.function = name
        try:
            function = self._look_up(name)
        except pynvml.NVMLError as exc:
            self._returned(name, exc.value)
            raise

        def call(*arguments: object) -> int:
            self.function = name
            self._send(CallStarted(function=name))
            code: int = function(*arguments)
            self._returned(name, code)
            return code

        return call

    def _returned(self, name: str, code: int) -> None:
        self._send(
            CallReturned(function=name, error=None if code in _NORMAL_RESULTS else _ERROR_NAMES.get(code, f"error {code}"))
        )
