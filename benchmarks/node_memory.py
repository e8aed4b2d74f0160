"""Measures the PSS of our processes on a node of overlays/production, beside that of the last release. Requires root.

    PYTHONPATH=tests/support:benchmarks .venv/bin/python benchmarks/node_memory.py [--claims 24] [--alone | COMMIT ...]

It counts the five containers dra-plugin, nri-plugin, nri-plugin-spare, registry and monitor, each with its supervisor. Their
commands and Python settings come from the commit's Dockerfile and manifests. All commits use today's dependencies, unmodified,
and today's build of the enforcement library. The pause containers are not counted, and NVML is the simulator's.

The kernel's own PSS falls when unrelated processes map the same files, such as libpython. So this script reads the page tables,
and divides each physical page among our processes only.
"""

import argparse
import asyncio
import importlib.metadata
import json
import mmap
import os
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
import venv
from array import array
from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import yaml

from vgpu_benchmark.node import BenchmarkNode
from vgpu_benchmark.samples import cpu_ms
from vgpu_dra.library.builtin_files import built_folder
from vgpu_registry.pid_refresher import PERIOD_S
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon, make_monitor, read_page, waiting_socket
from vgpu_testkit.compatibility import commits, release

_ROOT = Path(__file__).parents[1]
_TODAY = "working tree"
_MANIFESTS = ("deploy/kustomize/base/daemonset.yaml", "deploy/kustomize/components/monitor/daemonset.yaml")
_LOCKS = ("services/requirements.lock", "services/dra-plugin/requirements.lock")
_SPARE = "nri-plugin-spare"
_IS_PRESENT, _FRAME = 1 << 63, (1 << 55) - 1  # Documentation/admin-guide/mm/pagemap.rst


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """Of one container. The restart is from SIGKILL until the next process answers on its debug socket."""

    supervisor_mib: float
    service_mib: float
    restart_cpu_ms: float


async def measure(source: Path, scratch: Path, *, claims: int) -> dict[str, Cost]:
    """The cost of each container with the code and the manifests in `source`."""
    async with BenchmarkNode(_ROOT / "build" / "native") as node:
        stack = node.services
        spare, monitor = replace(stack.nri, name=_SPARE), make_monitor(node.node, stack.dra, {})
        daemons = (*stack.daemons, spare, monitor)
        _run_as_shipped(daemons, source, scratch, libraries=node.node.nvml_library.parent)
        await node.start()
        with ExitStack() as at_end:
            for daemon in (spare, monitor):
                daemon.start()
                at_end.callback(daemon.stop)
            for workload in await node.run_many(claims):
                node.enter(workload)
                await node.register(workload)
                node.leave(workload)
            await asyncio.sleep(PERIOD_S + 2)  # each periodic task of the services has run
            for daemon in daemons:
                await _answers(daemon, "/metrics")
            pss = _pss_mib([pid for daemon in daemons for pid in (daemon.pid, daemon.kept_pid)])
            before = {daemon.name: (pss[daemon.pid], pss[daemon.kept_pid]) for daemon in daemons}
            restarts = {daemon.name: await _restart_cpu_ms(daemon) for daemon in daemons}
    return {name: Cost(supervisor_mib=a, service_mib=b, restart_cpu_ms=restarts[name]) for name, (a, b) in before.items()}


def _run_as_shipped(daemons: tuple[Daemon, ...], source: Path, scratch: Path, *, libraries: Path) -> None:
    """Gives the daemons the commands and variables of their containers, and a Python that has only the images' packages."""
    dockerfile = (source / "Dockerfile").read_text()
    pods = [next(yaml.safe_load_all((source / manifest).read_text()))["spec"]["template"]["spec"] for manifest in _MANIFESTS]
    containers = {container["name"]: container for pod in pods for container in pod["containers"]}
    python, packages = _install(source, scratch)
    for daemon in daemons:
        container = containers[daemon.name]
        stage = _with_parents(container["image"].removeprefix("vgpu-").partition(":")[0], dockerfile)
        variables = dict(word.split("=") for line in re.findall(r"^ENV (.*)", stage, re.MULTILINE) for word in line.split())
        command = container.get("command") or json.loads(re.findall(r"^ENTRYPOINT (.*)", stage, re.MULTILINE)[-1])
        daemon.program = f"import os; os.execv({str(python)!r}, {[str(python), *command[1:]]!r})"
        # Older releases find no GPU unless NVML can load libcuda. On a real node, NVIDIA's container runtime provides it.
        daemon.environment = daemon.environment | variables | {"PYTHONPATH": str(packages), "LD_LIBRARY_PATH": str(libraries)}
        # The standard library needs byte code too. Compiling at the start would leave garbage in the heap.
        writing = {**os.environ, **daemon.environment, "PYTHONDONTWRITEBYTECODE": ""}
        late = ", kubernetes_asyncio" if daemon.name == "dra-plugin" else ""
        subprocess.run([python, "-c", f"import vgpu_daemon.keeper, {daemon.module}.app{late}"], env=writing, check=True)


def _with_parents(stage: str, dockerfile: str) -> str:
    """Returns the instructions of a stage, after those of the stages that it is based on."""
    found = re.search(rf"^FROM (\S+) AS {re.escape(stage)}\n(.*?)(?=^FROM |\Z)", dockerfile, re.MULTILINE | re.DOTALL)
    return _with_parents(found[1], dockerfile) + found[2] if found else ""


