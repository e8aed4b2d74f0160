"""What the enforcement library expects inside a container: paths, environment variables, mount options, mode numbers.

The built-in library needs no variables. Source for the external one: vgpu-manager, library/src/loader.c and pkg/util/consts.go.
"""

import posixpath
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from pathlib import PurePosixPath
from typing import Final

MANAGER_DIR: Final = "/etc/vgpu-manager"
CONFIG_DIR: Final = f"{MANAGER_DIR}/config"
REGISTRY_DIR: Final = f"{MANAGER_DIR}/registry"
DEVICE_CLIENT: Final = f"{REGISTRY_DIR}/device-client"
HOST_PROC_DIR: Final = f"{MANAGER_DIR}/.host_proc"
LIBRARY: Final = f"{MANAGER_DIR}/driver/libvgpu-control.so"
# NVIDIA's libcuda, where the built-in library's front is mounted under its usual names. It stays beside the driver's other
# libraries, and ldconfig ignores a name that does not start with "lib".
REAL_DRIVER: Final = "/usr/lib64/real-libcuda.so.1"
PRELOAD_LIST: Final = "/etc/ld.so.preload"
NIX_PRELOAD_LIST: Final = "/etc/ld-nix.so.preload"  # Nix's glibc reads this one instead
LOGIN_PROFILE: Final = "/etc/profile.d/vgpu-manager.sh"
# The built-in library creates its ledger in a tmpfs that no program takes for temporary files.
LEDGER_DIR: Final = "/etc/vgpu-ledger"
LEDGER: Final = f"{LEDGER_DIR}/ledger"
# The ledger of a container that has run since 0.11.0. A new container still gets the file, because 0.12.0 rejects one without it
# after a rollback.
FORMER_LEDGER: Final = "/tmp/.vgpu_lock/vgpu_0.lock"
MAX_DEVICES: Final = 16
# The files that the external library keeps for the processes of a container, by directory: a lock for each GPU, a memory
# ledger, and a compute ledger with its lock.
SCRATCH_FILES: Final = {
    "/tmp/.vgpu_lock": tuple(f"vgpu_{index}.lock" for index in range(MAX_DEVICES)),
    "/tmp/.vmem_node": ("vmem_node.config",),
    "/tmp/.sm_node": ("sm_node.config", "sm_node.lock"),
}
SCRATCH_DIRS: Final = tuple(SCRATCH_FILES)
BUILTIN_SCRATCH_FILES: Final[dict[str, tuple[str, ...]]] = {
    posixpath.dirname(FORMER_LEDGER): (posixpath.basename(FORMER_LEDGER),)
}

# runc fails with "no such device" if `bind` is missing here. Without `rprivate`, crun propagates the mounts below this one to
# the host and to other pods.
READ_ONLY_BIND: Final = ("ro", "nosuid", "nodev", "bind", "rprivate")
# Mode 0777 without the sticky bit: with it, the kernel setting fs.protected_regular keeps a second uid from opening the library's
# files. A library needs at most 17 files, and less than 1 MiB.
_EMPTY_TMPFS: Final = ("rw", "nosuid", "nodev", "noexec", "size=2m", "nr_inodes=64", "mode=0777")
SCRATCH_TMPFS: Final = (*_EMPTY_TMPFS, "tmpcopyup")  # runc and crun copy into the tmpfs what is at its place already

ENV_POD_NAME: Final = "VGPU_POD_NAME"
ENV_POD_NAMESPACE: Final = "VGPU_POD_NAMESPACE"
ENV_POD_UID: Final = "VGPU_POD_UID"
ENV_CONTAINER_NAME: Final = "VGPU_CONTAINER_NAME"
ENV_REGISTER_UUID: Final = "MANAGER_CLIENT_REGISTER_UUID"
ENV_CLAIM_UID: Final = "MANAGER_VGPU_CLAIM_UID"
# Settings of the external library's compute control. Some of their values disable the limit. An empty value selects the default,
# and overrides the pod's or the image's. With the shared bucket, all processes of a container share one compute limit. Without
# it, each process has its own.
CONTROL_ENV: Final = (
    ("CUDA_SM_SHARED_BUCKET", "TRUE"),
    *(
        (f"CUDA_SM_{name}", "")
        for name in (
            "CONTROLLER",
            "DELTA_RAMP_FLOOR_DIVISOR",
            "USAGE_THRESHOLD",
            "AUTO_DEBOUNCE_CYCLES",
            "AUTO_EXTERNAL_UTIL_THRESHOLD",
            "DELTA_INCREMENT_DIVISOR",
        )
    ),
    # These make the library read its limits from another file, or apply them to other GPUs.
    *(
        (name, "")
        for name in ("VGPU_CONFIG_SESSION_PATH", "VGPU_CONFIG_SESSION_BASE", "VGPU_REMOTE_MODE", "MANAGER_VISIBLE_DEVICES")
    ),
)
# Defaults without which programs hang under the external library. No limit depends on them, so the start check ignores them.
# LLVM OpenMP finds tools with dlsym(RTLD_NEXT, "ompt_start_tool"), and calls itself forever if it gets its own function.
WORKAROUND_ENV: Final = (("OMP_TOOL", "disabled"),)

