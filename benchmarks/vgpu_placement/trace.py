"""The pods and the node size of a replay: read from a trace in the openb format, or generated. Knows nothing of Kubernetes.

Source of the format: github.com/alibaba/clusterdata, cluster-trace-gpu-v2023.
"""

import csv
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random

GPUS_PER_NODE = 8

_POD_LIST = "openb_pod_list_default.csv"
_NODE_LIST = "openb_node_list_gpu_node.csv"
_MOST_DIGITS = 12


class BadTrace(Exception):
    """Raised when a trace cannot be replayed; names the file and the line."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Size:
    """The CPU and memory that a pod requests, or that a node has."""

    cpu_milli: int
    memory_mib: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod with GPUs. Below 100, `gpu_percent` is a share of one GPU; 400 is four whole GPUs."""

    gpu_percent: int
    size: Size


@dataclass(frozen=True, slots=True, kw_only=True)
class Trace:
    """At least one pod, and the size of every node."""

    pods: tuple[Pod, ...]
    node: Size


DEFAULT_NODE = Size(cpu_milli=96_000, memory_mib=384 << 10)

# Percent of a GPU, pods in 1000, and the CPUs and GiB that such pods request. The proportions resemble those of openb.
_MIX = (
    (15, 15, ((4, 16),)),
    (25, 30, ((4, 24), (6, 32))),
    (30, 55, ((4, 16), (6, 24))),
    (45, 125, ((6, 16), (8, 32), (12, 48))),
    (60, 55, ((4, 8), (12, 48), (12, 48))),
    (80, 155, ((3, 6),)),
    (100, 555, ((4, 8), (11, 48), (12, 48), (12, 48), (16, 56))),
    (200, 2, ((16, 64),)),
    (400, 2, ((32, 128),)),
    (800, 6, ((64, 256), (88, 320))),
)
_GENERATED_PODS = 7000


def generate_trace(seed: int) -> Trace:
    """A trace with mostly whole GPUs, many shares and a few pods of several GPUs. The same seed gives the same trace."""
    random = Random(seed)
    pods = []
    for gpu_percent, _, sizes in random.choices(_MIX, [weight for _, weight, _ in _MIX], k=_GENERATED_PODS):
        cpus, gib = random.choice(sizes)
        pods.append(Pod(gpu_percent=gpu_percent, size=Size(cpu_milli=cpus * 1000, memory_mib=gib << 10)))
    return Trace(pods=tuple(pods), node=DEFAULT_NODE)


def read_trace(path: Path) -> Trace:
    """The GPU pods of a pod list, or of a directory with one. Times and GPU models are ignored.

    If the directory has a node list, the nodes have the size of its most common node with 8 GPUs.

    Raises:
        BadTrace: a file is missing or invalid, or there is nothing to replay.
    """
    if not path.is_dir():
        return Trace(pods=_read_pods(path), node=DEFAULT_NODE)
    if not (path / _POD_LIST).exists():
        raise BadTrace(f"{path} has no {_POD_LIST}; pass the path of the pod list itself")
    nodes = path / _NODE_LIST
    return Trace(pods=_read_pods(path / _POD_LIST), node=_read_node(nodes) if nodes.exists() else DEFAULT_NODE)


def draw_arrivals(trace: Trace, *, seed: int, gpu_percent: int) -> list[Pod]:
    """Pods in a seeded random order, until together they request `gpu_percent`. A short trace is repeated."""
    random = Random(seed)
    arrivals: list[Pod] = []
    requested = 0
    while True:
        for pod in random.sample(trace.pods, len(trace.pods)):
            if requested >= gpu_percent:
                return arrivals
            arrivals.append(pod)
            requested += pod.gpu_percent


def _read_pods(path: Path) -> tuple[Pod, ...]:
    pods = []
    for where, (cpu_milli, memory_mib, gpus, gpu_milli) in _rows(path, ("cpu_milli", "memory_mib", "num_gpu", "gpu_milli")):
        if gpus:
            size = Size(cpu_milli=cpu_milli, memory_mib=memory_mib)
            pods.append(Pod(gpu_percent=_gpu_percent(gpus, gpu_milli, where), size=size))
    if not pods:
        raise BadTrace(f"{path} has no pod with a GPU; expected at least one line with num_gpu above 0")
    return tuple(pods)


def _gpu_percent(gpus: int, gpu_milli: int, where: str) -> int:
    if gpus > GPUS_PER_NODE:
        raise BadTrace(f"{where}: num_gpu is {gpus}; expected at most {GPUS_PER_NODE}, the GPUs of a node")
    if not 1 <= gpu_milli <= 1000:
        raise BadTrace(f"{where}: gpu_milli is {gpu_milli}; expected 1 to 1000 for a pod with a GPU")
    if gpus > 1 and gpu_milli != 1000:
        raise BadTrace(f"{where}: gpu_milli is {gpu_milli}; expected 1000 for a pod with several GPUs")
    return gpus * -(-gpu_milli // 10)  # a share is a whole percentage, so it is rounded up


def _read_node(path: Path) -> Size:
    rows = _rows(path, ("cpu_milli", "memory_mib", "gpu"))
    sizes = Counter(Size(cpu_milli=cpu, memory_mib=memory) for _, (cpu, memory, gpus) in rows if gpus == GPUS_PER_NODE)
    if not sizes:
        raise BadTrace(f"{path} has no node with {GPUS_PER_NODE} GPUs; pass the path of the pod list to use the default node")
    return sizes.most_common(1)[0][0]


def _rows(path: Path, columns: Sequence[str]) -> Iterator[tuple[str, list[int]]]:
    """The place of each row, and its numbers in these columns."""
    try:
        with path.open(newline="", encoding="utf-8-sig") as file:
            reader = csv.DictReader(file, restval="")
            if missing := [name for name in columns if name not in (reader.fieldnames or ())]:
                raise BadTrace(f"{path}, line 1: no column {', '.join(missing)}; expected a header with {', '.join(columns)}")
            for row in reader:
                where = f"{path}, line {reader.line_num}"
                yield where, [_parse_number(row[name], f"{where}: {name}") for name in columns]
    except OSError as error:
        raise BadTrace(f"cannot read {path}: {error.strerror}") from error
    except (UnicodeDecodeError, csv.Error) as error:
        raise BadTrace(f"{path} is not a CSV file in UTF-8: {error}") from error


def _parse_number(text: str, where: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= _MOST_DIGITS):
        raise BadTrace(f"{where} is {text[:40]!r}; expected a non-negative integer of at most {_MOST_DIGITS} digits")
    return int(text)
