"""`kubectl vgpu report` on histories in a real Prometheus. Each expected value follows by hand from its history."""

import csv
import io
import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_kubectl.commands.report.policy import gaps, queries
from vgpu_kubectl.commands.report.policy.spans import Grid, Span
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions
from vgpu_testkit.prometheus import history
from vgpu_testkit.prometheus.history import GIB, Node, Run, at
from vgpu_testkit.prometheus.server import Scraped

pytestmark = pytest.mark.prometheus

_DAY = 1440
_AMOUNTS = ("gpu_hours_allocated", "gpu_hours_used", "gib_hours_allocated", "gib_hours_used")
_TEAM = "label_example_com_cost_center"
_BY_TEAM = ("--by", "label:example.com/costCenter")
_NAMES = ("007", "1e5", "2024-01", "=1+1", "mar-1", "true", "a;@b", "red\x1b[31m", "vision")


def _share(pod: str, during: tuple[float, float], **more: Any) -> Run:
    return Run(pod=pod, during=during, **{"gib": 8, "cores": 25, "used_gib": 2, "used_cores": 10, **more})


def _on_day(day: int, start: float, end: float) -> tuple[float, float]:
    return day * _DAY + start, day * _DAY + end


# Day 0, four hours: each kind of allocation in a namespace of its own.
_ALL = (0, 240)
_KINDS = [
    Node(
        name="a",
        during=[_ALL],
        interval_s=30,
        runs=[
            _share("share/p", _ALL),
            _share("resized/p", (0, 60)),
            _share("resized/p", (60, 240), gib=24, cores=50),
            _share("memory-only/p", (0, 120), gib=20, cores=None),
            *(_share(f"short/p{n}", (10 * n + 0.5, 10 * n + 2)) for n in range(20)),
            _share("two-requests/p", _ALL, gpu=1, claim="both"),
            _share("two-requests/q", _ALL, gpu=1, claim="both"),
            _share("exited/p", (0, 60), gpu=1),
            _share("exited/p", (60, 120), gpu=1, is_running=False),
            _share("eager/p", _ALL, gpu=2, claim="one"),
            _share("eager/q", _ALL, gpu=2, claim="one", given_gib=0),
            _share("neighbor/p", _ALL, gpu=2),
        ],
    ),
    Node(
        name="b",
        during=[_ALL],
        interval_s=30,
        runs=[
            Run(pod="whole/p", during=(0, 120), device="gpu-0", used_gib=30, used_cores=90),
            Run(pod="whole/p", during=(0, 120), device="gpu-0", container="sidecar", given_gib=0),
            Run(pod="admin/exporter", during=_ALL, device="gpu-0", given_gib=0, admin_access=1),
            Run(pod="sliced-a/p", during=_ALL, gpu=1, device="GPU-b-1", claim="", used_gib=1, used_cores=20),
            Run(pod="sliced-b/p", during=(60, 63.5), gpu=1, device="GPU-b-1", claim="", given_gib=0, used_gib=60),
            _share("mig/p", _ALL, gpu=2, device="gpu-2-mig-19-0-1", gib=10, cores=14, used_cores=None),
            *(
                _share(
                    f"mig-sliced/{name}", _ALL, gpu=2, device="MIG-1", claim="", gib=20, cores=28, given_gib=10, used_cores=None
                )
                for name in "pq"
            ),
        ],
    ),
    Node(
        name="c",
        during=[_ALL],
        runs=[
            Run(pod="watched/p", during=_ALL, device="gpu-0"),
            Run(pod="admin/marked", during=_ALL, device="gpu-0", given_gib=0, admin_access=1),
            *(Run(pod="admin/dcgm", during=_ALL, gpu=gpu, device="admin", given_gib=0, admin_access=1) for gpu in (0, 1)),
            *(
                _share(f"on-demand/{pod}", during, gpu=1, device=f"gpu-1-mig-{place}", gib=gib, cores=cores, used_cores=None)
                for pod, during, place, gib, cores in (
                    ("p", (0, 60), "19-6-1", 10, 14),
                    ("q", (60, 120), "19-6-1", 10, 14),
                    ("r", (120, 240), "9-4-4", 40, 42),
                )
            ),
        ],
        interval_s=30,
    ),
    Node(name="unified", during=[_ALL], interval_s=15, gpu_gib=0, runs=[Run(pod="unified/p", during=_ALL, device="gpu-0")]),
    Node(
        name="twice",
        during=[_ALL],
        interval_s=30,
        runs=[_share("replicas/p", (30, 210))],
        targets=[
            ({"replica": "0"}, (0, 100), 3),
            ({"replica": "0", "instance": "new"}, (99, 240), 21),
            ({"replica": "1"}, _ALL, 11),
        ],
    ),
]
# Day 1: scrape intervals that differ, change and jitter.
_INTERVALS = [
    Node(name="slow", during=[_on_day(1, 0, 120)], interval_s=15, runs=[_share("slow/p", _on_day(1, 60, 120))]),
    Node(name="slow", during=[_on_day(1, 120, 240)], interval_s=120, runs=[_share("slow/p", _on_day(1, 120, 180))]),
    Node(name="jitter", during=[_on_day(1, 0, 241)], jitter_s=1, runs=[_share("jitter/p", _on_day(1, 0, 241))]),
]
# Day 2: the data starts at 01:00, and Prometheus is down from 03:00 to 04:00.
_UP = [_on_day(2, 60, 180), _on_day(2, 240, 600)]
_GAPS = [
    Node(
        name="a",
        during=_UP,
        down=[_on_day(2, 300, 330)],
        failed={"claims": _on_day(2, 360, 390), "nvml": _on_day(2, 420, 480)},
        runs=[_share("gaps/p", _on_day(2, 0, 600))],
    ),
    Node(name="autoscaled", during=[_on_day(2, 270, 400)]),
    Node(name="away", during=[_UP[0], _on_day(2, 240, 500), _on_day(2, 530, 600)], targets=[({}, _on_day(2, 0, 600), 40)]),
]
# Day 3: pod labels.
_HOURS = _on_day(3, 0, 120)
_LABELS = Node(
    name="a",
    during=[_on_day(3, 0, 180)],
    runs=[
        _share("x/p", _HOURS, labels={_TEAM: "speech"}),
        _share("y/p", _HOURS, labels={_TEAM: "speech"}),
        _share("x/note.book", _on_day(3, 0, 30), labels={_TEAM: "speech"}),
        _share("x/note.book", _on_day(3, 30, 120), gib=40, cores=50, labels={_TEAM: "robots"}),
        _share("x/plain", _HOURS, labels={}),
        _share("z/unlisted", _on_day(3, 0, 60)),
        *(_share(f"names/p{n}", _on_day(3, 120, 180), gib=1, labels={_TEAM: name}) for n, name in enumerate(_NAMES)),
    ],
)
# February.
_MONTH = Node(
    name="month",
    during=[(30 * _DAY, 61 * _DAY)],
    interval_s=1800,
    runs=[_share("month/p", (30 * _DAY, 61 * _DAY)), _share("week/p", (40 * _DAY + 30, 47 * _DAY + 30))],
)
# Day 7: shares whose memory fraction is larger than their compute fraction.
_DOMINANT = [
    Node(
        name="a",
        during=[_on_day(7, 0, 120)],
        runs=[
            _share("blocker/p", _on_day(7, 0, 120), gib=79, cores=10),
            _share("turning/p", _on_day(7, 0, 60), gpu=1, gib=60, cores=10),
            _share("turning/p", _on_day(7, 60, 120), gpu=1, gib=8, cores=50),
            _share("oversubscribed/p", _on_day(7, 0, 120), gpu=2, gib=160, cores=10),
        ],
    ),
    Node(name="unified", during=[_on_day(7, 0, 120)], gpu_gib=0, runs=[_share("unified/p", _on_day(7, 0, 120))]),
]
_LIMIT = "vgpu_container_memory_limit_bytes"
# A share and then the whole GPU, without vgpu_gpu_memory_given_bytes.
_UNGIVEN = [
    *((minute, "vgpu_gpu_memory_bytes", {}) for minute in range(60)),
    *((minute, _LIMIT, {"namespace": "share", "claim": "a", "device": "vgpu-0"}) for minute in range(15)),
    *(
        (minute, "vgpu_container_memory_used_bytes", {"namespace": "whole", "claim": "b", "device": "gpu-0"})
        for minute in range(15, 60)
    ),
]
_OTHERS = [
    # Day 4: a job without honor_labels. Day 5: a job that keeps only some metrics. Day 6: no GPU node in the second hour.
    ((_LIMIT, {"node": "a", "namespace": "vgpu-manager", "exported_namespace": "x"}, GIB), 4 * _DAY + 5),
    *(((_LIMIT, {"node": "a", "namespace": "x", "pod": "p"}, GIB), 5 * _DAY + minute) for minute in range(60)),
    *(((name, {"node": "a", "uuid": "u", **labels}, 8 * GIB), 5 * _DAY + 120 + minute) for minute, name, labels in _UNGIVEN),
    *((("up", {"job": "kubelet"}, 1), 6 * _DAY + minute) for minute in range(120)),
]


