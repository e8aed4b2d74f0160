"""The configuration of nri-plugin, from the command line and the environment."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from vgpu_daemon import options, sockets
from vgpu_daemon.keeper import Deposit

PROG: Final = "vgpu-nri-plugin"
OPTIONS = (options.RUN_DIR, options.NRI_SOCKET, options.HTTP_LISTEN)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """`http_listen` is HOST:PORT, "" for none."""

    run_dir: Path
    nri_socket: str
    http_listen: str = ""
    deposit: Deposit | None = None

    @property
    def partitions_socket(self) -> Path:
        return self.run_dir / "partitions" / "claims.sock"

    @property
    def debug_socket(self) -> Path:
        return self.run_dir / "debug" / "nri.sock"

    def directories(self, *, has_session: bool) -> tuple[Path, ...]:
        """What this process needs from the host. A session stays open also when the directory of the runtime's socket is gone."""
        own = (self.run_dir, self.partitions_socket.parent)
        return own if has_session else (*own, Path(self.nri_socket).parent)

    @property
    def lock(self) -> Path:
        return self.run_dir / "nri-plugin.lock"

    @property
    def succession_socket(self) -> Path:
        """Where an instance that waits for the lock gets the connection to the runtime. See `runtime.succession`."""
        return self.run_dir / "succession.sock"

    @property
    def containers(self) -> Path:
        """A folder with the vGPU containers that the runtime has told of. See `ledger.files`."""
        return self.run_dir / "containers"

    @property
    def episode(self) -> Path:
        """A file that exists after nri-plugin has asked for a restart because it had no session. See `health`."""
        return self.run_dir / "nri-plugin.no-session"


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> Config:
    """The configuration. A wrong command line ends the process with exit code 2.

    Raises:
        BadUsage: a path is too long for a socket. The message names the option.
    """
    given = options.parse(PROG, OPTIONS, argv, environ)
    config = Config(
        run_dir=Path(given["run-dir"]),
        nri_socket=given["nri-socket"],
        http_listen=given["http-listen"],
        deposit=Deposit.of_keeper(environ),
    )
    sockets.check_path(config.partitions_socket, option=options.RUN_DIR.name)
    sockets.check_path(Path(config.nri_socket), option=options.NRI_SOCKET.name)
    return config
