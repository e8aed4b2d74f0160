"""The process that runs the control daemons, `python -m vgpu_mps`. It is the container `mps`.

A control daemon and all its clients terminate with the container in which it was started. So this container does nothing
else, and an update of device-plugin or dra-plugin does not touch it.
"""

import asyncio
import os
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import NoReturn

import structlog

from vgpu_daemon import locks, logs, options, run
from vgpu_gpus.mps.control_program import ControlProgram
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_mps import shared_memory
from vgpu_mps.confined_daemon import ConfinedDaemon
from vgpu_mps.supervisor import Supervisor
from vgpu_state.files import mps_paths

_log = structlog.get_logger()

PROG = "vgpu-mps"


def main() -> NoReturn:
    logs.configure(service="mps")

    async def until_stopped(stop: asyncio.Event) -> None:
        value = options.parse(PROG, (options.MPS_DIR, options.DRIVER_ROOT), sys.argv[1:], os.environ)
        await serve(Path(value[options.MPS_DIR.name]), Path(value[options.DRIVER_ROOT.name]), stop)

    run.run(until_stopped, prog=PROG)


async def serve(root: Path, driver_root: Path, stop: asyncio.Event) -> None:
    """Runs the daemons until `stop` is set. Waits first until another instance has exited.

    Raises:
        StartFailed: the MPS root is missing, or this process may not mount.
    """
    _check_root(root)
    with ExitStack() as held:
        for name in (mps_paths.CLAIMS_LOCK, mps_paths.SUPERVISOR_LOCK):
            lock = await locks.hold_unless_stopped(root / name, stop, on_wait=lambda: _stand_by(root))
            if lock is None:
                return
            held.callback(os.close, lock)
        shared_memory.ensure_mounted(root)
        _log.info("serving")
        await Supervisor(root, ControlProgram(driver_root), NvmlLibrary(driver_root), resource_daemon=ConfinedDaemon).serve(stop)


def _check_root(root: Path) -> None:
    if not root.is_dir():
        raise run.StartFailed(f"{root} is missing or is not a directory (--{options.MPS_DIR.name})")


def _stand_by(root: Path) -> None:
    _log.info("waiting for the lock", reason=f"another instance runs the daemons below {root}")
