"""The simulated driver's MIG instances and time slices, as a test or an administrator sees and changes them."""

import json
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vgpu_simulator.node import mig
from vgpu_simulator.node.folders import Node

# Environments of a process. Without either, it is privileged if it has CAP_SYS_ADMIN. See native/nvml/privileges.h.
PRIVILEGED = {"VGPU_MOCK_PRIVILEGED": "1"}
UNPRIVILEGED = {"VGPU_MOCK_PRIVILEGED": "0"}

_Entry = dict[str, Any]
_LISTS = ("mig_devices", "empty_instances")
_TIME_SLICES = ("Default", "Short", "Medium", "Long")
_USER_PID = 4_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Instance:
    """A MIG device, or a GPU instance without a compute instance, whose `uuid` is None."""

    gpu: str
    profile_id: int
    start: int
    size: int
    gpu_instance: int
    uuid: str | None
    created_us: int
    """Differs between an instance and its successor at the same placement, which has the same ID and UUID."""


class MigDriver:
    """The driver of a fake node. Each change is visible at once to all running processes."""

    def __init__(self, node: Node) -> None:
        self._node = node

    @property
    def gpus(self) -> list[str]:
        """The UUIDs, by index."""
        return [gpu["uuid"] for gpu in self._state()["gpus"]]

    def instances(self, gpu: str | None = None) -> list[Instance]:
        """The instances of one GPU or of all, by GPU and first memory slice."""
        state = self._state()
        return [
            Instance(
                gpu=gpu_state["uuid"],
                profile_id=entry["profile_id"],
                start=entry["start"],
                size=_size(state, entry["profile_id"]),
                gpu_instance=entry["gpu_instance"],
                uuid=entry.get("uuid"),
                created_us=entry.get("created_us", 0),
            )
            for gpu_state in state["gpus"]
            if gpu in (None, gpu_state["uuid"])
            for entry in sorted(_entries(gpu_state), key=lambda entry: entry["start"])
        ]

    def placements(self, gpu: str | None = None) -> list[tuple[int, int]]:
        """The profile ID and first memory slice of each of `instances`."""
        return [(instance.profile_id, instance.start) for instance in self.instances(gpu)]

    def time_slice(self, gpu: str) -> str:
        """Default, Short, Medium or Long."""
        return _TIME_SLICES[int(_gpu(self._state(), gpu).get("time_slice", 0))]

    def changed_time_slices(self) -> list[str]:
        """The time slices of all GPUs that are not the default."""
        return [interval for interval in map(self.time_slice, self.gpus) if interval != "Default"]

    def count_exclusive_gpus(self) -> int:
        """How many GPUs are in the compute mode EXCLUSIVE_PROCESS."""
        state = self._node.nvml_state
        return [file.read_text() for file in state.parent.glob(f"{state.name}.compute-mode.*")].count("3\n")

    def create(self, gpu: str, profile_id: int, start: int, *, has_compute_instance: bool = True) -> Instance:
        """Adds an instance beside the others, as `nvidia-smi mig -cgi` does.

        Raises:
            AssertionError: the GPU is not in MIG mode, or a memory slice is taken.
        """

        def add(state: _Entry) -> None:
            gpu_state, end = _gpu(state, gpu), start + _size(state, profile_id)
            assert gpu_state["mig_mode"] == 1, f"{gpu} is not in MIG mode"
            for other in _entries(gpu_state):
                assert end <= other["start"] or other["start"] + _size(state, other["profile_id"]) <= start, f"overlaps {other}"
            now_us = time.time_ns() // 1000
            entry = mig.device(gpu, profile_id=profile_id, start=start, profiles=state["mig_profiles"])
            entry |= {"created_us": now_us, "compute_created_us": now_us}
            entry["uuid"] = f"{entry['uuid'][:-12]}{gpu_state.get('mig_epoch', 0) % 100:02}{entry['uuid'][-10:]}"
            if not has_compute_instance:
                del entry["uuid"]
            gpu_state.setdefault(_LISTS[0] if has_compute_instance else _LISTS[1], []).append(entry)
            folder, minor = self._folder(gpu_state, entry), 3 + (gpu_state["minor"] * 15 + entry["gpu_instance"]) * 9
            mig._make_capability(folder / "access", self._node.dev_root, minor=minor)
            if has_compute_instance:
                mig._make_capability(folder / "ci0/access", self._node.dev_root, minor=minor + 1)

        self._node.update_nvml(add)
        return next(instance for instance in self.instances(gpu) if instance.start == start)

    def destroy(self, gpu: str, start: int) -> None:
        """Destroys the GPU instance at this memory slice and its compute instances, regardless of their creator."""

        def remove(gpu_state: _Entry) -> None:
            shutil.rmtree(self._folder(gpu_state, _at(gpu_state, start)))
            gpu_state.update({name: [entry for entry in gpu_state.get(name, ()) if entry["start"] != start] for name in _LISTS})

        self._update(gpu, remove)

    def reset(self, gpu: str | None = None, *, keeps_uuids: bool = False) -> None:
        """A reset of one GPU or, like a reboot, of all: instances and time slices are gone, and MIG mode stays.

        Later MIG devices get new UUIDs, unless `keeps_uuids`. The caller restarts the services and changes the boot ID.
        """

        def clear(state: _Entry) -> None:
            for gpu_state in state["gpus"]:
                if gpu in (None, gpu_state["uuid"]):
                    epoch = gpu_state.get("mig_epoch", 0)
                    mig.reset(gpu_state, proc_root=self._node.proc_root, dev_root=self._node.dev_root)
                    if keeps_uuids:
                        gpu_state["mig_epoch"] = epoch

        self._node.update_nvml(clear)

    @contextmanager
    def in_use(self, gpu: str, start: int) -> Iterator[None]:
        """In the block, a process runs on the MIG device at this memory slice. A context of the mock libcuda counts too."""
        pid = _USER_PID + start

        def add(gpu_state: _Entry) -> None:
            place = {
                "gpu_instance": _at(gpu_state, start)["gpu_instance"],
                "compute_instance": _at(gpu_state, start)["compute_instance"],
            }
            gpu_state.setdefault("processes", []).append({"pid": pid, "used_mib": 300, **place})

        self._update(gpu, add)
        try:
            yield
        finally:
            self._update(
                gpu,
                lambda gpu_state: gpu_state.update(processes=[other for other in gpu_state["processes"] if other["pid"] != pid]),
            )

    def kill_caller_of(self, function: str) -> None:
        """Until `node.heal()`, a process that calls this NVML function gets SIGKILL before the call has any effect.

        With nvmlGpuInstanceCreateComputeInstance or nvmlGpuInstanceDestroy, it leaves a GPU instance without a compute instance.
        """
        self._node.update_nvml(lambda state: state["faults"].append({"function": function, "kill": True}))

    def hide_from_unprivileged(self, *, is_hidden: bool = True) -> None:
        """Treats every process without CAP_SYS_ADMIN as `UNPRIVILEGED`, as the real driver does. For the pods of a cluster."""
        self._node.update_nvml(lambda state: state.update(hides_mig=int(is_hidden)))

    def _state(self) -> _Entry:
        state: _Entry = json.loads(self._node.nvml_state.read_text())
        return state

    def _update(self, gpu: str, change: Callable[[_Entry], None]) -> None:
        self._node.update_nvml(lambda state: change(_gpu(state, gpu)))

    def _folder(self, gpu: _Entry, entry: _Entry) -> Path:
        return self._node.proc_root / f"driver/nvidia/capabilities/gpu{gpu['minor']}/mig/gi{entry['gpu_instance']}"


def _gpu(state: _Entry, uuid: str) -> _Entry:
    return next(gpu for gpu in state["gpus"] if gpu["uuid"] == uuid)


def _entries(gpu: _Entry) -> list[_Entry]:
    return [entry for name in _LISTS for entry in gpu.get(name, ())]


def _at(gpu: _Entry, start: int) -> _Entry:
    return next(entry for entry in _entries(gpu) if entry["start"] == start)


def _size(state: _Entry, profile_id: int) -> int:
    return int(next(profile["size"] for profile in state["mig_profiles"] if profile["id"] == profile_id))
