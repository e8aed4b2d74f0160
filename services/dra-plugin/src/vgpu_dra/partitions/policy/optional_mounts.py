"""Mounts that carry a share's library and settings to programs that would miss them: those built with Nix, and logins. Pure.

They are optional, so that they never keep a container from starting. A volume at their place takes precedence, and the start
check accepts a container without them. Only NRI shows the container's volumes, so eager claims get none.
"""

from collections.abc import Iterable, Sequence

from vgpu_dra.settings import NodeSettings
from vgpu_gpus.edits import LIBRARY_DIRS
from vgpu_kube.pods.container_rules import clean, overlap
from vgpu_state import container_abi
from vgpu_state.claims import ClaimRecord, Enforcement
from vgpu_state.container_abi import Mount

_FRONT = f"{LIBRARY_DIRS[0]}/libcuda.so.1"
DESTINATIONS = (container_abi.NIX_PRELOAD_LIST, container_abi.LOGIN_PROFILE, _FRONT)


def mounts_of(record: ClaimRecord, *, settings: NodeSettings) -> tuple[Mount, ...]:
    """All optional mounts that a container with this claim may have."""
    if record.eager is not None or record.enforcement is Enforcement.DRIVER:
        return ()
    return (
        Mount(destination=container_abi.NIX_PRELOAD_LIST, source=str(settings.host.preload_list_of(settings.library))),
        Mount(destination=container_abi.LOGIN_PROFILE, source=str(settings.host.login_profile)),
    )


def front_mount(settings: NodeSettings) -> Mount:
    """Returns one of the mounts of the built-in library's front, which CDI adds under each name that the driver has on this node.

    The checks accept that file at any place if it is read-only, because it holds no secret, and an image's links can move it.
    """
    return Mount(destination=_FRONT, source=str(settings.host.mounted_front))


def plan_mounts(offered: Iterable[Mount], *, existing: Sequence[Mount], has_profile: bool) -> tuple[Mount, ...]:
    """Selects the optional mounts that overlap none of the container's volumes.

    The runtime could not create a mount point in a read-only volume, such as a ConfigMap.
    """
    taken = [clean(mount.destination) for mount in existing if "etc" in mount.destination]
    available = (mount for mount in offered if has_profile or mount.destination != container_abi.LOGIN_PROFILE)
    return tuple(mount for mount in available if not any(overlap(mount.destination, place) for place in taken))
