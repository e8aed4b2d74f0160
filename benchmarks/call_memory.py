"""Measures how much the memory of a gRPC client and its server grows with the calls on one connection.

    python call_memory.py [--calls 100000]

Each end is a process with the services' own gRPC code. With the Python of another checkout, it measures that commit.
"""

from __future__ import annotations

import argparse
import asyncio
import multiprocessing
import os
import socket
import tempfile
import time
from pathlib import Path

from vgpu_benchmark import targets
from vgpu_daemon import sockets
from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_proto.registrations import RecordPidsRequest, RecordPidsResponse, RegistrationsBase

_ROUTE = "/vgpu.registrations.v1.Registrations/RecordPids"
_WARM_UP_CALLS = 200
_TARGET_MIB = 1


class _Service(RegistrationsBase):
    async def record_pids(self, record_pids_request: RecordPidsRequest) -> RecordPidsResponse:
        return RecordPidsResponse(changed=bool(record_pids_request.pids))


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--calls", type=int, default=100_000)
    calls = parser.parse_args().calls
    with tempfile.TemporaryDirectory() as folder, sockets.publish(path := Path(folder, "s"), mode=0o600) as listener:
        server = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(_serve(listener)), daemon=True)
        server.start()
        assert server.pid is not None
        asyncio.run(_measure(path, {"client": os.getpid(), "server": server.pid}, calls))


async def _serve(listener: socket.socket) -> None:
    GrpcServer([_Service()], name="benchmark", limits=PeerLimits()).listen(listener)
    await asyncio.Event().wait()


async def _measure(path: Path, pids: dict[str, int], calls: int) -> None:
    async with PeerSocket(str(path), peer="the server", clock=time.monotonic) as peer:
        await _call(peer, _WARM_UP_CALLS)
        before_mib = {end: _anonymous_mib(pid) for end, pid in pids.items()}
        await _call(peer, calls)
        for end, pid in pids.items():
            growth_mib = _anonymous_mib(pid) - before_mib[end]
            print(targets.at_most(f"the {end}'s growth over {calls:,} calls, in MiB", growth_mib, target=_TARGET_MIB))


async def _call(peer: PeerSocket, times: int) -> None:
    for _ in range(times):
        await peer.call(_ROUTE, RecordPidsRequest(pids=[1]), RecordPidsResponse, deadline_s=60)


def _anonymous_mib(pid: int) -> float:
    """Returns the RSS without mapped files, whose eviction on a busy machine would hide growth."""
    return int(Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2].split()[0]) / 1024


if __name__ == "__main__":
    main()
