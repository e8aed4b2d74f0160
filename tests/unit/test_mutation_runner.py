"""The mutation runner reports what the tests of a small module miss."""

import os
import subprocess
import sys
from pathlib import Path

import vgpu_testkit.mutation

MODULE = """
class Node:
    def is_free(self, pods):
        return all(pod == "ended" for pod in pods)

def release(taints):
    taints.clear()
"""


def _mutate(folder: Path, assertion: str) -> subprocess.CompletedProcess[str]:
    (folder / "node.py").write_text(MODULE)
    (folder / "conftest.py").write_text("import gc\ndef pytest_collection_finish():\n    gc.freeze()\n")  # as ours does
    (folder / "test_node.py").write_text(f"from node import Node\ndef test_node():\n    assert {assertion}\n")
    support = Path(vgpu_testkit.mutation.__file__).parents[2]
    environment = {**os.environ, "PYTHONPATH": str(support), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    command = [sys.executable, "-m", "pytest", "-qq", "-p", "vgpu_testkit.mutation.plugin", "--mutate=node"]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


def test_mutants_that_no_test_detects_or_runs_are_listed(tmp_path: Path) -> None:
    done = _mutate(tmp_path, "Node().is_free(['ended'])")

    assert done.stdout.strip().splitlines() == [
        "node.py:4: undetected: all((pod == 'ended' for pod in pods)) -> any((pod == 'ended' for pod in pods))",
        "node.py:7: not run: taints.clear() -> pass",
        "3 mutants: 1 detected, 1 undetected, 1 not run, 0 timed out",
    ]
    assert (tmp_path / "node.py").read_text() == MODULE


def test_a_test_that_fails_without_a_mutant_is_an_error(tmp_path: Path) -> None:
    done = _mutate(tmp_path, "Node().is_free(['running'])")

    assert (done.returncode, "a test fails without a mutant" in done.stdout) == (1, True)
