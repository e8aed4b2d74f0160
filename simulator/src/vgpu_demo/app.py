"""The command line of `vgpu-demo`."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from vgpu_demo.report import Report
from vgpu_state import __version__


def main(arguments: Sequence[str] | None = None) -> int:
    """Returns 0 if every check of the demo holds, 1 if one fails, and 2 if the demo cannot start."""
    parser = _parser()
    chosen = parser.parse_args(arguments)
    if sys.platform != "linux":
        parser.error("the demo requires Linux; run it in a Linux container or virtual machine")
    if chosen.native and not (chosen.native / "libnvidia-ml.so.1").exists():
        parser.error(f"--native: {chosen.native} has no libnvidia-ml.so.1; run `make native`, or omit the option")
    report = Report()
    try:
        report.write(chosen.report)
    except OSError as exc:
        parser.error(f"--report: cannot write {chosen.report}: {exc.strerror}")
    try:
        from vgpu_demo.run import run  # imports modules that need Linux

        return run(report, runtime=os.environ.get("DEMO_RUNTIME", ""), native=chosen.native and chosen.native.resolve())
    except KeyboardInterrupt:
        return 130
    finally:
        report.write(chosen.report)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="vgpu-demo",
        description="Runs pods that share the GPUs of a simulated node. Requires Linux, gcc and make, but no GPU or root.",
        epilog="DEMO_RUNTIME selects the container runtime: stand-in, or containerd (the default for root, if it is installed).",
    )
    parser.add_argument("--report", type=Path, default=os.devnull, metavar="FILE", help="also write the results as JSON")
    parser.add_argument("--native", type=Path, metavar="DIR", help="use the output of `make native` instead of compiling")
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    return parser
