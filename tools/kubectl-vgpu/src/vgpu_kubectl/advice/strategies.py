"""Decides whether a workload's rollout stops a running pod before it starts a new one. Pure."""

from vgpu_kube.documents import Document
from vgpu_kubectl.model.objects.workloads import SURGING_FIELDS

_DEFAULT_OF_DEPLOYMENT = "25%"


def keeps_old_pods(kind: str, spec: Document) -> bool:
    """Returns whether every old pod runs until a new one is ready.

    Source: ResolveFenceposts in Kubernetes' pkg/controller/deployment/util. A surge rounds up, maxUnavailable rounds down.
    """
    strategy = spec.get(SURGING_FIELDS.get(kind, "")) or {}
    if kind not in SURGING_FIELDS or strategy.get("type", "RollingUpdate") != "RollingUpdate":
        return False
    rolling, replicas = strategy.get("rollingUpdate") or {}, spec.get("replicas", 1)
    if kind == "DaemonSet":
        return _percent_of_a_pod(rolling.get("maxSurge", 0), 1) > 0
    surge, unavailable = (rolling.get(name, _DEFAULT_OF_DEPLOYMENT) for name in ("maxSurge", "maxUnavailable"))
    return _percent_of_a_pod(surge, replicas) > 0 and _percent_of_a_pod(unavailable, replicas) < _percent_of_a_pod(1, replicas)


def _percent_of_a_pod(amount: int | str, replicas: int) -> int:
    return int(amount.removesuffix("%")) * replicas if isinstance(amount, str) else amount * 100
