"""Requests from a pod without kubectl, and the errors for an API server that does not respond."""

import os
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from vgpu_kubectl.transport.api import open_api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_kubectl.transport.http import HttpClient, ProxyRoute, response_error
from vgpu_kubectl.transport.in_cluster import InCluster
from vgpu_simulator.polling import PATIENCE_S
from vgpu_webhook.certificates.policy.pair import make_pair

ADVICE = "; check your network and `kubectl cluster-info`"


class EchoCredentials(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.headers["Authorization"].encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def account(tmp_path, monkeypatch):
    """The directory of a service account whose API server is running."""
    pair = make_pair("localhost", datetime.now(UTC))
    for name, content in {"ca.crt": pair.authority, "token": b"first", "tls": pair.certificate + pair.key}.items():
        (tmp_path / name).write_bytes(content)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "tls")
    with HTTPServer(("127.0.0.1", 0), EchoCredentials) as server, ThreadPoolExecutor(1) as serving:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "localhost")
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(server.server_port))
        serving.submit(server.serve_forever, 0.002)
        yield tmp_path
        server.shutdown()


def get(route, timeout_s=PATIENCE_S):
    return HttpClient(route).request("/version", timeout_s, 100)[1].text


def test_pod_sends_its_current_token(account):
    pod = InCluster(account)
    assert get(pod) == b"Bearer first"

    (account / "token").write_text("rotated\n")

    assert get(pod) == b"Bearer rotated"


@pytest.fixture
def proxy(account, monkeypatch):
    """The credentials of each CONNECT to a proxy, which then plays the API server."""
    credentials = []
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(account / "tls")

    class Tunnel(BaseHTTPRequestHandler):
        def do_CONNECT(self):
            credentials.append(self.headers["Proxy-Authorization"])
            self.send_response_only(200)
            self.end_headers()
            with context.wrap_socket(self.connection, server_side=True) as inside:
                EchoCredentials(inside, self.client_address, self.server)

    with HTTPServer(("127.0.0.1", 0), Tunnel) as server, ThreadPoolExecutor(1) as serving:
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "LOCALHOST")  # only the lower-case name is never proxied
        monkeypatch.setenv("HTTPS_PROXY", f"jane:a%40b@127.0.0.1:{server.server_port}")
        serving.submit(server.serve_forever, 0.002)
        yield credentials
        server.shutdown()


@pytest.mark.parametrize(("no_proxy", "tunnels"), [(".svc", ["Basic amFuZTphQGI="]), (".svc,localhost", [])])
def test_pod_uses_the_environments_proxy_unless_no_proxy_matches(account, proxy, monkeypatch, no_proxy, tunnels):
    monkeypatch.setenv("NO_PROXY", no_proxy)

    assert (get(InCluster(account)), proxy) == (b"Bearer first", tunnels)


@pytest.mark.parametrize("url", ["socks5://127.0.0.1:{port}", "http://127.0.0.1:port"])
def test_pod_with_an_unusable_proxy_is_told_to_exclude_the_server(account, proxy, monkeypatch, url):
    monkeypatch.setenv("NO_PROXY", ".svc")
    monkeypatch.setenv("HTTPS_PROXY", url.format(port=os.environ["HTTPS_PROXY"].rpartition(":")[2]))

    with pytest.raises(ApiFailed, match="HTTPS_PROXY must be http://HOST:PORT; correct it, or add LOCALHOST to NO_PROXY"):
        get(InCluster(account))


def test_pod_rejects_a_server_of_another_authority(account):
    (account / "ca.crt").write_bytes(make_pair("localhost", datetime.now(UTC)).authority)

    with pytest.raises(ApiFailed, match="certificate verify failed"):
        get(InCluster(account))


def test_pod_without_a_service_account_is_told_to_mount_it(tmp_path):
    with pytest.raises(ApiFailed, match=r"ca\.crt: No such file or directory; set automountServiceAccountToken"):
        InCluster(tmp_path)


@pytest.mark.parametrize(("flags", "kubeconfig"), [(["--context=other"], ""), ([], "other.yaml")])
def test_selected_cluster_is_not_replaced_by_the_pods_own(account, monkeypatch, flags, kubeconfig):
    monkeypatch.setenv("KUBECONFIG", kubeconfig)

    with pytest.raises(ApiFailed, match="kubectl-x"), open_api(flags, program="kubectl-x"):
        pass


def test_server_that_never_responds_times_out(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with socket.create_server("api", family=socket.AF_UNIX), pytest.raises(ApiFailed) as failed:
        get(ProxyRoute("api"), 0.01)

    assert str(failed.value) == "the request to the API server timed out after 0.01 s" + ADVICE


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [
        (500, b"net/http: TLS handshake timeout\n", "timed out (net/http: TLS handshake timeout)" + ADVICE),
        (500, b"context deadline exceeded\n", "timed out (context deadline exceeded)" + ADVICE),
        (504, b"", "timed out (HTTP status 504)" + ADVICE),
        (502, b"", "timed out or could not connect" + ADVICE),
        (503, b"\n", "cannot reach the API server: HTTP status 503"),
        (500, b"connect: connection refused\n", "cannot reach the API server: connect: connection refused"),
    ],
)
def test_failure_of_a_proxy_always_has_a_reason(status, body, message):
    assert str(response_error(status, body)).endswith(message)
