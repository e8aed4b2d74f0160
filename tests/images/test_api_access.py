"""dra-plugin in its image, with an API server over TLS."""

import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from vgpu_simulator.cluster.certificates import Certificates, Identity
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.folders import Node
from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_testkit.api.server import ApiServer

DRIVER = "manager.nvidia.com"


@asynccontextmanager
async def serving(server: ApiServer, certificates: Certificates) -> AsyncIterator[int]:
    """The port of an API server that answers only to the token of the service account."""

    @web.middleware
    async def check(request: web.Request, handler: Any) -> web.StreamResponse:
        if request.headers.get("Authorization") != "Bearer a-token":
            return web.Response(status=401)
        response: web.StreamResponse = await handler(request)
        return response

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.certificate("api"), certificates.key("api"))
    app = web.Application(middlewares=[check])
    server.add_routes(app)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1, handler_cancellation=True)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    try:
        yield runner.addresses[0][1]
    finally:
        await runner.cleanup()


async def test_dra_plugin_publishes_the_gpus_and_prepares_a_claim_of_the_api_server(
    host: Node, docker: Callable[..., str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    certificates = Certificates(tmp_path / "certificates")
    certificates.make((Identity(name="api", user="api", alternatives=("IP:127.0.0.1",)),))
    account = tmp_path / "account"
    account.mkdir()
    (account / "token").write_text("a-token")
    (account / "ca.crt").write_bytes(certificates.authority.read_bytes())
    claim = Manifest(name="gpu", shares=(whole("gpu", "gpu-3"),))
    asked = Claim(namespace=claim.namespace, name=claim.name, uid=claim.uid)
    server = ApiServer(node="node-a")
    server.claims.put(claim.document())
    compose = ("compose", "--file", "docker-compose.yml", "--file", "tests/images/in_cluster.yaml")

    async with serving(server, certificates) as port, Kubelet(host.kubelet_dir) as kubelet:
        monkeypatch.setenv("API_PORT", str(port))
        monkeypatch.setenv("SERVICE_ACCOUNT", str(account))
        docker(*compose, "up", "--detach", "--no-build", "dra-plugin")
        try:
            await kubelet.registered(DRIVER)
            await server.until(lambda: len(server.slices) == 9)
            prepared = await kubelet.prepare(DRIVER, [asked])
            await kubelet.unprepare(DRIVER, [asked])
        finally:
            print(docker(*compose, "logs"))
            docker(*compose, "down")

    offered = {device["name"] for resource_slice in server.slices for device in resource_slice["spec"].get("devices", [])}
    assert offered == {f"{kind}-{minor}" for kind in ("gpu", "vgpu") for minor in range(8)}
    assert [device.device_name for device in prepared[claim.uid]] == ["gpu-3"]
