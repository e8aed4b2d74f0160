"""Decides what a container gets for the devices that kubelet chose for it.

The response depends only on the request, the settings and the files of the node. So it is the same after a restart.
Source: k8s-device-plugin, internal/plugin/server.go.
"""

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from vgpu_device.answers import cdi_file
from vgpu_device.answers.host_files import HostFiles
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import IdStrategy, ListStrategy, Settings, SharingKind
from vgpu_gpus.edits import DeviceNode
from vgpu_gpus.mps.paths import SHARED_MEMORY, client_paths
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import shown

_VISIBLE_DEVICES = "NVIDIA_VISIBLE_DEVICES"
_DEVICES_BY_MOUNT = "/var/run/nvidia-container-devices"
_ANNOTATION = "nvidia-device-plugin_"
_DIGEST_DIGITS = 32  # Kubernetes allows 63 characters after the slash
_MAX_SHOWN = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerMount:
    """A file or directory of the host, and where the container sees it."""

    container_path: str
    host_path: str
    is_read_only: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerResponse:
    """The Allocate response for one container. It may read and write the `device_nodes`. `cdi_devices` are qualified names."""

    env: Mapping[str, str] = field(default_factory=dict)
    mounts: tuple[ContainerMount, ...] = ()
    device_nodes: tuple[DeviceNode, ...] = ()
    annotations: Mapping[str, str] = field(default_factory=dict)
    cdi_devices: tuple[str, ...] = ()


def plan_response(resource: Resource, ids: Sequence[str], *, settings: Settings, files: HostFiles) -> ContainerResponse:
    """Plans what a container gets for the devices of `resource` that have these kubelet ids. Their order does not matter.

    Raises:
        MalformedInput: the container requests several replicas, and the settings forbid that.
        PreconditionFailed: a device is not on this node any more, or a device node is missing that the answer needs.
    """
    devices = _chosen(resource, ids)
    _check_files(devices, settings, files)
    names = [str(device.uuid) if settings.id_strategy is IdStrategy.UUID else device.index for device in devices]
    parts = [_listed(strategy, names, settings, files) for strategy in ListStrategy if strategy in settings.list_strategies]
    if _passes_nodes(settings):
        parts.append(ContainerResponse(device_nodes=_device_nodes(devices, files)))
    if resource.shared_by is SharingKind.MPS and settings.mps_root is not None:
        parts.append(_as_mps_client(resource.name, settings.mps_root))
    parts.append(ContainerResponse(env={f"NVIDIA_{extra.upper()}": "enabled" for extra in sorted(settings.extras)}))
    return _merged(parts)


def why_unusable(device: Device, *, settings: Settings, files: HostFiles) -> str | None:
    """Returns which file the node lacks for this device, and how to fix that. Returns None if it lacks none.

    kubelet does not retry a failed Allocate, so such a device must be advertised as unhealthy.
    """
    try:
        _check_files([device], settings, files)
    except PreconditionFailed as exc:
        return str(exc)
    return files.why_nodes_missing


def _chosen(resource: Resource, ids: Sequence[str]) -> tuple[Device, ...]:
    """The devices that kubelet's ids stand for, each once, in the order of the resource."""
    if not ids:
        raise MalformedInput(f"the request lists no device of {resource.name}; expected at least one")
    if unknown := [shown(device_id) for device_id in ids if device_id not in resource.device_of]:
        raise PreconditionFailed(
            f"{resource.name} no longer has device {', '.join(unknown[:_MAX_SHOWN])}: the GPUs or their settings changed after "
            "kubelet selected it; delete the pod so that its replacement gets other devices"
        )
    if resource.fails_above_one and len(ids) > 1:
        raise MalformedInput(
            f"the container requests {len(ids)} of {resource.name}, but the maximum is 1: each is a replica of a shared GPU, "
            "and more replicas do not give a larger share; request 1, or set failRequestsGreaterThanOne to false"
        )
    chosen = {resource.device_of[device_id].uuid for device_id in ids}
    return tuple(device for device in resource.devices if device.uuid in chosen)


def _check_files(devices: Iterable[Device], settings: Settings, files: HostFiles) -> None:
    """Checks that the node has the files that the response names. NVIDIA's container runtime may still create others."""
    uses_cdi = any(strategy.is_cdi for strategy in settings.list_strategies)
    if uses_cdi and files.why_cuda_fails is not None:
        raise PreconditionFailed(files.why_cuda_fails)
    if uses_cdi or _passes_nodes(settings):
        _check_nodes(devices, settings, files)
    missing = [channel for channel in settings.imex_channels if channel not in files.imex_channels]
    if missing and settings.requires_imex:
        raise PreconditionFailed(
            f"the node has no /dev/nvidia-caps-imex-channels/channel{missing[0]}, and imex.required is true; load the kernel "
            "module nvidia with NVreg_CreateImexChannel0=1, or set imex.required to false"
        )


