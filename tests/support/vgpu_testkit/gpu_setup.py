"""gpu-setup as a process on a fake node."""

from __future__ import annotations

from pathlib import Path

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.folders import Node
from vgpu_testkit.node.mig_driver import PRIVILEGED, UNPRIVILEGED
from vgpu_testkit.zygote.daemon import ForkedDaemon, forked
from vgpu_testkit.zygote.timers import DEFAULTS, NEVER_S

STATUS_AGE = "vgpu_gpus.setup.file:_OLD_S"
_TIMERS = {
    **DEFAULTS,
    "vgpu_gpu_setup.app:_PATIENCE_S": NEVER_S,
    "vgpu_gpu_setup.operations:_LOCK_S": NEVER_S,
}


def directory(node: Node) -> Path:
    return node.run_dir / "gpu-setup"


def client(node: Node) -> SetupClient:
    """Its calls block, so an async test runs them with `asyncio.to_thread`."""
    return SetupClient(directory(node))


def peer_environment(node: Node) -> dict[str, str]:
    """The variables of a dra-plugin or monitor that has no privileges, and uses gpu-setup instead."""
    return {"VGPU_GPU_SETUP_DIR": str(directory(node)), **UNPRIVILEGED}


def make_gpu_setup(node: Node, *, proc_root: Path, native: Path, poll_s: float = 0.05) -> ForkedDaemon:
    """The process, not started. `proc_root` is dra-plugin's, such as `bench.host.proc_root`."""
    _link_driver(node, proc_root)
    (node.root / "logs").mkdir(exist_ok=True)
    daemon = Daemon(
        name="gpu-setup",
        module="vgpu_gpu_setup",
        debug_socket=directory(node) / "debug.sock",
        log=node.root / "logs/gpu-setup.log",
        arguments=[],
        environment={
            "VGPU_GPU_SETUP_DIR": str(directory(node)),
            "VGPU_RUN_DIR": str(node.run_dir),
            "VGPU_DRIVER_ROOT": str(node.driver_root),
            "VGPU_PROC_ROOT": str(proc_root),
            "VGPU_USAGE_POLL": str(poll_s),
            **PRIVILEGED,
        },
    )
    return forked(daemon, native=native, timers=_TIMERS)


def _link_driver(node: Node, proc_root: Path) -> None:
    """On a real node, the driver's files are in the same /proc as the boot ID."""
    for name in ("driver", "devices"):
        if not (proc_root / name).exists():
            (proc_root / name).symlink_to(node.proc_root / name)
