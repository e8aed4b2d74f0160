"""Decides how long a call of the runtime may take, which claims and GPUs a container has, and the rejection messages. No I/O."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace

from vgpu_nri.containers import Adjustment, ContainerState, DeviceRule, HookTarget, VgpuContainer
from vgpu_state import container_abi, grants
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import ClaimUid

# The runtime handles one NRI request at a time, so each wait delays all containers of the node. The bound keeps a hung dra-plugin
# from blocking them for as long as a timeout that was raised for another plugin.
LONGEST_HOOK_S = 10.0
_DEFAULT_TIMEOUT_S = 2.0  # plugin_request_timeout of containerd and CRI-O
_SHARE = 0.75
MAX_ENV = 1 << 16  # variables of a container with a share: about as many as Linux passes to a program

_WORKAROUNDS = dict(container_abi.WORKAROUND_ENV)
_LIMIT_ENV = tuple(f"{name}=" for name in (*dict(container_abi.CONTROL_ENV), *_WORKAROUNDS, "NVIDIA_VISIBLE_DEVICES"))
_MAX_ENTRY = 256
_LIVE = frozenset({ContainerState.CREATED, ContainerState.RUNNING, ContainerState.PAUSED})

GPU_VARIABLE = "NVIDIA_VISIBLE_DEVICES"
ALL_GPUS = "all"
NO_GPUS = "void"
GPU_PREFIXES = (f"{GPU_VARIABLE}=", "CUDA_VERSION=")  # a container with neither gets no GPU

_GPU_ENV = (*GPU_PREFIXES, "NVIDIA_REQUIRE_CUDA=")
_SHOWN_CHARACTERS = 100
# deploy/kustomize/base/unclaimed-gpus.yaml has the same pattern.
_KUBELET_SOCKET = re.compile(r"/(pod-resources|device-plugins)(/kubelet[.]sock)?/?$")


def hook_deadline_s(timeout_ns: int) -> float:
    """Seconds within which a call must be answered: three quarters of the runtime's timeout, but at most LONGEST_HOOK_S.

    After its timeout the runtime creates the container without our answer. The remaining time is for delivering an error reply.
    """
    timeout_s = timeout_ns / 1e9 if timeout_ns > 0 else _DEFAULT_TIMEOUT_S
    return min(timeout_s * _SHARE, LONGEST_HOOK_S)


def is_late(taken_s: float, *, timeout_ns: int) -> bool:
    """Whether an answer may have reached the runtime after its timeout. NRI 0.6 then never calls the plugin again, silently."""
    return timeout_ns > 0 and taken_s > timeout_ns / 1e9 * _SHARE


def allows_all_devices(rules: Iterable[DeviceRule]) -> bool:
    """Whether a rule allows every device, as for a privileged container. A rule for all devices of one type does not count."""
    return any(rule.is_allowed and rule.type in ("", "a") and rule.major is None and rule.minor is None for rule in rules)


def named_devices(env: Sequence[str]) -> str:
    """Returns the GPUs that NVIDIA's runtime would add for this environment: ALL_GPUS, a list shortened for messages, or "".

    Source: NVIDIA Container Toolkit 1.20.2, internal/config/image/cuda_image.go.
    """
    if len(env) > MAX_ENV:  # reading them would delay the node's other containers
        return ALL_GPUS
    values = dict(entry.partition("=")[::2] for entry in env if entry.startswith(_GPU_ENV))
    is_legacy_image = values.get("CUDA_VERSION") and not values.get("NVIDIA_REQUIRE_CUDA")
    value = values.get(GPU_VARIABLE, ALL_GPUS if is_legacy_image else "")
    names = {name.strip() for name in value.split(",")} - {"", "none"}
    if not names or NO_GPUS in names:
        return ""
    return ALL_GPUS if ALL_GPUS in names else value[:_SHOWN_CHARACTERS]


def only_monitors(env: Sequence[str]) -> bool:
    """Whether the container requests only the driver's utilities from NVIDIA's runtime, as an exporter of metrics does."""
    return len(env) <= MAX_ENV and "NVIDIA_DRIVER_CAPABILITIES=utility" in env


def is_gpu_agent(mount_sources: Iterable[str], pod_uid: str) -> bool:
    """Whether the container mounts kubelet's sockets for devices from the host, as device plugins and dcgm-exporter do."""
    own = own_volumes(pod_uid)
    return any(own not in source and _KUBELET_SOCKET.search(source) for source in mount_sources)


