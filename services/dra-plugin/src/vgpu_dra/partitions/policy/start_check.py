"""Checks that a started container really sees the vGPU files at their places, and none of the node's own files elsewhere. Pure.

`create_check` compared the mounts by path when the container was created. But a path can be redirected by a symlink in the image
or in a shared /tmp, by /proc/self/root, or by a bind mount on the host. Only the mount table shows the result. It identifies a
directory by its file system and its path within that, which no other path can disguise.

Other NRI plugins can edit the container after `create_check`. So its devices, grants and environment are checked here too.
That catches mistakes, not a malicious plugin. It misses OCI hooks, a changed command, replaced driver libraries, a device cgroup
rule for all major numbers, and the removal of all the library's settings, or of the grant and the mounts, at once. Containers
without a share are not checked, nor are those that containerd starts while no nri-plugin is connected.
"""

import posixpath
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from vgpu_dra.partitions.policy import create_check, optional_mounts
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.settings import NodeSettings
from vgpu_gpus.inventory import Inventory
from vgpu_kube.pods.container_rules import OUR_DESTINATIONS, UNLESS_INJECTED, is_below, overlaps_any
from vgpu_state import container_abi, mountinfo
from vgpu_state.claims import Enforcement
from vgpu_state.container_abi import Library, Mount
from vgpu_state.errors import PermissionRefused, PreconditionFailed
from vgpu_state.ids import shown
from vgpu_state.mountinfo import MountEntry, visible_mounts

_MAX_TABLE_MIB = 4  # 2 KiB for each of the mounts that a container may have
_INSTALLED = (container_abi.LIBRARY, container_abi.PRELOAD_LIST, container_abi.DEVICE_CLIENT)
_REMOVE_VOLUME = f"{UNLESS_INJECTED} remove the volume"
_OUR_PREFIXES = tuple(f"{destination}/" for destination in OUR_DESTINATIONS)
READ_BYTES = (_MAX_TABLE_MIB << 20) + 1  # how much of a mount table to read: enough to see that it is too large
_OTHER_PLUGIN = (
    "Another NRI plugin has edited this container: exclude the pod from it (docs/operate/runtimes.md#other-nri-plugins)"
)

FilesystemPath = tuple[str, str]  # the device number of a file system, and a path in it


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpectedMount:
    """What a container must see at `destination`.

    `content` is a file system's device number and a path in it. None accepts any file system of type `fs_type`, mounted whole.
    With `is_installed`, it is a file of the enforcement library, which an update may have replaced since. The mount
    must be read-only, unless `is_writable`. With `is_covered`, another of our mounts hides it from the container. With
    `is_optional`, it may be missing, or a symlink in the image may have moved it.
    """

    destination: str
    content: FilesystemPath | None
    fs_type: str = "tmpfs"
    is_installed: bool = False
    is_writable: bool = False
    is_covered: bool = False
    is_optional: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class FinalSpec:
    """A container after the edits of all NRI plugins, without its mounts.

    `env` has the variables on which its limits depend. `allowed` has the major and minor of its device cgroup rules, where the
    minor -1 means all.
    """

    facts: create_check.ContainerFacts
    env: Mapping[str, str]
    allowed: tuple[tuple[int, int], ...] = ()


def check_final_spec(spec: FinalSpec, granted: Sequence[GrantedShares], *, settings: NodeSettings, inventory: Inventory) -> None:
    """Checks that the container has no other grants and GPUs than `granted`, and the environment of the CDI file.

    Raises:
        PreconditionFailed: it does not. The message names the container and the difference.
    """
    for result in (result for claim in granted for result in claim.shares):
        inventory.gpu_of(result, who=spec.facts)  # no plugin is to blame for a GPU that is gone
    try:
        _check_grants(spec.facts, granted)
        create_check.check_container(_with_allowed_devices(spec, inventory), granted, settings=settings, inventory=inventory)
        has_library = any(claim.record.enforcement is not Enforcement.DRIVER for claim in granted)
        _check_env(spec, settings.library.control_env if has_library else ())
    except (PermissionRefused, PreconditionFailed) as exc:
        raise PreconditionFailed(f"{exc}. {_OTHER_PLUGIN}") from exc


