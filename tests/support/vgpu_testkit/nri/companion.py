"""Tells dra-plugin that an nri-plugin has a session, so that claims are prepared lazily although no nri-plugin runs.

Calls only when a test tells it to, so that a test controls everything that dra-plugin does in between.
"""

import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_nri.partitions_client import PartitionsClient
from vgpu_nri.protocol.session import Session
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state.errors import NotReady

# Below those of the calls that tests make as nri-plugin: no binding of theirs is from an earlier session.
_SESSION = 1


class NriCompanion:
    """One session with a runtime that has no containers."""

    def __init__(self, run_dir: Path, *, runtime_name: str = "containerd", runtime_version: str = "2.1.9") -> None:
        self._socket = run_dir / "partitions/claims.sock"
        self.runtime = (runtime_name, runtime_version)
        self._session = Session()
        self._session.register(at_ns=_SESSION)
        self._session.configure(runtime_name=runtime_name, runtime_version=runtime_version)
        self._session.finish((), at_ns=_SESSION)

    async def live(self) -> None:
        """Tells dra-plugin that the session is alive. Does nothing if dra-plugin is unavailable."""
        async with _PatientSocket(str(self._socket), peer="dra-plugin", clock=time.monotonic) as peer:
            client = PartitionsClient(peer)
            with suppress(NotReady):  # it is unavailable, which its next caller will notice
                if not await client.renew(self._session):
                    await client.synchronize((), session_id=self._session.id)


class _PatientSocket(PeerSocket):
    """nri-plugin repeats a call that timed out. The companion calls only once, so it waits."""

    async def call(self, route: str, request: Any, response_type: Any, *, deadline_s: float) -> Any:
        return await super().call(route, request, response_type, deadline_s=max(deadline_s, PATIENCE_S))
