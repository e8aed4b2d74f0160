"""The metric by which an alert names a service that cannot reach the API server."""

import asyncio
import socket
from contextlib import AsyncExitStack, suppress
from functools import partial
from types import SimpleNamespace

import pytest
from prometheus_client import CollectorRegistry

from vgpu_controller import app as controller
from vgpu_daemon import memory
from vgpu_daemon.api_outage import ApiOutage
from vgpu_kube.connection import KubeApi, connect
from vgpu_kube.errors import ApiUnavailable
from vgpu_simulator.node.daemons import read_page
from vgpu_state.errors import VgpuError
from vgpu_testkit.api.tls import authority, leaf, serving
from vgpu_testkit.webhook.api_server import _Response
from vgpu_webhook import app as webhook

pytestmark = pytest.mark.usefixtures("virtual_time")


class Service:
    """A client whose requests end as `outcome` says: with that status, that error, or never."""

    def __init__(self, outcome):
        self.outcome, self._registry = outcome, CollectorRegistry()
        self.api = KubeApi(self._connect, outage=ApiOutage(self._registry))

    @property
    def outage_s(self):
        return round(self._registry.get_sample_value("vgpu_api_server_unreachable_seconds"))

    async def get(self):
        with suppress(VgpuError):
            await self.api.request("GET", "/x")

    async def watch(self):
        with suppress(VgpuError):
            await anext(self.api.watch("/x", query={}, timeout_s=60), None)

    async def _connect(self):
        if isinstance(self.outcome, ApiUnavailable):
            raise self.outcome
        return SimpleNamespace(call_api=self._call_api)

    async def _call_api(self, *_, **__):
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return await asyncio.Future() if self.outcome is None else _Response(self.outcome, {})


@pytest.mark.parametrize("send", [Service.get, Service.watch])
@pytest.mark.parametrize("outcome", [ConnectionRefusedError(), TimeoutError(), ApiUnavailable("no kubeconfig"), 401, 503])
async def test_outage_lasts_from_the_first_failure_to_the_next_response(virtual_time, send, outcome):
    service, seen = Service(outcome), []

    for service.outcome in (outcome, outcome, outcome, 200, 503, 503):
        await send(service)
        await virtual_time.advance(30)
        seen.append(service.outage_s)

    assert seen == [0, 30, 60, 0, 0, 30]


@pytest.mark.parametrize("status", [403, 404, 409, 429, 500])
async def test_other_error_of_the_api_server_ends_an_outage(virtual_time, status):
    service = Service(None)
    await service.get()
    await service.get()
    assert service.outage_s == 10

    service.outcome = status
    await service.get()

    assert service.outage_s == 0


async def test_slow_creation_of_the_client_does_not_count_against_the_first_request(virtual_time):
    """On a node that is short of CPU, the import of kubernetes-asyncio can take longer than a request may."""

    async def connect_slowly():
        await virtual_time.advance(30)
        return await Service(200)._connect()

    assert await KubeApi(connect_slowly).request("GET", "/version") == {}


@pytest.mark.parametrize("app", [controller, webhook], ids=["controller", "webhook"])
async def test_service_stays_alive_while_it_lacks_the_new_ca_and_reconnects_within_a_minute(
    virtual_time, short_dir, monkeypatch, app
):
    old, new, stop = authority(), authority(), asyncio.Event()
    (short_dir / "ca.crt").write_bytes(old.pem)
    settings = app.config.parse_config(["--http-listen=", f"--run-dir={short_dir}"], {})
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    monkeypatch.setattr(memory, "freeze_heap", lambda: None)

    async def outage_s():
        _, metrics = await read_page(settings.debug_socket, "/metrics")
        return float(metrics.partition("\nvgpu_api_server_unreachable_seconds ")[2].split()[0])

    async with serving(short_dir, leaf(new)) as server, AsyncExitStack() as at_exit, asyncio.TaskGroup() as tasks:
        server.status = 403  # it has no objects to list
        monkeypatch.setattr(app, "connect", partial(connect, server.write_kubeconfig()))
        monkeypatch.setattr(webhook, "open_listener", lambda *_: at_exit.enter_context(socket.create_server(("127.0.0.1", 0))))
        replica = app.App(settings)
        at_exit.push_async_callback(replica._api.close)
        running = tasks.create_task(replica.serve(stop))
        await virtual_time.advance(5)
        assert await outage_s() > 1
        assert await read_page(settings.debug_socket, "/livez") == (200, "ok\n")

        (short_dir / "ca.crt").write_bytes(old.pem + new.pem)
        await virtual_time.advance(20)
        assert (await outage_s(), running.done()) == (0, False)
        stop.set()
