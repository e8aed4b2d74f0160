"""The process gpu-setup: its options, the order in which it starts, and its poll."""

import asyncio
import os
import sys
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import NoReturn

import structlog
from prometheus_client import CollectorRegistry

from vgpu_daemon import locks, logs, options, run, shutdown_barrier, sockets
from vgpu_daemon.faults import Fault
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.http.endpoint import Endpoint
from vgpu_daemon.kernel import procfs
from vgpu_daemon.workers import Workers
from vgpu_gpu_setup import probe
from vgpu_gpu_setup.events import EventPublisher
from vgpu_gpu_setup.journal import SetupJournal
from vgpu_gpu_setup.operations import Operations, Roots
from vgpu_gpu_setup.publisher import StatusPublisher
from vgpu_gpu_setup.service import SetupService
from vgpu_gpus.idle import IdleSchedule
from vgpu_gpus.nvml import pci
from vgpu_gpus.setup import SOCKET
from vgpu_gpus.setup.file import StatusFile
from vgpu_state import durable
from vgpu_state.errors import StorageFailed

_log = structlog.get_logger()

PROG = "vgpu-gpu-setup"
_DIRECTORY = replace(options.GPU_SETUP_DIR, default=probe.DIRECTORY, meaning="directory of the socket, journal and status file")
_OPTIONS = (_DIRECTORY, options.RUN_DIR, options.DRIVER_ROOT, options.PROC_ROOT, options.USAGE_POLL)
_POLL_TIMEOUT_S = 10.0
_DRAIN_S = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class SetupConfig:
    """The configuration of gpu-setup. `barrier` is the directory in which dra-plugin delays the shutdown of its peers."""

    directory: Path
    barrier: Path
    roots: Roots
    poll_s: float
    skips_idle_gpus: bool


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> SetupConfig:
    """Parses the configuration from the command line and the environment.

    Raises:
        BadUsage: a value is malformed.
    """
    values = options.parse(PROG, _OPTIONS, argv, environ)
    path = partial(options.absolute_path, values)
    sockets.check_path(path(_DIRECTORY) / "debug-4194304.sock", option=_DIRECTORY.name)  # the longest, with the highest PID
    return SetupConfig(
        directory=path(_DIRECTORY),
        barrier=path(options.RUN_DIR) / "partitions",
        roots=Roots(driver=path(options.DRIVER_ROOT), proc=path(options.PROC_ROOT)),
        poll_s=options.seconds(values, options.USAGE_POLL),
        skips_idle_gpus=not options.is_set(options.USAGE_POLL, argv, environ),
    )


class SetupApp:
    """One gpu-setup. Constructing it reads the boot ID."""

    def __init__(self, settings: SetupConfig) -> None:
        self._settings = settings
        with durable.storage("read the boot ID below", settings.roots.proc):
            boot_id = procfs.boot_id(settings.roots.proc)
        self._journal = SetupJournal(settings.directory, boot_id=boot_id)
        self._publisher = StatusPublisher(settings.directory, boot_id=boot_id)
        self._file = StatusFile(settings.directory, proc_root=settings.roots.proc)
        driver_load = partial(pci.driver_load, sys_root=settings.roots.sys)
        self._events = EventPublisher(settings.directory, self._file, boot_id=boot_id, driver_load=driver_load)
        self._operations = Operations(settings.roots, self._journal, self._publisher, self._events)
        self._poller = ThreadPoolExecutor(1, thread_name_prefix="nvml")
        self._has_polled = asyncio.Event()
        self._fault = Fault()
        self._is_serving = False

    async def serve(self, stop: asyncio.Event) -> None:
        """Serves until `stop` is set. Waits first until another instance has exited.

        Raises:
            StartFailed, StorageFailed: the directory or the journal is unusable.
        """
        directory = self._settings.directory
        with durable.storage("create directory", directory):
            directory.mkdir(parents=True, exist_ok=True)
        endpoint = Endpoint(
            live=lambda: None,
            ready=lambda: (self._fault.reason or None) if self._is_serving else "starting",
            directories=lambda: (directory,),
            metrics=CollectorRegistry(),
            debug={"journal": lambda: [asdict(entry) for entry in self._journal.entries()]},
        )
        async with endpoint.serve(tcp="", unix=directory / probe.DEBUG_SOCKET) as debug_socket:
            on_wait = partial(_log.info, "waiting for the lock", reason="another gpu-setup holds it")
            if await locks.hold_unless_stopped(directory / ".lock", stop, on_wait=on_wait) is None:
                return
            debug_socket.take_name()
            self._journal.load()
            self._publisher.load(self._file)
            self._events.load()
            async with run.background_tasks({"poll": self._poll()}):
                await self._has_polled.wait()  # so that the file never has only the GPU of the first call
                await self._serve_calls(stop)
            self._events.stop()

    async def _serve_calls(self, stop: asyncio.Event) -> None:
        service = SetupService(self._operations, Workers())
        server = GrpcServer([service], name="gpu-setup", limits=PeerLimits(max_message_bytes=4096))
        server.listen(sockets.publish(self._settings.directory / SOCKET, mode=0o600))
        self._is_serving = True
        _log.info("serving", claims=len(self._operations.claims()))
        await stop.wait()
        await server.stop(_DRAIN_S)

    async def _poll(self) -> None:
        schedule = IdleSchedule(self._operations.idle_gpus if self._settings.skips_idle_gpus else None)
        while True:
            polling = asyncio.wrap_future(self._poller.submit(lambda: self._operations.poll(schedule.begin_poll())))
            await asyncio.wait((polling,), timeout=_POLL_TIMEOUT_S)
            if not polling.done():
                self._note_poll(f"NVML has not responded for more than {_POLL_TIMEOUT_S:g} s")
            try:
                await polling
            except StorageFailed as exc:
                self._note_poll(str(exc))
            else:
                self._note_poll(self._publisher.fault)
            await asyncio.sleep(schedule.pause_s(self._settings.poll_s))

    def _note_poll(self, fault: str) -> None:
        self._has_polled.set()
        if self._fault.begins(fault) and fault:
            _log.warning("poll failed", reason=fault)


def main() -> NoReturn:
    os.umask(0o022)
    logs.configure(service="gpu-setup")

    async def serve(stop: asyncio.Event) -> None:
        settings = parse_config(sys.argv[1:], os.environ)
        # Before a driver upgrade, dra-plugin evicts the pods with claims. Their Unprepare needs this process.
        with shutdown_barrier.delayed(stop, partial(shutdown_barrier.wait_for_release, settings.barrier)) as released:
            await SetupApp(settings).serve(released)

    run.run(serve, prog=PROG)