def _passes_nodes(settings: Settings) -> bool:
    """Whether the response lists the device nodes. A container that gets all devices through CDI does not need that."""
    return settings.passes_device_nodes and not all(strategy.is_cdi for strategy in settings.list_strategies)


def _check_nodes(devices: Iterable[Device], settings: Settings, files: HostFiles) -> None:
    for device in devices:
        nodes = files.nodes_of(device)
        # Only CDI can create a node that the host lacks.
        if nodes and not (_passes_nodes(settings) and any(node.numbers for node in nodes)):
            continue
        minor = device.gpu.minor
        if device.gpu.uuid not in files.driver.node_by_gpu:
            raise PreconditionFailed(
                f"GPU {device.gpu.index} has no device node /dev/nvidia{minor}; run `nvidia-modprobe -c={minor}` on the node as "
                "root"
            )
        raise PreconditionFailed(
            f"MIG device {device.index} lacks a device node in /dev/nvidia-caps; run `nvidia-modprobe -f=FILE` on the node as "
            f"root for its files `access` below /proc/driver/nvidia/capabilities/gpu{minor}/mig"
        )


def _listed(strategy: ListStrategy, names: Sequence[str], settings: Settings, files: HostFiles) -> ContainerResponse:
    """Returns the part of the response that passes the devices to the container runtime with this strategy."""
    channels = [str(channel) for channel in files.imex_channels]
    cdi_names = (*(cdi_file.gpu_name(name) for name in names), *cdi_file.other_names(files))
    match strategy:
        case ListStrategy.ENVVAR:
            imex = {"NVIDIA_IMEX_CHANNELS": ",".join(channels)} if channels else {}
            return ContainerResponse(env={_VISIBLE_DEVICES: ",".join(names), **imex})
        case ListStrategy.VOLUME_MOUNTS:
            places = [f"{_DEVICES_BY_MOUNT}/{name}" for name in (*names, *(f"imex/{channel}" for channel in channels))]
            mounts = tuple(ContainerMount(container_path=place, host_path="/dev/null") for place in places)
            return ContainerResponse(env={_VISIBLE_DEVICES: _DEVICES_BY_MOUNT}, mounts=mounts)
        case ListStrategy.CDI_ANNOTATIONS:
            return ContainerResponse(annotations=_annotation(",".join(cdi_names), prefix=settings.cdi_annotation_prefix))
        case ListStrategy.CDI_CRI:
            return ContainerResponse(cdi_devices=cdi_names)


def _annotation(value: str, *, prefix: str) -> dict[str, str]:
    """Returns the devices as a CDI annotation. Its key has a hash, because a container gets one for each of our resources."""
    return {f"{prefix}{_ANNOTATION}{hashlib.sha256(value.encode()).hexdigest()[:_DIGEST_DIGITS]}": value}


def _device_nodes(devices: Iterable[Device], files: HostFiles) -> tuple[DeviceNode, ...]:
    """Returns the device nodes that NVIDIA's container runtime also creates.

    kubelet must know them. Otherwise the container loses access when kubelet or systemd updates its cgroup.
    """
    own = (node for device in devices for node in files.nodes_of(device))
    nodes = (*files.driver.control_nodes, *files.display_nodes, *own, *files.imex_channels.values())
    return tuple({node.path: node for node in nodes}.values())


def _as_mps_client(resource: str, root: PurePosixPath) -> ContainerResponse:
    """Returns the variables and mounts that reach the resource's control daemon, whose files are below `root` on the host."""
    paths = client_paths(resource, host_root=root)
    # Clients only connect to the daemon's sockets. With a writable mount, root could replace them, or fill the node's /run.
    mounts = (
        ContainerMount(container_path=str(inside), host_path=str(host), is_read_only=inside != SHARED_MEMORY)
        for inside, host in paths.mounts
    )
    return ContainerResponse(env=dict(paths.env), mounts=tuple(mounts))


def _merged(parts: Sequence[ContainerResponse]) -> ContainerResponse:
    """Merges the parts into one response. If an environment variable has two values, the later one wins."""
    return ContainerResponse(
        env={name: value for part in parts for name, value in part.env.items()},
        mounts=tuple(mount for part in parts for mount in part.mounts),
        device_nodes=tuple(node for part in parts for node in part.device_nodes),
        annotations={key: value for part in parts for key, value in part.annotations.items()},
        cdi_devices=tuple(name for part in parts for name in part.cdi_devices),
    )
