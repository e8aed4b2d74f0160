"""Measures how much GPU memory three programs get with borrowing, and with the whole GPU for each, as under time-slicing.

Borrowing runs on a cluster that is installed as docs/operate/one-node.md says, with its examples. It takes about three minutes,
and needs root and the same as `make test-cluster`. benchmarks/README.md has the method.
"""

import argparse
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, redirect_stdout
from functools import partial
from pathlib import Path

from vgpu_simulator.containerd.daemon import find_containerds
from vgpu_testkit import manual
from vgpu_testkit.cluster.one_node.borrowing import CONTEXT_MIB, PROGRAM, CudaProcess, cuda_process
from vgpu_testkit.cluster.one_node.installed import PAGE, used_cluster
from vgpu_testkit.cluster.shell import CommandFailed
from vgpu_testkit.library.container import Container, Driver
from vgpu_testkit.used_machine.scene import TAKING_TURNS

_NATIVE = Path(__file__).resolve().parents[1] / "build/native"
_LLM_MIB, _MEDIA_MIB = 4800, 1024

_Start = Callable[[str], AbstractContextManager[CudaProcess]]


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the cluster is stopped then too
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--photos-mib",
        type=int,
        nargs="+",
        default=[0, 2048, 4096, 8192],
        help="what the first program requests (default: %(default)s)",
    )
    requests = parser.parse_args().photos_mib
    with tempfile.TemporaryDirectory() as folder, redirect_stdout(sys.stderr):  # the installation's transcript
        sliced = _measure_time_slicing(Path(folder), requests)
        borrowed = _measure_borrowing(Path(folder), requests)
    print("| `photos` requests | Time-slicing: `photos`, `llm`, `media` | Borrowing |\n|---|---|---|")
    for request_mib, *results in zip(requests, sliced, borrowed, strict=True):
        print(f"| {request_mib} | {' | '.join(', '.join(map(str, result)) for result in results)} |")


def _measure_time_slicing(folder: Path, requests: Sequence[int]) -> list[list[int]]:
    with closing(Container(folder / "whole", Driver(folder / "driver", _NATIVE), library=None)) as container:

        @contextmanager
        def start(_name: str) -> Iterator[CudaProcess]:
            with container.popen(sys.executable, "-c", PROGRAM, VGPU_MOCK_CONTEXT_MIB=str(CONTEXT_MIB)) as process:
                yield CudaProcess(process)

        with start("desktop") as desktop:
            desktop.grow_to(TAKING_TURNS.desktop_mib)
            return [_take_turns(start, request_mib) for request_mib in requests]


def _measure_borrowing(folder: Path, requests: Sequence[int]) -> list[list[int]]:
    with used_cluster(find_containerds()["2"], _NATIVE, folder, TAKING_TURNS) as node:
        node.paste(manual.step_with(PAGE, "kubectl apply -f examples/one-node/shares.yaml"))
        return [_take_turns(partial(cuda_process, node), request_mib) for request_mib in requests]


def _take_turns(start: _Start, photos_mib: int) -> list[int]:
    """Starts the programs one after another, and returns the MiB that each has got. All keep theirs until the end."""
    held = []
    with ExitStack() as running:
        for name, mib in (("photos", photos_mib), ("llm", _LLM_MIB), ("media", _MEDIA_MIB)):
            try:
                held.append(mib and running.enter_context(start(name)).grow_to(mib))
            except CommandFailed:  # not even its context fits
                held.append(0)
    return held


if __name__ == "__main__":
    main()
