"""Whether a workload's rollout needs room for an old and a new pod, and the strategy that does not. Pure."""

from __future__ import annotations

import json
import shlex
from dataclasses import replace

from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.output.advice.changes import Controller, LastingChange

_STRATEGY_FIELDS = {"Deployment": "strategy", "DaemonSet": "updateStrategy"}
_DEFAULT_OF_DEPLOYMENT = "25%"


def plan_strategy(controller: Controller | None, *, is_one_pod_enough: bool = True) -> LastingChange | None:
    """The change that makes a rollout stop old pods first. None if it already does, or if the user cannot read the controller.

    With `maxSurge: 0` a Deployment stops one old pod of its own choice. `is_one_pod_enough` is False if that may not free
    enough for a new pod. The edit does not name the controller.
    """
    if controller is None or controller.document is None or controller.kind not in _STRATEGY_FIELDS:
        return None
    field, document = _STRATEGY_FIELDS[controller.kind], controller.document
    strategy = document["spec"].get(field) or {}
    if strategy.get("type", "RollingUpdate") != "RollingUpdate":
        return None
    changed: Object
    if controller.kind == "Deployment" and not is_one_pod_enough:
        edit = "use the strategy Recreate, because with maxSurge: 0 one stopped pod may not free enough"
        changed = {"type": "Recreate", "rollingUpdate": None}
    elif _keeps_old_pods(controller.kind, strategy.get("rollingUpdate") or {}, document["spec"].get("replicas", 1)):
        edit = f"set maxSurge: 0 and maxUnavailable: 1 in spec.{field}.rollingUpdate"
        changed = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
    else:
        return None
    patch = json.dumps({"spec": {field: changed}}, separators=(",", ":"))
    command = shlex.join(("kubectl", "patch", str(controller), "-n", document["metadata"]["namespace"], "-p", patch))
    return LastingChange(controller=str(controller), edit=edit, command=command)


def plan_precaution(controller: Controller | None, *, is_budget_full: bool = False) -> LastingChange | None:
    """The same before a rollout has begun, with an edit that gives the reason and the price."""
    if (change := plan_strategy(controller)) is None:
        return None
    reason = "and the namespace's GPU budget does not have it, so" if is_budget_full else "so if the GPUs are full,"
    edit = f"the rollout of {controller} needs room for an old and a new pod, {reason} {change.edit}"
    return replace(change, edit=f"{edit}; a replica then stops before its successor is ready")


def _keeps_old_pods(kind: str, rolling: Object, replicas: int) -> bool:
    """Source: ResolveFenceposts in Kubernetes' pkg/controller/deployment/util. A surge rounds up, maxUnavailable rounds down."""
    if kind == "DaemonSet":
        return _percent_of_a_pod(rolling.get("maxSurge", 0), 1) > 0
    surge, unavailable = (rolling.get(name, _DEFAULT_OF_DEPLOYMENT) for name in ("maxSurge", "maxUnavailable"))
    return _percent_of_a_pod(surge, replicas) > 0 and _percent_of_a_pod(unavailable, replicas) < _percent_of_a_pod(1, replicas)


def _percent_of_a_pod(amount: int | str, replicas: int) -> int:
    return int(amount.removesuffix("%")) * replicas if isinstance(amount, str) else amount * 100
