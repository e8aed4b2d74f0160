"""Which certificate the server shows while its files change."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.polling import until
from vgpu_testkit.webhook.served import Served, new_pair, served
from vgpu_webhook.admission import AdmissionResponse, Review


async def _allow(_: Review) -> AdmissionResponse:
    return AdmissionResponse()


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Served]:
    async with served(tmp_path, {"": _allow}) as found:
        yield found


async def test_new_connections_get_the_new_certificate_and_open_ones_go_on(server: Served) -> None:
    assert (await server.ask("/"))[0] == 200
    renewed = new_pair()

    server.put(renewed)

    async def is_shown() -> bool:
        return await server.shown() == renewed.certificate.decode()

    await until(is_shown)
    assert (await server.ask("/"))[0] == 200
    assert len(server.connected) == 1
    assert server.metrics.registry.get_sample_value("vgpu_webhook_certificate_end_seconds") == renewed.ends_at.timestamp()


async def test_last_good_certificate_stays_while_the_files_are_bad_and_a_metric_says_so(server: Served) -> None:
    good = await server.shown()

    server.put(replace(new_pair(), key=new_pair().key))

    async def is_told() -> bool:
        return server.metrics.registry.get_sample_value("vgpu_webhook_certificate_fault") == 1

    await until(is_told)
    assert await server.shown() == good
    assert server.certificates.fault is None