_CGROUP_V1: Final = 1
_CGROUP_V2: Final = 2
_OPEN_KERNEL: Final = 100
_CLIENT: Final = 200


class Library(StrEnum):
    """Which enforcement library a container has: this project's, which dra-plugin installs, or vgpu-manager's."""

    BUILTIN = "builtin"
    EXTERNAL = "external"

    @property
    def control_env(self) -> tuple[tuple[str, str], ...]:
        """The variables on which the limits depend."""
        return CONTROL_ENV if self is Library.EXTERNAL else ()

    @property
    def scratch_files(self) -> dict[str, tuple[str, ...]]:
        return SCRATCH_FILES if self is Library.EXTERNAL else BUILTIN_SCRATCH_FILES


class CompatibilityMode(IntEnum):
    """How the library finds out which processes on a GPU belong to its own container.

    CLIENT: from the PID list that registry records. CGROUP_V1 and CGROUP_V2: from the processes' cgroups, which it reads in the
    host's /proc. CGROUP_V1 compares the paths of the memory controller. CGROUP_V2 needs a container with a cgroup namespace of
    its own.

    The built-in library reads no cgroups: each process finds its own PID in NVML's list.

    With each mode the library also matches processes by the PIDs of its own container, which newer drivers report.
    """

    CLIENT = _CLIENT | _OPEN_KERNEL
    CGROUP_V2 = _CGROUP_V2 | _OPEN_KERNEL
    CGROUP_V1 = _CGROUP_V1 | _OPEN_KERNEL

    def number(self, *, sees_own_pids: bool) -> int:
        """The mode for the limits file. `sees_own_pids`: whether the driver reports the container's PIDs, not those of the host.

        If the library searched for the container's PIDs among those of the host, it could mistake another container's process for
        its own, and would then stop counting its own processes.
        """
        return self.value if sees_own_pids else _WITH_HOST_PIDS[self]


_WITH_HOST_PIDS: Final = {
    CompatibilityMode.CLIENT: _CLIENT,
    CompatibilityMode.CGROUP_V2: _CGROUP_V2,
    CompatibilityMode.CGROUP_V1: _CGROUP_V1,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Mount:
    """A mount inside a container. `type` is "bind" or "tmpfs"; for a tmpfs `source` is "tmpfs"."""

    destination: str
    source: str
    type: str = "bind"
    options: tuple[str, ...] = READ_ONLY_BIND


LEDGER_MOUNT: Final = Mount(destination=LEDGER_DIR, source="tmpfs", type="tmpfs", options=_EMPTY_TMPFS)


def pod_env(uid: str, namespace: str, name: str) -> tuple[tuple[str, str], ...]:
    """The env from which the external library's client takes the name of its pod when it registers a process."""
    return ((ENV_POD_NAME, name), (ENV_POD_NAMESPACE, namespace), (ENV_POD_UID, uid))


def scratch_mounts(templates: PurePosixPath, library: Library) -> tuple[Mount, ...]:
    """Returns a tmpfs mount for each scratch directory, so that it is fresh at every start and uses no disk.

    The tmpfs begins with the files in `templates`, which every user may write. If the library made them, they would belong to one
    user, and a second user of the container would have neither lock nor ledger.

    A template is mounted first, and the tmpfs over it. The runtime keeps one mount for each destination, so the destination of
    the tmpfs has a trailing slash.
    """
    return tuple(
        mount
        for directory in library.scratch_files
        for mount in (
            Mount(destination=directory, source=f"{templates}/{posixpath.basename(directory)}"),
            Mount(destination=f"{directory}/", source="tmpfs", type="tmpfs", options=SCRATCH_TMPFS),
        )
    )
