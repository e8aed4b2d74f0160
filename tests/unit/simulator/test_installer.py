"""The command of the image vgpu-simulator: which GPUs a node gets, and what it leaves alone."""

import ctypes
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from vgpu_simulator.installer import driver_root
from vgpu_simulator.installer.gpus import InstallFailed, read_state
from vgpu_simulator.node.gpu_models import read_model
from vgpu_testkit.node.mig_driver import PRIVILEGED

SETTINGS = {"NODE_NAME": "node-a", "GPU_MODEL": "h100-80gb", "GPU_COUNT": "2", "MIG_GPU_COUNT": "0"}
EMPTY = {"MIG_GPU_COUNT": "1", "MIG_LAYOUT": "empty"}
_CREATE_7G = """
import ctypes, pynvml as n
n.nvmlInit()
place = ctypes.byref(n.c_nvmlGpuInstancePlacement_t(0, 8))
n.nvmlGpuInstanceCreateComputeInstance(n.nvmlDeviceCreateGpuInstanceWithPlacement(n.nvmlDeviceGetHandleByIndex(1), 0, place), 4)
"""


def install(root: Path, native: Path, **changed: str) -> None:
    driver_root.check_replaces_nothing_real(root)
    driver_root.ensure_driver(root, read_state(SETTINGS | changed), native=native)


def names_by_nvml(root: Path) -> list[str]:
    nvml = ctypes.CDLL(str(root / "usr/lib64/libnvidia-ml.so.1"))
    assert nvml.nvmlInitWithFlags(0) == 0
    names: list[str] = []
    handle, name = ctypes.c_void_p(), ctypes.create_string_buffer(96)
    while nvml.nvmlDeviceGetHandleByIndex_v2(len(names), ctypes.byref(handle)) == 0:
        assert nvml.nvmlDeviceGetName(handle, name, 96) == 0
        names.append(name.value.decode())
    return names


@pytest.mark.parametrize(
    ("model", "count", "mig", "names"),
    [
        ("h100-80gb", "16", "16", ["Simulated H100 80GB HBM3"] * 16),
        ("A100-40GB", "5", "1", ["Simulated A100-SXM4-40GB"] * 5),
        ("t4-16gb", "1", "0", ["Simulated T4"]),
        ("B200", "2", "1", ["Simulated B200"] * 2),
        ("rtx-pro-6000", "2", "2", ["Simulated RTX PRO 6000 Blackwell Server Edition"] * 2),
    ],
)
def test_nvml_follows_the_settings(tmp_path: Path, native: Path, model: str, count: str, mig: str, names: list[str]) -> None:
    install(tmp_path, native, MIG_GPU_COUNT="2")

    install(tmp_path, native, GPU_MODEL=model, GPU_COUNT=count, MIG_GPU_COUNT=mig)

    assert names_by_nvml(tmp_path) == names
    assert len(list(tmp_path.glob("dev/nvidia[0-9]*"))) == len(names)
    assert len(list(tmp_path.glob("usr/lib64/libcuda.so.*.*"))) == 1


@pytest.mark.parametrize(
    ("model", "devices"),
    [
        *((model, [(19, 0, 7), (9, 4, 2)]) for model in ("a100-40gb", "h100-80gb", "h200", "b200")),
        ("rtx-pro-6000", [(14, 0, 3), (5, 6, 2)]),
    ],
)
def test_static_layout_has_a_small_and_a_large_device(model: str, devices: list[tuple[int, int, int]]) -> None:
    gpus = read_state(SETTINGS | {"GPU_MODEL": model, "MIG_GPU_COUNT": "1"})["gpus"]

    assert [(device["profile_id"], device["start"], device["gpu_instance"]) for device in gpus[1]["mig_devices"]] == devices


def test_model_file_that_was_recorded_in_mig_mode_follows_the_settings(tmp_path: Path) -> None:
    model = read_model("h200")
    (tmp_path / "My.json").write_text(json.dumps(model | {"gpu": model["gpu"] | {"name": "X1", "mig_mode": 1}}))

    gpus = read_state(SETTINGS | {"GPU_MODEL": f"{tmp_path}/My.json", "MIG_GPU_COUNT": "1"})["gpus"]

    assert [(gpu["name"], gpu["mig_mode"]) for gpu in gpus] == [("Simulated X1", 0), ("Simulated X1", 1)]


def test_uuids_differ_between_gpus_and_nodes() -> None:
    gpus = [gpu for node in "abc" for gpu in read_state(SETTINGS | {"NODE_NAME": node, "MIG_GPU_COUNT": "2"})["gpus"]]

    assert len({device["uuid"] for gpu in gpus for device in (gpu, *gpu["mig_devices"])}) == 18


def test_restart_replaces_no_file_that_a_container_has(tmp_path: Path, native: Path) -> None:
    install(tmp_path, native)
    before = {path: path.stat().st_ino for path in tmp_path.glob("usr/*/*") if path.is_file()}

    install(tmp_path, native)

    assert len(before) == 10
    assert {path: path.stat().st_ino for path in before} == before


def test_other_gpus_do_not_delete_the_nvidia_smi_that_a_container_is_mounting(tmp_path: Path, native: Path) -> None:
    install(tmp_path, native)
    smi = tmp_path / "usr/bin/nvidia-smi"

    with smi.open("rb") as mounted:
        install(tmp_path, native, GPU_COUNT="3")

        assert os.fstat(mounted.fileno()).st_nlink == 1
    assert len(json.loads(smi.read_bytes().rpartition(b"\0")[2])["gpus"]) == 3


