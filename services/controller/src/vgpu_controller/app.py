"""Assembles the controller: the enabled jobs, which run only in the elected replica, and its probes and metrics."""

import asyncio
import os
import socket
import sys
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import NoReturn

import structlog
from prometheus_client import CollectorRegistry

from vgpu_controller import config
from vgpu_controller.config import Config
from vgpu_controller.placeholders import service as placeholders
from vgpu_controller.preemption import cleanup
from vgpu_controller.preemption.service import Preemption
from vgpu_daemon import logs, memory, run
from vgpu_daemon.api_outage import ApiOutage
from vgpu_daemon.http.endpoint import Endpoint
from vgpu_kube.cluster.leader import Election
from vgpu_kube.connection import KubeApi, connect

_log = structlog.get_logger()

Job = Callable[[], Awaitable[None]]
"""Runs until cancelled. It is called again after a failure or a new election, and then starts from the cluster's state."""

_RESTART_S = 10.0


class App:
    """One replica of the controller. Construct it on the event loop."""

    def __init__(self, settings: Config) -> None:
        self._config = settings
        self._registry = CollectorRegistry()
        self._api = KubeApi(partial(connect, user_agent=config.PROG), outage=ApiOutage(self._registry))
        self._election = Election(self._api, namespace=settings.namespace, name=config.PROG, identity=socket.gethostname())
        self._jobs = self._enabled_jobs()
        self._is_inactive = asyncio.Event()
        self._is_inactive.set()

    def _enabled_jobs(self) -> Mapping[str, Job]:
        jobs: dict[str, Job] = {}
        if self._config.has_placeholders:
            own = {"namespace": self._config.namespace, "own_pod": socket.gethostname()}
            jobs["placeholders"] = partial(placeholders.serve, self._api, **own, gpu_bytes=self._config.autoscaled_gpu_bytes)
        if self._config.has_preemption:
            jobs["preemption"] = Preemption(self._api, self._registry).serve
        return jobs

    async def serve(self, stop: asyncio.Event) -> None:
        """Serves until `stop` is set.

        Raises:
            StartFailed: an address cannot be used.
            ApiUnavailable, ApiRejected: a node may still be held.
        """
        endpoint = Endpoint(live=lambda: None, ready=lambda: None, directories=lambda: (), metrics=self._registry, debug={})
        async with endpoint.serve(tcp=self._config.http_listen, unix=self._config.debug_socket) as debug_socket:
            debug_socket.take_name()
            memory.freeze_heap()
            async with run.background_tasks({"election": self._campaign(stop)}):
                await stop.wait()
                await self._is_inactive.wait()  # The end of the block releases the Lease, so the last writes come first.

    async def _campaign(self, stop: asyncio.Event) -> None:
        while not stop.is_set():
            await self._election.lead(partial(self._run_jobs, stop))

    async def _run_jobs(self, stop: asyncio.Event) -> None:
        _log.info("this replica is active")
        self._is_inactive.clear()
        try:
            async with run.background_tasks({name: _keep_running(name, job) for name, job in self._jobs.items()}):
                await stop.wait()
            if self._config.has_preemption:
                await cleanup.leave(self._api, namespace=self._config.namespace, own_pod=socket.gethostname())
        except asyncio.CancelledError:
            self._is_inactive.set()
            raise
        # Not after a failure, which ends `serve` by itself. `serve` would cancel the election, and that could hide the failure.
        self._is_inactive.set()


async def _keep_running(name: str, job: Job) -> None:
    while True:
        try:
            await job()
        except Exception:  # noqa: BLE001 - the jobs are independent, so a bug in one must not stop the others
            _log.exception("a job failed, and restarts", resource=name)
        await asyncio.sleep(_RESTART_S)


def main() -> NoReturn:
    """Runs the controller until it is stopped."""
    logs.configure(service="controller")

    async def serve(stop: asyncio.Event) -> None:
        await App(config.parse_config(sys.argv[1:], os.environ)).serve(stop)

    run.run(serve, prog=config.PROG)
