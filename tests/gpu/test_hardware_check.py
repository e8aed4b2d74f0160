"""`vgpu-demo --hardware` on the GPU. Its tests over the simulator are in tests/unit/demo."""

import os
import subprocess
import sys

import pytest

from vgpu_testkit.node.hardware_check import Outcome

pytestmark = [pytest.mark.gpu, pytest.mark.timeout(600)]


def test_hardware_check_passes(card, tmp_path):
    is_managed = bool(os.environ.get("VGPU_MANAGED_MEMORY"))
    report = tmp_path / "vgpu-hardware.json"
    command = [sys.executable, "-m", "vgpu_demo", "--hardware", "--report", report, *([] if is_managed else ["--skip-managed"])]

    done = subprocess.run(command, env=card.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)

    print(done.stdout)
    skipped = {} if is_managed else {"route-managed": "skip", "route-host-managed": "skip"}
    assert (done.returncode, Outcome(done.returncode, done.stdout, report).not_passed) == (0, skipped)