@pytest.fixture(scope="module")
def blocks(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("history")
    history.store(
        root, [*_KINDS, *_INTERVALS, *_GAPS, _LABELS, *_DOMINANT, _MONTH, Node(name="a", during=[_on_day(6, 0, 60)])], _OTHERS
    )
    return root


@pytest.fixture(scope="module")
def url(blocks: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with history.serve(_copy(blocks, tmp_path_factory.mktemp("server"))) as address:
        yield address


@pytest.fixture(scope="module")
def kinds(url: str, tmp_path_factory: pytest.TempPathFactory) -> Any:
    return _report(Terminal(tmp_path_factory.mktemp("terminal")), url, _ALL)


@pytest.fixture
def terminal(tmp_path: Path) -> Terminal:
    return Terminal(tmp_path)


def _copy(blocks: Path, root: Path) -> Path:
    shutil.copytree(blocks / "data", root / "data")
    return root


def _arguments(url: str, during: tuple[float, float]) -> list[str]:
    return ["report", "--prometheus", url, "--since", at(during[0]), "--until", at(during[1])]


def _report(terminal: Terminal, url: str, during: tuple[float, float], *more: str) -> Any:
    done = terminal.type(*_arguments(url, during), *more, "-o", "json")
    assert (done.returncode, done.stderr) == (0, "")
    return json.loads(done.stdout)


def _rows(report: Any) -> dict[str, list[float | None]]:
    return {row["name"]: [row[name] for name in _AMOUNTS] for row in report["rows"]}


def _near(*hours: float | None) -> Any:
    return [None if value is None else pytest.approx(value, rel=0.01) for value in hours]


@pytest.mark.parametrize(
    ("namespace", "hours"),
    [
        ("share", (1, 0.4, 32, 8)),
        ("resized", (1.75, 0.4, 80, 8)),
        ("memory-only", (0.5, 0.2, 40, 4)),
        ("short", (0.125, 0.05, 4, 1)),  # 20 pods of 90 s
        ("two-requests", (2, 0.8, 64, 16)),
        ("exited", (0.25, 0.1, 8, 2)),
        ("eager", (1, 0.8, 32, 16)),
        ("neighbor", (1, 0.4, 32, 8)),
        ("whole", (2, 1.8, 160, 60)),
        ("watched", (4, 0, 320, 0)),
        ("admin", (0, 0, 0, 0)),
        ("sliced-a", (3.9708, 0.8, 317.67, 4)),
        ("sliced-b", (0.0292, 0, 2.333, 3.5)),  # half a GPU for 3.5 minutes
        ("mig", (0.56, None, 40, 8)),
        ("mig-sliced", (1.12, None, 80, 16)),
        ("on-demand", (1.12, None, 100, 8)),
        ("unified", (4, 0, None, 0)),
        ("replicas", (0.75, 0.3, 24, 6)),
    ],
)
def test_hours_agree_with_the_history(kinds: Any, namespace: str, hours: tuple[float | None, ...]) -> None:
    assert _rows(kinds)[namespace] == _near(*hours)


def test_dominant_hours_follow_the_larger_fraction_at_each_time(terminal: Terminal, url: str) -> None:
    rows = _report(terminal, url, _on_day(7, 0, 120))["rows"]

    assert {row["name"]: [row["gpu_hours_allocated"], row["gpu_hours_dominant"]] for row in rows} == {
        "blocker": _near(0.2, 1.975),
        "turning": _near(0.6, 1.25),
        "oversubscribed": _near(0.2, 2),
        "unified": _near(0.5, None),
    }


def test_dominant_hours_of_the_other_kinds_are_their_allocated_hours(kinds: Any) -> None:
    rows = [row for row in kinds["rows"] if row["gpu_hours_dominant"] != pytest.approx(row["gpu_hours_allocated"])]

    assert {row["name"]: [row["gpu_hours_dominant"]] for row in rows} == {"on-demand": _near(1.28)}  # 3g.40gb has half the memory


def test_total_is_marked_where_a_row_is_unknown(kinds: Any) -> None:
    assert [kinds["total"][name] for name in _AMOUNTS] == _near(25.175, 6.05, 1336, 168.5)
    assert kinds["total"]["incomplete"] == ["gpu_hours_used", "gib_hours_allocated"]
    assert kinds["gaps"] == []
    assert kinds["notes"] == ["Not in any row: 8.00 GiB-hours of claims whose containers were not running."]


def test_namespace_keeps_its_part_of_a_shared_gpu(terminal: Terminal, url: str) -> None:
    assert _rows(_report(terminal, url, (61, 62), "-n", "sliced-a")) == {"sliced-a": _near(0.0083, 0.0033, 0.6667, 0.0167)}


@pytest.mark.parametrize(("during", "hours"), [((7, 68), 61 / 60), ((3, 196), 193 / 60)])
def test_period_need_not_be_aligned(terminal: Terminal, url: str, during: tuple[int, int], hours: float) -> None:
    report = _report(terminal, url, during, "-n", "share")

    assert _rows(report)["share"] == pytest.approx([0.25 * hours, 0.1 * hours, 8 * hours, 2 * hours], rel=0.001)
    assert report["gaps"] == []


def test_scrape_intervals_do_not_matter(terminal: Terminal, url: str) -> None:
    report = _report(terminal, url, _on_day(1, 0, 240))

    assert _rows(report) == {"slow": _near(0.5, 0.2, 16, 4), "jitter": _near(1, 0.4, 32, 8)}
    assert report["gaps"] == []


def test_calendar_month_is_read_in_pieces(terminal: Terminal, url: str) -> None:
    report = json.loads(terminal.type("report", "--prometheus", url, "--since", "2024-02", "--until", "2024-03", "-ojson").stdout)

    assert _rows(report) == {"month": [174, 69.6, 5568, 1392], "week": [42, 16.8, 1344, 336]}
    assert report["gaps"] == []


def test_query_is_split_if_it_loads_too_many_samples(terminal: Terminal, blocks: Path, tmp_path: Path, kinds: Any) -> None:
    with history.serve(_copy(blocks, tmp_path), "--query.max-samples=12000") as url:
        assert _rows(_report(terminal, url, _ALL))["resized"] == _rows(kinds)["resized"]


def test_limit_that_no_piece_meets_is_named(terminal: Terminal, blocks: Path, tmp_path: Path) -> None:
    with history.serve(_copy(blocks, tmp_path), "--query.max-samples=20") as url:
        done = terminal.type(*_arguments(url, _ALL))

    assert (done.returncode, done.stdout, done.stderr) == (1, "", Mentions("too many samples", "15 minutes", "query.max-samples"))


def test_gaps_are_stated_and_not_counted(terminal: Terminal, url: str) -> None:
    assert [line.rstrip() for line in terminal.type(*_arguments(url, _on_day(2, 0, 600))).stdout.splitlines()] == [
        "GPU-hours and GiB-hours from 2024-01-03 00:00 to 2024-01-03 10:00 UTC",
        "",
        "NAMESPACE  GPU-H ALLOC  GPU-H USED  GIB-H ALLOC  GIB-H USED  GPU-H DOMINANT",
        "gaps              1.75       0.60+        56.00      12.00+            1.75",
        "TOTAL             1.75       0.60+        56.00      12.00+            1.75",
        "? unknown  + at least: some containers lack this value, such as the utilization of a MIG device",
        "",
        "Gaps affect 4.50 hours. What is missing there is not counted:",
        "  2024-01-03 00:00 to 2024-01-03 01:00, all nodes: Prometheus has no data yet; check its retention",
        "  2024-01-03 03:00 to 2024-01-03 04:00, all nodes: Prometheus has no data; it was probably down",
        "  2024-01-03 05:00 to 2024-01-03 05:30, a: the monitor was down or unreachable",
        "  2024-01-03 06:00 to 2024-01-03 06:30, a: the monitor's source claims was down; shares and other claims are missing",
        "  2024-01-03 07:00 to 2024-01-03 08:00, a: the monitor's source nvml was down; usage is missing",
        "  2024-01-03 08:20 to 2024-01-03 08:50, away: the node was not scraped; it may not have existed",
    ]


def test_time_without_gpu_nodes_is_told_from_an_outage(terminal: Terminal, url: str) -> None:
    report = _report(terminal, url, _on_day(6, 0, 120))

    assert [(gap["since"], gap["until"], gap["reason"]) for gap in report["gaps"]] == [
        ("2024-01-07T01:00:00Z", "2024-01-07T02:00:00Z", "no_monitor")
    ]


def test_csv_is_one_table_that_has_the_gaps(terminal: Terminal, url: str) -> None:
    done = terminal.type(*_arguments(url, _on_day(2, 0, 600)), "-o", "csv")

    assert list(csv.DictReader(io.StringIO(done.stdout))) == [
        {
            "name": "gaps",
            **dict(zip(_AMOUNTS, ("1.75", "0.6", "56.0", "12.0"), strict=True)),
            "incomplete": "gpu_hours_used gib_hours_used",
            "since": "2024-01-03T00:00:00Z",
            "until": "2024-01-03T10:00:00Z",
            "gap_hours": "4.5",
            "notes": Mentions("retention", "05:00 to 2024-01-03 05:30, a: the monitor was down"),
            "gpu_hours_dominant": "1.75",
        }
    ]
    assert done.stderr == Mentions("Gaps affect 4.50 hours")


def test_unknown_is_not_shown_as_zero(terminal: Terminal, url: str) -> None:
    arguments = [*_arguments(url, (0, 60)), "-n", "mig"]

    assert terminal.type(*arguments).stdout.splitlines()[3].split() == ["mig", "0.14", "?", "10.00", "2.00", "0.14"]
    assert terminal.type(*arguments, "-o", "csv").stdout.splitlines()[1].startswith('"mig",0.14,"",10.0,2.0,"gpu_hours_used",')


def test_rows_follow_a_pod_label_over_time(terminal: Terminal, url: str) -> None:
    assert _rows(_report(terminal, url, _HOURS, *_BY_TEAM)) == {
        "speech": _near(1.125, 0.45, 36, 9),
        "robots": _near(0.75, 0.15, 60, 3),
        "(none)": _near(0.5, 0.2, 16, 4),
        "(unknown)": _near(0.25, 0.1, 8, 2),
    }


def test_missing_labels_get_the_remedy(terminal: Terminal, url: str) -> None:
    no_label, no_series = _report(terminal, url, _HOURS, "--by", "label:app"), terminal.type(*_arguments(url, (0, 60)), *_BY_TEAM)

    assert no_label["notes"][0] == Mentions("No GPU pod has the label app", "pods=[app]", "metric-labels-allowlist")
    assert (no_series.returncode, no_series.stderr) == (1, Mentions("no kube_pod_labels", "pods=[example.com/costCenter]"))


def test_names_stay_text(terminal: Terminal, url: str) -> None:
    arguments = [*_arguments(url, _on_day(3, 120, 180)), *_BY_TEAM]

    table, as_csv, as_yaml = (terminal.type(*arguments, *form).stdout for form in ((), ("-ocsv",), ("-oyaml",)))

    cells = [row["name"] for row in csv.DictReader(io.StringIO(as_csv))]
    assert cells == ["'007", "'1e5", "'2024-01", "'=1+1", "a,@b", "'mar-1", "red\ufffd[31m", "'true", "vision"]
    assert "red\ufffd[31m" in table
    assert {row["name"] for row in yaml.safe_load(as_yaml)["rows"]} == set(_NAMES)
    assert "name: '1e5'" in as_yaml


def test_scrape_job_without_honor_labels_is_an_error(terminal: Terminal, url: str) -> None:
    assert terminal.type(*_arguments(url, _on_day(4, 0, 60))).stderr == Mentions("honor_labels: true")


def test_dropped_metrics_are_stated(terminal: Terminal, url: str) -> None:
    report = _report(terminal, url, _on_day(5, 0, 60))

    assert _rows(report) == {"x": [None, None, 1, None]}
    assert report["notes"] == [Mentions("lacks vgpu_monitor_source_up")]


def test_whole_gpu_is_charged_without_the_allocation_metric(terminal: Terminal, url: str) -> None:
    assert _rows(_report(terminal, url, _on_day(5, 120, 180))) == {"share": [0.25, None, 2, None], "whole": [0.75, None, 6, 6]}


def test_period_without_metrics_is_an_error(terminal: Terminal, url: str) -> None:
    done = terminal.type("report", "--prometheus", url, "--since", "2h")

    assert (done.returncode, done.stderr) == (1, Mentions("no vGPU metrics", "components/prometheus"))


def test_real_monitor_exports_what_the_queries_select(scraped: Scraped) -> None:
    windows = queries.Windows(grid=Grid(Span(0, 60), 60), heartbeat=queries.HEARTBEATS[0])
    labels = {"node", "uuid", "device", "claim", "namespace", "pod", "container"}

    for expression in (*(windows.holders() | {"admin_s": ""}).values(), windows.given_memory()):  # no pod has admin access
        assert all(labels <= scraped.known[name] for name in re.findall(r"vgpu_container_\w+", expression))
        assert set(re.findall(r"vgpu_\w+", expression)) <= set(scraped.known)
    assert set(gaps.SOURCES) <= {series["metric"]["source"] for series in scraped.query(queries.HEARTBEATS[0])}
    assert scraped.query(windows.holders()["memory_used"]) != []


def test_wrong_prefix_is_an_error(terminal: Terminal, url: str) -> None:
    assert terminal.type("report", "--prometheus", f"{url}/prom").stderr == Mentions("HTTP 404", "path prefix")
