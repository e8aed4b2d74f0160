"""For all tests: no task and no fault of the event loop is left behind, native programs are built, socket paths are short."""

import asyncio
import gc
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack
from pathlib import Path

import hypothesis
import pytest
from hypothesis.internal.conjecture import providers

from vgpu_simulator.scratch import find_scratch_directory
from vgpu_testkit.virtual_time import VirtualTime

REPOSITORY = Path(__file__).parents[1]

# For the tests, and for the programs that they start.
os.environ["TMPDIR"] = tempfile.tempdir = str(find_scratch_directory())

# A shell that starts the tests in the background has them ignore Ctrl-C. The programs that they start would ignore it too.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Other processes have the cores, too: how long an example takes says nothing about the code.
hypothesis.settings.register_profile(
    "repeatable", derandomize=True, max_examples=50, deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow]
)
hypothesis.settings.load_profile("repeatable")
# Hypothesis also draws constants of the loaded modules, so examples would depend on the tests that ran before. It has no setting.
pytest.MonkeyPatch().setattr(providers, "_get_local_constants", lambda: providers._local_constants)


def pytest_collection() -> None:
    """Pauses the garbage collector: what collection allocates either lives until the end, or has few cycles."""
    gc.disable()


def pytest_collection_finish() -> None:
    """Modules and collected tests live until the end, so the garbage collector need not traverse them again."""
    gc.freeze()
    gc.enable()


@pytest.fixture(scope="module", autouse=True)
def no_ca_bundle(request: pytest.FixtureRequest) -> Iterator[None]:
    """Hides the machine's CA bundle from the tests that reach only their own servers. Each API client would parse all of it."""
    with pytest.MonkeyPatch.context() as patch:
        if any(request.path.is_relative_to(Path(__file__).with_name(suite)) for suite in ("unit", "system")):
            patch.setenv("SSL_CERT_FILE", os.devnull)
        yield


@pytest.fixture
def virtual_time() -> VirtualTime:
    """Runs the test and its function-scoped fixtures on a virtual clock."""
    return VirtualTime()


@pytest.fixture(autouse=True)
async def no_task_is_left(request: pytest.FixtureRequest) -> AsyncIterator[None]:
    """Fails a test whose event loop reported a fault or still has tasks at the end.

    Without it a leaked task and an unretrieved exception pass, also with filterwarnings=error. To see where a
    task was created, enable asyncio's debug mode with PYTHONASYNCIODEBUG=1.
    """
    loop = asyncio.get_running_loop()
    faults: list[str] = []
    loop.set_exception_handler(lambda _, context: faults.append(f"{context['message']}: {context.get('exception')!r}"))
    with ExitStack() as stack:
        if "virtual_time" in request.fixturenames:  # installed here, before any other fixture can start a timer
            stack.enter_context(request.getfixturevalue("virtual_time").installed(loop))
        yield
    left = [task.get_name() for task in asyncio.all_tasks() if task is not asyncio.current_task()]
    gc.collect(1)  # a task that failed unseen is reported when it is collected
    assert (left, faults) == ([], [])


@pytest.fixture(scope="session")
def native(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory with the simulator's C programs. They and the built-in library are up to date."""
    subprocess.run(["make", "--silent", "-C", REPOSITORY, "native", f"PYTHON={sys.executable}"], check=True)
    built = REPOSITORY / "build/native"
    if " " not in str(built):
        return built
    return shutil.copytree(built, tmp_path_factory.mktemp("native"), dirs_exist_ok=True)  # LD_PRELOAD splits at spaces


@pytest.fixture
def short_dir() -> Iterator[Path]:
    """An empty directory whose path is short: a unix socket's has room for 107 bytes, which tmp_path alone can use up."""
    path = Path(tempfile.mkdtemp(prefix="v"))
    yield path
    shutil.rmtree(path)
