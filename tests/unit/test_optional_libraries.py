"""The rule that leaves out the tests that need a missing library, in a pytest of its own."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

_FILES = {
    "conftest.py": """
from vgpu_testkit import optional_libraries
optional_libraries.LIBRARIES = {"native_sample": "native-sample"}
pytest_configure = optional_libraries.pytest_configure
""",
    "vgpu_sample.py": """
from functools import cache
@cache
def answer():
    try:
        import native_sample
    except ImportError:
        return None
    return 42
""",
    "test_calls.py": """
import subprocess, sys
from vgpu_sample import answer
def test_needs(): assert answer() == 42
def test_needs_the_cached_result(): assert answer() == 42
def test_starts_a_program(): subprocess.run([sys.executable, "-c", "import native_sample"], check=True)
def test_manages_without(): assert answer() in (42, None)
def test_has_another_fault(): assert False
""",
    "test_imports.py": """
import native_sample
def test_needs(): pass
""",
}
_INSTALLED = {"native_sample.py": "", "native_sample-1.dist-info/METADATA": "Name: native-sample"}


@pytest.mark.parametrize(
    ("library", "options", "summary"),
    [
        ({}, [], "1 failed, 1 passed, 4 left out for lack of native-sample"),
        ({}, ["-p", "xdist", "-n", "1"], "1 failed, 1 passed, 4 left out for lack of native-sample"),
        (_INSTALLED, [], "1 failed, 5 passed"),
    ],
    ids=["missing", "missing-in-a-worker", "installed"],
)
def test_only_tests_that_fail_for_a_missing_library_are_left_out(
    tmp_path: Path, library: dict[str, str], options: list[str], summary: str
) -> None:
    for name, text in (_FILES | library).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    environment = {"PYTHONPATH": str(Path(__file__).parents[1] / "support"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-ra", *options],
        cwd=tmp_path,
        env={"PATH": os.environ["PATH"], **environment},
        capture_output=True,
        text=True,
    )

    *_, failure, last = done.stdout.splitlines()
    assert (failure.split()[:2], last.partition(" in ")[0]) == (["FAILED", "test_calls.py::test_has_another_fault"], summary)
    assert "skipped" not in done.stdout.lower()
