"""The command line of `vgpu-demo`."""

import argparse
import io
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from vgpu_demo.report import Report
from vgpu_state import __version__

_HARDWARE_REPORT = "vgpu-hardware.json"


def main(arguments: Sequence[str] | None = None) -> int:
    """Returns 0 if every check of the demo holds, 1 if one fails, and 2 if the demo cannot start."""
    parser = _parser()
    chosen = parser.parse_args(arguments)
    if sys.platform != "linux":
        parser.error("the demo requires Linux; run it in a Linux container or virtual machine")
    if chosen.hardware:
        return _check_hardware(parser, chosen)
    for option in ("library", "skip-limits", "skip-managed", "allow-busy"):
        if getattr(chosen, option.replace("-", "_")):
            parser.error(f"--{option} requires --hardware")
    return _run_demo(parser, chosen)


def _run_demo(parser: argparse.ArgumentParser, chosen: argparse.Namespace) -> int:
    chosen.report = chosen.report or Path(os.devnull)
    if chosen.native and not (chosen.native / "libnvidia-ml.so.1").exists():
        parser.error(f"--native: {chosen.native} has no libnvidia-ml.so.1; run `make native`, or omit the option")
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="replace")  # the locale may lack the characters of the pictures
    report = Report(is_verbose=chosen.verbose)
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


def _check_hardware(parser: argparse.ArgumentParser, chosen: argparse.Namespace) -> int:
    from vgpu_hardware_check.command import check_hardware  # imports modules that need Linux
    from vgpu_hardware_check.machine import CannotCheck

    try:
        report_path = chosen.report or Path(_HARDWARE_REPORT)
        return check_hardware(
            library_path=chosen.library,
            report_path=report_path,
            allow_busy=chosen.allow_busy,
            skips_limits=chosen.skip_limits,
            skips_managed=chosen.skip_managed,
        )
    except CannotCheck as exc:
        parser.exit(2, f"{parser.prog}: error: {exc}\n")
    except KeyboardInterrupt:
        return 130


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="vgpu-demo",
        description="Runs pods that share the GPUs of a simulated node. Requires Linux, gcc and make, but no GPU or root.",
        epilog="DEMO_RUNTIME selects the container runtime: stand-in, or containerd (the default for root, if it is installed).",
    )
    parser.add_argument("--report", type=Path, metavar="FILE", help="also write the results as JSON")
    parser.add_argument("--verbose", action="store_true", help="also print the checks of crashes, restarts and cleanup")
    gpus = parser.add_mutually_exclusive_group()
    gpus.add_argument("--native", type=Path, metavar="DIR", help="use the output of `make native` instead of compiling")
    gpus.add_argument(
        "--hardware",
        action="store_true",
        help=f"instead, check this machine's NVIDIA GPU, and write {_HARDWARE_REPORT}; needs no compiler, cluster or root",
    )
    limits = parser.add_mutually_exclusive_group()
    limits.add_argument("--library", type=Path, metavar="FILE", help="with --hardware, test this external libvgpu-control.so")
    limits.add_argument("--skip-limits", action="store_true", help="with --hardware, check only the GPU and its driver")
    parser.add_argument("--skip-managed", action="store_true", help="with --hardware, allocate no managed (unified) memory")
    parser.add_argument("--allow-busy", action="store_true", help="with --hardware, also load a GPU that another job uses")
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    return parser
