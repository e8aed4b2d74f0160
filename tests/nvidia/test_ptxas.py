"""NVIDIA's assembler accepts the self-test's kernel. The mock libcuda does not compile it."""

import subprocess
from pathlib import Path

import pytest

from vgpu_selftest import kernel
from vgpu_testkit.nvidia import parts

pytestmark = pytest.mark.nvidia


def assemble(ptx: str, folder: Path, *, cuda: int, architecture: str) -> subprocess.CompletedProcess[str]:
    (folder / "kernel.ptx").write_text(ptx)
    command = [parts.ptxas(cuda), "--verbose", "--warning-as-error", f"--gpu-name={architecture}", "kernel.ptx"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(("cuda", "architecture"), [(12, "sm_50"), (12, "sm_121"), (13, "sm_75"), (13, "sm_121")])
def test_the_kernel_assembles_for_the_oldest_and_the_newest_gpus(tmp_path: Path, cuda: int, architecture: str) -> None:
    done = assemble(kernel.PTX, tmp_path, cuda=cuda, architecture=architecture)

    assert done.returncode == 0, done.stderr
    assert f"Compiling entry function '{kernel.NAME}' for '{architecture}'" in done.stderr


@pytest.mark.parametrize("cuda", [12, 13])
def test_a_kernel_with_a_wrong_operand_type_is_rejected(tmp_path: Path, cuda: int) -> None:
    done = assemble(kernel.PTX.replace("mad.lo.u32", "mad.lo.u64"), tmp_path, cuda=cuda, architecture="sm_90")

    assert done.returncode == 255
    assert "Arguments mismatch for instruction 'mad.lo'" in done.stderr
