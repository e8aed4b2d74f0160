"""Decides which tenants must leave a node before dra-plugin does. A tenant is a pod with a claim of this driver. Pure.

k8s-driver-manager, the init container of the GPU Operator's driver pod, pauses a node label and waits for the DaemonSet pods that
select it. Then it unloads the driver, unless the loaded one already has the desired configuration. It never evicts our tenants.
Source: NVIDIA/k8s-driver-manager v0.12.0, cmd/driver-manager/main.go.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_state import driver

_CLIENT_LABEL = "nvidia.com/gpu.deploy.client"
_TRUE = ("1", "t", "true")


@dataclass(frozen=True, slots=True, kw_only=True)
class EvictionPlan:
    """Which pods to evict and to wait for. dra-plugin may exit when `awaited` is empty.

    With `awaits_unprepare`, it must also have no prepared claim. `obstacles` explain why nothing is evicted, and what to do.
    """

    awaited: tuple[Document, ...]
    evictions: tuple[Document, ...] = ()
    obstacles: tuple[str, ...] = ()
    awaits_unprepare: bool = False


def is_paused(node: Document) -> bool:
    """Whether the operator is stopping the GPU clients of the node."""
    return "paused-for-" in fields.labels(node).get(_CLIENT_LABEL, "")


def claim_names(pod: Document) -> list[str]:
    """The claims that kubelet may still have to unprepare. It does so before a pod gets its final phase."""
    return [] if fields.has_terminated(pod) else fields.all_claim_names(pod)


def is_ours(claim: Document) -> bool:
    return any(result["driver"] == driver.NAME for result in fields.allocation_results(claim))


def name_of(pod: Document) -> str:
    return f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"


def plan_evictions(
    node: Document,
    *,
    pods: Iterable[Document],
    tenants: Sequence[Document],
    loaded_digest: str,
    companions: Sequence[Document],
) -> EvictionPlan:
    """The plan for a paused node with these pods. `loaded_digest` identifies the configuration of the loaded driver.

    `companions` hold only extensions. They are evicted last, because that would shrink a tenant which cannot leave yet.
    """
    env = _manager_env(pods)
    if env is None or not _unloads_driver(env, loaded_digest):
        return EvictionPlan(awaited=tuple(pod for pod in tenants if _is_leaving(pod)))
    if not tenants and not companions:
        # A pod that was deleted without a grace period is gone from the API server before kubelet has stopped it.
        return EvictionPlan(awaited=(), awaits_unprepare=True)
    if not tenants:
        return EvictionPlan(awaited=tuple(companions), evictions=tuple(pod for pod in companions if not _is_leaving(pod)))
    staying = tuple(pod for pod in tenants if not _is_leaving(pod))
    obstacles = [f"pod {name_of(pod)} {reason}" for pod in staying if (reason := _protection(pod, env))]
    if staying and not node["spec"].get("unschedulable"):
        obstacles.append(f"evicted pods could return to this node: run `kubectl cordon {node['metadata']['name']}`")
    # As in `kubectl drain`, no pod is evicted for an upgrade that another pod would block.
    return EvictionPlan(awaited=tuple(tenants), evictions=() if obstacles else staying, obstacles=tuple(obstacles))


def _manager_env(pods: Iterable[Document]) -> dict[str, str] | None:
    """Returns the environment of a k8s-driver-manager that has not finished.

    The container must be privileged, because any user can choose its name.
    """
    for pod in pods:
        if _controller_kind(pod) != "DaemonSet" or fields.phase(pod) != "Pending":
            continue
        for container in pod["spec"].get("initContainers", ()):
            if container["name"] == "k8s-driver-manager" and fields.mapping(container, "securityContext").get("privileged"):
                return {variable["name"]: variable.get("value", "") for variable in container.get("env", ())}
    return None


def _unloads_driver(env: Mapping[str, str], loaded_digest: str) -> bool:
    desired = env.get("DRIVER_CONFIG_DIGEST", "")
    return _is_set(env, "FORCE_REINSTALL") or not desired or desired != loaded_digest


def _is_leaving(pod: Document) -> bool:
    is_client = _controller_kind(pod) == "DaemonSet" and _CLIENT_LABEL in pod["spec"].get("nodeSelector", {})
    return is_client or "deletionTimestamp" in pod["metadata"]


def _protection(pod: Document, env: Mapping[str, str]) -> str | None:
    """Why k8s-driver-manager would not evict such a pod if it had `nvidia.com/gpu`, and the remedy."""
    kind, remedy = _controller_kind(pod), "delete it, or set {}=true in the operator's driver.manager.env"
    if kind == "DaemonSet":
        return f"belongs to a DaemonSet: add {_CLIENT_LABEL}=true to its nodeSelector"
    if not _is_set(env, "ENABLE_GPU_POD_EVICTION", default="true"):
        return f"uses a GPU, and eviction is disabled: {remedy.format('ENABLE_GPU_POD_EVICTION')}"
    if kind is None and not _is_set(env, "DRAIN_USE_FORCE"):
        return f"has no controller: {remedy.format('DRAIN_USE_FORCE')}"
    if any("emptyDir" in volume for volume in pod["spec"].get("volumes", ())) and not _is_set(env, "DRAIN_DELETE_EMPTYDIR_DATA"):
        return f"has an emptyDir volume: {remedy.format('DRAIN_DELETE_EMPTYDIR_DATA')}"
    return None


def _controller_kind(pod: Document) -> str | None:
    return (fields.controller(pod) or {}).get("kind")


def _is_set(env: Mapping[str, str], name: str, *, default: str = "false") -> bool:
    return env.get(name, default).lower() in _TRUE
