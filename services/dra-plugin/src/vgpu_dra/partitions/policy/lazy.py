"""Claims prepared with NRI: each container gets a partition of its own when it is created, and loses it when it is removed."""

from collections.abc import Callable, Sequence

from vgpu_dra.partitions.policy.assigner import GrantedShares, PartitionLocation, PrepareMode
from vgpu_dra.partitions.policy.limits import LimitsOwner, container_limits
from vgpu_dra.settings import NodeSettings, Ratios
from vgpu_gpus.edits import Edits
from vgpu_gpus.inventory import Inventory
from vgpu_state import container_abi, ids
from vgpu_state.claims import Binding, ClaimRecord, Enforcement, PodRef, PreparedVgpu
from vgpu_state.container_abi import Library, Mount
from vgpu_state.files.vgpu_config import Limits
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName, RegisterUuid
from vgpu_state.layout import Layout


class Lazy:
    """Makes partitions at CreateContainer. The CDI file has only the poison mount, with which no container can start."""

    keeps_directory = False

    def at_prepare(self, record: ClaimRecord, assignment: PrepareMode, *, mint: Callable[[], RegisterUuid]) -> ClaimRecord:
        """The record, unchanged: no partition is made at Prepare."""
        del assignment, mint
        return record

    def at_device(self, record: ClaimRecord, result: PreparedVgpu, *, settings: NodeSettings) -> Edits:
        """The poison mount. The mount that NRI adds at the same destination replaces it."""
        del result
        return poison_mount_edits(record, host=settings.host)

    def at_create(
        self, pod: PodRef, container: ContainerName, granted: Sequence[GrantedShares], *, settings: NodeSettings
    ) -> PartitionLocation:
        """A directory for this container alone, in its claim with the lowest uid. Its limits are mounted over the poison."""
        home, name = granted[0].record.claim.uid, ids.partition_name(pod.uid, container)
        if granted[0].record.enforcement is Enforcement.DRIVER:  # without the library, only the poison mount must be replaced
            adjustment = Edits(mounts=(_limits_mount(home, name, host=settings.host),))
        else:
            adjustment = partition_edits(home, name, LimitsOwner(pod=pod, container=container), settings=settings)
        return PartitionLocation(claim_uid=home, name=name, adjustment=adjustment)

    def limits(self, holder: Binding, granted: Sequence[GrantedShares], *, inventory: Inventory, ratios: Ratios) -> Limits:
        """The sum of the container's shares."""
        owner = LimitsOwner(pod=holder.pod, container=holder.container)
        return container_limits(granted, holder=owner, inventory=inventory, ratios=ratios)


def partition_edits(uid: ClaimUid, name: PartitionName, owner: LimitsOwner, *, settings: NodeSettings) -> Edits:
    """The edits of a partition, for NRI and for the CDI file: limits, registration, and empty scratch directories.

    The external library registers through device-client, which takes the owner from the environment.
    """
    host, library = settings.host, settings.library
    partition = (
        _limits_mount(uid, name, host=host),
        Mount(destination=container_abi.REGISTRY_DIR, source=str(host.registration(uid, name))),
    )
    scratch = container_abi.scratch_mounts(host.scratch_of(library), library)
    if library is Library.BUILTIN:
        return Edits(mounts=(*partition, *scratch))
    client = Mount(destination=container_abi.DEVICE_CLIENT, source=str(host.device_client))  # never noexec
    return Edits(
        mounts=(*partition, client, *scratch),
        env=(
            *container_abi.pod_env(owner.pod.uid, owner.pod.namespace, owner.pod.name),
            *([(container_abi.ENV_CONTAINER_NAME, owner.container)] if owner.container else []),
            (container_abi.ENV_REGISTER_UUID, owner.register_uuid),  # also if empty, so that the image's value does not count
            *container_abi.WORKAROUND_ENV,
        ),
    )


def poison_mount_edits(record: ClaimRecord, *, host: Layout) -> Edits:
    """The poison mount. Its source never exists, so that a container with it cannot start."""
    return Edits(mounts=(Mount(destination=container_abi.CONFIG_DIR, source=str(host.poison(record.claim.uid))),))


def _limits_mount(uid: ClaimUid, name: PartitionName, *, host: Layout) -> Mount:
    return Mount(destination=container_abi.CONFIG_DIR, source=str(host.config(uid, name)))
