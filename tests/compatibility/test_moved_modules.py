"""The released paths of moved modules. `test_python_names.py` imports every one of them."""

from __future__ import annotations

import subprocess
import sys

import pytest

from vgpu_state.moved_modules import MOVES


def python(*arguments: str) -> tuple[int, str]:
    done = subprocess.run([sys.executable, "-W", "error", *arguments], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_an_old_path_and_the_new_one_are_one_module() -> None:
    pairs = {old: new for old, new in MOVES.items() if not old.endswith("__main__")}
    pairs["vgpu_webhook.old_names.quota.status"] = "vgpu_webhook.conversion.quota.status"
    program = (
        "from importlib import import_module as load\n"
        f"print([old for old, new in {pairs}.items() if load(old) is not load(new) or load(old).__spec__.name != new])"
    )

    assert python("-c", program) == (0, "[]\n")


def test_each_form_of_import_works() -> None:
    program = (
        "import vgpu_kubectl.why.pending\n"
        "from vgpu_kubectl import tables\n"
        "from vgpu_kubectl.why import told\n"
        "print(vgpu_kubectl.why.pending.__name__, tables.__name__, told.__name__)"
    )

    assert python("-c", program) == (
        0,
        "vgpu_kubectl.features.why.pending vgpu_kubectl.output.tables vgpu_kubectl.model.events\n",
    )


def test_a_module_that_never_existed_is_reported_by_the_name_that_was_written() -> None:
    code, output = python("-c", "import vgpu_kubectl.why.absent")

    assert (code, output.splitlines()[-1]) == (1, "ModuleNotFoundError: No module named 'vgpu_kubectl.why.absent'")


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("vgpu_device.mps", "vgpu_mps", "usage: vgpu-mps"),
        ("vgpu_dra._gpu_setup", "vgpu_gpu_setup", "usage: vgpu-gpu-setup"),
    ],
)
def test_the_commands_of_released_manifests_run(old: str, new: str, expected: str) -> None:
    code, output = python("-m", old, "--help")

    assert (code, output[: len(expected)]) == (0, expected)
    assert (code, output) == python("-m", new, "--help")
