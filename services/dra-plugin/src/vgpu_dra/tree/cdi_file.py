"""Names CDI devices, and builds a CDI spec for one claim alone. Pure. `spec_content` builds the specs that claims share.

Device nodes are device-level edits, so that a container gets only the devices that it was given, not all of its claim. So are the
edits of a share, from `partitions.policy.share_edits`. The driver's files and hooks are spec-level edits if all devices need the
same ones. The runtime then applies them once to a container that has any of the devices.
"""

from collections.abc import Mapping
from pathlib import PurePath

from vgpu_gpus.claim_file import VENDOR
from vgpu_gpus.edits import DeviceNode, Edits, NodeFiles, encode_document, encode_edits
from vgpu_kube.extension import COMPANION_DIR
from vgpu_state import driver
from vgpu_state.claims import ClaimRecord, PreparedHotplug, PreparedMig, PreparedResult, PreparedVgpu
from vgpu_state.container_abi import Mount
from vgpu_state.files import mps_paths
from vgpu_state.ids import ClaimUid, DeviceName, GpuUuid, GrantKey, RequestName, ShareId
from vgpu_state.layout import Layout

KIND = f"{VENDOR}/claim"
_BIND = ("nosuid", "nodev", "noexec", "bind", "rprivate")


def device_name(*, claim_uid: ClaimUid, request: RequestName, device: DeviceName, share_id: ShareId) -> str:
    """The device's name in the CDI file, unique in the claim. A slash in the request's name, which CDI forbids, becomes "_"."""
    parts = [claim_uid, request.replace("/", "_"), device, share_id]
    return "-".join(part for part in parts if part)


def device_id(name: str) -> str:
    """The qualified name that kubelet passes to the runtime."""
    return f"{KIND}={name}"


def encode_spec(
    record: ClaimRecord,
    *,
    files: NodeFiles,
    edits: Mapping[GrantKey, Edits],
    share_files: NodeFiles,
    mps: Mapping[GpuUuid, Edits],
) -> bytes:
    """The content of the CDI file. Equal arguments give equal bytes.

    Shares get `share_files` instead of `files`. `edits` has the additional edits of each share, and `mps` those
    of whole GPUs.
    """
    results_with_files = [(result, share_files if isinstance(result, PreparedVgpu) else files) for result in record.results]
    drivers = {node_files.driver_edits() for _, node_files in results_with_files}
    common = drivers - {Edits()} if len(drivers) == 1 else set()
    devices = [
        {
            "name": result.cdi_device,
            "containerEdits": encode_edits(
                (_own_edits(result, edits, mps), Edits() if common else node_files.driver_edits()),
                nodes=_nodes(result, node_files),
            ),
        }
        for result, node_files in results_with_files
    ]
    # The gated GPUs are spec-level edits. If they were device-level and the claim were quarantined, they would count as
    # fully used.
    gated = {gpu for result in record.results if isinstance(result, PreparedHotplug) for gpu in result.gpus}
    nodes = [node for gpu, node in files.node_by_gpu.items() if gpu in gated]
    spec_level = {"containerEdits": encode_edits(common, nodes=nodes)} if common or nodes else {}
    return encode_document({"kind": KIND, "devices": devices, **spec_level})


def encode_companion_spec(record: ClaimRecord, *, host: Layout) -> bytes:
    """The CDI file of an extension. Its container gets no GPU, because the share is the target's."""
    mount = Mount(destination=COMPANION_DIR, source=str(host.companion(record.claim.uid)))
    edits = encode_edits([Edits(mounts=(mount,), env=(("NVIDIA_VISIBLE_DEVICES", "void"),))], nodes=())
    devices = [{"name": result.cdi_device, "containerEdits": edits} for result in record.results]
    return encode_document({"kind": KIND, "devices": devices})


def mps_edits(record: ClaimRecord, host_root: PurePath) -> dict[GpuUuid, Edits]:
    """Returns, by GPU, the edits that make a container a client of its MPS control daemon.

    The container sees no other daemon's pipes or shared memory.
    """
    edits: dict[GpuUuid, Edits] = {}
    for number, plan in enumerate(record.sharing.mps):
        daemon = mps_paths.claim_daemon(record.claim.uid, number)
        pipes = str(mps_paths.pipes(mps_paths.ROOT, daemon))
        memory = mps_paths.claim_shared_memory(host_root, daemon)
        mounts = (
            # Clients only connect to the daemon's sockets. With a writable mount, root could replace them.
            *(
                Mount(destination=destination, source=str(mps_paths.pipes(host_root, daemon)), options=("ro", *_BIND))
                for destination in (pipes, str(mps_paths.DEFAULT_PIPES))
            ),
            Mount(destination=str(mps_paths.SHARED_MEMORY), source=str(memory), options=("rw", *_BIND)),
        )
        edits |= dict.fromkeys(plan.gpus, Edits(mounts=mounts, env=((mps_paths.ENV_PIPES, pipes),)))
    return edits


def _own_edits(result: PreparedResult, edits: Mapping[GrantKey, Edits], mps: Mapping[GpuUuid, Edits]) -> Edits:
    if isinstance(result, PreparedVgpu):
        return edits[result.grant.key]
    return mps.get(result.gpu_uuid, Edits()) if result.occupies else Edits()


def _nodes(result: PreparedResult, files: NodeFiles) -> tuple[DeviceNode, ...]:
    return files.control_nodes if isinstance(result, PreparedHotplug) else (*device_nodes(result, files), *files.control_nodes)


def device_nodes(result: PreparedResult, files: NodeFiles) -> tuple[DeviceNode, ...]:
    """The nodes of the result's GPU or MIG device. `admin` may also read MIG instances, but not create or destroy them."""
    nodes = files.nodes_of(result.gpu_uuid, result.mig_uuid if isinstance(result, PreparedMig) else None)
    return (*nodes, files.mig_monitor) if result.device == driver.ADMIN_DEVICE and files.mig_monitor else nodes
