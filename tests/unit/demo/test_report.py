"""What the demo prints. `make test-restricted` and `make test-pip` run the demo itself."""

from pathlib import Path

import pytest

from vgpu_demo import run
from vgpu_demo.first_pod import REQUEST, write_first_pod
from vgpu_demo.report import Report
from vgpu_demo.scene import Slice


def tell(report: Report) -> None:
    for begin, title in ((report.chapter, "shown"), (report.drill, "first drill"), (report.drill, "second drill")):
        begin(title)
        report.fact(f"fact of {title}")


@pytest.mark.parametrize(
    ("is_verbose", "titles"), [(False, ["shown"]), (True, ["shown", "first drill", "second drill"])], ids=["default", "verbose"]
)
def test_drills_are_printed_on_request_and_always_recorded(is_verbose: bool, titles: list[str], capsys) -> None:
    report = Report(is_verbose=is_verbose)

    tell(report)

    assert capsys.readouterr().out == "".join(f"\n{title}\n  fact of {title}\n" for title in titles)
    assert [step["title"] for step in report.document["steps"]] == ["shown", "first drill", "second drill"]


def test_failed_drill_is_printed(short_dir: Path, monkeypatch, capsys) -> None:
    async def fail(report: Report, *_: object) -> None:
        tell(report)
        report.check("limit", expected=8, seen=80)

    monkeypatch.setattr(run, "tell", fail)
    monkeypatch.setattr(run, "find_scratch_directory", lambda: short_dir)

    assert run.run(Report(), runtime="stand-in", native=short_dir) == 1
    printed = capsys.readouterr()
    assert printed.out == "\nshown\n  fact of shown\n\nsecond drill\n  fact of second drill\n"
    assert printed.err.startswith("\ndemo failed: limit: expected 8, seen 80\n")


def test_first_pod_has_the_line_of_the_readme_and_no_compute_limit(tmp_path: Path) -> None:
    pod = write_first_pod(tmp_path, gpu=5, gpu_bytes=80 << 30)

    assert f"\n{REQUEST}\n" in (Path(__file__).parents[3] / "README.md").read_text()
    assert pod.containers[0].slices == (Slice(gpu=5, memory_bytes=4 << 30, cores_percent=100),)