def _install(source: Path, scratch: Path) -> tuple[Path, Path]:
    """An interpreter without packages, and a folder like /opt/vgpu: libraries import any optional package that they find."""
    venv.create(scratch / "python", symlinks=True)
    packages = scratch / "packages"
    for folder in (*source.glob("shared/*/src"), *source.glob("services/*/src")):
        shutil.copytree(folder, packages, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    built = built_folder()  # Git does not have it
    shutil.copytree(built, packages / "vgpu_dra/library/builtin" / built.name, dirs_exist_ok=True)
    for name in re.findall(r"^(\S+)==", "".join((_ROOT / lock).read_text() for lock in _LOCKS), re.MULTILINE):
        distribution = importlib.metadata.distribution(name)
        for file in distribution.files or ():
            if not {"..", "__pycache__"} & {*file.parts}:
                (packages / file).parent.mkdir(parents=True, exist_ok=True)
                (packages / file).symlink_to(file.locate())
    python, compiler = scratch / "python/bin/python", source / "deploy/compile_packages.py"
    if compiler.exists():  # the images of older commits have Python's own byte code
        subprocess.run([python, "-OO", compiler, packages], check=True)
    return python, packages


async def _answers(daemon: Daemon, path: str) -> None:
    """Returns when the supervisor's current child responds, be it active or standby."""
    deadline_s = time.monotonic() + 60
    while time.monotonic() < deadline_s:
        with suppress(OSError, IndexError):
            child = daemon.kept_pid
            for place in (waiting_socket(daemon.debug_socket, child), daemon.debug_socket):
                if _listener_of(place) == child:
                    await read_page(place, path)
                    return
        await asyncio.sleep(0.01)
    raise TimeoutError(f"{daemon.name} does not respond at {path}:\n{daemon.log_tail()}")


def _listener_of(path: Path) -> int | None:
    with socket.socket(socket.AF_UNIX) as client:
        if client.connect_ex(str(path)):
            return None
        return int(struct.unpack("3i", client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0])


async def _restart_cpu_ms(daemon: Daemon) -> float:
    killed = daemon.kept_pid
    os.kill(killed, signal.SIGKILL)
    await asyncio.to_thread(polling.wait_until, lambda: not os.path.exists(f"/proc/{killed}"), f"{daemon.name} has exited")
    await _answers(daemon, "/livez")
    return cpu_ms(daemon.kept_pid)


def _pss_mib(pids: list[int]) -> dict[int, float]:
    frames = {pid: _frames(pid) for pid in pids}
    users = Counter(frame for own in frames.values() for frame in own)
    return {pid: sum(mmap.PAGESIZE / users[frame] for frame in own) / 2**20 for pid, own in frames.items()}


def _frames(pid: int) -> set[int]:
    """The physical pages that the process has mapped."""
    frames: set[int] = set()
    with open(f"/proc/{pid}/pagemap", "rb", buffering=0) as pagemap:
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            first, end = (int(address, 16) // mmap.PAGESIZE for address in line.split()[0].split("-"))
            entries = array("Q", os.pread(pagemap.fileno(), 8 * (end - first), 8 * first))
            frames.update(entry & _FRAME for entry in entries if entry & _IS_PRESENT)
    if frames <= {0}:
        raise SystemExit("the kernel hides physical page numbers: run this as root, with CAP_SYS_ADMIN")
    return frames


def _table(costs: Mapping[str, Cost]) -> str:
    rows = [
        f"| {name} | {cost.supervisor_mib:.1f} | {cost.service_mib:.1f} | {cost.restart_cpu_ms:.0f} |"
        for name, cost in costs.items()
    ]
    header = "| Container | Supervisor, MiB | Service, MiB | CPU time of a restart, ms |\n|---|---|---|---|"
    return "\n".join((header, *rows))


def main() -> None:
    parser = argparse.ArgumentParser(description="Measures the PSS of our processes on a node.")
    parser.add_argument("commits", nargs="*", default=[release.COMMIT], metavar="COMMIT", help="to compare the working tree with")
    parser.add_argument("--alone", action="store_true", help="measure only the working tree")
    parser.add_argument("--claims", type=int, default=24, choices=range(640), metavar="0..639", help="each with a container")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("run this as root: only root can read the services' page tables")
    first_mib = None
    names = (_TODAY,) if options.alone else (*options.commits, _TODAY)
    for name in names:
        with tempfile.TemporaryDirectory(prefix="vm") as folder:
            scratch = Path(folder)
            source = _ROOT if name == _TODAY else scratch / "source"
            if name != _TODAY:
                source.mkdir()
                commits.unpack_services(name, source, "Dockerfile", "deploy")
            costs = asyncio.run(measure(source, scratch, claims=options.claims))
        total_mib = sum(cost.supervisor_mib + cost.service_mib for cost in costs.values())
        first_mib = first_mib or total_mib
        print(f"{name}: {total_mib:.1f} MiB, ratio {total_mib / first_mib:.2f}\n\n{_table(costs)}\n", flush=True)


if __name__ == "__main__":
    main()
