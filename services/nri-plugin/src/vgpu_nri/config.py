"""The configuration of nri-plugin, from the command line and the environment."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from vgpu_daemon import options, sockets
from vgpu_daemon.keeper import DescriptorStore

PROG: Final = "vgpu-nri-plugin"
OPTIONS = (options.RUN_DIR, options.NRI_SOCKET, options.RUNTIME_POD_UID, options.HTTP_LISTEN)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The configuration of nri-plugin. `http_listen` is HOST:PORT, or "" for none."""

    run_dir: Path
    nri_socket: str
    runtime_pod_uid: str
    http_listen: str
    descriptor_store: DescriptorStore | None

    @property
    def partitions_socket(self) -> Path:
        return self.run_dir / "partitions" / "claims.sock"

    @property
    def debug_socket(self) -> Path:
        return self.run_dir / "debug" / "nri.sock"

    def directories(self, *, has_session: bool) -> tuple[Path, ...]:
        """The host directories that this process needs. An open session does not need the directory of the NRI socket."""
        own = (self.run_dir, self.partitions_socket.parent)
        return own if has_session else (*own, Path(self.nri_socket).parent)

    @property
    def lock(self) -> Path:
        return self.run_dir / "nri-plugin.lock"

    @property
    def succession_socket(self) -> Path:
        """The socket on which a standby instance receives the connection to the runtime. See `runtime.succession`."""
        return self.run_dir / "succession.sock"

    @property
    def containers(self) -> Path:
        """The directory with the vGPU containers that the runtime has reported. See `ledger.files`."""
        return self.run_dir / "containers"

    @property
    def confirmed_session(self) -> Path:
        """A file that names the last session with the node's own runtime. See `ledger.node_runtime`."""
        return self.run_dir / "nri-plugin.confirmed-session"

    @property
    def episode(self) -> Path:
        """A file that exists after nri-plugin has failed its liveness probe because it had no session. See `health`."""
        return self.run_dir / "nri-plugin.no-session"


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> Config:
    """Parses the configuration. An invalid command line makes the process exit with code 2.

    Raises:
        BadUsage: a path is too long for a socket. The message names the option.
    """
    values = options.parse(PROG, OPTIONS, argv, environ)
    config = Config(
        run_dir=Path(values["run-dir"]),
        nri_socket=values["nri-socket"],
        runtime_pod_uid=values["runtime-pod-uid"],
        http_listen=values["http-listen"],
        descriptor_store=DescriptorStore.of_supervisor(environ),
    )
    sockets.check_path(config.partitions_socket, option=options.RUN_DIR.name)
    sockets.check_path(Path(config.nri_socket), option=options.NRI_SOCKET.name)
    return config
