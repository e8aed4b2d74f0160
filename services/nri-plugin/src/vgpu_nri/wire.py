"""Converts between NRI's protobuf messages and the values of this service.

A pod's author controls the number of its containers' variables and mounts, and the runtime handles one call at a time. So large
containers must not be slow here. A container without a grant is only searched for the grant's prefix and NVIDIA's variables. One
with a grant has a limited number of entries. For a container in the runtime's list, only the relevant mounts are converted.
"""

import functools
from collections.abc import Iterable
from dataclasses import replace

from google.protobuf.message import DecodeError, Message

from vgpu_nri import hook_rules
from vgpu_nri.containers import (
    Adjustment,
    ContainerListPart,
    ContainerState,
    Device,
    DeviceRule,
    HookTarget,
    Pod,
    UnclaimedGpus,
    VgpuContainer,
)
from vgpu_proto import nri
from vgpu_state import grants, mountinfo
from vgpu_state.container_abi import Mount
from vgpu_state.errors import MalformedInput

PLUGIN_SERVICE = "nri.pkg.api.v1alpha1.Plugin"
RUNTIME_SERVICE = "nri.pkg.api.v1alpha1.Runtime"

START_CONTAINER = int(nri.START_CONTAINER)
STOP_CONTAINER = int(nri.STOP_CONTAINER)
REMOVE_CONTAINER = int(nri.REMOVE_CONTAINER)

EMPTY = b""  # any response message without fields: nothing to change
MORE_PARTS = nri.SynchronizeResponse(more=True).SerializeToString()
WITHOUT_GPUS = nri.CreateContainerResponse(
    adjust=nri.ContainerAdjustment(env=[nri.KeyValue(key=hook_rules.GPU_VARIABLE, value=hook_rules.NO_GPUS)])
).SerializeToString()

_GPU_VARIABLES = tuple(prefix.encode() for prefix in hook_rules.GPU_PREFIXES)
_GRANT = grants.ENV_PREFIX.encode()
_DEVICE_NODE = b"/dev/nvidia"
_ENV_MARKERS = (_GRANT, *_GPU_VARIABLES)
_CACHE_SIZE = 1024  # how many values each cache below keeps
_STATES = {state.value: state for state in ContainerState}


def encode_register(name: str, index: str) -> bytes:
    return nri.RegisterPluginRequest(plugin_name=name, plugin_idx=index).SerializeToString()


def decode_configure(payload: bytes) -> tuple[str, str, bool]:
    """The runtime's name and version, and whether it lists its containers only when none is being stopped.

    It does from NRI 0.7 on, which has the field `request_timeout`.

    Raises:
        MalformedInput: the bytes are not a valid message. All decode_* functions of this module raise it.
    """
    request = _parse(nri.ConfigureRequest, payload)
    return request.runtime_name, request.runtime_version, request.request_timeout > 0


def encode_configured(mask: int) -> bytes:
    return nri.ConfigureResponse(events=mask).SerializeToString()


def decode_synchronize(payload: bytes) -> ContainerListPart:
    """One part of the runtime's list."""
    request = _parse(nri.SynchronizeRequest, payload)
    pods = {pod.id: pod for pod in request.pods}
    vgpus: list[VgpuContainer] = []
    unclaimed: list[UnclaimedGpus] = []
    candidates = request.containers if _contains_any(payload, _ENV_MARKERS) else ()
    for container in candidates:
        encoded, pod = container.SerializeToString(), pods.get(container.pod_sandbox_id)
        if entries := _grants(container, encoded):
            vgpus.append(_listed(container, nri.PodSandbox() if pod is None else pod, entries))
        if pod is not None and container.state == nri.CONTAINER_RUNNING and (found := _unclaimed(container, pod, encoded)):
            unclaimed.append(replace(found, is_too_late=True))
    pod_uids = frozenset(pod.uid for pod in pods.values())
    return ContainerListPart(vgpus=tuple(vgpus), unclaimed=tuple(unclaimed), pod_uids=pod_uids, has_more=request.more)


