"""What a container gets with each share of a GPU: mounts and environment variables.

They depend on the enforcement library. The runtime applies the CDI spec that it finds, so a container may have another library
than the node's, after a switch or an upgrade. The checks of a container therefore use `settings` with the library that it has.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from vgpu_dra.partitions.policy import optional_mounts
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.policy.assigners import assigner_of
from vgpu_dra.settings import NodeSettings
from vgpu_gpus.edits import Edits
from vgpu_state import container_abi, grants
from vgpu_state.claims import ClaimRecord, Enforcement, PreparedVgpu
from vgpu_state.container_abi import CompatibilityMode, Library, Mount


def device_edits(record: ClaimRecord, result: PreparedVgpu, *, settings: NodeSettings) -> Edits:
    """What the CDI file adds with a share, beside device nodes and driver libraries: grant, enforcement library, partition."""
    own = assigner_of(record).at_device(record, result, settings=settings)
    uid = record.claim.uid
    grant = grants.encode_grant_env(key=result.grant.key, claim_uid=uid, request=result.request, nonce=result.grant.nonce)
    name, _, value = grant.partition("=")
    common = common_edits(record, settings)
    return Edits(
        mounts=(*common.mounts, *_host_proc(record, settings), *own.mounts),
        env=((name, value), (container_abi.ENV_CLAIM_UID, uid), *common.env, *own.env),
    )


def device_mounts(granted: Sequence[GrantedShares], *, settings: NodeSettings) -> list[Mount]:
    """The vGPU mounts that the CDI file gives a container with these shares."""
    return [
        mount
        for claim in granted
        for result in claim.results
        for mount in device_edits(claim.record, result, settings=settings).mounts
    ]


def container_mounts(granted: Sequence[GrantedShares], adjustment: Edits, *, settings: NodeSettings) -> tuple[Mount, ...]:
    """All vGPU mounts of a started container but the surplus ones. A mount from NRI replaces CDI's at the same destination."""
    given = [mount for mount in device_mounts(granted, settings=settings) if mount != container_abi.LEDGER_MOUNT]
    given += [mount for claim in granted for mount in optional_mounts.mounts_of(claim.record, settings=settings)]
    given.append(optional_mounts.front_mount(settings))
    return tuple({mount.destination: mount for mount in (*given, *adjustment.mounts)}.values())


def common_edits(record: ClaimRecord, settings: NodeSettings) -> Edits:
    """Returns the edits that all memory-only shares, or all other shares, have in common. They must depend only on that kind."""
    skeleton = Mount(destination=container_abi.MANAGER_DIR, source=str(settings.host.skeleton))  # it has the mount points
    if record.enforcement is Enforcement.DRIVER:
        return Edits(mounts=(skeleton,))
    return Edits(mounts=(skeleton, *_library_mounts(settings)), env=settings.library.control_env)


def repeated_mounts(record: ClaimRecord, settings: NodeSettings) -> tuple[Mount, ...]:
    """Returns the common mounts that each device of the claim must also have itself.

    A switch or a rollback rewrites a shared spec one claim at a time, and no check may stop an eager claim's container meanwhile.
    With the built-in library's partition, the external library would lack device-client and the host's /proc.
    """
    has_library = record.enforcement is not Enforcement.DRIVER
    return _library_mounts(settings) if has_library and record.eager is not None and settings.library is Library.BUILTIN else ()


def surplus_mounts(granted: Sequence[GrantedShares], *, settings: NodeSettings) -> tuple[Mount, ...]:
    """Returns the mounts that a container with the built-in library may have or lack.

    It has the external library's from a CDI device that is not rewritten yet. It lacks the ledger's if it has run since 0.11.0.
    """
    if settings.library is Library.EXTERNAL:
        return ()
    external = replace(settings, library=Library.EXTERNAL)
    of_external = (
        mount
        for claim in granted
        for result in claim.results
        for mount in (
            *_host_proc(claim.record, external),
            *assigner_of(claim.record).at_device(claim.record, result, settings=external).mounts,
        )
        if mount.destination != container_abi.CONFIG_DIR
    )
    return (container_abi.LEDGER_MOUNT, *of_external)


def library_of(mounts: Iterable[Mount], *, settings: NodeSettings) -> Library:
    """Returns the library that these mounts give a container, or the node's if they give none."""
    sources = {mount.source for mount in mounts if mount.destination == container_abi.LIBRARY}
    return next((library for library in Library if str(settings.host.library_of(library)) in sources), settings.library)


def _library_mounts(settings: NodeSettings) -> tuple[Mount, ...]:
    return (
        Mount(destination=container_abi.LIBRARY, source=str(settings.host.library_of(settings.library))),
        Mount(destination=container_abi.PRELOAD_LIST, source=str(settings.host.preload_list_of(settings.library))),
        *([container_abi.LEDGER_MOUNT] if settings.library is Library.BUILTIN else []),
    )


def _host_proc(record: ClaimRecord, settings: NodeSettings) -> tuple[Mount, ...]:
    is_unused = settings.library is Library.BUILTIN or record.enforcement is Enforcement.DRIVER
    if is_unused or record.compatibility is CompatibilityMode.CLIENT:
        return ()
    return (Mount(destination=container_abi.HOST_PROC_DIR, source="/proc"),)
