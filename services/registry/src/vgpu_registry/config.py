"""The configuration of registry, from the command line and the environment."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from vgpu_daemon import options, sockets
from vgpu_state.layout import Layout

PROG = "vgpu-registry"

OPTIONS = (options.MANAGER_DIR, options.RUN_DIR, options.PROC_ROOT, options.CGROUP_ROOT, options.HTTP_LISTEN)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The configuration of registry. Paths are as this process sees them. `http_listen` is HOST:PORT, or "" for no TCP."""

    layout: Layout
    run_dir: Path
    proc_root: Path
    cgroup_root: Path
    http_listen: str

    @property
    def registrations_socket(self) -> Path:
        """The socket on which dra-plugin accepts PID lists."""
        return self.run_dir / "registrations" / "claims.sock"

    @property
    def handover_socket(self) -> Path:
        """The socket on which dra-plugin hands over the registration sockets."""
        return self.registrations_socket.with_name("listen.sock")

    @property
    def debug_socket(self) -> Path:
        """The debug socket. It is in a separate directory, so that registry cannot replace those of the other processes."""
        return self.run_dir / "registry" / "registry.sock"

    @property
    def lock(self) -> Path:
        """The lock of the instance that serves."""
        return self.run_dir / "registry" / "registry.lock"


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> Config:
    """Parses the configuration. An invalid command line makes the process exit with code 2.

    Raises:
        BadUsage: a path is too long for a socket. The message names the option.
    """
    value = options.parse(PROG, OPTIONS, argv, environ)
    config = Config(
        layout=Layout(PurePosixPath(value[options.MANAGER_DIR.name])),
        run_dir=Path(value[options.RUN_DIR.name]),
        proc_root=Path(value[options.PROC_ROOT.name]),
        cgroup_root=Path(value[options.CGROUP_ROOT.name]),
        http_listen=value[options.HTTP_LISTEN.name],
    )
    sockets.check_path(config.registrations_socket, option=options.RUN_DIR.name)
    return config
