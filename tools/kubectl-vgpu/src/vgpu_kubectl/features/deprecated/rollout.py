"""Deprecated: plans the strategy that lets a rollout stop old pods first, and counts a workload's replicas. Pure."""

from __future__ import annotations

import json
import shlex
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kubectl.features.advice import risks
from vgpu_kubectl.features.sizing import strategies
from vgpu_kubectl.features.sizing.changes import Controller, LastingChange
from vgpu_kubectl.features.sizing.replicas import count_replicas as count_replicas


def plan_strategy(controller: Controller | None, *, is_one_pod_enough: bool = True) -> LastingChange | None:
    """Returns the change that makes a rollout stop old pods first.

    None if it already does, or if the user cannot read the controller.

    With `maxSurge: 0` a Deployment stops one old pod of its own choice. `is_one_pod_enough` is False if that may not free
    enough for a new pod. The edit does not name the controller.
    """
    if controller is None or controller.document is None or not is_rolling(controller.kind, controller.document["spec"]):
        return None
    field, document = strategies.SURGING_FIELDS[controller.kind], controller.document
    changed: Document
    if controller.kind == "Deployment" and not is_one_pod_enough:
        edit = "use the strategy Recreate, because with maxSurge: 0 one stopped pod may not free enough"
        changed = {"type": "Recreate", "rollingUpdate": None}
    elif strategies.keeps_old_pods(controller.kind, document["spec"]):
        edit = f"set maxSurge: 0 and maxUnavailable: 1 in spec.{field}.rollingUpdate"
        changed = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
    else:
        return None
    patch = json.dumps({"spec": {field: changed}}, separators=(",", ":"))
    command = shlex.join(("kubectl", "patch", str(controller), "-n", document["metadata"]["namespace"], "-p", patch))
    edit, command = risks.respect_manager(document, edit, command)
    return LastingChange(controller=str(controller), edit=edit, command=command, risk=risks.OUTAGE)


def plan_precaution(controller: Controller | None, *, is_budget_full: bool = False) -> LastingChange | None:
    """Works like `plan_strategy` before a rollout has begun. The edit also gives the reason."""
    if (change := plan_strategy(controller)) is None:
        return None
    reason = "and the namespace's GPU budget does not have it, so" if is_budget_full else "so if the GPUs are full,"
    return replace(change, edit=f"the rollout of {controller} needs room for an old and a new pod, {reason} {change.edit}")


def is_rolling(kind: str, spec: Document) -> bool:
    """Returns whether the workload has a rolling update that can surge."""
    return (
        kind in strategies.SURGING_FIELDS
        and (spec.get(strategies.SURGING_FIELDS[kind]) or {}).get("type", "RollingUpdate") == "RollingUpdate"
    )