def library_in(entries: Sequence[MountEntry], files: Mapping[FilesystemPath, Library]) -> Library | None:
    """Returns the library that a container with this mount table has, if it is one of `files` or an earlier version of one."""
    seen = visible_mounts(entries, {container_abi.LIBRARY}).get(container_abi.LIBRARY)
    return None if seen is None else files.get((seen.device, seen.root.removesuffix("//deleted")))


def present_mounts(entries: Sequence[MountEntry], surplus: Sequence[ExpectedMount]) -> tuple[ExpectedMount, ...]:
    """Returns those of the `surplus` mounts that the container has. They are then checked like the others."""
    places = {item.destination for item in surplus}
    candidates = [entry for entry in entries if entry.mount_point in places]
    return tuple(item for item in surplus if any(_fits(entry, item) for entry in candidates))


def expected_mounts(sources: Mapping[Mount, str], *, own_mounts: Sequence[MountEntry]) -> tuple[ExpectedMount, ...]:
    """What the container's mount table must show for each of our mounts.

    `sources` has the source of each mount as this process sees it, with links resolved. `own_mounts` is the mount table of this
    process, which says on which file systems the sources are. It may be long, and is gone through once.
    """
    contents = contents_of(own_mounts, sources.values())
    return tuple(_expected(mount, contents.get(path)) for mount, path in sources.items())


def private_contents(own_mounts: Sequence[MountEntry], paths: Collection[str]) -> frozenset[FilesystemPath]:
    """Locates the directories `paths` of this process, and the mounts below them, by file system and path.

    In dra-plugin's container, some of these directories are empty, and only the mounts below them come from the host. A whole
    file system that is mounted below them is excluded: it is a volume of another kubelet plugin.
    """
    below = {
        entry.content for entry in own_mounts if entry.root != "/" and any(is_below(entry.mount_point, path) for path in paths)
    }
    return frozenset({*contents_of(own_mounts, paths).values(), *below})


def contents_of(entries: Sequence[MountEntry], paths: Iterable[str]) -> dict[str, FilesystemPath]:
    """Maps each path to its file system's device number and its path within that. Paths must be absolute, without symlinks."""
    wanted = set(paths)
    visible = visible_mounts(entries, wanted)
    return {path: _content(visible[path], path) for path in wanted if path in visible}


def parse_mount_table(raw: bytes, *, who: str) -> tuple[MountEntry, ...]:
    """The mounts of a container, from the first READ_BYTES of its mount table.

    Raises:
        PreconditionFailed: the container has too many mounts, or its table is longer than what was read.
    """
    mountinfo.check_count(raw.count(b"\n"), who=who)
    if len(raw) >= READ_BYTES:
        raise PreconditionFailed(
            f"{who} has a mount table of more than {_MAX_TABLE_MIB} MiB, which exceeds dra-plugin's limit; use fewer volumes or "
            "shorter paths"
        )
    return mountinfo.parse_mountinfo(raw.decode(errors="replace"))


def check_mount_table(
    entries: Sequence[MountEntry], expected: Sequence[ExpectedMount], *, private: Collection[FilesystemPath], who: str
) -> None:
    """Checks that the container sees each expected mount, and no other mount at or below our destinations.

    No other mount may be at, below or above one of the directories `private`.

    Raises:
        PreconditionFailed: it does not. The message names the container, the path and what was found there.
    """
    visible = visible_mounts(entries, {item.destination for item in expected})
    for item in [item for item in expected if not (item.is_covered or item.is_optional)]:
        _check_expected(visible.get(item.destination), item, who=who)
    places = {item.destination for item in expected if not item.is_optional}
    others = [entry for entry in entries if entry.mount_point not in places or not any(_fits(entry, item) for item in expected)]
    private_roots = {device: tuple(root for root_device, root in private if root_device == device) for device, _ in private}
    for entry in others:
        if _is_in_ours(entry.mount_point) and visible.get(entry.mount_point) == entry:
            raise PreconditionFailed(f"{who}: unexpected mount at {entry.mount_point}: {_shown(entry)}; {_REMOVE_VOLUME}")
        if overlaps_any(entry.root, private_roots.get(entry.device, ())) and not _is_optional(entry, expected):
            raise PreconditionFailed(
                f"{who}: {_shown(entry)} exposes the node's vGPU, CDI or kubelet plugin files, which no container may access; "
                f"{_REMOVE_VOLUME}"
            )


