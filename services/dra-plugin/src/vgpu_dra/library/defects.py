"""Finds the known defects of an enforcement library that `probe` has accepted."""

from __future__ import annotations

import os
import subprocess
from dataclasses import dataclass, replace

from vgpu_daemon.kernel import own_process
from vgpu_dra.library import probe
from vgpu_state.container_abi import CONTROL_ENV
from vgpu_state.files.vgpu_config import encode_limits

PAGE = "docs/operate/enforcement-library.md"
CHECK_TIMEOUT_S = 3.0  # a check takes milliseconds, and `capture-hangs` about a second
# With one of these defects, ordinary programs have no memory limit. The installer rejects a library for no other.
LIMITS_NOTHING = ("counts-nothing", "proc-address-unhooked")
# The defects that the environment of every container with the library makes harmless, and how.
WORKAROUNDS = {
    "rtld-next-self": "containers get OMP_TOOL=disabled",
    "session-path-overrides": "containers get an empty VGPU_CONFIG_SESSION_PATH",
}

((_INDEX, _SLOT),) = probe.LIMITS.slots.items()
_OVERSUBSCRIBED = replace(probe.LIMITS, slots={_INDEX: replace(_SLOT, memory_bytes=2 * _SLOT.memory_bytes)})
_THROTTLED = replace(probe.LIMITS, slots={_INDEX: replace(_SLOT, cores_percent=30, ceiling_percent=30)})


@dataclass(frozen=True, slots=True, kw_only=True)
class LibraryFindings:
    """The results of the defect checks, by the names in `vgpu_state.files.library_defects`.

    A check is `inconclusive` if the library crashed, hung or failed in it. `failure` is why the checks could not complete.
    """

    defects: tuple[str, ...] = ()
    inconclusive: tuple[str, ...] = ()
    failure: str | None = None

    @property
    def remaining(self) -> tuple[str, ...]:
        """The defects without a workaround."""
        return tuple(name for name in self.defects if name not in WORKAROUNDS)

    @property
    def is_complete(self) -> bool:
        return not self.inconclusive and self.failure is None

    @property
    def summary(self) -> str:
        """All findings by name, in one line."""
        parts = {
            "defects": ", ".join(self.remaining),
            "worked around": ", ".join(name for name in self.defects if name in WORKAROUNDS),
            "inconclusive checks": ", ".join(self.inconclusive),
            "the checks failed": self.failure,
        }
        return "; ".join(f"{title}: {text}" for title, text in parts.items() if text) or "no known defects"


def find_defects(library: bytes, *, timeout_s: float = CHECK_TIMEOUT_S) -> LibraryFindings:
    """Runs all checks in child processes. `timeout_s` is for each check."""
    try:
        outcome = _run_checks(library, timeout_s)
    except OSError as exc:
        return LibraryFindings(failure=str(exc))
    results = [line.partition(" ") for line in outcome.stdout.splitlines()]
    return LibraryFindings(
        defects=tuple(name for name, _, result in results if result == "FOUND"),
        inconclusive=tuple(name for name, _, result in results if result == "INCONCLUSIVE"),
        failure=f"exit status {outcome.returncode}" if outcome.returncode else None,
    )


def _run_checks(library: bytes, timeout_s: float) -> subprocess.CompletedProcess[str]:
    # Only what the interpreter may need is inherited: other variables could configure the library.
    env = dict(CONTROL_ENV, LD_LIBRARY_PATH=os.environ.get("LD_LIBRARY_PATH", ""), PYTHONPATH=probe.IMPORT_PATH)
    with (
        probe.read_only_file(library) as library_fd,
        probe.read_only_file(encode_limits(probe.LIMITS)) as limits_fd,
        probe.read_only_file(encode_limits(_OVERSUBSCRIBED)) as oversubscribed_fd,
        probe.read_only_file(encode_limits(_THROTTLED)) as throttled_fd,
    ):
        files = (library_fd, limits_fd, oversubscribed_fd)
        arguments = (timeout_s, *files, probe.UUID, probe.LIMIT_BYTES, throttled_fd)
        return subprocess.run(
            [*own_process.interpreter(), "-PSB", "-m", "vgpu_dra.library.defect_checks", *map(str, arguments)],
            env=env,
            pass_fds=(*files, throttled_fd),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            check=False,
        )
