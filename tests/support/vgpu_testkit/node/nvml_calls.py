"""Counts the NVML calls of a process. See native/nvml/calls.h."""

from pathlib import Path


class NvmlCalls:
    """The calls of the processes that have `environment`."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self.environment = {"VGPU_MOCK_NVML_CALLS": str(log)}

    def names(self) -> list[str]:
        """The C names of the calls so far, in their order."""
        return self._log.read_text().split("\n")[:-1] if self._log.exists() else []