def _check_grants(facts: create_check.ContainerFacts, granted: Sequence[GrantedShares]) -> None:
    held = {result.grant.key for claim in granted for result in claim.results}
    for grant in facts.grants:
        if grant.key not in held:
            raise PreconditionFailed(f"{facts} has a grant of claim {grant.claim_uid} that it did not have when it was created")


def _with_allowed_devices(spec: FinalSpec, inventory: Inventory) -> create_check.ContainerFacts:
    """Adds the container's device cgroup rules as device nodes, because the container can create those nodes itself."""
    allowed = (
        create_check.ContainerDeviceNode(path="", major=major, minor=allowed_minor)
        for major, minor in spec.allowed
        for allowed_minor in ([minor] if minor >= 0 else [gpu.minor for gpu in inventory.gpus])
    )
    return replace(spec.facts, devices=(*spec.facts.devices, *allowed))


def _check_env(spec: FinalSpec, variables: Iterable[tuple[str, str]]) -> None:
    expected = {"NVIDIA_VISIBLE_DEVICES": "void"}  # with another value, NVIDIA's container runtime adds GPUs
    expected.update(variables)
    for name, value in expected.items():
        if (actual := spec.env.get(name, "")) != value:
            raise PreconditionFailed(f"{spec.facts}: {name} is {shown(actual)}, but its limits need {value!r}")


def _check_expected(seen: MountEntry | None, item: ExpectedMount, *, who: str) -> None:
    if seen is None or not _fits(seen, item):
        raise PreconditionFailed(
            f"{who}: {item.destination} is not the expected vGPU mount, found {_shown(seen)}: a symlink in the image or in a "
            "shared /tmp, or a volume mounted through one, redirects it; remove the symlink"
        )
    if not (seen.is_read_only or item.is_writable):
        raise PreconditionFailed(f"{who}: a volume makes the vGPU files at {item.destination} writable; {_REMOVE_VOLUME}")
    if seen.is_noexec and item.destination in (container_abi.LIBRARY, container_abi.DEVICE_CLIENT):
        # The loader would skip the library. In a user namespace, runc cannot clear the option of the host's mount.
        raise PreconditionFailed(
            f"{who}: {item.destination} is mounted noexec, so the limits would not apply; remove hostUsers: false from the pod, "
            "or ask a cluster administrator to move the manager directory to a file system without noexec"
        )


def _expected(mount: Mount, content: FilesystemPath | None) -> ExpectedMount:
    if mount.type == "tmpfs":
        return ExpectedMount(destination=mount.destination.rstrip("/"), content=None, is_writable=True)
    if mount.destination == container_abi.HOST_PROC_DIR:
        # The host's /proc. This process has another mount of it, with another device number.
        return ExpectedMount(destination=mount.destination, content=None, fs_type="proc")
    return ExpectedMount(
        destination=mount.destination,
        content=content,
        is_installed=mount.destination in _INSTALLED,
        is_covered=mount.destination in container_abi.SCRATCH_DIRS,
        is_optional=mount.destination in optional_mounts.DESTINATIONS,
    )


def _content(mount: MountEntry, path: str) -> FilesystemPath:
    below = path[len(mount.mount_point.rstrip("/")) :].lstrip("/")
    return mount.device, posixpath.join(mount.root, below) if below else mount.root


def _fits(seen: MountEntry, item: ExpectedMount) -> bool:
    if seen.mount_point != item.destination:
        return False
    if item.content is None:
        return seen.fs_type == item.fs_type and seen.root == "/"
    if item.is_installed:
        # A container keeps the files that it was created with. If a file was replaced since, the kernel appends "//deleted" to
        # its path.
        return (seen.device, seen.root.removesuffix("//deleted")) == item.content
    return seen.content == item.content


def _is_optional(seen: MountEntry, expected: Sequence[ExpectedMount]) -> bool:
    """Whether it is a read-only mount of an optional file, or of an earlier version of it. Those files hold no secret."""
    content = seen.device, seen.root.removesuffix("//deleted")
    return seen.is_read_only and any(item.is_optional and item.content == content for item in expected)


def _is_in_ours(path: str) -> bool:
    """The preload list is exempt. A share with the enforcement library expects its own there, and any other needs none."""
    return f"{path}/".startswith(_OUR_PREFIXES) and path != container_abi.PRELOAD_LIST


def _shown(entry: MountEntry | None) -> str:
    if entry is None:
        return "no mount at all"
    return f"{entry.fs_type} {entry.device} {entry.root} mounted at {entry.mount_point}"
