"""The registry process: constructs its parts, then starts them."""

import asyncio
import os
import sys
import time
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NoReturn

import structlog

from vgpu_daemon import locks, logs, run, shutdown_barrier
from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.limits.connections import ConcurrencyLimit
from vgpu_daemon.grpc.limits.traffic import TrafficLimit
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.http.endpoint import DebugSocket, Endpoint
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_daemon.options import CGROUP_ROOT, MANAGER_DIR, PROC_ROOT, RUN_DIR
from vgpu_daemon.run import StartFailed
from vgpu_registry.batches import Batches
from vgpu_registry.config import PROG, Config, parse_config
from vgpu_registry.containers.index import Index
from vgpu_registry.containers.processes import Processes
from vgpu_registry.metrics import Metrics
from vgpu_registry.pid_refresher import PidRefresher
from vgpu_registry.registration_sockets import RegistrationSockets
from vgpu_registry.registrations_client import RegistrationsClient
from vgpu_registry.registry_service import RegistryService

_log = structlog.get_logger()

DRAIN_S = 10.0
_LAST_RESPONSES_S = 0.5  # the part of the drain that is left for sending the last responses
_DIRECTORY_POLLS, _DIRECTORY_POLL_S = 300, 0.1  # 30 s for dra-plugin's start
_LAST_READS_S = 5.0  # for the calls of clients that have connected to this instance
_MAX_CONNECTIONS = 4096
_LIMITS = PeerLimits(
    allowed_uids=None,
    max_message_bytes=16 << 10,
    # A group is one pod. A process makes one call on one connection, so 512 suffice for a pod whose processes all start at once.
    # Eight pods at their limit cost about 160 MiB of memory. Every other pod may then still have eight connections.
    connections=ConcurrencyLimit(of_all=_MAX_CONNECTIONS, of_group=512, always=8),
    streams=ConcurrencyLimit(of_all=_MAX_CONNECTIONS, of_group=512, always=8),
    idle_s=10.0,  # a client calls right after it has connected
    # A client sends one call of some 600 bytes in about 10 frames, then closes the connection. The budget has room for a request
    # of the largest size, for repeated calls, and for the PINGs of a client that waits long.
    budget=TrafficLimit(received_bytes=32 << 10, frames=128, calls=16, headers_bytes=4 << 10),
)


def main() -> NoReturn:
    logs.configure(service="registry")

    async def until_stopped(stop: asyncio.Event) -> None:
        await serve(parse_config(sys.argv[1:], os.environ), stop)

    run.run(until_stopped, prog=PROG)


async def serve(config: Config, stop: asyncio.Event) -> None:
    """Waits until a predecessor frees its lock, serves until `stop` is set, then gives running calls up to ten seconds to finish.

    During a driver upgrade, it serves after `stop` until dra-plugin releases it.
    Clients that come later wait in the kernel's queues for the next instance, since dra-plugin has the sockets open too.

    Raises:
        StartFailed: a directory that the process needs is missing, or a socket cannot be made.
        StorageFailed: the claims tree cannot be listed.
    """
    check_start(config)
    await _wait_for_directory(config.debug_socket.parent)
    parts = compose(config)
    try:
        async with parts.dra, parts.endpoint.serve(tcp=config.http_listen, unix=config.debug_socket) as debug_socket:
            with shutdown_barrier.delayed(
                stop, partial(shutdown_barrier.wait_for_release, config.registrations_socket.parent)
            ) as released:
                await _Instance(parts, config, debug_socket).serve(released)
    finally:
        parts.index.close()
        parts.processes.close()


@dataclass(frozen=True, slots=True, kw_only=True)
class Parts:
    """The parts of this process. None of them runs yet."""

    dra: PeerSocket
    index: Index
    processes: Processes
    batches: Batches
    reread: PidRefresher
    service: RegistryService
    server: GrpcServer
    sockets: RegistrationSockets
    endpoint: Endpoint
    is_standby: asyncio.Event = field(default_factory=asyncio.Event)


