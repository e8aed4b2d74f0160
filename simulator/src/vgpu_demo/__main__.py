"""`make demo`: pods share the GPUs of a simulated node with 8 H100. It needs neither a cluster nor a GPU."""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import tempfile
from pathlib import Path

from grpclib.exceptions import GRPCError

from vgpu_demo.performance import perform
from vgpu_demo.report import Mismatch, Report
from vgpu_demo.runtimes import BadChoice, choose, open_stage
from vgpu_demo.supervisor import Supervisor
from vgpu_demo.users import monitor
from vgpu_simulator.containerd.daemon import ContainerdFailed
from vgpu_simulator.kubelet.values import CallFailed, KubeletRefusal
from vgpu_simulator.node.daemons import DaemonFailed, StackPaths, make_stack
from vgpu_simulator.node.folders import build_node

_REPOSITORY = Path(__file__).parents[3]


async def tell(report: Report, choice: str, root: Path) -> str:
    """Runs all steps on a node of the demo's own. Returns the line that the demo ends with."""
    native = _REPOSITORY / "build" / "native"
    node = build_node(root / "node", fixture="h100x8", native=native)
    claims = root / "claims"
    async with open_stage(choice, root, node, native) as stage:
        paths = StackPaths(claims=claims, nri_socket=stage.nri_socket, proc_root=stage.proc_root, cgroup_root=stage.cgroup_root)
        stack = make_stack(node, paths)
        with monitor(stack):
            return await perform(report, stage=stage, stack=stack, supervisor=Supervisor(stack), claims=claims)


def main() -> int:
    """Returns 0 if every check holds. Otherwise prints what went wrong, and returns 1, or 2 for a wrong DEMO_RUNTIME."""
    report = Report()
    root = Path(tempfile.mkdtemp(prefix="vgpu-demo-"))
    try:
        choice = choose(os.environ.get("DEMO_RUNTIME", ""))
        last = asyncio.run(tell(report, choice, root))
    except BadChoice as exc:
        print(f"demo: {exc}", file=sys.stderr)
        return 2
    except (Mismatch, DaemonFailed, ContainerdFailed, CallFailed, KubeletRefusal, GRPCError, TimeoutError) as exc:
        report.document["result"] = f"failed: {exc}"
        report.write(_REPOSITORY / "demo.json")
        print(
            f"\ndemo failed: {str(exc) or type(exc).__name__}\nthe logs of the processes are in {root}/node/logs", file=sys.stderr
        )
        return 1
    shutil.rmtree(root, ignore_errors=True)
    report.document["result"] = last
    report.write(_REPOSITORY / "demo.json")
    print(f"\nall of this is also in demo.json\n{last}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
