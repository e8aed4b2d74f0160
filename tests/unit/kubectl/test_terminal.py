"""What every command has in common: a fast start, clean lines, and progress only on a terminal."""

import os
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.terminal import Terminal

_IMPORTED = """
import sys
from vgpu_kubectl.app import main
try:
    main()
except SystemExit:
    print(sorted({"rich", "yaml", "http.client", "concurrent.futures", "vgpu_kubectl.model.cluster"} & {*sys.modules}))
"""


@pytest.mark.parametrize("words", ["--help", "selftest --help", "--node --help", "--version", "misspelled"])
def test_help_and_usage_errors_import_only_the_parser(words: str) -> None:
    done = subprocess.run([sys.executable, "-c", _IMPORTED, *words.split()], capture_output=True, text=True, check=True)

    assert done.stdout.splitlines()[-1] == "[]"


@pytest.mark.parametrize("words", ["doctor", "top", "top pods", "who node-a", "describe notebook"])
def test_no_line_has_trailing_spaces(terminal: Terminal, words: str) -> None:
    lines = terminal.type(*words.split()).stdout.splitlines()

    assert len(lines) > 1
    assert [line for line in lines if line.endswith(" ")] == []


def written_to_stderr(terminal: Terminal, command: str, descriptors: tuple[int, int]) -> list[str]:
    """Each state of the line."""
    reading, writing = descriptors
    with terminal.start(command, stderr=writing) as process:
        os.close(writing)
        process.communicate()
    text = b""
    with open(reading, "rb", buffering=0) as file, suppress(OSError):  # a closed terminal ends with EIO
        while more := file.read(4096):
            text += more
    return [line.rstrip() for line in text.decode().split("\r")[:-1]]


@pytest.mark.parametrize(
    ("opened", "expected"), [(os.openpty, ["Reading nodes: 201 more ...", ""]), (os.pipe, [])], ids=["terminal", "pipe"]
)
def test_a_long_list_shows_progress_only_on_a_terminal_and_erases_it(
    terminal: Terminal, opened: Callable[[], tuple[int, int]], expected: list[str]
) -> None:
    terminal.objects["nodes"] = [{"metadata": {"name": f"node-{number}"}} for number in range(2201)]

    assert written_to_stderr(terminal, "top", opened()) == expected


def test_only_queries_of_many_nodes_report_progress(terminal: Terminal) -> None:
    shown: list[str] = []

    def query(node: str) -> None:
        if node == "node-0":
            wait_until(lambda: "Querying nodes: 32 of 33 ..." in shown, "the others are counted")

    with opened_api(terminal) as api:
        api.show_progress = shown.append
        api.run_concurrently(str.upper, ["a", "b"], within_s=60)
        answers = api.run_concurrently(query, [f"node-{number}" for number in range(33)], within_s=60)

    assert len(answers) == 33
    assert list(dict.fromkeys(shown))[-3:] == ["Querying nodes: 32 of 33 ...", "Querying nodes: 33 of 33 ...", ""]
    assert not any(" of 2 " in line for line in shown)


@pytest.mark.parametrize("program", ["kubectl-vgpu", "vgpuctl"])
def test_program_without_a_command_lists_the_commands(terminal: Terminal, program: str) -> None:
    done = terminal.type(program=program)

    assert (done.returncode, done.stdout) == (2, "")
    assert {"top", "who", "describe"} <= {line.split()[0] for line in done.stderr.splitlines() if line}
