"""nvitop and NVIDIA's cuda-bindings run unmodified over the mock libraries and the stand-in for the enforcement library."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_state.files.vgpu_config import Limits, Slot, encode_limits
from vgpu_testkit.node.defects import write_library
from vgpu_testkit.nvidia import parts

pytestmark = pytest.mark.nvidia

ROOT = Path(__file__).parents[2]
FILL_SHARE = ROOT / "examples/fill_share.py"
NVITOP = ("-m", "nvitop", "-1")
T4 = "GPU-74e1b6a0-52f9-4c3b-b0de-000000000000"
FILLED = [
    "total 8192 MiB, free 7892 MiB",
    "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemAlloc",
    "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemAllocAsync",
    "allocated 7892 MiB, free 0 MiB, 2 MiB more: CUDA_ERROR_OUT_OF_MEMORY from cuMemCreate",
    "released all, free 7892 MiB",
]


@pytest.fixture(scope="module")
def stand_in(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A stand-in library that enforces 8 GiB of the T4."""
    folder = tmp_path_factory.mktemp("manager")
    library, source = folder / "libvgpu-control.so", ROOT / "simulator/src/vgpu_simulator/native"
    subprocess.run(["make", "--silent", "-C", source, f"OUT={folder}", f"MANAGER_DIR={folder}", library], check=True)
    limits = Limits(
        pod_uid="uid",
        pod_name="notebook",
        pod_namespace="default",
        container_name="main",
        driver_version="550.90.07",
        cuda_version=(12, 4),
        compatibility_mode=0,  # all processes count
        slots={0: Slot(uuid=T4, memory_bytes=8 << 30, real_memory_bytes=8 << 30, cores_percent=30, ceiling_percent=30)},
    )
    (folder / "config").mkdir()
    (folder / "config/vgpu.config").write_bytes(encode_limits(limits))
    return library


@pytest.fixture
def t4(tmp_path: Path, native: Path) -> Node:
    """A node with one GPU of 15360 MiB, of which the driver reserves 448. A CUDA context takes 300 MiB."""
    return build_node(tmp_path / "node", fixture="t4x1", native=native)


def run(node: Node, *arguments: str | Path, **environment: str) -> list[str]:
    """The lines that Python prints, with one space between words. nvitop logs a missing NVML function and continues."""
    environment |= {"LD_LIBRARY_PATH": str(node.nvml_library.parent), "LANG": "C.UTF-8", "COLUMNS": "120"}
    done = subprocess.run([parts.python(), *arguments], env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    return [" ".join(line.split()) for line in done.stdout.splitlines()]


def test_nvitop_shows_gpus_mig_devices_and_processes(tmp_path: Path, native: Path) -> None:
    node = build_node(tmp_path, fixture="a100x4", native=native)
    process = {"pid": os.getpid(), "used_mib": 3072, "sm_percent": 30}
    readings = {"used_mib": 3072, "gpu_percent": 30, "temperature_c": 41, "power_mw": 95_000, "processes": [process]}
    node.update_nvml(lambda state: state["gpus"][0].update(readings))
    node.partition_gpu(json.loads(node.nvml_state.read_text())["gpus"][1]["uuid"], (9, 0))

    screen = "\n".join(run(node, *NVITOP))

    assert "│ 0 A100-SXM4-40GB On │ 00000000:07:00.0 Off │ Disabled 0 │" in screen
    assert "│ N/A 41C P0 95W / N/A │ 3072MiB / 40.00GiB │ 30% Default │" in screen
    assert "│ 1:0 3g.20gb @ GI/CI: 1/0 │ 0B / 19968MiB │ BAR1: 0B / 0% │" in screen
    assert f"│ 0 {os.getpid()} C root 3072MiB 30 " in screen


def test_nvitop_shows_the_share_under_the_library(t4: Node, stand_in: Path) -> None:
    t4.update_nvml(lambda state: state["gpus"][0].update(used_mib=3072, processes=[{"pid": os.getpid(), "used_mib": 3072}]))

    assert "│ 3072MiB / 15360MiB │" in "\n".join(run(t4, *NVITOP))
    assert "│ 3072MiB / 8192MiB │" in "\n".join(run(t4, *NVITOP, LD_PRELOAD=str(stand_in)))


# The driver's CUDA version decides which version of a function cuGetProcAddress returns.
@pytest.mark.parametrize("cuda_version", [12040, 13050])
def test_cuda_bindings_fills_the_share_and_is_rejected_on_each_route(t4: Node, stand_in: Path, cuda_version: int) -> None:
    t4.update_nvml(lambda state: state.update(cuda_driver_version=cuda_version))

    assert run(t4, FILL_SHARE, LD_PRELOAD=str(stand_in)) == FILLED


@pytest.mark.parametrize(
    ("defect", "allocated_mib"),
    [
        ("proc-address-unhooked", [14612, 14612, 14612]),
        ("async-unlimited", [7892, 14612, 7892]),
        ("vmm-unlimited", [7892, 7892, 14612]),
    ],
)
def test_cuda_bindings_escapes_a_defective_library(t4: Node, stand_in: Path, defect: str, allocated_mib: list[int]) -> None:
    defective = t4.root / "defective.so"
    write_library(stand_in.parent, defective, defect)

    lines = run(t4, FILL_SHARE, LD_PRELOAD=str(defective))

    assert [int(line.split()[1]) for line in lines if line.startswith("allocated ")] == allocated_mib


def test_both_clients_get_the_limit_of_their_cgroup_without_the_library(t4: Node, native: Path, tmp_path: Path) -> None:
    t4.unload_driver()
    t4.load_driver("615.71.09", native=native)
    (tmp_path / "dmem.max").write_text("nvidia/0000:3b:00.0/vidmem 8589934592\n")

    assert "│ 0B / 8192MiB │" in "\n".join(run(t4, *NVITOP, VGPU_MOCK_CGROUP_DIR=str(tmp_path)))
    assert run(t4, FILL_SHARE, VGPU_MOCK_CGROUP_DIR=str(tmp_path)) == FILLED
