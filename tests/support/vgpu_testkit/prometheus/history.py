"""A history of nodes and containers, stored in a real Prometheus as the monitor of release 0.1.0 would have exported it.

Times are minutes after `START`. Backfilled series have no staleness markers, so Prometheus's lookback extends each of them.
"""

import json
import random
import socket
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from vgpu_testkit.prometheus.server import Prometheus, promtool

START = int(datetime(2024, 1, 1, tzinfo=UTC).timestamp())
GIB = 1 << 30

Minutes = tuple[float, float]
Sample = tuple[str, Mapping[str, str], float]


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """A container on a device. None: the monitor has no such sample. `given_gib` is what it adds to the GPU's allocation."""

    pod: str  # NAMESPACE/NAME
    during: Minutes
    container: str = "main"
    gpu: int = 0
    device: str = "vgpu-0"
    claim: str | None = None
    gib: float | None = None
    cores: int | None = None
    used_gib: float | None = 0
    used_cores: int | None = 0
    given_gib: float | None = None
    is_running: bool = True
    admin_access: int | None = None  # 0.1.0 lacks this metric
    labels: Mapping[str, str] | None = None  # in kube_pod_labels


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """The history of a node.

    `targets` has the labels that differ between the scrapes of its monitor, with their times and phases in seconds.
    """

    name: str
    during: Sequence[Minutes]
    runs: Sequence[Run] = ()
    interval_s: int = 60
    jitter_s: float = 0
    gpu_gib: int = 80
    down: Sequence[Minutes] = ()
    failed: Mapping[str, Minutes] = field(default_factory=dict)
    targets: Sequence[tuple[Mapping[str, str], Minutes, float]] = (({}, (0, float("inf")), 0),)


def at(minutes: float) -> str:
    return datetime.fromtimestamp(START + minutes * 60, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def store(root: Path, nodes: Sequence[Node], others: Sequence[tuple[Sample, float]] = ()) -> None:
    """Writes the blocks. `others` are further samples with their minutes."""
    series: defaultdict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
    for (name, labels, value), minute in (*(scrape for node in nodes for scrape in _scrapes(node)), *others):
        text = ",".join(f"{key}={json.dumps(text, ensure_ascii=False)}" for key, text in labels.items() if text)
        series[name, text.replace("\\u001b", "\x1b")].append((START + minute * 60, value))
    lines = (
        f"{name}{{{labels}}} {value} {time:.3f}\n" for (name, labels), found in series.items() for time, value in sorted(found)
    )
    (root / "history").write_text("".join(lines) + "# EOF\n")
    # promtool parses the whole file for each block, so the blocks are long.
    done = promtool("tsdb", "create-blocks-from", "--max-block-duration=2000h", "openmetrics", root / "history", root / "data")
    assert done.returncode == 0, done.stderr


@contextmanager
def serve(root: Path, *flags: str) -> Iterator[str]:
    """The URL of a Prometheus with the blocks in `root`."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    server = Prometheus(root, port=port, config={}, flags=("--storage.tsdb.retention.time=100y", *flags))
    try:
        server.until(lambda: _is_ready(server), "Prometheus is ready")
        yield f"http://127.0.0.1:{port}"
    finally:
        server.stop()


def _is_ready(server: Prometheus) -> bool:
    try:
        return bool(server.ask("query", query="1"))
    except json.JSONDecodeError:  # the text of status 503
        return False


def _scrapes(node: Node) -> Iterator[tuple[Sample, float]]:
    noise = random.Random(1)
    for labels, alive, phase_s in node.targets:
        target = {"job": "vgpu-manager", "node": node.name, "instance": node.name, **labels}
        for start, end in node.during:
            for second in range(int(start * 60), int(end * 60), node.interval_s):
                minute = (second + phase_s + noise.uniform(-node.jitter_s, node.jitter_s)) / 60
                if _is_in(minute, alive):
                    yield from (((name, {**target, **own}, value), minute) for name, own, value in _scrape(node, minute))


def _scrape(node: Node, minute: float) -> Iterator[Sample]:
    own = {"namespace": "vgpu-manager", "pod": f"vgpu-{node.name}", "container": "monitor"}
    runs = [run for run in node.runs if _is_in(minute, run.during)]
    for pod, labels in {run.pod: run.labels for run in runs if run.labels is not None}.items():
        yield "kube_pod_labels", {"job": "kube-state-metrics", **_pod(pod), **labels}, 1
    is_down = any(_is_in(minute, period) for period in node.down)
    yield "up", own, int(not is_down)
    if is_down:
        return
    failed = {name for name, during in node.failed.items() if _is_in(minute, during)}
    yield from (("vgpu_monitor_source_up", own | {"source": name}, int(name not in failed)) for name in ("claims", "nvml"))
    for gpu in {run.gpu for run in node.runs}:
        labels = own | _gpu(node, gpu)
        yield "vgpu_gpu_memory_bytes", labels, node.gpu_gib * GIB
        if "claims" not in failed:
            yield "vgpu_gpu_memory_given_bytes", labels, sum(_given_gib(node, run) for run in runs if run.gpu == gpu) * GIB
    for run in runs:
        if run.is_running and not ("claims" in failed and run.claim != ""):
            yield from _container(node, run, is_measured="nvml" not in failed)


def _container(node: Node, run: Run, *, is_measured: bool) -> Iterator[Sample]:
    claim = run.pod.partition("/")[2] if run.claim is None else run.claim
    labels = {**_pod(run.pod), "container": run.container, "claim": claim, "device": run.device, **_gpu(node, run.gpu)}
    values = {
        "at_limit_seconds_total": 0,
        "admin_access": run.admin_access,
        "memory_limit_bytes": run.gib and run.gib * GIB,
        "compute_limit_percent": run.cores,
        "memory_used_bytes": run.used_gib and run.used_gib * GIB if is_measured else None,
        "compute_used_percent": run.used_cores if is_measured else None,
    }
    yield from ((f"vgpu_container_{name}", labels, value) for name, value in values.items() if value is not None)


def _given_gib(node: Node, run: Run) -> float:
    return (run.gib or node.gpu_gib) if run.given_gib is None else run.given_gib


def _gpu(node: Node, index: int) -> dict[str, str]:
    return {"gpu": str(index), "uuid": f"GPU-{node.name}-{index}"}


def _pod(name: str) -> dict[str, str]:
    return dict(zip(("namespace", "pod"), name.split("/"), strict=True))


def _is_in(minute: float, during: Minutes) -> bool:
    return during[0] <= minute < during[1]
