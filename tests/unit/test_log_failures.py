"""The test kit recognizes each form in which Python prints an error, also in the log format of a container runtime."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from vgpu_testkit.logs import watched
from vgpu_testkit.logs.failures import find_failures
from vgpu_testkit.messages import Mentions

_PRELUDE = """
import asyncio, threading, traceback
def fail(*_): raise ValueError("a bug")
async def task(): fail()
"""
_PROGRAMS = {
    "main": "fail()",
    "thread": "threading.Thread(target=fail).start()",
    "destructor": "type('A', (), {'__del__': fail})()",
    "task": "async def main(): asyncio.create_task(task()); await asyncio.sleep(0)\nasyncio.run(main())",
    "callback": "async def main(): asyncio.get_running_loop().call_soon(fail); await asyncio.sleep(0)\nasyncio.run(main())",
    "future": "async def main(): asyncio.Future().set_exception(ValueError('a bug'))\nasyncio.run(main())",
    "chain": "try: fail()\nexcept ValueError as error: raise KeyError from error",
    "context": "try: fail()\nexcept ValueError: raise KeyError",
    "group": "async def main():\n async with asyncio.TaskGroup() as group: group.create_task(task())\nasyncio.run(main())",
    "structlog": "import structlog; from vgpu_daemon import logs; logs.configure(service='s')\n"
    "try: fail()\nexcept ValueError: structlog.get_logger().exception('call failed')",
}


@pytest.mark.parametrize("program", _PROGRAMS.values(), ids=_PROGRAMS)
def test_each_error_that_python_prints_is_one_failure(program: str) -> None:
    done = subprocess.run([sys.executable, "-c", _PRELUDE + program], capture_output=True, text=True, check=False)
    lines = (done.stdout + done.stderr).splitlines()

    assert find_failures(lines * 2) == [Mentions("ValueError: a bug")] * 2


def test_handled_errors_are_no_failures() -> None:
    lines = ['{"event": "prepare failed", "level": "error", "reason": "exception"}', "vgpu-dra-plugin: no GPU found"]

    assert find_failures(lines) == []


def test_container_log_is_read_across_partial_records_and_after_its_removal(tmp_path: Path) -> None:
    log, line = tmp_path / "0.log", json.dumps({"event": "call failed", "exception": "ValueError: a bug"})
    log.write_text(f"T stdout P {line[:30]}\nT stderr F \nT stdout F {line[30:40]}")
    watched.watch_container("ns/pod/main", log)
    assert watched.take_failures() == []

    with log.open("a") as output:
        output.write(f"{line[40:]}\n")
    log.unlink()

    assert list(map(str, watched.take_failures())) == ['ns/pod/main logged:\n{"event": "call failed"}\nValueError: a bug']
    assert watched.take_failures() == []
    with pytest.raises(AssertionError, match="ValueError: a bug"):
        watched.assert_clean_logs("ns/*/main")


def test_clean_log_counts_only_if_it_was_read(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("Traceback (most recent call last):\nValueError: of an earlier process\n")
    watched.watch_process("monitor", log)
    with log.open("a") as output:
        output.write('{"event": "serving"}\n')

    assert watched.assert_clean_logs("monitor") == {"monitor": 1}
    with pytest.raises(AssertionError, match=r"no log of \['webhook'\] was read"):
        watched.assert_clean_logs("monitor", "webhook")
