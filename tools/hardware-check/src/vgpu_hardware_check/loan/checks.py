"""Checks what lending needs from the library and the driver. It moves a limit and reads NVML as dra-plugin does."""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from vgpu_gpus.nvml.use import ProcessQuery
from vgpu_hardware_check.loan.borrower import FREE_ALL
from vgpu_hardware_check.machine import Machine
from vgpu_hardware_check.probe_process import Probe
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies
from vgpu_state.files.selftest_log import OUT_OF_MEMORY, ProbeStep, StepResult, decode_results

LOAN, RETURN = "loan", "loan-return"

_REMEDY = "do not enable borrowing with this driver and this build of the library: docs/operate/hardware-check.md"
_PAGE_BYTES = 2 << 20
_ANSWER_S = 120
_POLLS, _POLL_S = 100, 0.05  # NVML must show a change within one of dra-plugin's polls


class _LoanFailed(Exception):
    """Raised when a step has an unexpected result. The message is for the user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Usage:
    """The memory that NVML reports for the borrower, and for the whole GPU. Some GPUs do not report the latter."""

    borrower_bytes: int
    gpu_bytes: int | None


def check_loan(machine: Machine, borrower: Probe, set_limit: Callable[[int], None], *, share_bytes: int) -> Iterator[Check]:
    """Yields the check of a loan and, if that passes, of its return. `borrower` runs `loan.borrower`, and gets killed."""
    trial = _Trial(machine, borrower, set_limit, share_bytes)
    for name, run in ((LOAN, trial.lend), (RETURN, trial.take_back)):
        try:
            yield passed(name, run())
        except _LoanFailed as exc:
            yield failed(name, str(exc), _REMEDY)
            return


class _Trial:
    """The maximum is twice the share. The borrower allocates as much as its share, so its CUDA context takes it above that."""

    def __init__(self, machine: Machine, borrower: Probe, set_limit: Callable[[int], None], share_bytes: int) -> None:
        self._machine = machine
        self._query = ProcessQuery(machine.nvml)
        self._borrower = borrower
        self._set_limit = set_limit
        self._share_bytes = share_bytes

    def lend(self) -> str:
        self._request(FREE_ALL)  # the process has now seen its share as the limit
        usage = self._borrow()
        self._set_limit(self._share_bytes)
        result = self._request(_PAGE_BYTES)
        if OUT_OF_MEMORY not in result.error:
            raise _LoanFailed(f"above its lowered limit, the borrower's next allocation {_describe_outcome(result)}")
        if result.free_bytes:
            raise _LoanFailed(f"above its lowered limit, the borrower still sees {mib(result.free_bytes)} free")
        held = f"a process with a share of {mib(self._share_bytes)} held {mib(usage.borrower_bytes)}"
        return f"{held}; with its limit lowered again, it kept running and got no more"

    def take_back(self) -> str:
        lent = self._read_usage()
        self._request(FREE_ALL)
        freed_s = self._wait_for_return(lent, "freed its memory")
        if (result := self._request(self._share_bytes // 16)).error:
            raise _LoanFailed(f"back within its share, the borrower's next allocation {_describe_outcome(result)}")
        self._request(FREE_ALL)
        lent = self._borrow()
        self._borrower.kill()
        killed_s = self._wait_for_return(lent, "was killed")
        return f"NVML showed the memory as free {freed_s:.2f} s after the borrower freed it, and {killed_s:.2f} s after a kill"

    def _borrow(self) -> _Usage:
        self._set_limit(2 * self._share_bytes)
        if (result := self._request(self._share_bytes)).error:
            raise _LoanFailed(f"below its raised limit, the borrower's allocation {_describe_outcome(result)}")
        usage = self._poll_until(lambda usage: usage.borrower_bytes >= self._share_bytes)
        if usage.borrower_bytes < self._share_bytes:
            raise _LoanFailed(f"NVML reports {mib(usage.borrower_bytes)} for a borrower that holds {mib(self._share_bytes)}")
        return usage

    def _wait_for_return(self, lent: _Usage, event: str) -> float:
        """Returns the seconds until NVML shows the return. Half of the amount counts, because a desktop's usage varies."""

        def is_returned(usage: _Usage) -> bool:
            pairs = ((lent.borrower_bytes, usage.borrower_bytes), (lent.gpu_bytes, usage.gpu_bytes))
            return all(before is None or now is None or before - now >= self._share_bytes // 2 for before, now in pairs)

        began_s = time.monotonic()
        if not is_returned(self._poll_until(is_returned)):
            raise _LoanFailed(f"NVML still shows the memory as used {_POLLS * _POLL_S:g} s after the borrower {event}")
        return time.monotonic() - began_s

    def _poll_until(self, condition: Callable[[_Usage], bool]) -> _Usage:
        """Returns the first usage that meets the condition, or else the last one."""
        for _ in range(_POLLS):
            if condition(usage := self._read_usage()):
                break
            time.sleep(_POLL_S)
        return usage

    def _read_usage(self) -> _Usage:
        """Counts each process that is new on the GPU as the borrower, because NVML may report PIDs of another namespace."""
        memory = self._query.memory(self._machine.gpu.uuid)
        own = (size_bytes or 0 for pid, size_bytes in memory.bytes_by_pid.items() if pid not in self._machine.snapshot.users)
        return _Usage(borrower_bytes=sum(own), gpu_bytes=memory.used_bytes)

    def _request(self, size_bytes: int) -> StepResult:
        borrower = self._borrower
        start = len(borrower.log)
        borrower.write_line(str(size_bytes))
        while not (result := decode_results(borrower.log[start:]).get(ProbeStep.ABOVE)):
            if not borrower.read(_ANSWER_S):
                raise _LoanFailed(remedies.with_last_output(remedies.NO_RESULT, borrower.log))
        return result


def _describe_outcome(result: StepResult) -> str:
    return f"failed: {result.error}" if result.error else "succeeded"