def compose(config: Config) -> Parts:
    metrics = Metrics()
    dra = PeerSocket(os.fspath(config.registrations_socket), peer="dra-plugin", clock=time.monotonic)
    client = RegistrationsClient(dra)
    index = Index(config.layout)
    processes = Processes(Procfs(proc_root=config.proc_root, cgroup_root=config.cgroup_root))
    batches = Batches(index=index, processes=processes, dra=client)
    service = RegistryService(processes=processes, batches=batches, metrics=metrics, clock=time.monotonic)
    server = GrpcServer([service], name="registry", limits=_LIMITS)
    sockets = RegistrationSockets(server, config.handover_socket, tenants=index.tenants)
    metrics.indexed.set_function(lambda: len(index.partition_by_id))
    is_standby = asyncio.Event()
    endpoint = Endpoint(
        live=lambda: None,
        ready=lambda: _not_ready(index) or (_find_standby_fault(config) if is_standby.is_set() else None),
        directories=lambda: (Path(config.layout.root), config.registrations_socket.parent, config.debug_socket.parent),
        metrics=metrics.registry,
        debug={
            "index": lambda: {str(ref): runtime_id for runtime_id, ref in index.partition_by_id.items()},
            "held": service.held,
            "registrations": service.history,
        },
    )
    return Parts(
        dra=dra,
        index=index,
        processes=processes,
        batches=batches,
        reread=PidRefresher(index=index, processes=processes, dra=client, batches=batches, metrics=metrics),
        service=service,
        server=server,
        sockets=sockets,
        endpoint=endpoint,
        is_standby=is_standby,
    )


def check_start(config: Config) -> None:
    """Checks that the directories from which this process reads exist.

    Raises:
        StartFailed: a directory is missing.
    """
    needed = ((config.layout.root, MANAGER_DIR), (config.proc_root, PROC_ROOT), (config.cgroup_root, CGROUP_ROOT))
    for path, option in needed:
        if not os.path.isdir(path):
            raise StartFailed(f"{path} is missing or is not a directory (--{option.name})")


async def _wait_for_directory(path: Path) -> None:
    """Waits until this process can write to its own directory. On a node, dra-plugin creates it and grants access.

    Raises:
        StartFailed: it still cannot after 30 seconds, or the directory cannot be created.
    """
    for _ in range(_DIRECTORY_POLLS):
        try:
            os.makedirs(path, exist_ok=True)
            if os.access(path, os.W_OK | os.X_OK):
                return
        except PermissionError:
            pass  # dra-plugin has not made it yet
        except OSError as exc:
            raise StartFailed(f"cannot create directory {path}: {exc.strerror} (--run-dir)") from exc
        await asyncio.sleep(_DIRECTORY_POLL_S)
    raise StartFailed(
        f"user {os.geteuid()} cannot write to {path}; dra-plugin creates this directory at startup, for its group: is "
        "dra-plugin running, and is registry in group 0?"
    )


def _not_ready(index: Index) -> str | None:
    # Readiness does not depend on the handover of dra-plugin's sockets: a standby receives them only once it has the lock, and
    # the old pod terminates only when this one is ready.
    return None if index.is_built else "the index of containers is being built"


def _find_standby_fault(config: Config) -> str | None:
    """Names a directory of dra-plugin that this instance does not see. Without it, no CUDA process could register."""
    for path, option in ((config.layout.claims, MANAGER_DIR), (config.registrations_socket.parent, RUN_DIR)):
        if not os.path.isdir(path):
            return f"{path} is missing: mount the directory that dra-plugin uses, or correct --{option.name}"
    return None


class _Instance:
    """The lifecycle of one instance: it waits for the lock, serves, and leaves the sockets to its successor."""

    def __init__(self, parts: Parts, config: Config, debug_socket: DebugSocket) -> None:
        self._parts = parts
        self._lock = config.lock
        self._debug_socket = debug_socket

    async def serve(self, stop: asyncio.Event) -> None:
        parts = self._parts
        async with asyncio.TaskGroup() as tasks:
            building = tasks.create_task(parts.index.build(), name="index")
            lock = await locks.hold_unless_stopped(self._lock, stop, on_wait=self._stand_by)
            if lock is None:
                building.cancel()
                return
            parts.is_standby.clear()
            self._debug_socket.take_name()
            batching = tasks.create_task(parts.batches.serve(), name="batches")
            # This starts before the index is built. Calls are held until then.
            taking_over = tasks.create_task(parts.sockets.serve(), name="sockets")
            await building
            _log.info("serving", containers=len(parts.index.partition_by_id))
            rereads = tasks.create_task(parts.reread.serve(), name="reread")
            await stop.wait()
            rereads.cancel()
            taking_over.cancel()
            parts.sockets.leave()
            self._debug_socket.withdraw()  # under the lock: later it could race with the successor's rename
            os.close(lock)
            await parts.server.read_all(within_s=_LAST_READS_S)
            _log.info("stopping", held=len(parts.service.held()))
            parts.service.drain(DRAIN_S - _LAST_RESPONSES_S)
            await parts.server.stop(DRAIN_S)
            batching.cancel()

    def _stand_by(self) -> None:
        self._parts.is_standby.set()
        _log.info("waiting for the lock", reason="another registry holds it", socket=str(self._lock))
