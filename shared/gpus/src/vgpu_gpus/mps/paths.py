"""Where the files of CUDA's Multi-Process Service are. device-plugin, the daemons and their clients all use the same places.

NVIDIA's device plugin has the same ones, so that a node can change from one to the other.
Source: k8s-device-plugin, cmd/mps-control-daemon/mps/root.go.
"""

from dataclasses import dataclass
from pathlib import PurePath, PurePosixPath

from vgpu_state.files.mps_paths import ENV_PIPES as ENV_PIPES
from vgpu_state.files.mps_paths import ROOT as ROOT
from vgpu_state.files.mps_paths import SHARED_MEMORY as SHARED_MEMORY
from vgpu_state.files.mps_paths import marker as marker
from vgpu_state.files.mps_paths import pipes as pipes
from vgpu_state.files.mps_paths import plans as plans
from vgpu_state.files.mps_paths import record as record


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientPaths:
    """What a container needs to be a client. Each mount is a path in the container and a path on the host."""

    env: tuple[tuple[str, str], ...]
    mounts: tuple[tuple[PurePosixPath, PurePosixPath], ...]


def client_paths(resource: str, *, host_root: PurePosixPath) -> ClientPaths:
    """For a container that got a device of this resource. `host_root` is the MPS root on the host."""
    return ClientPaths(
        env=((ENV_PIPES, str(pipes(ROOT, resource))),),
        mounts=((pipes(ROOT, resource), pipes(host_root, resource)), (SHARED_MEMORY, shared_memory(host_root))),
    )


def logs[P: PurePath](root: P, resource: str) -> P:
    return root / resource / "log"


def shared_memory[P: PurePath](root: P) -> P:
    """The file system through which the daemons and their clients share memory."""
    return root / "shm"