def limit_env(env: Iterable[str]) -> tuple[tuple[str, str], ...]:
    """The variables on which a share's limits depend, and those of the library's workarounds.

    If a name occurs twice, the last entry wins, as in runc and crun.
    """
    entries = (entry[:_MAX_ENTRY].partition("=") for entry in env if entry.startswith(_LIMIT_ENV))
    return tuple({name: value for name, _, value in entries}.items())


def without_overridden_workarounds(adjustment: Adjustment, subject: HookTarget) -> Adjustment:
    """Removes the workaround variables that the pod or its image already sets, because a workaround is only a default."""
    overridden = _WORKAROUNDS.keys() & dict(subject.limit_env)
    return replace(adjustment, env=tuple(entry for entry in adjustment.env if entry[0] not in overridden))


def too_much_env(count: int, *, who: str) -> PreconditionFailed:
    """Returns the error for a container with a grant and more than MAX_ENV variables. Scanning them would delay others."""
    return PreconditionFailed(
        f"{who} has {count} environment variables; a container with a share of a GPU may have {MAX_ENV}; use fewer, or a file"
    )


def own_volumes(pod_uid: str) -> str:
    """Returns the substring that identifies a mount source as a volume of this pod: `<kubelet's directory>/pods/<pod uid>/…`.

    dra-plugin may have to validate a container that was created while nri-plugin was unavailable. When a container starts,
    dra-plugin checks the mounts at its own destinations. Later, only mounts from other sources matter, because they may be the
    node's private paths. A pod may have thousands of volumes, so its own are neither stored nor forwarded.
    """
    return f"/pods/{pod_uid}/"


def live_containers(containers: Iterable[VgpuContainer]) -> tuple[VgpuContainer, ...]:
    """The containers that run or may still be started."""
    return tuple(container for container in containers if container.state in _LIVE)


def claims_of(container: VgpuContainer) -> tuple[ClaimUid, ...]:
    """The claims that the container's grants belong to, ascending.

    Raises:
        MalformedInput: a grant is malformed, or there are more than a container can have.
    """
    grants.check_count(len(container.grants))
    return tuple(sorted({grants.parse_grant(key, value).claim_uid for key, value in container.grants}))


def starting_container(subject: HookTarget) -> VgpuContainer:
    """The container with its final env. It had a grant when it was created, and must not use its partition without one.

    Raises:
        MalformedInput: it has no grant now, or as `claims_of`.
    """
    if subject.vgpu is None:
        raise MalformedInput(f"the environment of container {subject.runtime_id} no longer contains a grant")
    claims_of(subject.vgpu)
    return subject.vgpu


def shown_claims(container: VgpuContainer) -> str:
    """The claims for a message or a log line: uids joined by commas. Malformed grants are left out."""
    uids = set()
    for key, value in container.grants:
        try:
            uids.add(grants.parse_grant(key, value).claim_uid)
        except MalformedInput:
            continue
    return ",".join(sorted(uids))


def pod_name(container: VgpuContainer) -> str:
    """Namespace and name of the pod. "" if the runtime left the pod out, as it does when the sandbox is gone."""
    return f"{container.pod.namespace}/{container.pod.name}" if container.pod.name else ""


def full_name(container: VgpuContainer) -> str:
    return f"{pod_name(container)}/{container.name}"


def rejection_message(what: str, container: VgpuContainer, reason: str) -> str:
    """Returns the message for a rejected container. The runtime forwards it, and the pod's Events show it."""
    claims = shown_claims(container)
    of_claim = f" of claim {claims}" if claims else ""
    return f"{what}{of_claim} for container {full_name(container)}: {reason}"
