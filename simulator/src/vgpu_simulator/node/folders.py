"""A fake GPU node in a directory: driver root, device nodes, manager directory, kubelet, CDI and run directories.

Owns the layout of that directory and the state file of the NVML mock. Knows nothing of the services that run on it.
"""

import fcntl
import json
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vgpu_simulator.node import gpu_models, mig
from vgpu_simulator.node.smi import replace_smi

FIXTURES = Path(__file__).parent / "fixtures"


GPU_IS_LOST = 15
"""NVML_ERROR_GPU_IS_LOST."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """Where the parts of a fake node are, and what a test does to its driver while services run."""

    root: Path
    driver_root: Path
    dev_root: Path
    """The directory that holds `nvidia0`, not its parent."""
    proc_root: Path
    """The files that the driver has below /proc."""
    manager_dir: Path
    kubelet_dir: Path
    """The parent of `plugins` and `plugins_registry`."""
    cdi_dir: Path
    run_dir: Path
    nvml_library: Path
    nvml_state: Path
    smi: Path
    """The stand-in for nvidia-smi."""

    def update_nvml(self, mutate: Callable[[dict[str, Any]], None]) -> None:
        """Changes the state of the NVML mock by `mutate`; every NVML call from then on sees it, in running processes too."""
        with locked(self.nvml_state.parent):
            state = json.loads(self.nvml_state.read_text())
            mutate(state)
            _publish(self, state)

    def partition_gpu(self, gpu_uuid: str, *placements: tuple[int, int]) -> list[str]:
        """Puts a GPU into MIG mode with a device at each (board's profile id, first memory slice); their UUIDs, in that order.

        The mock refuses what the hardware does: an unknown profile, a slice that is taken. No placement: a GPU that nobody has
        partitioned yet. The files of the driver's capabilities follow.
        """
        profiles = json.loads(self.nvml_state.read_text()).get("mig_profiles", ())
        devices = [mig.device(gpu_uuid, profile_id=profile, start=start, profiles=profiles) for profile, start in placements]

        def split(state: dict[str, Any]) -> None:
            gpu = next(g for g in state["gpus"] if g["uuid"] == gpu_uuid)
            gpu.update(mig_mode=1, mig_devices=devices, empty_instances=[])
            mig.make_capabilities(self.proc_root, self.dev_root, minor=gpu["minor"], devices=devices)

        self.update_nvml(split)
        return [device["uuid"] for device in devices]

    def unite_gpu(self, gpu_uuid: str) -> None:
        """Takes a GPU out of MIG mode."""

        def join(state: dict[str, Any]) -> None:
            gpu = next(g for g in state["gpus"] if g["uuid"] == gpu_uuid)
            gpu.update(mig_mode=0, mig_devices=[], empty_instances=[])
            mig.make_capabilities(self.proc_root, self.dev_root, minor=gpu["minor"], devices=[])

        self.update_nvml(join)

    def inject_event(self, gpu_uuid: str, event_type: int, data: int) -> None:
        """Makes NVML report an event (type 8 is an XID error, `data` its number) once to each event set that asked for it."""

        def add(state: dict[str, Any]) -> None:
            # Ids go up even after `heal` forgot the earlier events: a set takes only what is above the last id it took.
            last = max((event["id"] for event in state["events"]), default=0)
            number = max(last + 1, time.monotonic_ns() // 1000)
            state["events"].append({"id": number, "gpu": gpu_uuid, "type": event_type, "data": data})

        self.update_nvml(add)

    def break_gpu(self, gpu_uuid: str, xid: int = 79) -> None:
        """Reports an XID that requires a reset. The GPU stays unhealthy until `reset_gpu`, however often it is polled.

        Like an older driver, NVML reports no recovery action for it, so only the XID shows.
        """
        self._update_gpu(gpu_uuid, recovery_action=None)
        self.inject_event(gpu_uuid, 8, xid)

    def reset_gpu(self, gpu_uuid: str) -> None:
        """Makes NVML report that the GPU needs no recovery."""
        self._update_gpu(gpu_uuid, recovery_action=0)

    def _update_gpu(self, gpu_uuid: str, **fields: object) -> None:
        self.update_nvml(lambda state: next(g for g in state["gpus"] if g["uuid"] == gpu_uuid).update(fields))

    def lose_gpu(self, gpu_uuid: str) -> None:
        """Makes every NVML call about this GPU answer that it is lost."""
        self.update_nvml(lambda state: state["faults"].append({"function": "*", "gpu": gpu_uuid, "error": GPU_IS_LOST}))

    def fail(self, function: str, error: int) -> None:
        """Makes an NVML function, by its C name with version suffix, answer an error code."""
        self.update_nvml(lambda state: state["faults"].append({"function": function, "error": error}))

    def hang(self, function: str) -> None:
        """Makes an NVML function, by its C name with version suffix or "*", block until `heal`."""
        self.update_nvml(lambda state: state["faults"].append({"function": function, "hang": True}))

    def unload_driver(self) -> None:
        """Takes the driver away: its library finds none, and the GPUs' device nodes are gone. `load_driver` brings one back."""
        with locked(self.nvml_state.parent):
            self.nvml_state.rename(self.nvml_state.with_suffix(".unloaded"))
        for node in self.dev_root.glob("nvidia*"):
            if not node.is_dir():  # the capabilities of MIG devices are not the GPU's
                node.unlink()

    def load_driver(self, version: str, *, native: Path) -> None:
        """Installs and loads a driver of this version, in place of the one that was unloaded. Its files have other names.

        MIG instances and time slices do not survive that.
        """
        self.replace_driver_files(version, native=native)
        state = json.loads(self.nvml_state.with_suffix(".unloaded").read_text())
        state.update(driver_version=version, faults=[], events=[])
        for gpu in state["gpus"]:
            mig.reset(gpu, proc_root=self.proc_root, dev_root=self.dev_root)
        _publish(self, state)
        _make_device_nodes(self.dev_root, [gpu["minor"] for gpu in state["gpus"]])

    def replace_driver_files(self, version: str, *, native: Path) -> None:
        """Installs the libraries of this version and leaves the kernel module as it is, as an upgrade of the packages does."""
        for file in self.nvml_library.parent.glob("lib*.so*"):
            file.unlink()
        _install_driver(self.nvml_library.parent, native, version)

    def heal(self) -> None:
        """Ends every fault and forgets the events, so that a process started later does not hear of them."""
        self.update_nvml(lambda state: state.update(faults=[], events=[]))


def build_node(root: Path, *, fixture: str = "h100x8", native: Path) -> Node:
    """A node with the GPUs of a fixture (such as `h100x8`) under `root`; `native` is what `make native` builds.

    `fixture` may also be the name or path of a GPU model, of which the node gets two GPUs. See `gpu_models`.

    Device nodes are character devices where the process may make some, else empty files.

    Raises:
        InvalidModel: `fixture` is neither a fixture nor a model.
    """
    file = {one.stem: one for one in FIXTURES.glob("*.json")}.get(fixture)
    state = json.loads(file.read_text()) if file else gpu_models.make_state(gpu_models.read_model(fixture), count=2)
    driver_root = root / "driver"
    libraries = driver_root / "usr/lib/x86_64-linux-gnu"
    node = Node(
        root=root,
        driver_root=driver_root,
        dev_root=root / "dev",
        proc_root=root / "proc",
        manager_dir=root / "etc/vgpu-manager",
        kubelet_dir=root / "var/lib/kubelet",
        cdi_dir=root / "var/run/cdi",
        run_dir=root / "run/vgpu-manager",
        nvml_library=libraries / "libnvidia-ml.so.1",
        nvml_state=libraries / "libnvidia-ml.mock.json",
        smi=driver_root / "usr/bin/nvidia-smi",
    )
    for directory in (libraries, node.smi.parent, node.dev_root, node.manager_dir, node.cdi_dir, node.run_dir):
        directory.mkdir(parents=True)
    for name in ("plugins", "plugins_registry"):
        (node.kubelet_dir / name).mkdir(parents=True)
    _install_driver(libraries, native, state["driver_version"])
    for program in ("nvidia-smi", "nvidia-cuda-mps-control", "nvidia-cuda-mps-server"):
        shutil.copy(native / program, node.smi.parent)
    _publish(node, state)
    _make_device_nodes(node.dev_root, [gpu["minor"] for gpu in state["gpus"]])
    mig.make_driver_capabilities(node.proc_root, node.dev_root)
    # The mock updates these when it creates a MIG instance. See native/nvml/store.h.
    (libraries / "mock").mkdir()
    (libraries / "mock/proc").symlink_to((node.proc_root / "driver").absolute())
    (libraries / "mock/bin").symlink_to(node.smi.parent.absolute())
    (driver_root / "sys/module").mkdir(parents=True)  # hides a real kernel module of this machine from dra-plugin
    return node


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Excludes the other writers of the state file in `directory`: the mock NVML and nvidia-smi."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        fcntl.flock(descriptor, fcntl.LOCK_UN)  # a child that was forked meanwhile has the descriptor too
        os.close(descriptor)


def _publish(node: Node, state: dict[str, Any]) -> None:
    """Gives the NVML mock and nvidia-smi this state. Running containers keep the nvidia-smi that they have mounted.

    nvidia-smi reads the state behind the last NUL of its own file, because a container does not see the mock's state file.
    """
    text = json.dumps(state, indent=1).encode()
    program, end, _ = node.smi.read_bytes().rpartition(b"\0")
    replace_smi(node.smi, program + end + text)
    _replace(node.nvml_state, text)


def _replace(path: Path, content: bytes) -> None:
    """Replaces a file in one step, with an mtime no earlier version had: that is how the mock tells its states apart."""
    temporary = path.with_suffix(".part")
    temporary.write_bytes(content)
    temporary.chmod(0o644)
    now_ns = time.time_ns()
    os.utime(temporary, ns=(now_ns, now_ns))
    temporary.rename(path)


def _install_driver(libraries: Path, native: Path, version: str) -> None:
    for name in ("libnvidia-ml.so", "libcuda.so", "libnvidia-ptxjitcompiler.so"):
        shutil.copy(native / f"{name}.1", libraries / f"{name}.{version}")
        (libraries / f"{name}.1").symlink_to(f"{name}.{version}")


def _make_device_nodes(dev_root: Path, minors: list[int]) -> None:
    for name in (*(f"nvidia{minor}" for minor in minors), "nvidiactl", "nvidia-uvm", "nvidia-uvm-tools"):
        mig.make_device_node(dev_root / name)
