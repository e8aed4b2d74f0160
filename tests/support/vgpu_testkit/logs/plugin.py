"""The pytest plugin that fails a test during whose setup, call or teardown a service logged a traceback or a failed review.

`@pytest.mark.expects_traceback("text", ...)` allows the failures that contain one of the texts.
"""

from collections.abc import Generator
from contextlib import ExitStack

import pytest

from vgpu_simulator.cluster.machine import Machine
from vgpu_simulator.node.daemons import Daemon
from vgpu_testkit.logs import watched
from vgpu_testkit.logs.pod_logs import watch_pods

_SHOWN = 5


def pytest_configure(config: pytest.Config) -> None:
    """The simulator is shipped and cannot import the test kit, so its launchers are wrapped here."""
    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    start_daemon, open_machine, stop_machine = Daemon.start, Machine.open, Machine.stop
    nodes: dict[Machine, ExitStack] = {}

    def start(daemon: Daemon) -> None:
        watched.watch_process(daemon.name, daemon.log)
        start_daemon(daemon)

    def open_(machine: Machine) -> None:
        nodes.setdefault(machine, ExitStack()).enter_context(watch_pods(machine.settings.root))
        open_machine(machine)

    def stop(machine: Machine) -> None:
        with nodes.pop(machine, ExitStack()):
            stop_machine(machine)

    patch.setattr(Daemon, "start", start)
    patch.setattr(Machine, "open", open_)
    patch.setattr(Machine, "stop", stop)


@pytest.fixture(scope="module", autouse=True)
def logs_of_module() -> None:
    """Runs before the module's other fixtures."""
    watched.begin_module()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    expected = [text for marker in item.iter_markers("expects_traceback") for text in marker.args]
    failures = [failure for failure in watched.take_failures() if not any(text in failure.text for text in expected)]
    if not failures:
        return report
    summary = (
        f"unexpected failures in the logs of {', '.join(sorted({failure.service for failure in failures}))}: {len(failures)}"
    )
    text = "\n\n".join((summary, *map(str, failures[:_SHOWN])))
    if report.failed:
        report.sections.append(("Failures of services", text))
    else:
        report.outcome, report.longrepr = "failed", text
    return report
