"""kubectl vgpu repeats a throttled request after `Retry-After`, for as long as a user would wait."""

import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from vgpu_kubectl.transport.http import HttpClient, response_error

TOO_MANY = b"Too many requests, please try again later.\n"


class Waits(threading.Event):
    """Records each wait instead of sleeping."""

    def __init__(self):
        super().__init__()
        self.seconds = []

    def wait(self, timeout=None):
        self.seconds.append(timeout)
        return self.is_set()


class Throttling(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
        is_throttled = bool(self.server.retry_afters)
        self.send_response_only(429 if is_throttled else 201)
        if is_throttled and (header := self.server.retry_afters.pop(0)):
            self.send_header("Retry-After", header)
        self.end_headers()
        self.wfile.write(TOO_MANY if is_throttled else b"{}")


class Server(HTTPServer):
    """Also the route to itself. It throttles one request for each entry of `retry_afters`; None sends no header."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Throttling)
        self.retry_afters, self.bodies = [], []

    def connect(self, timeout_s):
        return HTTPConnection("127.0.0.1", self.server_port, timeout=timeout_s)

    def headers(self):
        return {}


@pytest.fixture
def server():
    with Server() as server, ThreadPoolExecutor(1) as serving:
        serving.submit(server.serve_forever, 0.002)
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("retry_afters", "waits_s", "status"),
    [(["4", "8"], [4, 8], 201), ([None], [1], 201), (["1"] * 11, [1] * 10, 429), (["16", "16"], [16], 429)],
)
def test_request_is_repeated_up_to_ten_times_within_its_timeout(server, retry_afters, waits_s, status):
    server.retry_afters, waits = list(retry_afters), Waits()

    assert HttpClient(server, waits).request("/x", 30, 100, "POST", {"a": 1})[0] == status

    assert waits.seconds == waits_s
    assert server.bodies == [b'{"a":1}'] * (len(waits_s) + 1)


def test_closed_client_stops_waiting(server):
    server.retry_afters, client = ["20"], HttpClient(server)
    client.closed.set()

    assert client.request("/x", 30, 100, "POST", {"a": 1})[0] == 429


def test_error_says_that_the_api_server_is_overloaded():
    expected = "the API server is overloaded (Too many requests, please try again later.); try again later"

    assert str(response_error(429, TOO_MANY)) == expected
