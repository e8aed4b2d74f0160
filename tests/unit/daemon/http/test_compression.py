"""A service's documents are compressed for clients that accept it."""

from pathlib import Path

import aiohttp
import pytest
from prometheus_client import CollectorRegistry

from vgpu_daemon.http.endpoint import Endpoint

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.mark.parametrize(
    ("accepted", "expected"), [("gzip", "gzip"), ("br, gzip", "gzip"), ("identity", None), ("gzip;q=0", None)]
)
async def test_a_document_is_compressed_only_on_request(tmp_path: Path, accepted: str, expected: str | None) -> None:
    endpoint = Endpoint(live=lambda: None, ready=lambda: None, directories=lambda: (), metrics=CollectorRegistry(), debug={})
    async with endpoint.serve(tcp="", unix=tmp_path / "a.sock", documents={"/usage": lambda: b"[1, 2]"}) as debug_socket:
        debug_socket.take_name()
        async with (
            aiohttp.ClientSession("http://x", connector=aiohttp.UnixConnector(str(tmp_path / "a.sock"))) as session,
            session.get("/usage", headers={"Accept-Encoding": accepted}) as answer,
        ):
            assert (answer.headers.get("Content-Encoding"), await answer.json()) == (expected, [1, 2])
