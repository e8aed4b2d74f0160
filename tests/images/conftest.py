"""The images in a Docker Engine, on a host that looks like a GPU node. `make test-images` runs these tests.

engine.sh gives them an engine, and namespaces that they share with it.
"""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.node.host_paths import put_onto_host_paths

_HERE = Path(__file__).parent
_ROOT = _HERE.parents[1]

Docker = Callable[..., str]


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Marks what lies below this folder: it needs root and `make image-archives`."""
    for item in items:
        if item.path.is_relative_to(_HERE):
            item.add_marker(pytest.mark.images)
            # Fixtures build, pack and load images. A release builds all of them for two architectures.
            item.add_marker(pytest.mark.timeout(1800 if item.path.stem == "test_release" else 600))


@pytest.fixture(scope="session")
def docker() -> Docker:
    """Runs docker with these arguments, and returns what it prints. The engine has our images."""
    if Path("/proc/1/comm").read_text() != "dockerd\n":
        pytest.fail("these tests cover directories of the machine, so they need namespaces of their own: run make test-images")

    def run(*arguments: str) -> str:
        done = subprocess.run(["docker", *arguments], cwd=_ROOT, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"docker {' '.join(arguments)}: {done.stderr}"
        return done.stdout

    run("load", "--input", "build/images/images.tar")
    return run


@pytest.fixture(scope="session")
def host(docker: Docker, native: Path, tmp_path_factory: pytest.TempPathFactory) -> Node:
    """A GPU node on the paths of the engine's host."""
    return put_onto_host_paths(build_node(tmp_path_factory.mktemp("host") / "n", native=native))
