"""A pytest plugin that runs the selected tests against each mutant of some modules, and lists the mutants that they miss.

The tests are collected once. Each mutant runs in a forked process, in which its code replaces that of the function, with only the
tests that call this function. No file changes. Calls in other processes are not seen, so select unit tests.
"""

import gc
import importlib
import multiprocessing
import os
import sys
import threading
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from types import CodeType, FrameType, FunctionType
from typing import Any

import pytest
from _pytest.runner import runtestprotocol

from vgpu_testkit.mutation.mutants import Mutant, mutants_of

_TIMEOUT_S = 30
# A file, and the qualified name of a function in it.
_Function = tuple[str, str]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--mutate", action="append", default=[], metavar="MODULE", help="the dotted name of a module to mutate")


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool:
    files = [str(importlib.import_module(name).__file__) for name in session.config.getoption("mutate")]
    callers = _forked(partial(_find_callers, session.items, files), timeout_s=None)
    if callers is None:
        pytest.exit("a test fails without a mutant: run the tests alone first", returncode=1)
    functions = _live_functions(files)
    write = session.config.get_terminal_writer().line
    results = Counter[str]()
    for file in files:
        for mutant in mutants_of(Path(file).read_text()):
            tests = [session.items[index] for index in callers.get((file, mutant.function), ())]
            result = _result(mutant, functions[file, mutant.function], tests)
            results[result] += 1
            if result != "detected":
                write(f"{os.path.relpath(file)}:{mutant.line}: {result}: {mutant.change}")
    counts = (f"{results[result]} {result}" for result in ("detected", "undetected", "not run", "timed out"))
    write(f"{results.total()} mutants: {', '.join(counts)}")
    return True


def _find_callers(tests: Sequence[pytest.Item], files: Sequence[str]) -> dict[_Function, list[int]] | None:
    """The indexes of the tests that call each function of the files. None if a test fails."""
    callers: dict[_Function, list[int]] = defaultdict(list)
    called: set[_Function] = set()

    def note_call(frame: FrameType, _event: str, _argument: object) -> None:
        if frame.f_code.co_filename in files:
            called.add((frame.f_code.co_filename, frame.f_code.co_qualname))

    sys.settrace(note_call)
    threading.settrace(note_call)
    for index, has_passed in enumerate(_run(tests)):
        if not has_passed:
            return None
        while called:
            callers[called.pop()].append(index)
    return dict(callers)


def _live_functions(files: Sequence[str]) -> dict[_Function, list[FunctionType]]:
    gc.unfreeze()  # Frozen objects are not listed.
    functions = defaultdict(list)
    for value in gc.get_objects():
        if type(value) is FunctionType and value.__code__.co_filename in files:
            functions[value.__code__.co_filename, value.__code__.co_qualname].append(value)
    gc.freeze()  # A collection in a forked process would copy every page.
    return functions


def _result(mutant: Mutant, functions: Sequence[FunctionType], tests: Sequence[pytest.Item]) -> str:
    def run_mutant() -> str:
        for function in functions:
            function.__code__ = _compiled(mutant, like=function.__code__)
        return "undetected" if all(_run(tests)) else "detected"

    return _forked(run_mutant, timeout_s=_TIMEOUT_S) or "timed out" if tests else "not run"


def _compiled(mutant: Mutant, *, like: CodeType) -> CodeType:
    pending = [compile(mutant.module, like.co_filename, "exec")]
    while (pending[-1].co_qualname, pending[-1].co_firstlineno) != (like.co_qualname, like.co_firstlineno):
        pending += [constant for constant in pending.pop().co_consts if isinstance(constant, CodeType)]
    return pending[-1]


def _run(tests: Sequence[pytest.Item]) -> Iterator[bool]:
    """Runs each test when its result is requested: whether it has passed."""
    for test, following in zip(tests, [*tests[1:], None], strict=True):
        yield not any(report.failed for report in runtestprotocol(test, log=False, nextitem=following))


def _forked(work: Callable[[], Any], *, timeout_s: float | None) -> Any:
    """The result of `work` in a forked process, or None after the timeout."""

    def send(results: Connection) -> None:
        results.send(work())

    results, sender = multiprocessing.Pipe(duplex=False)
    child = multiprocessing.get_context("fork").Process(target=send, args=(sender,))
    child.start()
    sender.close()
    try:
        return results.recv() if results.poll(timeout_s) else None
    finally:
        child.kill()
        child.join()
