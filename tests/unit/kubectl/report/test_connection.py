"""How `report` reaches Prometheus, and what it says if it cannot. tests/prometheus checks the numbers."""

import json
import socket
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from typing import Any

import pytest

from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

_TOKEN = "KUBECTL_VGPU_PROMETHEUS_TOKEN"
_HEADERS = "KUBECTL_VGPU_PROMETHEUS_HEADERS"
_EMPTY = {"status": "success", "data": {"resultType": "vector", "result": []}}
_PROXY = "/api/v1/namespaces/monitoring/services/prometheus-operated:9090/proxy"


class _Server(HTTPServer):
    """Gives the same response to each request, and records its path and credentials."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.host = f"127.0.0.1:{self.server_port}"
        self.response: tuple[int, Any] = (200, _EMPTY)
        self.seen: set[tuple[str, str | None]] = set()
        self.last_headers: dict[str, str] = {}


class _Handler(BaseHTTPRequestHandler):
    server: _Server

    def do_GET(self) -> None:
        self.server.seen.add((self.path.partition("?")[0], self.headers["Authorization"]))
        self.server.last_headers = {name.lower(): value for name, value in self.headers.items()}
        status, body = self.server.response
        self.send_response(status)
        self.send_header("Location", "/login")
        self.end_headers()
        self.wfile.write((body if isinstance(body, str) else json.dumps(body)).encode())

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing."""


@pytest.fixture
def server() -> Iterator[_Server]:
    with _Server() as running:
        thread = Thread(target=running.serve_forever, args=(0.002,))
        thread.start()
        yield running
        running.shutdown()
        thread.join()


def _error(terminal: Terminal, *arguments: str) -> str:
    done = terminal.type("report", "--since", "1m", *arguments)
    assert (done.returncode, done.stdout) == (1, "")
    return done.stderr


def _service(namespace: str, name: str = "prometheus-operated") -> dict[str, Any]:
    metadata = {"namespace": namespace, "name": name, "labels": {"operated-prometheus": "true"}}
    return {"metadata": metadata, "spec": {"ports": [{"name": "web", "port": 9090}]}}


def test_url_needs_no_cluster_and_gets_no_credentials(terminal: Terminal, server: _Server) -> None:
    assert _error(terminal, "--prometheus", f"http://{server.host}/prom/", "--context=unknown") == Mentions("no vGPU metrics")
    assert server.seen == {("/prom/api/v1/query", None), ("/prom/api/v1/query_range", None)}


