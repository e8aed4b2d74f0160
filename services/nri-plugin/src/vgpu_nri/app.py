"""The nri-plugin process: constructs its parts, then starts them."""

import asyncio
import os
import sys
import time
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import structlog

from vgpu_daemon import locks, logs, memory, run, shutdown_barrier, sockets
from vgpu_daemon.faults import Fault
from vgpu_daemon.grpc.client import REDIAL_PAUSE_S, PeerSocket
from vgpu_daemon.http.endpoint import DebugSocket, Endpoint
from vgpu_daemon.kernel import boottime
from vgpu_nri import hook_rules, partitions_client, wire
from vgpu_nri.config import PROG, Config, parse_config
from vgpu_nri.health import Health, Phase
from vgpu_nri.lease import Lease, LeaseTiming
from vgpu_nri.ledger.files import ContainerFiles
from vgpu_nri.ledger.ledger import Ledger
from vgpu_nri.ledger.node_runtime import NodeRuntime
from vgpu_nri.partitions_client import PartitionsClient
from vgpu_nri.plugin_service import SessionDependencies
from vgpu_nri.runtime.reconnect import LinkTiming, RuntimeLink
from vgpu_nri.runtime.succession import HandoverServer, Standby
from vgpu_nri.telemetry import Telemetry

_log = structlog.get_logger()
_DRAIN_S = hook_rules.LONGEST_HOOK_S + 0.5


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """All periods and deadlines that tests shorten."""

    link: LinkTiming = field(default_factory=LinkTiming)
    pace: LeaseTiming = field(default_factory=LeaseTiming)
    redial_pause_s: float = REDIAL_PAUSE_S


def main() -> NoReturn:
    logs.configure(service="nri-plugin")

    async def until_stopped(stop: asyncio.Event) -> None:
        await serve(parse_config(sys.argv[1:], os.environ), stop, timing=Timing())

    run.run(until_stopped, prog=PROG)


async def serve(config: Config, stop: asyncio.Event, *, timing: Timing) -> None:
    """Runs the plugin until `stop` is set and dra-plugin has released it.

    Raises:
        StartFailed: the run directory, the lock or a socket cannot be made.
    """
    _make_private_dirs(config)
    telemetry, ledger = Telemetry(), Ledger(ContainerFiles(config.containers))
    health = Health(clock=time.monotonic, episode=config.episode)
    async with PeerSocket(
        str(config.partitions_socket), peer="dra-plugin", clock=time.monotonic, redial_pause_s=timing.redial_pause_s
    ) as peer:
        client = PartitionsClient(peer)
        surroundings = SessionDependencies(
            partitions=client,
            ledger=ledger,
            telemetry=telemetry,
            clock=time.perf_counter,
            boottime_ns=boottime.boottime_ns,
            node_runtime=NodeRuntime(config.runtime_pod_uid, config.confirmed_session) if config.runtime_pod_uid else None,
        )
        lease = Lease(client, ledger=ledger, telemetry=telemetry, pace=timing.pace)
        link = RuntimeLink(config.nri_socket, surroundings=surroundings, lease=lease, health=health, timing=timing.link)
        standby = Standby(config.succession_socket, config.descriptor_store)
        debug = {
            "partitions": lambda: _show_partitions(ledger),
            "calls": telemetry.recent_calls,
            "session": lambda: {
                "pid": os.getpid(),
                **link.describe_session(),
                "has_connection_to_inherit": standby.has_connection,
            },
        }
        endpoint = Endpoint(
            live=health.live,
            ready=health.ready,
            directories=lambda: config.directories(has_session=health.phase is Phase.SYNCHRONIZED),
            metrics=telemetry.registry,
            debug=debug,
        )
        async with endpoint.serve(tcp=config.http_listen, unix=config.debug_socket) as debug_socket, asyncio.TaskGroup() as tasks:
            work = _serve_alone(config, debug_socket, link=link, standby=standby, health=health)
            serving = tasks.create_task(work, name="runtime")
            await stop.wait()
            link.stop_connecting()
            await shutdown_barrier.wait_for_release(config.partitions_socket.parent)
            await link.drain(_DRAIN_S)
            serving.cancel()


async def _serve_alone(config: Config, shown: DebugSocket, *, link: RuntimeLink, standby: Standby, health: Health) -> None:
    """Serves the runtime once no other instance does. Two would set the same mounts, which the runtime rejects."""
    _warm_up()  # before taking the lock, since no container waits for this instance yet

    def on_wait() -> None:
        health.standby(partial(_find_standby_fault, Path(config.nri_socket), Fault()))
        _log.info("waiting for the plugin lock", path=str(config.lock))

    async with standby.following():
        fd = await locks.hold_for_life(config.lock, on_wait=on_wait)
    try:
        shown.take_name()
        successors = HandoverServer(config.succession_socket, config.descriptor_store)
        async with successors.served():
            await link.serve(standby.inherit(), successors)
    finally:
        shown.withdraw()  # under the lock: later it could race with the successor's rename, and remove that socket
        os.close(fd)


def _find_standby_fault(nri_socket: Path, logged: Fault) -> str | None:
    """Returns why this instance could not connect to the runtime. An inherited connection would hide that until it closes.

    It does not connect, because a new connection can stall the node's container starts.
    """
    if sockets.has_listener(nri_socket):
        logged.end()
    elif logged.begins(
        f"the runtime does not listen on {nri_socket} (--nri-socket); is NRI enabled, and that directory mounted?"
    ):
        _log.error("not ready to take over", reason=logged.reason)
    return logged.reason or None


def _warm_up() -> None:
    """Does slow first-time work now, so that the first container does not wait for it."""
    wire.warm_up()
    partitions_client.warm_up()
    memory.freeze_heap()


def _make_private_dirs(config: Config) -> None:
    try:
        config.run_dir.mkdir(parents=True, exist_ok=True, mode=0o755)
        for private in (config.debug_socket.parent, config.containers):
            private.mkdir(exist_ok=True, mode=0o700)
    except OSError as exc:
        raise run.StartFailed(f"cannot create {config.run_dir}: {exc.strerror} (--run-dir)") from exc


def _show_partitions(ledger: Ledger) -> list[dict[str, Any]]:
    """The live vGPU containers for /debug, without their grants and env, which are secret."""
    return [
        {
            "container_id": runtime_id,
            "container": hook_rules.full_name(tracked.container),
            "pod_uid": tracked.container.pod.uid,
            "claim_uid": hook_rules.shown_claims(tracked.container),
            "partition": tracked.partition,
            "pid": tracked.container.pid,
            "session": tracked.session_id,
        }
        for runtime_id, tracked in ledger.live.items()
    ]
