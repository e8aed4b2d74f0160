"""The user of the simulated node's registry, when root starts it."""

import os
import shutil
import sys
import tempfile
from pathlib import Path

import pytest

from vgpu_simulator.node import daemons
from vgpu_simulator.node.folders import build_node

# Python 3.15's standard library imports lazily. This program does so on any version.
LAZY_REGISTRY = "def main():\n    import colorsys, os, vgpu_registry.late\n    print(os.geteuid())\n"


@pytest.fixture
def home(monkeypatch):
    """A directory with the system's Python and a checkout, which all users can read."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        home = Path(name)
        (package := home / "checkout/vgpu_registry").mkdir(parents=True)
        (package / "app.py").write_text(LAZY_REGISTRY)
        (package / "__main__.py").write_text("from vgpu_registry.app import main\nmain()\n")
        (package / "late.py").touch()
        (home / "python").mkdir()
        for path in (home, *home.rglob("*")):
            path.chmod(0o755)
        (home / "python/usr").symlink_to("/usr")
        monkeypatch.setattr(sys, "executable", shutil.which("python3", path=os.defpath))
        monkeypatch.setenv("PYTHONHOME", str(home / "python/usr"))
        monkeypatch.setenv("PYTHONPATH", str(home / "checkout"))
        daemons._can_run_as_registrys_user.cache_clear()
        yield home
        daemons._can_run_as_registrys_user.cache_clear()


@pytest.mark.privileged
@pytest.mark.parametrize(("only_for_root", "uid"), [([], "61871"), (["python"], "0"), (["checkout"], "0")])
def test_registry_has_its_own_user_unless_only_root_can_read_its_code(home, native, only_for_root, uid):
    for name in only_for_root:
        (home / name).chmod(0o700)
    paths = daemons.StackPaths(claims=home / "claims", nri_socket=home / "nri.sock")
    registry = daemons.make_stack(build_node(home / "node", native=native), paths).registry

    registry.start()

    assert (registry.process.wait(), registry.log_tail()) == (0, uid)


@pytest.mark.privileged
def test_home_directory_is_not_opened_for_a_node_below_it(home, native, monkeypatch):
    (private := home / "root").mkdir(mode=0o700)
    monkeypatch.setenv("HOME", str(private))
    paths = daemons.StackPaths(claims=private / "claims", nri_socket=private / "nri.sock")
    registry = daemons.make_stack(build_node(private / "node", native=native), paths).registry

    registry.start()

    assert (registry.process.wait(), registry.log_tail(), private.stat().st_mode & 0o777) == (0, "0", 0o700)
