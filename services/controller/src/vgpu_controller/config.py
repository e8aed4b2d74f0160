"""The configuration of the controller, from the command line and the environment."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon import options

PROG = "vgpu-controller"
OPTIONS = (
    options.RUN_DIR,
    options.CONTROLLER_NAMESPACE,
    options.HTTP_LISTEN,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The controller's settings. `namespace` has its Lease. `http_listen` is HOST:PORT for probes and metrics, or "" for none."""

    run_dir: Path
    namespace: str
    http_listen: str

    @property
    def debug_socket(self) -> Path:
        return self.run_dir / "controller" / "controller.sock"


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> Config:
    """Returns the configuration. An invalid command line exits the process with code 2.

    Raises:
        BadUsage: a value is malformed. The message names the option.
    """
    values = options.parse(PROG, OPTIONS, argv, environ)
    return Config(
        run_dir=options.absolute_path(values, options.RUN_DIR),
        namespace=values[options.CONTROLLER_NAMESPACE.name],
        http_listen=values[options.HTTP_LISTEN.name],
    )