def test_password_is_sent_but_not_printed(terminal: Terminal, server: _Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBECTL_VGPU_PROMETHEUS", f"http://jane:s3%2Fcret@{server.host}")
    server.response = 400, {"status": "error", "error": "bad s3/cret in Basic amFuZTpzMy9jcmV0"}

    assert _error(terminal) == f"kubectl vgpu: Prometheus at http://{server.host} rejected a query: bad *** in Basic ***\n"
    assert server.seen == {("/api/v1/query", "Basic amFuZTpzMy9jcmV0")}


def test_token_does_not_follow_a_redirect(terminal: Terminal, server: _Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(_TOKEN, "s3cret\n")
    server.response = 302, ""

    assert _error(terminal, "--prometheus", f"http://{server.host}") == Mentions("redirects (HTTP 302)")
    assert server.seen == {("/api/v1/query", "Bearer s3cret")}


def test_headers_are_sent_and_only_the_tenant_is_printed(
    terminal: Terminal, server: _Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(_HEADERS, "X-Scope-OrgID: lab|ml\n\nX-Api-Key:s3cret:1 \n")
    server.response = 400, {"status": "error", "error": "key s3cret:1 is not for lab|ml"}

    assert _error(terminal, "--prometheus", f"http://{server.host}") == Mentions("key *** is not for lab|ml")
    assert (server.last_headers["x-scope-orgid"], server.last_headers["x-api-key"]) == ("lab|ml", "s3cret:1")


@pytest.mark.parametrize(
    ("headers", "words"),
    [
        ("X-Scope-OrgID=s3cret", f"line 1 of {_HEADERS}"),
        ("A: b\nX Key: s3cret", "line 2"),
        ("X-Key: s3cret\u20ac", "NAME: VALUE"),
        ("X-Key: s3cret\nx-key: other", "repeats the header x-key"),
        ("authorization: s3cret", "repeats the header authorization"),
    ],
)
def test_invalid_header_is_not_sent_or_repeated(
    terminal: Terminal, server: _Server, monkeypatch: pytest.MonkeyPatch, headers: str, words: str
) -> None:
    monkeypatch.setenv(_HEADERS, headers)
    monkeypatch.setenv(_TOKEN, "token")

    error = _error(terminal, "--prometheus", f"http://{server.host}")

    assert (error, "s3cret" in error, server.seen) == (Mentions(words), False, set())


@pytest.mark.parametrize(
    ("address", "token", "words"),
    [
        ("jane:s3cret@HOST", "", "NAMESPACE/NAME:PORT"),
        ("monitoring/prometheus", "", "NAMESPACE/NAME:PORT"),
        ("monitoring/prometheus:9090/../x", "", "NAMESPACE/NAME:PORT"),
        ("http://jane:s3cret/x@HOST", "", "percent-encode"),
        ("http://HOST/?token=s3cret", "", "invalid URL"),
        ("http://", "", "invalid URL"),
        ("http://jane:s3cret@HOST", "other", "remove one of them"),
        ("http://HOST", "Bearer s3cret", "the token alone"),
    ],
)
def test_invalid_address_or_token_is_not_repeated(
    terminal: Terminal, server: _Server, monkeypatch: pytest.MonkeyPatch, address: str, token: str, words: str
) -> None:
    monkeypatch.setenv(_TOKEN, token)

    error = _error(terminal, "--prometheus", address.replace("HOST", server.host))

    assert (error, "s3cret" in error, server.seen) == (Mentions(words), False, set())


@pytest.mark.parametrize(
    ("status", "body", "words"),
    [
        (401, "Unauthorized", f"denied access (HTTP 401); set {_TOKEN}"),
        (401, "no org id", f'set {_HEADERS} to "X-Scope-OrgID: TENANT"'),
        (422, {"status": "error", "error": "cannot select more than -search.maxSamplesPerQuery=100 samples"}, "raise that limit"),
        (200, "<html>", "does not serve Prometheus's API"),
        (200, {"status": "success"}, "does not serve Prometheus's API"),
        (503, "Service Unavailable", "unavailable (HTTP 503)"),
        (503, {"status": "error", "error": "query timed out in expression evaluation"}, "query.timeout"),
        (200, _EMPTY | {"warnings": ["store\x1b is down"]}, "Prometheus warned: store\ufffd is down"),
    ],
)
def test_bad_response_is_explained(terminal: Terminal, server: _Server, status: int, body: Any, words: str) -> None:
    server.response = status, body

    assert _error(terminal, "--prometheus", f"http://{server.host}") == Mentions(words)


def test_closed_port_is_explained(terminal: Terminal) -> None:
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{bound.getsockname()[1]}"

        assert _error(terminal, "--prometheus", url) == Mentions(f"cannot reach Prometheus at {url}: Connection refused")


def test_service_of_the_operator_is_found(terminal: Terminal) -> None:
    terminal.objects["services"] = [_service("monitoring"), _service("agents", "prometheus-agent-operated")]
    terminal.answers |= {f"{_PROXY}/api/v1/{name}": _EMPTY for name in ("query", "query_range")}

    assert _error(terminal) == Mentions("Prometheus at monitoring/prometheus-operated:9090 has no vGPU metrics")


@pytest.mark.parametrize(
    ("services", "words"),
    [
        (None, "may not list Services"),
        ([], "found no Service"),
        ([_service("without-ports") | {"spec": {"clusterIP": "None"}}], "found no Service"),
        ([_service("a"), _service("b")], "one of a/prometheus-operated:9090, b/prometheus-operated:9090"),
    ],
)
def test_failed_search_says_what_to_pass(terminal: Terminal, services: Any, words: str) -> None:
    terminal.objects["services"] = services

    error = _error(terminal)

    assert (error, error) == (Mentions(words), Mentions("pass --prometheus"))


@pytest.mark.parametrize(
    ("answer", "words"),
    [
        ({"kind": "Status", "code": 403, "reason": "Forbidden", "message": "forbidden"}, "`get` on services/proxy"),
        ({"kind": "Status", "code": 503, "reason": "ServiceUnavailable", "message": "no endpoints available"}, "no endpoints"),
        ({"status": 401, "text": "Unauthorized"}, "forwards no credentials"),
    ],
)
def test_failure_behind_the_api_server_is_explained(terminal: Terminal, answer: Any, words: str) -> None:
    terminal.answers[f"{_PROXY}/prom/api/v1/query"] = answer

    assert _error(terminal, "--prometheus", "monitoring/prometheus-operated:9090/prom") == Mentions(words)


def test_partial_response_is_stated_in_each_format(terminal: Terminal) -> None:
    series = {"metric": {"node": "a", "source": "nvml", "namespace": "x"}, "value": [0, "1"]}
    terminal.answers[f"{_PROXY}/api/v1/query"] = {"status": "success", "data": {"result": [series]}, "warnings": ["no store"]}
    terminal.answers[f"{_PROXY}/api/v1/query_range"] = _EMPTY
    arguments = ("report", "--since", "1m", "--prometheus", "monitoring/prometheus-operated:9090")

    for form in ((), ("-ocsv",), ("-ojson",)):
        assert terminal.type(*arguments, *form).stdout == Mentions("may be partial. Prometheus warned: no store")


def test_discovered_service_is_named_in_each_format(terminal: Terminal) -> None:
    series = {"metric": {"node": "a", "source": "nvml", "namespace": "x"}, "value": [0, "1"]}
    terminal.objects["services"] = [_service("monitoring")]
    terminal.answers[f"{_PROXY}/api/v1/query"] = {"status": "success", "data": {"result": [series]}}
    terminal.answers[f"{_PROXY}/api/v1/query_range"] = _EMPTY

    for form in ((), ("-ocsv",), ("-ojson",)):
        assert terminal.type("report", "--since", "1m", *form).stdout == Mentions(
            "The data is from the Service monitoring/prometheus-operated:9090", "--prometheus"
        )
    chosen = terminal.type("report", "--since", "1m", "--prometheus", "monitoring/prometheus-operated:9090").stdout
    assert ("TOTAL" in chosen, "The data is from" in chosen) == (True, False)
