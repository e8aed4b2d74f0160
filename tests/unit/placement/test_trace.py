"""The placement benchmark reads traces in the openb format, generates one, and draws the order of the pods."""

from collections import Counter
from pathlib import Path

import pytest

from vgpu_placement.trace import BadTrace, Pod, Size, Trace, draw_arrivals, generate_trace, read_trace
from vgpu_testkit.messages import Mentions

_HEADER = "name,cpu_milli,memory_mib,num_gpu,gpu_milli,gpu_spec\n"
_SIZE = Size(cpu_milli=6000, memory_mib=512)


def test_pod_list_gives_its_gpu_pods(tmp_path: Path) -> None:
    path = tmp_path / "pods.csv"
    path.write_text(f"{_HEADER}a,6000,512,1,460,\nb,1,1,0,0,\nc,6000,512,8,1000,T4\nd,6000,512,1,1,\n")

    trace = read_trace(path)

    assert trace.pods == (Pod(gpu_percent=46, size=_SIZE), Pod(gpu_percent=800, size=_SIZE), Pod(gpu_percent=1, size=_SIZE))
    assert trace.node == Size(cpu_milli=96000, memory_mib=393216)


def test_directory_gives_its_most_common_node_with_8_gpus(tmp_path: Path) -> None:
    (tmp_path / "openb_pod_list_default.csv").write_text(f"{_HEADER}a,6000,512,1,460,\n")
    nodes = "sn,cpu_milli,memory_mib,gpu\n" + "a,1,1,2\n" * 3 + "b,2,2,8\n" + "c,64000,4096,8\n" * 2
    (tmp_path / "openb_node_list_gpu_node.csv").write_text(nodes)

    assert read_trace(tmp_path).node == Size(cpu_milli=64000, memory_mib=4096)


@pytest.mark.parametrize(
    ("text", "facts"),
    [
        ("", ("line 1", "no column cpu_milli")),
        ("sn,cpu_milli,memory_mib,gpu\n", ("line 1", "no column num_gpu, gpu_milli")),
        (f"{_HEADER}a,1,1,0,0,\n", ("no pod with a GPU",)),
        (f"{_HEADER}a,1,1,1,1000,\nb,1.5,1,1,1000,\n", ("line 3", "cpu_milli is '1.5'")),
        (f"{_HEADER}a,1,-1,1,1000,\n", ("line 2", "memory_mib is '-1'")),
        (f"{_HEADER}a,1,1\n", ("line 2", "num_gpu is ''")),
        (f"{_HEADER}a,1,1,16,1000,\n", ("line 2", "num_gpu is 16", "at most 8")),
        (f"{_HEADER}a,1,1,1,0,\n", ("line 2", "gpu_milli is 0", "1 to 1000")),
        (f"{_HEADER}a,1,1,2,500,\n", ("line 2", "gpu_milli is 500", "several GPUs")),
        ("\x1f\x8b\xff", ("not a CSV file",)),
    ],
)
def test_invalid_pod_list_is_rejected_with_its_place(tmp_path: Path, text: str, facts: tuple[str, ...]) -> None:
    path = tmp_path / "pods.csv"
    path.write_text(text, encoding="latin-1")

    with pytest.raises(BadTrace) as caught:
        read_trace(path)

    assert str(caught.value) == Mentions(str(path), *facts)


@pytest.mark.parametrize(("name", "fact"), [("missing.csv", "No such file"), (".", "has no openb_pod_list_default.csv")])
def test_missing_pod_list_is_rejected(tmp_path: Path, name: str, fact: str) -> None:
    with pytest.raises(BadTrace, match=fact):
        read_trace(tmp_path / name)


def test_generated_trace_has_shares_whole_gpus_and_a_few_large_pods() -> None:
    pods = generate_trace(0).pods

    kinds = Counter("share" if pod.gpu_percent < 100 else "one" if pod.gpu_percent == 100 else "several" for pod in pods)

    assert {kind: count / len(pods) for kind, count in kinds.items()} == pytest.approx(
        {"share": 0.435, "one": 0.555, "several": 0.01}, rel=0.3
    )


def test_seed_decides_the_trace_and_the_order() -> None:
    trace = generate_trace(0)
    first, again, other = (draw_arrivals(trace, seed=seed, gpu_percent=5000) for seed in (1, 1, 2))

    assert trace == generate_trace(0) != generate_trace(1)
    assert first == again != other


def test_short_trace_is_repeated_until_the_demand_is_reached() -> None:
    pod = Pod(gpu_percent=30, size=_SIZE)

    assert draw_arrivals(Trace(pods=(pod,), node=_SIZE), seed=0, gpu_percent=100) == [pod] * 4