def encode_listed(container: VgpuContainer) -> bytes:
    """The runtime's list with only this container, as `decode_synchronize` reads it."""
    pod = container.pod
    request = nri.SynchronizeRequest(
        pods=[
            nri.PodSandbox(id=pod.uid, uid=pod.uid, namespace=pod.namespace, name=pod.name, runtime_handler=pod.runtime_handler)
        ]
    )
    listed = request.containers.add(
        id=container.runtime_id,
        pod_sandbox_id=pod.uid,
        name=container.name,
        state=container.state.value,
        env=[f"{grants.ENV_PREFIX}{key}={value}" for key, value in container.grants],
        pid=container.pid,
    )
    for mount in container.mounts:
        listed.mounts.add(destination=mount.destination, source=mount.source, type=mount.type, options=mount.options)
    listed.linux.cgroups_path = container.cgroup_path
    for device in container.devices:
        listed.linux.devices.add(path=device.path, type=device.type, major=device.major, minor=device.minor)
    for rule in container.device_rules:
        sent = listed.linux.resources.devices.add(allow=rule.is_allowed, type=rule.type)
        if rule.major is not None:
            sent.major.value = rule.major
        if rule.minor is not None:
            sent.minor.value = rule.minor
    return request.SerializeToString()


def decode_create(payload: bytes) -> HookTarget:
    """The container that is about to be created.

    Raises:
        PreconditionFailed: the container has a grant, and more mounts or env entries than such a container may have.
    """
    request = _parse(nri.CreateContainerRequest, payload)
    if not _contains_any(payload, (*_ENV_MARKERS, _DEVICE_NODE)):
        return HookTarget(runtime_id=request.container.id, vgpu=None)
    subject = _subject(request.container, request.pod)
    if subject.vgpu is None and _has_device_nodes(request.container) and not _is_privileged(request.container):
        return replace(subject, with_gpus=_container(request.container, request.pod, [], ()))
    return subject


def decode_start(payload: bytes) -> HookTarget:
    """The container that is about to start.

    Raises:
        PreconditionFailed: as for `decode_create`.
    """
    request = _parse(nri.StartContainerRequest, payload)
    return _subject(request.container, request.pod)


def decode_stop(payload: bytes) -> HookTarget:
    request = _parse(nri.StopContainerRequest, payload)
    return _ended(request.container, request.pod)


def decode_remove(payload: bytes) -> HookTarget:
    request = _parse(nri.RemoveContainerRequest, payload)
    return _ended(request.container, request.pod)


def decode_state_change(payload: bytes) -> tuple[int, HookTarget]:
    """The number of the event, and the container it is about.

    Raises:
        PreconditionFailed: as for `decode_create`, if the container is about to start.
    """
    event = _parse(nri.StateChangeEvent, payload)
    read = _subject if event.event == START_CONTAINER else _ended
    return int(event.event), read(event.container, event.pod)


def encode_adjustment(adjustment: Adjustment) -> bytes:
    """A CreateContainerResponse with the mounts, env and hook. Empty when there are none."""
    if not adjustment.mounts and not adjustment.env:
        return EMPTY
    response = nri.CreateContainerResponse()
    for mount in adjustment.mounts:
        response.adjust.mounts.add(
            destination=mount.destination, type=mount.type, source=mount.source, options=list(mount.options)
        )
    for name, value in adjustment.env:
        response.adjust.env.add(key=name, value=value)
    if adjustment.start_hook:  # it is one of the mounts
        response.adjust.hooks.start_container.add(path=adjustment.start_hook, args=[adjustment.start_hook])
    return response.SerializeToString()


def warm_up() -> None:
    """Uses the codecs once, since their first use is slow."""
    container = nri.Container(
        id="0" * 64, name="warm", env=[f"{grants.ENV_PREFIX}{'0' * 16}="], mounts=[nri.Mount(destination="/")]
    )
    decode_create(nri.CreateContainerRequest(pod=nri.PodSandbox(id="0"), container=container).SerializeToString())
    decode_synchronize(nri.SynchronizeRequest(pods=[nri.PodSandbox(id="0")], containers=[container]).SerializeToString())
    decode_state_change(nri.StateChangeEvent(event=nri.START_CONTAINER, container=container).SerializeToString())
    encode_adjustment(Adjustment(mounts=(Mount(destination="/", source="/"),), env=(("a", "b"),), claim_uid="", partition=""))


def _parse[MessageT: Message](kind: type[MessageT], payload: bytes) -> MessageT:
    try:
        return kind.FromString(payload)
    except DecodeError as exc:
        raise MalformedInput(f"{kind.DESCRIPTOR.name} of {len(payload)} bytes is malformed") from exc


def _contains_any(encoded: bytes, markers: Iterable[bytes]) -> bool:
    return any(marker in encoded for marker in markers)


def _grants(container: nri.Container, encoded: bytes) -> list[tuple[str, str]]:
    # Searching the bytes takes a hundredth of the time of checking each entry.
    return grants.grant_entries(container.env) if _GRANT in encoded else []


