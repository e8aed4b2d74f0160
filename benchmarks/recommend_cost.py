"""The CPU time of `kubectl vgpu recommend -A`, and how it grows with the cluster.

    python recommend_cost.py [--nodes 100 1000] [--baseline COMMIT] [--rounds 3]

Each node has one H100 with the shares of eight Deployments, of which two must grow and two can shrink. The API server and the
monitors are simulated, and their CPU time does not count. A baseline runs only on the first cluster.
"""

from __future__ import annotations

import argparse
import os
import resource
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from random import Random

from vgpu_testkit.advice import documents
from vgpu_testkit.advice.model import Card, Model, Pod, Service, Share
from vgpu_testkit.kubectl.resizing import WritableApi, serving
from vgpu_testkit.used_machine.scene import geforce

_ROOT = Path(__file__).parents[1]
_SHARE_MIB = 8192
_NEEDS_MIB = (8192, 8192, 2048, 2048, 6144, 6144, 6144, 6144)
_MAX_GROWTH = 1.2  # of the CPU time per node in the first cluster


class _Cluster(WritableApi):
    """An API server that keeps its responses, so that monitors seldom miss their deadline and leave it to the claims."""

    def __init__(self, nodes: int) -> None:
        model = _model(nodes)
        super().__init__(documents.objects_of(model))
        answers = documents.answers_of(model).items()
        self._known["answers"] = {
            path: {"status": 200, "text": "ready"} if path.endswith("/log") else body for path, body in answers
        }

    @cache  # noqa: B019 - it lives as long as the program
    def compressed(self, path: str) -> tuple[int, bytes, bool]:
        return super().compressed(path)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, nargs="+", default=[100, 1000])
    parser.add_argument("--baseline", metavar="COMMIT", help="a commit to compare with")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    first, *larger = options.nodes
    with tempfile.TemporaryDirectory() as folder:
        baselines = [_extract(options.baseline, Path(folder))] if options.baseline else []
        first_s, *baselines_s = _measure(first, ["", *baselines], options.rounds)
    print(f"{first} nodes: {first_s:.2f} s")
    for baseline_s in baselines_s:
        print(f"{first} nodes with {options.baseline}: {baseline_s:.2f} s; this tree takes x{first_s / baseline_s:.2f}")
    is_met = True
    for nodes in larger:
        (cpu_s,) = _measure(nodes, [""], options.rounds)
        growth = cpu_s / nodes / (first_s / first)
        print(f"{nodes} nodes: {cpu_s:.2f} s: x{growth:.2f} per node (at most {_MAX_GROWTH})")
        is_met &= growth <= _MAX_GROWTH
    sys.exit(0 if is_met else "a performance target is missed")


def _extract(commit: str, folder: Path) -> str:
    """Extracts the commit's plugin, and returns the PYTHONPATH that selects it."""
    archive = subprocess.run(
        ["git", "archive", commit, "shared", "tools/kubectl-vgpu"], cwd=_ROOT, capture_output=True, check=True
    )
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return os.pathsep.join(map(str, folder.glob("*/*/src")))


def _measure(nodes: int, python_paths: Sequence[str], rounds: int) -> list[float]:
    """Returns the median CPU seconds of each version. They take turns, after a round that fills the caches."""
    with tempfile.TemporaryDirectory() as folder, serving(_Cluster(nodes), Path(folder)):
        samples = [[_run(Path(folder), path, rows=nodes * 4) for path in python_paths] for _ in range(rounds + 1)]
    return [statistics.median(of_version) for of_version in zip(*samples[1:], strict=True)]


def _run(folder: Path, python_path: str, *, rows: int) -> float:
    environment = os.environ | {"PATH": f"{folder}{os.pathsep}{os.environ['PATH']}", "PYTHONPATH": python_path}
    command = [sys.executable, "-m", "vgpu_kubectl", "recommend", "-A"]
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    printed = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if f"Advice for {rows} of {2 * rows} shares" not in printed:
        sys.exit(f"expected advice for {rows} shares, but the output ends with:\n{printed[-1000:]}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _model(nodes: int) -> Model:
    cards = [Card(f"node-{number}", geforce(0, "H100", total_mib=81559, reserved_mib=480), 100) for number in range(nodes)]
    model = Model(cards, random=Random(0), is_tenant=False)
    for card in cards:
        for number, need_mib in enumerate(_NEEDS_MIB):
            name = f"service-{number}-of-{card.node}"
            service = Service(
                name=name,
                kind="Deployment",
                template_mib={"main": _SHARE_MIB},
                need_mib={"main": need_mib},
                replicas=1,
                strategy={"type": "RollingUpdate"},
                pods=[Pod(f"{name}-x7k2p", {"main": Share(_SHARE_MIB, need_mib, card)}, card.node)],
            )
            model.services.append(service)
    return model


if __name__ == "__main__":
    main()
