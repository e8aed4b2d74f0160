"""Validates the built-in library against a real driver: `dlsym` and `cuGetProcAddress` must return its hooks.

The library replaces an answer of cuGetProcAddress only if it is the exported function that it wraps. A driver that answers with
other pointers, or with a new version of a function, lets programs bypass that hook. That withholds shares only if a limit would
escape through the function.
"""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon.kernel import own_process
from vgpu_daemon.kernel.child_process import run_with_timeout
from vgpu_dra.library import builtin_files

TIMEOUT_S = 10.0  # the check takes a tenth of a second

_CHILD = Path(__file__).with_name("hook_child.py")
_NAMES_SHOWN = 3

# Both limits hold without the hooks of these functions. Every other hook is taken to be needed, also a new one.
_AUXILIARY_FUNCTIONS = (
    # A process joins its share at its first context or allocation too.
    r"cuInit",
    # These only report the share. A program that sees the whole GPU instead is still denied.
    r"cu(MemGetInfo|DeviceTotalMem)",
    # These return memory, which NVML shows. Where the library counts it itself, it then counts too much.
    r"cu\w+(Destroy|Detach|Free|FreeAsync|Release|Reset|Unload|Unmap)",
    # These refer to memory or code that is checked when it is created, loaded or launched. A green context takes little.
    r"cu(MemMap|MemRetainAllocationHandle|LibraryGetKernel|LibraryEnumerateKernels|GreenCtxCreate)",
    # These only place pauses, and keep waits and copies from being charged.
    r"cu(Ctx|Stream)Synchronize|cu(LaunchHostFunc|StreamWaitEvent)|cu(Event|Memcpy)\w+",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Hooked:
    """The verdict that the limits hold. Programs get every hook except those of `bypassed`, which no limit needs."""

    bypassed: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class NotHooked:
    """The verdict that programs escape a limit when they call one of `functions`."""

    functions: tuple[str, ...]

    def describe(self, driver_version: str) -> str:
        more = len(self.functions) - _NAMES_SHOWN
        names = ", ".join(self.functions[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
        return (
            f"the built-in enforcement library cannot intercept {names} in GPU driver {driver_version}, so limits would not "
            "apply; install another driver version, or use the external library: add components/library-set "
            "(Helm: librarySet.image=IMAGE). See docs/operate/enforcement-library.md"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Inconclusive:
    """The check did not complete, for example on a node that is short of CPU, memory or PIDs."""

    reason: str


HookVerdict = Hooked | NotHooked | Inconclusive


def validate_hooks(built: Path, *, driver: Path, timeout_s: float = TIMEOUT_S) -> HookVerdict:
    """Loads the library of the folder `built` and the libcuda `driver` in a child process. It needs no GPU."""
    files = (driver, built / builtin_files.LIBRARY, built / builtin_files.CUDA_FRONT)
    env = {"LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", "")}  # the interpreter may need it
    try:
        outcome = run_with_timeout(
            [*own_process.interpreter(), "-ISB", *map(str, (_CHILD, *files))], env=env, timeout_s=timeout_s
        )
    except subprocess.TimeoutExpired:
        return Inconclusive(reason=f"it did not finish within {timeout_s:g}s")
    except OSError as exc:
        return Inconclusive(reason=f"it could not start: {exc}")
    report = re.search(r"^compared (\d+) (.*)$", outcome.stdout, re.MULTILINE)
    if report is None:
        last_line = outcome.stderr.strip().rpartition("\n")[2][:300]
        return Inconclusive(reason=last_line or f"exit status {outcome.returncode}")
    bypassed = tuple(report[2].split())
    if escaping := tuple(filter(_enforces_a_limit, bypassed)):
        return NotHooked(functions=escaping)
    if not int(report[1]):
        return Inconclusive(reason="the driver's cuGetProcAddress returned no function")
    return Hooked(bypassed=bypassed)


def _enforces_a_limit(symbol: str) -> bool:
    return not re.fullmatch("|".join(_AUXILIARY_FUNCTIONS), symbol.partition("_")[0])
