"""The configuration of the controller, from the command line and the environment."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from vgpu_daemon import options
from vgpu_daemon.run import BadUsage
from vgpu_kube.quantity import parse_quantity
from vgpu_state.errors import MalformedInput
from vgpu_state.units import GIB

PROG = "vgpu-controller"
OPTIONS = (
    options.RUN_DIR,
    options.CONTROLLER_NAMESPACE,
    options.PREEMPTION,
    options.PLACEHOLDERS,
    options.AUTOSCALED_GPU_MEMORY,
    options.HTTP_LISTEN,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The controller's settings. `namespace` has its Lease. `http_listen` is HOST:PORT for probes and metrics, or "" for none."""

    run_dir: Path
    namespace: str
    http_listen: str
    has_placeholders: bool
    autoscaled_gpu_bytes: int  # 0 if unknown
    has_preemption: bool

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
        has_preemption=options.flag(values, options.PREEMPTION),
        has_placeholders=options.flag(values, options.PLACEHOLDERS),
        autoscaled_gpu_bytes=_gpu_bytes(values[options.AUTOSCALED_GPU_MEMORY.name]),
    )


def _gpu_bytes(text: str) -> int:
    if not text:
        return 0
    with suppress(MalformedInput):
        if (gpu_bytes := parse_quantity(text, field="memory")) >= GIB:
            return gpu_bytes
    raise BadUsage(f"--{options.AUTOSCALED_GPU_MEMORY.name} is {text!r}; expected a GPU's memory with its unit, such as 80Gi")
