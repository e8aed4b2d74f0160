"""Measures workloads on this machine's idle GPU: without the library, in a share, and in a share with `cores: 30`.

    PYTHONPATH=tests/support .venv/bin/python benchmarks/gpu_speed.py [--workloads train graph]

It needs what `make test-gpu` needs, and changes no setting of the GPU.
"""

import argparse
import tempfile
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from vgpu_hardware_check.machine import CannotCheck
from vgpu_testkit.gpu import speed
from vgpu_testkit.gpu.card import Card, open_real, open_simulated
from vgpu_testkit.gpu.shares import open_bare, open_share
from vgpu_testkit.gpu.workloads import WORKLOADS
from vgpu_testkit.library.container import Container

_CONTAINERS: dict[str, Callable[[Card, Path], AbstractContextManager[Container]]] = {
    "no library": open_bare,
    "a share": partial(open_share, mib=speed.SHARE_MIB),
    "cores: 30": partial(open_share, mib=speed.SHARE_MIB, cores=30),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=["train", "graph", "eager", "gemm", "server"])
    parser.add_argument("--settle-s", type=float, default=2, help="how long each runs before it is measured")
    parser.add_argument("--measure-s", type=int, choices=range(1, 9), default=4, help="how long each is measured")
    parser.add_argument("--simulated", action="store_true", help="use a simulated GPU, which runs only the workload spin")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        try:
            card = (
                open_simulated(folder / "node", Path(__file__).parents[1] / "build/native") if options.simulated else open_real()
            )
        except CannotCheck as exc:
            parser.error(str(exc))
        print(f"{card.machine.gpu.name}, driver {card.machine.snapshot.inventory.driver_version}\n")
        print("| Workload | With | Steps a second | Ratio | Median | 99th percentile | GPU busy |\n|---|---|---|---|---|---|---|")
        for workload in options.workloads:
            _print_rows(card, folder, workload, options)


def _print_rows(card: Card, folder: Path, workload: str, options: argparse.Namespace) -> None:
    bare_per_s = 0.0
    for label, open_container in _CONTAINERS.items():
        with open_container(card, folder) as container:
            found = speed.measure(card, container, workload, settle_s=options.settle_s, measure_s=options.measure_s)
        bare_per_s = bare_per_s or found.steps_per_s
        rate = f"{found.steps_per_s:.1f} | {found.steps_per_s / bare_per_s:.3f}"
        print(
            f"| {workload} | {label} | {rate} | {found.p50_ms:.1f} ms | {found.p99_ms:.1f} ms | {found.busy_percent} % |",
            flush=True,
        )


if __name__ == "__main__":
    main()
