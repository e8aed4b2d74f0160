"""Containers with the enforcement library. VGPU_LIBRARY_BUILD=address or thread selects a build with sanitizers."""

import itertools
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from vgpu_testkit.library.container import SHIPPED, Container, Driver, Program, build_library
from vgpu_testkit.library.memory import HELPERS
from vgpu_testkit.library.pacing import SET_UP
from vgpu_testkit.library.workloads import use_virtual_time


@pytest.fixture(scope="session")
def library() -> Path:
    return build_library(os.environ.get("VGPU_LIBRARY_BUILD", SHIPPED))


@pytest.fixture
def driver(short_dir: Path, native: Path) -> Driver:
    """A node with one GPU of 8 GiB."""
    return Driver(short_dir / "driver", native)


@pytest.fixture
def new_container(short_dir: Path, driver: Driver, library: Path) -> Iterator[Callable[..., Container]]:
    numbers = itertools.count()
    with ExitStack() as stack:

        def create(*, driver: Driver = driver, library: Path | None = library) -> Container:
            return stack.enter_context(closing(Container(short_dir / str(next(numbers)), driver, library)))

        yield create


@pytest.fixture
def container(new_container: Callable[..., Container]) -> Container:
    return new_container()


@pytest.fixture
def paced(container: Container, native: Path) -> Callable[[int], Program]:
    """Returns a function that starts a program with these cores, a virtual clock, and the helpers of `SET_UP`."""

    def start(cores: int) -> Program:
        container.set_limits({0: container.slot(cores=cores)})
        use_virtual_time(container, native)
        return container.start(SET_UP)

    return start


@pytest.fixture
def virtual(container: Container, native: Path) -> Callable[..., Program]:
    """Returns a function that starts a program with this environment, a virtual clock, and the memory tests' `HELPERS`."""
    use_virtual_time(container, native)
    return lambda **env: container.start(HELPERS, **env)


@pytest.fixture(scope="session")
def patient(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A file to preload, with which the library waits for registry's answer however slow the machine is."""
    file = tmp_path_factory.mktemp("patient") / "libpatient.so"
    text = "int ppoll(...); int poll(void *files, long count, int timeout) { return ppoll(files, count, 0L, 0L); }"
    subprocess.run(["gcc", "-std=gnu23", "-shared", "-fPIC", "-o", file, "-xc", "-"], input=text, text=True, check=True)
    return file
