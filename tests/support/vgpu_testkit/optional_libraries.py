"""The pytest plugin that leaves out the tests that need a native library for which this Python has no wheel.

A test needs a library if it, or a program that it starts, tries to import it, and the test then fails. So no test is marked, and
one that passes without the library still counts. pytest's last line says so: "9 passed, 2 left out for lack of cel-expr-python".
"""

import os
import sys
import tempfile
from collections.abc import Generator, Mapping
from importlib import import_module, metadata
from pathlib import Path

import pytest

# The distribution of each module that requirements.lock installs only on some Pythons.
LIBRARIES = {
    "cel_expr_python": "cel-expr-python",
    "grimp": "grimp",
    "grpc_tools": "grpcio-tools",
    "promql_parser": "promql-parser",
}
# It takes the place of a missing module, and fails as the import would.
_RECORDER = """
with open(__file__ + ".requested", "w"):
    raise ModuleNotFoundError(f"No module named {__name__!r}", name=__name__)
"""


def find_missing() -> dict[str, str]:
    """Returns the entries of LIBRARIES that are not installed."""
    return {module: name for module, name in LIBRARIES.items() if not any(metadata.distributions(name=name))}


def pytest_configure(config: pytest.Config) -> None:
    if not (missing := find_missing()):
        return
    folder, patch = tempfile.TemporaryDirectory(), pytest.MonkeyPatch()
    config.add_cleanup(folder.cleanup)
    config.add_cleanup(patch.undo)
    for module in missing:
        Path(folder.name, f"{module}.py").write_text(_RECORDER)
    patch.syspath_prepend(folder.name)
    patch.setenv("PYTHONPATH", folder.name, prepend=os.pathsep)
    config.pluginmanager.register(_LeaveOut(missing, Path(folder.name)))


class _LeaveOut:
    """Reports a test as left out if it fails after a recorder in `folder` was imported."""

    def __init__(self, missing: Mapping[str, str], folder: Path) -> None:
        self._missing = missing
        self._records = {module: folder / f"{module}.py.requested" for module in missing}

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector: pytest.Collector) -> Generator[None, pytest.CollectReport, object]:
        self._forget()
        report = yield
        if report.failed and (module := self._requested()):
            return pytest.CollectReport(collector.nodeid, "passed", None, [_Import.from_parent(collector, name=module)])
        return report

    def pytest_runtest_logstart(self) -> None:
        self._forget()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.failed and (module := self._requested()):
            report.outcome, report.longrepr = "skipped", (*report.location[:2], "left out")
            report.missing_library = self._missing[module]
        return report

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self, report: pytest.TestReport) -> tuple[str, str, str] | None:
        library = getattr(report, "missing_library", None)
        return (f"left out for lack of {library}", "-", "LEFT OUT") if library else None

    def _requested(self) -> str | None:
        return next((module for module, record in self._records.items() if record.exists()), None)

    def _forget(self) -> None:
        """Deletes the records, and clears our packages' caches: a cached result would hide the next test's need."""
        if not self._requested():
            return
        for record in self._records.values():
            record.unlink(missing_ok=True)
        modules = [module for name, module in list(sys.modules.items()) if name.startswith("vgpu_")]
        for value in [value for module in modules for value in vars(module).values()]:
            if hasattr(type(value), "cache_clear"):
                value.cache_clear()


class _Import(pytest.Item):
    """Stands for the tests of a module that cannot be imported without the library `name`."""

    def runtest(self) -> None:
        import_module(self.name)
