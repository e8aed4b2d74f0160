"""registry is back within a second of dra-plugin, after an outage of any length. The timers are the shipped ones."""

import pytest

from vgpu_daemon import handover, run, sockets
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_registry.containers.tenants import Tenants
from vgpu_registry.registration_sockets import RegistrationSockets


@pytest.mark.parametrize("outage_s", [pytest.param(0.1, id="control"), 45.1, 200.1])
async def test_registry_requests_its_sockets_as_soon_as_dra_plugin_is_back(short_dir, virtual_time, outage_s):
    receiver = RegistrationSockets(GrpcServer([], name="registry", limits=PeerLimits()), short_dir / "s", tenants=Tenants())
    gaps_s = []
    async with run.background_tasks({"sockets": receiver.serve()}):
        for _ in ("missing socket", "socket without a listener"):
            await virtual_time.advance(outage_s)
            with sockets.publish(short_dir / "s", mode=0o600, kind=handover.KIND) as listener:
                back_s = virtual_time.now_s
                (await sockets.accept(listener))[0].close()
                gaps_s.append(virtual_time.since(back_s))

    assert gaps_s == [0.1, 0.1]
