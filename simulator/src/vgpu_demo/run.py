"""Sets up the node of the demo in a temporary directory, runs the demo and reports the result."""

import asyncio
import shutil
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from grpclib.exceptions import GRPCError

from vgpu_demo.performance import perform
from vgpu_demo.report import Mismatch, Report
from vgpu_demo.runtimes import STAND_IN, BadChoice, choose, open_stage
from vgpu_demo.supervisor import Supervisor
from vgpu_demo.users import monitor
from vgpu_simulator.containerd.daemon import ContainerdFailed
from vgpu_simulator.kubelet.values import CallFailed, KubeletRefusal
from vgpu_simulator.native_build import BuildFailed, build_native, check_build_tools
from vgpu_simulator.node.daemons import DaemonFailed, StackPaths, make_stack
from vgpu_simulator.node.folders import build_node
from vgpu_simulator.scratch import NoScratchDirectory, find_scratch_directory


async def tell(report: Report, choice: str, root: Path, native: Path) -> str:
    """Runs all steps on a node of the demo's own. Returns the line that the demo ends with."""
    node = build_node(root / "node", fixture="h100x8", native=native)
    claims = root / "claims"
    async with open_stage(choice, root, node, native) as stage:
        paths = StackPaths(claims=claims, nri_socket=stage.nri_socket, proc_root=stage.proc_root, cgroup_root=stage.cgroup_root)
        stack = make_stack(node, paths)
        with monitor(stack):
            return await perform(report, stage=stage, stack=stack, supervisor=Supervisor(stack), claims=claims)


def run(report: Report, *, runtime: str, native: Path | None) -> int:
    """Returns 0 if every check holds. Otherwise prints what went wrong, and returns 1, or 2 if the demo cannot start."""
    with ExitStack() as stack:
        try:
            choice, parent = choose(runtime), find_scratch_directory()
            if native is None:
                check_build_tools()
                report.show("Compiling the simulated NVIDIA driver")
                native = build_native(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vgpu-native-", dir=parent))))
        except (BadChoice, BuildFailed, NoScratchDirectory) as exc:
            report.document["result"] = f"failed: {exc}"
            print(f"demo: {exc}", file=sys.stderr)
            return 2
        return _run_on(choice, report, native, parent=parent)


def _run_on(choice: str, report: Report, native: Path, *, parent: Path) -> int:
    root = Path(tempfile.mkdtemp(prefix="vgpu-demo-", dir=parent))
    try:
        last = asyncio.run(tell(report, choice, root, native))
    except KeyboardInterrupt:
        shutil.rmtree(root, ignore_errors=True)
        raise
    except (Mismatch, DaemonFailed, ContainerdFailed, CallFailed, KubeletRefusal, GRPCError, OSError) as exc:
        report.document["result"] = f"failed: {exc}"
        report.reveal()
        print(
            f"\ndemo failed: {str(exc) or type(exc).__name__}\nthe logs of the processes are in {root}/node/logs", file=sys.stderr
        )
        if choice != STAND_IN:
            print(f"to run without containerd, set DEMO_RUNTIME={STAND_IN}", file=sys.stderr)
        return 1
    shutil.rmtree(root, ignore_errors=True)
    report.document["result"] = last
    report.show(f"\n{last}")
    return 0
