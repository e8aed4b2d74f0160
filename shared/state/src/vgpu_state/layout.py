"""All paths below the manager directory, /etc/vgpu-manager.

Our processes and the container runtime may see this directory under different paths. The *agent view* has the paths that our
processes open, the *host view* those that the runtime needs as mount sources. dra-plugin checks at its start that both are the
same directory.
"""

from dataclasses import dataclass
from functools import lru_cache
from pathlib import PurePosixPath

from vgpu_state.container_abi import Library
from vgpu_state.ids import ClaimUid, PartitionName, RuntimeId

RECORD = "claim.json"
BINDING = "binding.json"
CONFIG = "config"
LIMITS = "vgpu.config"
PIDS = "pids.config"
TOTALS = "totals.config"
REGISTRY = "registry"
SOCKET = "socket.sock"
DEVICE_CLIENT = "device-client"
TEMPORARY_PREFIX = ".new-"  # a file or directory that is being written; never read, and removed at the next start
TRASH = ".trash"
WRITER_LOCK = ".writer"
POISON = "created-without-nri"


@dataclass(frozen=True, slots=True)
class Layout:
    """One view of the manager directory. `root` is its path in that view."""

    root: PurePosixPath

    @property
    def claims(self) -> PurePosixPath:
        return _join(self.root, "claims")

    @property
    def writer_lock(self) -> PurePosixPath:
        return _join(self.claims, WRITER_LOCK)

    @property
    def boot(self) -> PurePosixPath:
        """The file with the boot id of dra-plugin's last start."""
        return _join(self.root, "boot-id")

    @property
    def trash(self) -> PurePosixPath:
        return _join(self.claims, TRASH)

    @property
    def skeleton(self) -> PurePosixPath:
        return _join(self.root, "skeleton")

    @property
    def login_profile(self) -> PurePosixPath:
        """The shell script with the variables of a share. It is in the skeleton, so every container with a share can read it."""
        return _join(self.skeleton, "profile.sh")

    @property
    def scratch(self) -> PurePosixPath:
        """The template files for a container's scratch directories."""
        return _join(self.root, "scratch")

    @property
    def health(self) -> PurePosixPath:
        """The file in which dra-plugin remembers faults of the GPUs."""
        return _join(self.root, "health.json")

    @property
    def registry(self) -> PurePosixPath:
        """The directory in which device-client is installed."""
        return _join(self.root, REGISTRY)

    @property
    def device_client(self) -> PurePosixPath:
        return _join(self.registry, DEVICE_CLIENT)

    @property
    def preload_list(self) -> PurePosixPath:
        return _join(self.root, "ld.so.preload")

    @property
    def library(self) -> PurePosixPath:
        """The external library for new containers. An update replaces it by a rename, so that running ones keep theirs."""
        return _join(self.root, "libvgpu-control.so")

    @property
    def builtin(self) -> PurePosixPath:
        """The directory of the built-in library. It is in the skeleton, whose SELinux labels every release restores."""
        return _join(self.skeleton, "builtin")

    @property
    def fronts(self) -> PurePosixPath:
        """The directory of the built-in library's fronts, which programs get in the driver's place."""
        return _join(self.skeleton, "front")

    @property
    def mounted_front(self) -> PurePosixPath:
        """The front that containers get under each name of libcuda."""
        return _join(self.fronts, "mounted.so")

    def library_of(self, library: Library) -> PurePosixPath:
        return self.library if library is Library.EXTERNAL else _join(self.builtin, self.library.name)

    def preload_list_of(self, library: Library) -> PurePosixPath:
        return self.preload_list if library is Library.EXTERNAL else _join(self.builtin, self.preload_list.name)

    def code_of(self, library: Library) -> tuple[PurePosixPath, ...]:
        """The files that a container with this library must be allowed to execute."""
        return (self.library, self.device_client) if library is Library.EXTERNAL else (self.library_of(library),)

    def scratch_of(self, library: Library) -> PurePosixPath:
        return self.scratch if library is Library.EXTERNAL else _join(self.scratch, "builtin")

    def claim(self, uid: ClaimUid) -> PurePosixPath:
        return _join(self.claims, uid)

    def record(self, uid: ClaimUid) -> PurePosixPath:
        return _join(self.claim(uid), RECORD)

    def poison(self, uid: ClaimUid) -> PurePosixPath:
        """The source of the poison mount. It never exists, so that a container that got no partition through NRI cannot start."""
        return _join(self.claim(uid), POISON)

    def companion(self, uid: ClaimUid) -> PurePosixPath:
        """The directory that the companion pod of an extension mounts."""
        return _join(self.claim(uid), "companion")

    def partition(self, uid: ClaimUid, name: PartitionName) -> PurePosixPath:
        return _join(self.claim(uid), name)

    def binding(self, uid: ClaimUid, name: PartitionName) -> PurePosixPath:
        return _join(self.partition(uid, name), BINDING)

    def config(self, uid: ClaimUid, name: PartitionName) -> PurePosixPath:
        return _join(self.partition(uid, name), CONFIG)

    def registration(self, uid: ClaimUid, name: PartitionName) -> PurePosixPath:
        """The directory with the partition's registration socket. Containers see it as their registry directory."""
        return _join(self.partition(uid, name), REGISTRY)

    def limits(self, uid: ClaimUid, name: PartitionName) -> PurePosixPath:
        return _join(self.config(uid, name), LIMITS)

    def totals(self, uid: ClaimUid, name: PartitionName) -> PurePosixPath:
        return _join(self.config(uid, name), TOTALS)

    def gate(self, uid: ClaimUid, name: PartitionName, minor: int) -> PurePosixPath:
        """The container's own device node for a GPU that can be attached to it."""
        return _join(self.partition(uid, name), "gates", f"nvidia{minor}")

    def start_hook(self, uid: ClaimUid, name: PartitionName, runtime_id: RuntimeId) -> PurePosixPath:
        """The program that a container on CRI-O must run before its command."""
        return _join(self.partition(uid, name), f"start-{runtime_id}")

    def pids(self, uid: ClaimUid, name: PartitionName) -> PurePosixPath:
        return _join(self.config(uid, name), PIDS)


@lru_cache(maxsize=128, typed=True)
def _join(directory: PurePosixPath, *names: str) -> PurePosixPath:
    """Cached, because each call about a container needs the same few paths, and building one costs more than a system call."""
    return directory.joinpath(*names)
