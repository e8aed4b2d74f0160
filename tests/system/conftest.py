"""A fake node with one real dra-plugin process per test."""

import asyncio
import shutil
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path, PurePosixPath

import pytest

from vgpu_dra.library.builtin_files import BuiltinFiles
from vgpu_state.layout import Layout
from vgpu_testkit.api.environment import cluster_environment
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import DraBench, make_bench, make_kubelet
from vgpu_testkit.faults.crash_control import CrashControl
from vgpu_testkit.node import external_library


@pytest.fixture
def new_bench(short_dir: Path, native: Path) -> Iterator[Callable[[str], DraBench]]:
    """Makes benches by name, and kills their dra-plugins at the end."""
    benches: list[DraBench] = []

    def make(name: str) -> DraBench:
        root = short_dir / name
        root.mkdir()
        benches.append(make_bench(root, native=native))
        return benches[-1]

    yield make
    for started in benches:
        started.dra.kill()


@pytest.fixture(scope="module")
def shared_bench(native: Path) -> Iterator[DraBench]:
    """One running dra-plugin for all tests of a module. The kubelet that registered it has ended."""
    path = Path(tempfile.mkdtemp(prefix="vd"))
    bench = make_bench(path, native=native)
    asyncio.run(_start_registered(bench))
    yield bench
    bench.dra.kill()
    shutil.rmtree(path)


async def _start_registered(bench: DraBench) -> None:
    async with make_kubelet(bench.node) as bench.kubelet:
        await bench.start()
    bench.kubelet = None


@pytest.fixture
def idle_bench(new_bench: Callable[[str], DraBench]) -> DraBench:
    """A node on which neither dra-plugin nor kubelet runs."""
    return new_bench("n")


@pytest.fixture
async def bench(idle_bench: DraBench, request: pytest.FixtureRequest) -> AsyncIterator[DraBench]:
    """A node on which kubelet runs, and the test starts dra-plugin."""
    # Crash tests start dra-plugin hundreds of times, and the health stream of 1.36 is a large part of each start.
    release = "1.35" if "control" in request.fixturenames else "1.36"
    async with make_kubelet(idle_bench.node, release=release) as kubelet:
        idle_bench.kubelet = kubelet
        yield idle_bench
        idle_bench.dra.kill()


@pytest.fixture
def external(idle_bench: DraBench) -> Path:
    """Gives the node the external library, and returns its path. Unlike the built-in one, dra-plugin cannot restore it."""
    return external_library.select(idle_bench.node.manager_dir, idle_bench.dra)


@pytest.fixture
async def server(idle_bench: DraBench, tmp_path: Path) -> AsyncIterator[ApiServer]:
    """An API server that dra-plugin will find when the test starts it."""
    server = ApiServer(node="node-a")
    async with server.serve() as address:
        idle_bench.dra.environment |= cluster_environment(tmp_path, address, node="node-a")
        yield server
        idle_bench.dra.kill()


@pytest.fixture
def mounted_front(bench: DraBench) -> None:
    """Writes the front, which otherwise a node's first Prepare does. That one would differ from its repetitions."""
    files = BuiltinFiles(Layout(PurePosixPath(bench.node.manager_dir)))
    assert files.install_mounted_front(bench.node.nvml_library.with_name("libcuda.so.1"))


@pytest.fixture
def control(bench: DraBench, short_dir: Path, mounted_front: None) -> CrashControl:
    """Chooses the file-system call at which dra-plugin is killed."""
    control = CrashControl(short_dir / "control")
    bench.dra.environment |= control.variables(bench.roots)
    return control
