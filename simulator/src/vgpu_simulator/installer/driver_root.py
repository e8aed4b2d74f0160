"""Writes the simulated driver into a directory of its own, while services and containers may be using it."""

import json
import os
from pathlib import Path

from vgpu_simulator.installer.gpus import InstallFailed, State
from vgpu_simulator.node import mig
from vgpu_simulator.node.folders import locked
from vgpu_simulator.node.smi import replace_smi

# Not NVIDIA's 195: nodes of kind share their host's kernel, where that number may open a real GPU.
_MAJOR = mig.UVM_MAJOR + 1
_CONTROL_MINORS = {"nvidiactl": 255, "nvidia-uvm": 253, "nvidia-uvm-tools": 252}
_STATE = "usr/lib64/libnvidia-ml.mock.json"
_INSTALLED = "usr/lib64/mock/installed"
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
_COPIED = ("usr/bin/nvidia-cuda-mps-control", "usr/bin/nvidia-cuda-mps-server")
# NVML is last: the services wait for it.
_LIBRARIES = ("libnvidia-ptxjitcompiler.so", "libcuda.so", "libnvidia-ml.so")


def check_replaces_nothing_real(root: Path) -> None:
    """Raises InstallFailed if `root` has files of something else."""
    state = root / _STATE
    if not state.exists() and (found := next((one for one in root.rglob("*") if _is_foreign(one, state)), None)):
        raise InstallFailed(f"{found} is not part of a simulated driver; mount an empty directory at {root}")


def ensure_driver(root: Path, state: State, *, native: Path) -> None:
    """Gives `root` the libraries, programs and /proc files of these GPUs. `native` has the compiled files.

    MIG instances and time slices that were set since the last run are kept, unless the GPUs differ or the node has rebooted.
    """
    libraries = (root / _STATE).parent
    libraries.mkdir(parents=True, exist_ok=True)
    with locked(libraries):
        _ensure_state(root, state)
        _ensure_smi(root, native)
    _ensure_device_nodes(root, state)
    # The mock updates these when it creates a MIG instance. See native/nvml/store.h.
    _ensure_link(libraries / "mock/proc", "../../../proc/driver")
    _ensure_link(libraries / "mock/bin", "../../bin")
    (root / "sys/module").mkdir(parents=True, exist_ok=True)  # hides a real kernel module of the machine from dra-plugin
    for name in _COPIED:
        _ensure_file(root / name, (native / Path(name).name).read_bytes())
    for name in _LIBRARIES:
        library = (root / _STATE).with_name(f"{name}.{state['driver_version']}")
        _ensure_file(library, (native / f"{name}.1").read_bytes())
        _ensure_link(library.with_name(f"{name}.1"), library.name)
        for other in set(libraries.glob(f"{name}.*.*")) - {library}:  # another model had another driver version
            other.unlink()


def check_device_nodes(root: Path) -> None:
    """Raises InstallFailed if this process could create only placeholders, which a container runtime rejects. Removes them."""
    placeholders = [node for node in (root / "dev").rglob("nvidia*") if node.is_file()]
    for node in placeholders:
        node.unlink()
    if placeholders:
        raise InstallFailed(f"cannot create device nodes in {root}/dev; this needs CAP_MKNOD and a cluster that is not rootless")


def _is_foreign(path: Path, state: Path) -> bool:
    return not path.is_dir() and path != _staged(state)


def _ensure_state(root: Path, state: State) -> None:
    text = json.dumps(state, indent=1).encode()
    installed, wanted = root / _INSTALLED, _BOOT_ID.read_bytes() + text
    if (root / _STATE).exists() and installed.exists() and installed.read_bytes() == wanted:
        return
    installed.unlink(missing_ok=True)
    _ensure_file(root / _STATE, text)
    (root / "dev/nvidia-caps").mkdir(parents=True, exist_ok=True)
    for gpu in state["gpus"]:
        mig.make_capabilities(root / "proc", root / "dev", minor=gpu["minor"], devices=gpu.get("mig_devices", ()))
    _ensure_file(installed, wanted)


def _ensure_smi(root: Path, native: Path) -> None:
    """Writes nvidia-smi with the state at its end. It is the only file that containers get beside the libraries."""
    smi, content = root / "usr/bin/nvidia-smi", (native / "nvidia-smi").read_bytes() + b"\0" + (root / _STATE).read_bytes()
    if not smi.exists():
        _ensure_file(smi, content)
    elif smi.read_bytes() != content:
        replace_smi(smi, content)


def _ensure_device_nodes(root: Path, state: State) -> None:
    dev = root / "dev"
    mig.make_driver_capabilities(root / "proc", dev)
    minors = _CONTROL_MINORS | {f"nvidia{gpu['minor']}": gpu["minor"] for gpu in state["gpus"]}
    for node in dev.glob("nvidia[0-9]*"):
        if node.name not in minors:
            node.unlink()
    for name, minor in minors.items():
        if not (dev / name).exists():
            mig.make_device_node(dev / name, numbers=(_MAJOR, minor))
    # Also for instances that do not exist yet: dra-plugin would look for their major number in the node's real /proc/devices.
    in_mig_mode = [gpu for gpu in state["gpus"] if gpu.get("mig_mode")]
    for gpu in in_mig_mode:
        for minor in mig.capability_minors(gpu["minor"]):
            if not (node := dev / f"nvidia-caps/nvidia-cap{minor}").exists():
                mig.make_device_node(node)


def _ensure_file(path: Path, content: bytes) -> None:
    """An unchanged file keeps its inode: the memory of running processes is recorded as locks on the NVML library."""
    if path.exists() and path.read_bytes() == content:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    _staged(path).write_bytes(content)
    _staged(path).chmod(0o755)
    _staged(path).rename(path)


def _staged(path: Path) -> Path:
    return path.with_name(f".{path.name}.part")


def _ensure_link(path: Path, target: str) -> None:
    if not path.is_symlink() or os.readlink(path) != target:
        path.unlink(missing_ok=True)
        path.symlink_to(target)
