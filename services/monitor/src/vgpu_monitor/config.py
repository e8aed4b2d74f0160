"""The configuration of the monitor, from the command line and the environment."""

import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from vgpu_daemon import options
from vgpu_daemon.run import BadUsage
from vgpu_kube.kubelet.pod_resources import SOCKET
from vgpu_state import ids
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import NodeName
from vgpu_state.layout import Layout

PROG = "vgpu-monitor"
OPTIONS = (
    options.MANAGER_DIR,
    options.RUN_DIR,
    options.KUBELET_DIR,
    options.CONTAINER_LOGS,
    options.PROC_ROOT,
    options.CGROUP_ROOT,
    options.DRIVER_ROOT,
    options.NODE_NAME,
    options.USAGE_POLL,
    options.VIRTUAL_MEMORY,
    options.SHARED_LOADS,
    options.GPU_SETUP_DIR,
    options.HTTP_LISTEN,
    options.POD_UID,
    options.PUBLIC_METRICS,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The configuration of the monitor.

    Paths are as this process sees them. `http_listen` is HOST:PORT, or "" for no TCP. `shared_loads` is None if it is disabled.
    """

    agent: Layout
    run_dir: Path
    kubelet_dir: Path
    container_logs: Path
    proc_root: Path
    driver_root: Path
    node: NodeName
    poll_s: float
    reads_virtual_memory: bool
    shared_loads: Path | None
    http_listen: str
    http_key: str  # "" if requests need none
    cgroup_root: Path
    gpu_setup_dir: Path | None  # None on a node without gpu-setup
    skips_idle_gpus: bool

    @property
    def directories(self) -> tuple[Path, ...]:
        """The host directories that this process needs."""
        pod_resources = (self.kubelet_dir / SOCKET).parent
        return Path(self.agent.root), self.debug_socket.parent, pod_resources, self.container_logs

    @property
    def health_files(self) -> tuple[Path, ...]:
        """The files in which dra-plugin and device-plugin store the health of the GPUs."""
        return Path(self.agent.health), self.run_dir / "device-plugin" / "health.json"

    @property
    def debug_socket(self) -> Path:
        return self.run_dir / "monitor" / "monitor.sock"


def parse_config(argv: Sequence[str], environ: Mapping[str, str]) -> Config:
    """Parses the configuration. An invalid command line makes the process exit with code 2.

    Raises:
        BadUsage: a value is malformed. The message names the option.
    """
    values = options.parse(PROG, OPTIONS, argv, environ)
    try:
        node = ids.parse_node_name(values[options.NODE_NAME.name] or socket.gethostname().lower())
    except MalformedInput as exc:
        raise BadUsage(str(exc)) from exc
    return Config(
        agent=Layout(PurePosixPath(options.absolute_path(values, options.MANAGER_DIR))),
        run_dir=options.absolute_path(values, options.RUN_DIR),
        kubelet_dir=options.absolute_path(values, options.KUBELET_DIR),
        container_logs=options.absolute_path(values, options.CONTAINER_LOGS),
        proc_root=options.absolute_path(values, options.PROC_ROOT),
        driver_root=options.absolute_path(values, options.DRIVER_ROOT),
        node=node,
        poll_s=options.seconds(values, options.USAGE_POLL),
        skips_idle_gpus=not options.is_set(options.USAGE_POLL, argv, environ),
        reads_virtual_memory=options.flag(values, options.VIRTUAL_MEMORY),
        shared_loads=options.absolute_path(values, options.SHARED_LOADS) if values[options.SHARED_LOADS.name] else None,
        http_listen=values[options.HTTP_LISTEN.name],
        http_key=options.http_key(values),
        cgroup_root=options.absolute_path(values, options.CGROUP_ROOT),
        gpu_setup_dir=options.absolute_path(values, options.GPU_SETUP_DIR) if values["gpu-setup-dir"] else None,
    )
