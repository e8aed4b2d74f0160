"""The private sockets of nri-plugin and registry."""

from pathlib import Path

from grpclib.const import Handler

from vgpu_dra.open_sockets import InheritableSockets
from vgpu_dra.peers import sockets


class NoCalls:
    def __mapping__(self) -> dict[str, Handler]:
        return {}


async def test_registry_gets_into_a_directory_that_an_earlier_version_made_for_root(short_dir: Path) -> None:
    (short_dir / "registrations").mkdir(mode=0o700)

    server = sockets.serve_registry(short_dir / "registrations/claims.sock", NoCalls(), InheritableSockets(None))
    await server.stop(0)

    assert (short_dir / "registrations").stat().st_mode & 0o777 == 0o755
    assert (short_dir / "registrations/claims.sock").stat().st_mode & 0o777 == 0o660