def _subject(container: nri.Container, pod: nri.PodSandbox) -> HookTarget:
    who = f"container {pod.namespace}/{pod.name}/{container.name}"
    encoded = container.SerializeToString()
    if len(container.env) > hook_rules.MAX_ENV and _GRANT in encoded:
        raise hook_rules.too_much_env(len(container.env), who=who)
    if not (entries := _grants(container, encoded)):
        return HookTarget(runtime_id=container.id, vgpu=None, unclaimed=_unclaimed(container, pod, encoded))
    mountinfo.check_count(len(container.mounts), who=who)  # before they are converted
    vgpu = _container(container, pod, entries, container.mounts)
    return HookTarget(runtime_id=container.id, vgpu=vgpu, limit_env=hook_rules.limit_env(container.env))


def _unclaimed(container: nri.Container, pod: nri.PodSandbox, encoded: bytes) -> UnclaimedGpus | None:
    """None for a container with a claim too, because the claim's CDI spec sets the variable to `void`."""
    if not _contains_any(encoded, _GPU_VARIABLES) or not (devices := hook_rules.named_devices(container.env)):
        return None
    sources = (mount.source for mount in container.mounts)
    if _has_device_nodes(container) or _is_privileged(container) or hook_rules.is_gpu_agent(sources, pod.uid):
        return None
    return UnclaimedGpus(
        runtime_id=container.id,
        pod=_pod(pod),
        container=container.name,
        devices=devices,
        only_monitors=hook_rules.only_monitors(container.env),
    )


def _has_device_nodes(container: nri.Container) -> bool:
    return _DEVICE_NODE in container.linux.SerializeToString()


def _is_privileged(container: nri.Container) -> bool:
    """Such a container has the GPUs of all claims."""
    return hook_rules.allows_all_devices(map(_device_rule, container.linux.resources.devices))


def _pod(pod: nri.PodSandbox) -> Pod:
    return Pod(uid=pod.uid, namespace=pod.namespace, name=pod.name, runtime_handler=pod.runtime_handler)


def _ended(container: nri.Container, pod: nri.PodSandbox) -> HookTarget:
    entries = _grants(container, container.SerializeToString())
    return HookTarget(runtime_id=container.id, vgpu=_container(container, pod, entries, ()) if entries else None)


def _listed(container: nri.Container, pod: nri.PodSandbox, entries: list[tuple[str, str]]) -> VgpuContainer:
    own = hook_rules.own_volumes(pod.uid)
    return _container(container, pod, entries, [mount for mount in container.mounts if own not in mount.source])


def _container(
    container: nri.Container, pod: nri.PodSandbox, entries: list[tuple[str, str]], mounts: Iterable[nri.Mount]
) -> VgpuContainer:
    linux = container.linux
    return VgpuContainer(
        runtime_id=container.id,
        name=container.name,
        pod=_pod(pod),
        grants=tuple(entries),
        mounts=tuple(_mount(mount.destination, mount.source, mount.type, _options(tuple(mount.options))) for mount in mounts),
        devices=tuple(_device(device.path, device.type, device.major, device.minor) for device in linux.devices),
        device_rules=tuple(map(_device_rule, linux.resources.devices)),
        cgroup_path=linux.cgroups_path,
        pid=container.pid,
        state=_STATES.get(int(container.state), ContainerState.UNKNOWN),
    )


# The ledger keeps a container for as long as it lives, and hundreds of them have equal mounts, devices and rules. The caches
# below let them share one value, which saves memory.


@functools.lru_cache(maxsize=_CACHE_SIZE)
def _mount(destination: str, source: str, kind: str, options: tuple[str, ...]) -> Mount:
    return Mount(destination=destination, source=source, type=kind, options=options)


@functools.lru_cache(maxsize=_CACHE_SIZE)
def _options(options: tuple[str, ...]) -> tuple[str, ...]:
    return options


@functools.lru_cache(maxsize=_CACHE_SIZE)
def _device(path: str, kind: str, major: int, minor: int) -> Device:
    return Device(path=path, type=kind, major=major, minor=minor)


@functools.lru_cache(maxsize=_CACHE_SIZE)
def _shared_rule(is_allowed: bool, kind: str, major: int | None, minor: int | None) -> DeviceRule:
    return DeviceRule(is_allowed=is_allowed, type=kind, major=major, minor=minor)


def _device_rule(rule: nri.LinuxDeviceCgroup) -> DeviceRule:
    major = _number(rule.major) if rule.HasField("major") else None
    minor = _number(rule.minor) if rule.HasField("minor") else None
    return _shared_rule(rule.allow, rule.type, major, minor)


def _number(wrapped: nri.OptionalInt64) -> int | None:
    """None for a negative number: OCI uses -1 for "every number"."""
    return wrapped.value if wrapped.value >= 0 else None
