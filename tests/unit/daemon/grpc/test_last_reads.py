"""Before a server stops, `read_all` waits for the calls of the clients that it has accepted."""

import asyncio

import pytest

from vgpu_proto import registrations
from vgpu_testkit.faults import garbage

CALL = garbage.call("/vgpu.registrations.v1.Registrations/RecordPids", garbage.message(b""))


@pytest.mark.parametrize(("sent_after_s", "calls", "waited_s"), [(0, 1, 0), (3, 1, 3), (60, 0, 5)])
async def test_first_call_of_a_slow_client_is_awaited_within_the_limit(
    serving, socket_path, virtual_time, sent_after_s, calls, waited_s
):
    requests = []

    async def record(request):
        requests.append(request)
        return registrations.RecordPidsResponse()

    async with serving(record) as server:
        reader, writer = await asyncio.open_unix_connection(socket_path)
        await reader.read(1)  # the server's settings show that it has accepted the connection
        sending = asyncio.get_running_loop().call_later(sent_after_s, writer.write, CALL)
        began_s = virtual_time.now_s

        await server.read_all(within_s=5)

        assert (len(requests), round(virtual_time.since(began_s))) == (calls, waited_s)
        sending.cancel()
        writer.close()
        await writer.wait_closed()
