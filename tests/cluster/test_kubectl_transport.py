"""`kubectl vgpu` reaches the API server wherever the real kubectl does. A gateway on loopback stands in for the cluster."""

from __future__ import annotations

import json
import os
import socket
import ssl
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, suppress
from datetime import UTC, datetime
from functools import partial
from http.server import ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from vgpu_kubectl.features.ui.reading import Reading
from vgpu_kubectl.transport.api import Api, open_api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_simulator.polling import wait_until
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer
from vgpu_webhook.certificates.policy.pair import make_pair

_PATH = "/k8s/clusters/c-1"
_RESOURCES = ("deviceclasses", "events", "nodes", "pods", "resourceclaims", "resourceslices")
_UNAUTHORIZED = json.dumps({"kind": "Status", "code": 401, "reason": "Unauthorized", "message": "Unauthorized"}).encode()


class Gateway(ThreadingHTTPServer):
    """Serves a cluster below a path over TLS, as Rancher does, for one token. Its port is also an HTTP proxy to itself."""

    def __init__(self, folder: Path) -> None:
        self.api = ApiServer({"objects": {resource: [] for resource in _RESOURCES}})
        super().__init__(("127.0.0.1", 0), partial(_Handler, api=self.api))
        pair = make_pair("localhost", datetime.now(UTC))
        (folder / "ca.crt").write_bytes(pair.authority)
        (folder / "tls").write_bytes(pair.certificate + pair.key)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(folder / "tls")
        self.folder, self.token, self.tunnels = folder, "first", 0

    def finish_request(self, request: Any, client_address: Any) -> None:
        if request.recv(1, socket.MSG_PEEK) == b"C":  # CONNECT; TLS starts with another byte
            with request.makefile("rb") as head:
                while head.readline().strip():
                    pass
            self.tunnels += 1
            request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        with suppress(OSError), self.tls.wrap_socket(request, server_side=True) as secured:  # kubectl may have exited
            super().finish_request(secured, client_address)

    def write_kubeconfig(self, user: dict[str, Any], *, current: str = "ours", **cluster: str) -> None:
        address = f"https://localhost:{self.server_port}"
        ours = {"server": address + _PATH, "certificate-authority": str(self.folder / "ca.crt"), **cluster}
        config = {
            "current-context": current,
            "clusters": [{"name": "ours", "cluster": ours}, {"name": "other", "cluster": {**ours, "server": address}}],
            "contexts": [{"name": name, "context": {"cluster": name, "user": "user"}} for name in ("ours", "other")],
            "users": [{"name": "user", "user": user}],
        }
        (self.folder / "kubeconfig").write_text(json.dumps(config))

    def open(self) -> AbstractContextManager[Api]:
        kubectl = find_programs()[os.environ.get("K8S") or DEFAULT_RELEASE].folder / "kubectl"
        return open_api([f"--kubeconfig={self.folder}/kubeconfig"], program=str(kubectl))

    def expire_token(self) -> None:
        self.token = "second"
        self.api.drop_watches()


class _Handler(ApiHandler):
    def do_GET(self) -> None:  # noqa: N802
        if not self.path.startswith(f"{_PATH}/"):
            self.send_error(404)
        elif self.headers["Authorization"] != f"Bearer {self.server.token}":
            self.send_response(401)
            self.end_headers()
            self.wfile.write(_UNAUTHORIZED)
        else:
            self.path = self.path.removeprefix(_PATH)
            super().do_GET()


@pytest.fixture
def gateway(tmp_path: Path) -> Iterator[Gateway]:
    with Gateway(tmp_path) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
        server.api.drop_watches()


def problem_of(page: Reading) -> str:
    """Refreshes the page."""
    try:
        page.read(())
    except ApiFailed as failure:
        return str(failure)
    return ""


@pytest.mark.parametrize("has_proxy", [False, True])
def test_server_with_a_path_is_reached(gateway: Gateway, has_proxy: bool) -> None:
    proxy = {"proxy-url": f"http://127.0.0.1:{gateway.server_port}"} if has_proxy else {}
    gateway.write_kubeconfig({"token": "first"}, **proxy)

    with gateway.open() as api:
        assert list(api.list_everywhere("resourceslices")) == []

    assert (api.hidden, bool(gateway.tunnels)) == (set(), has_proxy)


def test_expired_token_of_a_credential_plugin_is_renewed_without_an_error(gateway: Gateway) -> None:
    version, credential = "client.authentication.k8s.io/v1", gateway.folder / "credential"
    program = {"command": sys.executable, "args": ["-Sc", f"print(open({str(credential)!r}).read())"]}
    gateway.write_kubeconfig({"exec": {"apiVersion": version, "interactiveMode": "Never", **program}})

    def issue() -> None:
        credential.write_text(json.dumps({"apiVersion": version, "kind": "ExecCredential", "status": {"token": gateway.token}}))

    issue()
    with gateway.open() as api:
        assert list(api.list_everywhere("resourceslices")) == []
        gateway.expire_token()
        issue()

        assert list(api.list_everywhere("resourceslices")) == []


@pytest.mark.parametrize("is_valid_at_start", [True, False])
def test_page_recovers_after_a_new_login_and_keeps_its_cluster(gateway: Gateway, is_valid_at_start: bool) -> None:
    gateway.write_kubeconfig({"token": "first" if is_valid_at_start else "expired"})
    with gateway.open() as api:
        page = Reading(api.with_watches())
        assert (problem_of(page) == "") == is_valid_at_start
        wait_until(lambda: gateway.expire_token() or problem_of(page).endswith("log in again"), "the page shows the problem")

        gateway.write_kubeconfig({"token": "second"}, current="other")

        assert problem_of(page) == ""


def test_page_does_not_follow_its_context_to_another_server(gateway: Gateway) -> None:
    gateway.write_kubeconfig({"token": "expired"})
    with gateway.open() as api:
        page = Reading(api.with_watches())
        assert problem_of(page).endswith("log in again")

        gateway.write_kubeconfig({"token": "first"}, server=f"https://localhost:{gateway.server_port}/k8s/clusters/c-2")

        assert problem_of(page).endswith("log in again")
