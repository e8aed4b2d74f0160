"""A real container runtime for every test below this folder: each release line of containerd, and CRI-O."""

import os
import shutil
import tempfile
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_simulator.containerd.cri import Cri
from vgpu_simulator.containerd.daemon import Containerd, find_containerds
from vgpu_simulator.containerd.process import RuntimeProcess
from vgpu_simulator.crio.daemon import Crio, find_crio
from vgpu_simulator.node.daemons import Stack, StackPaths, make_stack
from vgpu_simulator.node.folders import build_node
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_state.container_abi import Library
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import VgpuNode
from vgpu_testkit.host.tmpfs import mounted_tmpfs
from vgpu_testkit.node import ways
from vgpu_testkit.zygote import timers
from vgpu_testkit.zygote.daemon import forked_stack
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS

_HERE = Path(__file__).parent
_TIMERS = {timers.PID_REFRESH: timers.NEVER_S, timers.POD_RESOURCES_DEADLINE: timers.NEVER_S}


@pytest.hookimpl(tryfirst=True)  # before pytest-xdist reads the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Marks what lies below this folder: it needs root and `make containerd`. A worker takes a module on one release."""
    for item in items:
        if item.path.is_relative_to(_HERE):
            item.add_marker(pytest.mark.containerd)
            if isinstance(item, pytest.Function) and hasattr(item, "callspec") and "containerd_process" in item.callspec.params:
                item.add_marker(pytest.mark.xdist_group(f"{item.path.stem}-{item.callspec.params['containerd_process']}"))


@pytest.fixture(scope="session", params=["1.7", "2", "newest", pytest.param("crio", marks=pytest.mark.crio)])
def containerd_process(request: pytest.FixtureRequest) -> Iterator[RuntimeProcess]:
    """A runtime that lives as long as the run; tests use `containerd`, which leaves none of their pods behind."""
    kind, program = (Crio, find_crio()) if request.param == "crio" else (Containerd, find_containerds().get(request.param))
    if program is None:
        pytest.fail(f"runtime {request.param} is not installed: run make containerd containerd-newest crio")
    if os.geteuid() != 0:
        pytest.fail("containerd runs as root only: run the tests marked containerd as root")
    # Not pytest's own folder: a socket's path has room for 107 bytes.
    with tempfile.TemporaryDirectory(prefix=f"vgpu-ctd-{request.param}-") as root, mounted_tmpfs(Path(root)):
        process = kind(program, Path(root))
        try:
            process.start()
            yield process
        finally:
            process.stop()


@pytest.fixture(scope="session")
def is_crio(containerd_process: RuntimeProcess) -> bool:
    """Whether the test runs on CRI-O."""
    return isinstance(containerd_process, Crio)


@pytest.fixture
async def containerd(containerd_process: RuntimeProcess) -> AsyncIterator[RuntimeProcess]:
    """A containerd that runs and has no pods, with an empty CDI folder."""
    containerd_process.start()
    yield containerd_process
    containerd_process.start()
    async with Cri(containerd_process.socket) as cri:
        await cri.wipe()
    for spec in containerd_process.cdi_dir.iterdir():
        spec.unlink()


@pytest.fixture
async def cri(containerd: RuntimeProcess) -> AsyncIterator[Cri]:
    """A client of that containerd."""
    async with Cri(containerd.socket) as client:
        yield client


@pytest.fixture(scope="session")
def images(containerd_process: RuntimeProcess, native: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    """Imports the image of the vGPU containers into that containerd."""
    archive = tmp_path_factory.mktemp("images") / "image.tar"
    containerd_process.start()
    vgpu_node.import_demo_image(containerd_process, native, archive)


@pytest.fixture(scope="module")
def services(containerd_process: RuntimeProcess, images: None, native: Path, request: pytest.FixtureRequest) -> Iterator[Stack]:
    """The three services on a fake node of that containerd, started by the first test that asks for `node`.

    They are forked, and registry does not refresh PID lists. A module with `EXECUTED = True` gets them as they are shipped.
    """
    root = Path(tempfile.mkdtemp(prefix="vgpu-node-"))
    node = replace(build_node(root / "n", native=native), cdi_dir=containerd_process.cdi_dir)
    (root / "claims").mkdir()
    stack = make_stack(node, StackPaths(claims=root / "claims", nri_socket=containerd_process.nri_socket))
    for daemon in stack.daemons:
        daemon.environment |= SERVICE_OPTIONS
    if not getattr(request.module, "EXECUTED", False):
        stack = forked_stack(stack, native=native, timers=_TIMERS)
    try:
        yield stack
    finally:
        for daemon in stack.daemons:
            vgpu_node.thaw(daemon)
        ways.set_up(stack, containerd_process, ways.WITH_NRI)
        shutil.rmtree(root)


@pytest.fixture
async def node(services: Stack, containerd: RuntimeProcess) -> AsyncIterator[VgpuNode]:
    """The node of the main job: services, kubelet and containerd at rest, no claim, no pod."""
    async with vgpu_node.open_node(services, containerd, services.node.root.parent / "claims") as opened:
        yield opened


@pytest.fixture
async def external(node: VgpuNode) -> AsyncIterator[None]:
    """Gives the node the external library during a test."""
    await node.switch_library(Library.EXTERNAL)
    yield
    await node.switch_library(Library.BUILTIN)


@pytest.fixture
async def claim(node: VgpuNode) -> AsyncIterator[Manifest]:
    """A claim of half of GPU 5, by request `gpu`; whatever the test does with it, no log has its nonce."""
    prepared = await node.prepare(Share(request="gpu", device="vgpu-5"))
    nonces = [value.rpartition("/")[2] for value in node.grant_env(prepared, "gpu").values()]
    yield prepared
    logs = "".join(daemon.log.read_text() for daemon in node.stack.daemons)
    assert [nonce for nonce in nonces if nonce in logs] == []
