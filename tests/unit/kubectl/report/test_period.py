"""The report's period and grouping, and the pieces in which it is read."""

import time

import pytest

from vgpu_kubectl.commands.report.policy.arguments import plan_period
from vgpu_kubectl.commands.report.policy.queries import Windows, label_name, one_of, pod_labels
from vgpu_kubectl.commands.report.policy.spans import Grid, Span, first_piece, format_time, plan_grids
from vgpu_kubectl.parser import cluster_parser
from vgpu_kubectl.transport.errors import ApiFailed

_NOW_S = 1710504030  # 2024-03-15 12:00:30 UTC


def _period(typed: str) -> str:
    options = cluster_parser().parse_args(["report", *typed.split()])
    return " to ".join(map(format_time, plan_period(options.since, options.until, now_s=_NOW_S)))


@pytest.mark.parametrize(
    ("typed", "period"),
    [
        ("", "2024-02-14 12:00 to 2024-03-15 12:00"),
        ("--since 2024-02 --until 2024-03", "2024-02-01 00:00 to 2024-03-01 00:00"),
        ("--since 2024-03 --until 2024-04", "2024-03-01 00:00 to 2024-03-15 12:00"),
        ("--since 1d12h --until 2024-03-10", "2024-03-08 12:00 to 2024-03-10 00:00"),
        ("--since 2024-03-01T00:00+05:45", "2024-02-29 18:15 to 2024-03-15 12:00"),
    ],
)
def test_period_is_in_utc_and_ends_now_at_the_latest(typed: str, period: str) -> None:
    assert _period(typed) == period


def test_local_time_zone_does_not_move_the_period(monkeypatch: pytest.MonkeyPatch) -> None:
    try:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "JST-9")
            time.tzset()
            assert _period("--since 2024-02 --until 2024-03") == "2024-02-01 00:00 to 2024-03-01 00:00"
    finally:
        time.tzset()


@pytest.mark.parametrize("by", ["namespace", "label:team", "label:example.com/costCenter"])
def test_valid_grouping_is_accepted(by: str) -> None:
    assert cluster_parser().parse_args(["report", "--by", by]).by == by


@pytest.mark.parametrize("typed", ["--since 2024-04", "--since 2024-02 --until 2024-02", "--since 999999w", "--since 0001-01-02"])
def test_empty_or_endless_period_is_rejected(typed: str) -> None:
    with pytest.raises(ApiFailed, match="--since"):
        _period(typed)


@pytest.mark.parametrize("typed", ["--since 30", "--since 0d", "--since 2024-13", "--until 1d", "--by team", '--by label:a"}'])
def test_invalid_value_is_rejected(typed: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        _period(typed)

    assert f"{typed.split()[1]!r} is not a valid" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("minutes", "most", "piece"),
    [(43200, 1440, 1440), (1441, 1440, 1380), (1440, 1440, 1440), (150, 1440, 60), (61, 1440, 61), (100, 45, 45)],
)
def test_piece_leaves_no_tiny_rest(minutes: int, most: int, piece: int) -> None:
    assert first_piece(Span(0, minutes * 60), most * 60) == Span(0, piece * 60)


@pytest.mark.parametrize(("series", "window_s"), [(10, 15), (100, 300), (100_000, 300)])
def test_much_data_starts_with_longer_windows(series: int, window_s: int) -> None:
    assert plan_grids(Span(0, 86400), series=series, period_s=30 * 86400)[0].window_s == window_s


def test_windows_divide_a_span_that_starts_at_any_time() -> None:
    grids = plan_grids(Span(600, 1020), series=10, period_s=420)

    assert [grid.window_s for grid in grids] == [15, 30, 60, 140, 420]


def test_sum_is_evaluated_just_after_the_next_multiple_of_the_window() -> None:
    windows = Windows(grid=Grid(Span(420, 1020), 300), heartbeat="up")

    assert windows.total("x") == ("sum_over_time((x)[600s:300s])", 1201)


def test_pod_labels_are_read_for_ten_minutes_around_the_span() -> None:
    query, time_s = pod_labels("team", ["lab"], Span(3600, 7200))

    assert (query.endswith("[4800s]))"), time_s) == (True, 7800)


def test_names_stay_text_in_promql() -> None:
    assert one_of("pod", ["a.b", 'c"}|d']) == r'pod=~"a\\.b|c\"\\}\\|d"'
    assert label_name("app.kubernetes.io/partOf-2X") == "label_app_kubernetes_io_part_of_2_x"