def create_7g(root: Path) -> None:
    subprocess.run([sys.executable, "-c", _CREATE_7G], env={"LD_LIBRARY_PATH": f"{root}/usr/lib64", **PRIVILEGED}, check=True)


def instances(root: Path) -> tuple[list[int], list[int], list[str]]:
    """The profile IDs on GPU 1 according to NVML and to new containers, and its capability files."""
    texts = (root / "usr/lib64/libnvidia-ml.mock.json").read_bytes(), (root / "usr/bin/nvidia-smi").read_bytes()
    gpus = [json.loads(text.rpartition(b"\0")[2])["gpus"][1] for text in texts]
    of_nvml, of_containers = ([device["profile_id"] for device in gpu["mig_devices"]] for gpu in gpus)
    folder = root / "proc/driver/nvidia/capabilities/gpu1/mig"
    return of_nvml, of_containers, sorted(str(file.relative_to(folder)) for file in folder.rglob("access"))


def test_a_created_instance_has_device_nodes_and_survives_a_restart(tmp_path: Path, native: Path) -> None:
    install(tmp_path, native, **EMPTY)
    create_7g(tmp_path)
    folder = tmp_path / "proc/driver/nvidia/capabilities/gpu1/mig/gi0"
    folder.chmod(0o1755)  # as gpu-setup marks it
    assert [(tmp_path / f"dev/nvidia-caps/nvidia-cap{minor}").exists() for minor in (2, 138, 139)] == [True, True, True]

    install(tmp_path, native, **EMPTY)

    assert instances(tmp_path) == ([0], [0], ["gi0/access", "gi0/ci0/access"])
    assert (folder / "access").read_text().startswith("DeviceFileMinor: 138\n")
    assert folder.stat().st_mode & 0o7777 == 0o1755


@pytest.mark.parametrize(("boot_id", "model"), [("second", "h100-80gb"), ("first", "a100-40gb")], ids=["reboot", "other-gpus"])
def test_created_instances_end_with_the_boot_or_the_gpus(
    tmp_path: Path, native: Path, monkeypatch: pytest.MonkeyPatch, boot_id: str, model: str
) -> None:
    root, boot_file = tmp_path / "root", tmp_path / "boot_id"
    monkeypatch.setattr(driver_root, "_BOOT_ID", boot_file)
    boot_file.write_text("first")
    install(root, native, **EMPTY)
    create_7g(root)
    boot_file.write_text(boot_id)

    install(root, native, GPU_MODEL=model, **EMPTY)

    assert instances(root) == ([], [], [])


def test_no_device_node_opens_a_real_gpu(tmp_path: Path, native: Path) -> None:
    install(tmp_path, native)

    assert [os.major((tmp_path / "dev" / name).stat().st_rdev) == 195 for name in ("nvidia0", "nvidiactl")] == [False, False]


def test_placeholders_for_device_nodes_are_an_error(tmp_path: Path) -> None:
    (tmp_path / "dev").mkdir()
    (tmp_path / "dev/nvidia0").touch()

    with pytest.raises(InstallFailed, match="CAP_MKNOD"):
        driver_root.check_device_nodes(tmp_path)


@pytest.mark.parametrize(
    ("changed", "message"),
    [
        (
            {"GPU_MODEL": "h100"},
            "GPU_MODEL: unknown GPU model 'h100'; use one of a100-40gb, b200, h100-80gb, h200, l40s, rtx-pro-6000, t4-16gb, "
            "or the path of a model file",
        ),
        *(({"GPU_COUNT": bad}, f"GPU_COUNT is '{bad}'; set it to an integer from 1 to 16") for bad in ("", "0", "17", "2.5")),
        ({"MIG_GPU_COUNT": "3"}, "MIG_GPU_COUNT is '3'; set it to an integer from 0 to 2"),
        ({"GPU_MODEL": "l40s", "MIG_GPU_COUNT": "1"}, "MIG_GPU_COUNT is 1, but the model l40s does not support MIG; set it to 0"),
        ({"MIG_LAYOUT": "1g"}, "MIG_LAYOUT is '1g'; set it to one of static, empty"),
        ({"NODE_NAME": ""}, "NODE_NAME is empty; set it to the pod's spec.nodeName"),
    ],
)
def test_invalid_setting_is_named(changed: dict[str, str], message: str) -> None:
    with pytest.raises(InstallFailed) as failure:
        read_state(SETTINGS | changed)

    assert str(failure.value) == message


@pytest.mark.parametrize("real", ["root/usr/lib64/libcuda.so.1", "root/usr/bin/nvidia-smi"])
def test_nothing_is_written_where_real_files_are(tmp_path: Path, native: Path, real: str) -> None:
    (tmp_path / real).parent.mkdir(parents=True)
    shutil.copy("/bin/true", tmp_path / real)
    command = [sys.executable, "-m", "vgpu_simulator.installer", native, tmp_path / "root"]

    done = subprocess.run(command, env=os.environ | SETTINGS, capture_output=True, text=True, check=False)

    assert done.returncode == 1
    assert done.stderr.startswith(f"simulated GPUs not installed: {tmp_path / real} is ")
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == [tmp_path / real]
