"""nri-plugin is back within a second of its peer, after an outage of any length. All timers are the shipped ones."""

from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_nri import app
from vgpu_testkit.nri import bench, fake_partitions, runtime_end
from vgpu_testkit.nri.fake_partitions import FakePartitions

_OUTAGES_S = [pytest.param(0.5, id="control"), 3.1, 45.1, 200.1]


@pytest.mark.parametrize("outage_s", _OUTAGES_S)
@pytest.mark.parametrize("session_s", [2, 40])
async def test_plugin_returns_with_the_runtime_and_logs_each_outage_once(virtual_time, dra, config, outage_s, session_s):
    gaps_s = []
    with capture_logs() as lines:
        async with bench.running(config, app.Timing()):
            for _ in range(4):
                await virtual_time.advance(outage_s)
                async with runtime_end.listening(Path(config.nri_socket)) as runtime:
                    back_s = virtual_time.now_s
                    await (await runtime.accept()).attach()
                    gaps_s.append(virtual_time.since(back_s))
                    await virtual_time.advance(session_s)
                    metrics = await bench.page(config, "/metrics")

    assert max(gaps_s) <= 0.2
    assert [line["event"] for line in lines].count("runtime unreachable") == 4
    assert 'vgpu_nri_closes_total{reason="unreachable"} 4.0' in metrics


async def test_plugin_backs_off_from_a_runtime_that_keeps_running_and_closes_each_connection(virtual_time, runtime, config):
    connected_s = []
    async with bench.running(config, app.Timing()):
        for _ in range(8):
            connection = await runtime.connections.get()
            connected_s.append(round(virtual_time.now_s))
            await connection.accept_registration()
            connection.close()

    assert connected_s == [0, 1, 3, 7, 15, 31, 61, 91]


@pytest.mark.parametrize("outage_s", _OUTAGES_S)
async def test_plugin_returns_with_dra_plugin_at_its_first_start_and_later(virtual_time, runtime, config, outage_s):
    gaps_s = []
    async with bench.running(config, app.Timing()):
        await (await runtime.accept()).attach()
        for _ in range(2):
            await virtual_time.advance(outage_s)
            dra, back_s = FakePartitions(), virtual_time.now_s
            async with fake_partitions.serving(dra, config.partitions_socket):
                await dra.wait_for("RenewSession")
                gaps_s.append(virtual_time.since(back_s))

    assert max(gaps_s) < 1
