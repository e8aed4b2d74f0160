"""Each benchmark runs to its end with its smallest arguments, and prints figures. No test depends on their values."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.benchmarks, pytest.mark.timeout(600)]

ROOT = Path(__file__).parents[2]
_FIGURE = r"\d+(\.\d+)?"

# The arguments, and the last figures that they print. N is any figure. The slowest are first.
_CASES = {
    "idle_node.py --seconds 2 --starts 1": "Target for the NVML queries a minute: at most 60. Measured: N",
    "borrowing_reach.py --photos-mib 8192": "| 8192 | N, N, N | N, N, N |",
    "pod_start.py --pods 1 --claims 40": "| pod start | 40 | N ms | N (N to N) |",
    "vgpu_benchmark {out} quick": "| disk of a claim with one container, inodes | N |",
    "vgpu_placement --scenarios burst replicas --seeds 1 --nodes 2 --output {out}": "nodes for 32 replicas of a 30 % share",
    "preemption.py --nodes 2 --pods 1 --cases one_victim": "Target for the controller's RSS in MiB: at most 300. Measured: N",
    "large_scheduling.py hints --nodes 5 --pods 2 --shares-only --patient": "to a pod without a GPU, %: at most 5. Measured: ",
    "large_scheduling.py settings --nodes 10 --pods 1": "ExistingPods: scheduler CPU per pod: a share N ms, no GPU N ms",
    "large_scheduling.py queue --nodes 10 --pods 5 --rates 0 2": "5 Pending pods, 2 updates a second: a new pod waits N s",
    "waiting_pods.py retries --pods 2 --ends 1 --prepare-s 0": "Target for the ratio of attempts: at most 2. Measured: N",
    "waiting_pods.py search --rounds 1": "Target for the highest ratio of CPU times: at most 2. Measured: N",
    "mig_share_cost.py --nodes 20": "| Half full | N ms | N ms | N |",
    "mig_search.py --cases 4 --nodes 2": "| Admitted, on 2 nodes | ",
    "budget_fan_out.py --pods 3 --seconds 0.1 --rounds 1": "Target for the ratio: at most 1.2. Measured: N",
    "budget_burst.py --pods 8 --jobs 2 --seconds 0.1 --minutes 0.1": "their ratio: at least 0.85. Measured: N",
    "budget_teams.py --teams 2 --pods 6 --seconds 0.1 --minutes 0.05": "their ratio: at least 0.85. Measured: N",
    "budget_latency.py --pods 2 --delays-ms 100 --rounds 1 --plain-pods 2": "under a quota: N ms, and N ms beside 2 plain pods",
    "preflight.py 2 4": "All nodes have room: passes after N s; Helm takes N s of CPU and N MiB\nNo node has room: fails after",
    "idle_borrowing.py --seconds 2 --turns 1": "Freed memory reached the other borrower after N s.",
    "library_cost.py --seconds 1 --warm-up 0 --rounds 1": "shares of 50, %: target: 45 to 50. Measured: N",
    "busy_node.py --requests 500 --claims 1 --burst 2 --restart": "500m: ready after N s",
    "node_memory.py --claims 1 HEAD": "working tree: N MiB, ratio N",
    "idle_requests.py --claims 2 --hours 0.1": "2 claims: N requests at startup, then N a minute",
    "kubectl_cost.py --nodes 1 --rounds 1 --baseline HEAD --cases recommend refresh": "refresh: N s, and N s with HEAD: xN",
    "admissions.py --nodes 2 --rate 10 --seconds 1": "10 a second for 1 s: p50 N ms, p90 N ms, p99 N ms, slowest N ms",
    "relist.py --nodes 2 --claims 10": "relist, all claims new: peak RSS N MiB, then N MiB; N s of CPU",
    "large_cluster.py --nodes 2 --rounds 1": "N s, N MiB; N lines",
    "gpu_speed.py --simulated --workloads spin --settle-s 0 --measure-s 1": "| spin | cores: 30 | N | N | N ms | N ms | N % |",
    "image_sizes.py": "| Image | MB |\n|---|---|\n| ",
}
# They draw the results of these benchmarks, in a virtual environment of their own.
_PLOTS = {"vgpu_benchmark": "plot.py", "vgpu_placement": "plot_placement.py"}


def test_every_benchmark_has_a_case() -> None:
    folder = ROOT / "benchmarks"
    programs = [path for path in folder.rglob("*.py") if '__name__ == "__main__"' in path.read_text()]
    names = {path.relative_to(folder).parts[0] for path in programs}

    assert names == {command.split()[0] for command in _CASES} | set(_PLOTS.values())


@pytest.mark.parametrize("command", _CASES)
def test_benchmark_prints_its_figures(command: str, tmp_path: Path) -> None:
    name, *arguments = (word.format(out=tmp_path) for word in command.split())
    program = [f"benchmarks/{name}"] if name.endswith(".py") else ["-m", name]

    status, printed, errors = _run(sys.executable, *program, *arguments)

    assert re.search(_pattern(_CASES[command]), printed), printed + errors
    assert "Traceback" not in errors, errors
    assert status in (0, 1), errors  # 1 is a missed target, which says nothing at this size
    if plot := _PLOTS.get(name):
        picture = tmp_path / "picture.svg"
        status, _, errors = _run("build/plot/bin/python", f"benchmarks/{plot}", tmp_path / "results.json", picture)
        assert status == 0, errors
        assert "<svg" in picture.read_text()


def _pattern(expected: str) -> str:
    return re.sub(r"(?<![A-Z])N(?![A-Za-z])", lambda _: _FIGURE, re.escape(expected))


def _run(*command: str | Path) -> tuple[int, str, str]:
    environment = os.environ | {"PYTHONPATH": "tests/support:benchmarks"}
    with subprocess.Popen(command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as run:
        try:
            printed, errors = run.communicate()
        finally:
            run.send_signal(signal.SIGINT)  # after a timeout, so that it stops its clusters
    return run.returncode, printed, errors
