"""Runs a daemon: signals set a stop event, and a failed start ends with one sentence on stderr and an exit code."""

import asyncio
import os
import resource
import signal
import sys
import traceback
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Mapping
from contextlib import asynccontextmanager
from typing import Any, NoReturn

from vgpu_daemon.keeper import STOPPING
from vgpu_daemon.kernel.own_process import exit_now, make_non_dumpable
from vgpu_state.errors import VgpuError


class StartFailed(VgpuError):
    """Raised when the process lacks a path, permission or kernel feature. A restart alone does not help."""


class BadUsage(StartFailed):
    """Raised when the value of an option is malformed."""


EXIT_OK = 0
EXIT_FAULT = 1
EXIT_USAGE = 2
_OPEN_FILES = 65536  # dra-plugin and registry have a socket open for each partition, and registry has thousands of clients


def run(main: Callable[[asyncio.Event], Awaitable[None]], *, prog: str) -> NoReturn:
    """Runs `main(stop)` to its end and exits. SIGTERM and SIGINT set `stop`. After that, SIGINT exits at once.

    A repeated SIGTERM is ignored: kubelet sends one when it retries StopContainer after a restart of the runtime.

    The exit does not wait for threads, because one may hang forever in the GPU driver. Other processes need CAP_SYS_PTRACE to
    inspect this one.
    """
    code = EXIT_OK
    make_non_dumpable()
    _allow_open_files()
    try:
        try:
            asyncio.run(_until_done(main))
        except* VgpuError as group:
            # If a start fails in several places at once, only the first reason is printed.
            failure = _first(group)
            print(f"{prog}: {failure}", file=sys.stderr)  # noqa: T201 - the reason for the person who started the process
            code = EXIT_USAGE if isinstance(failure, BadUsage) else EXIT_FAULT
    except Exception:  # noqa: BLE001 - the root of the process: the interpreter's own exit would wait for the threads
        traceback.print_exc()
        code = EXIT_FAULT
    exit_now(code)


@asynccontextmanager
async def background_tasks(work: Mapping[str, Coroutine[Any, Any, None]]) -> AsyncGenerator[None]:
    """Runs the named coroutines as background tasks until the block exits. If one fails, the block is cancelled."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(coroutine, name=name) for name, coroutine in work.items()]
        yield
        for task in tasks:
            task.cancel()


def _allow_open_files() -> None:
    """Raises the limit of open files, which container runtimes set to 1024, as far as this process may."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _OPEN_FILES if hard == resource.RLIM_INFINITY else min(_OPEN_FILES, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def _first(error: BaseException) -> BaseException:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


async def _until_done(main: Callable[[asyncio.Event], Awaitable[None]]) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()

    def on_interrupt() -> None:
        if stop.is_set():
            exit_now(EXIT_FAULT)
        stop.set()

    loop.add_signal_handler(signal.SIGTERM, stop.set)
    loop.add_signal_handler(signal.SIGINT, on_interrupt)
    if STOPPING in os.environ:
        stop.set()
    await main(stop)
