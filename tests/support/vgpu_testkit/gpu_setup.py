"""gpu-setup as a process on a fake node."""

import asyncio
from collections.abc import Callable
from pathlib import Path

from vgpu_dra.claims.hardware.gpu_setup_client import SetupClient
from vgpu_gpus.setup import encoding, events
from vgpu_gpus.setup.events import EventLog
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.folders import Node
from vgpu_state.errors import NotReady, VgpuError
from vgpu_testkit.node.mig_driver import PRIVILEGED, UNPRIVILEGED
from vgpu_testkit.zygote.daemon import ForkedDaemon, forked
from vgpu_testkit.zygote.timers import DEFAULTS, NEVER_S

STATUS_AGE = "vgpu_gpus.setup.file:_OLD_S"
HEARTBEAT = "vgpu_gpu_setup.events:_HEARTBEAT_S"
_TIMERS = {
    **DEFAULTS,
    HEARTBEAT: NEVER_S,
    "vgpu_gpu_setup.app:_POLL_TIMEOUT_S": NEVER_S,
    "vgpu_gpu_setup.operations:_LOCK_S": NEVER_S,
}


def directory(node: Node) -> Path:
    return node.run_dir / "gpu-setup"


def client(node: Node) -> SetupClient:
    """Its calls block, so an async test runs them with `asyncio.to_thread`."""
    return SetupClient(directory(node))


def event_log(node: Node) -> EventLog:
    """What gpu-setup has relayed, and to which GPUs it listens. Empty without the file."""
    path = directory(node) / events.PATH
    return encoding.decode(EventLog, path.read_bytes()) if path.exists() else EventLog(boot_id="", started_us=0, listened_us=0)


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


def restart(setup: Daemon, *, path: str = "/readyz") -> None:
    setup.kill()
    setup.start()
    asyncio.run(setup.ready(path=path))


def outcome(call: Callable[[], object]) -> str:
    """The class of the error that a call raises, or an empty string."""
    try:
        call()
    except VgpuError as exc:
        return "NotReady" if isinstance(exc, NotReady) else type(exc).__name__
    return ""


def _link_driver(node: Node, proc_root: Path) -> None:
    """On a real node, the driver's files are in the same /proc as the boot ID."""
    for name in ("driver", "devices"):
        if not (proc_root / name).exists():
            (proc_root / name).symlink_to(node.proc_root / name)
