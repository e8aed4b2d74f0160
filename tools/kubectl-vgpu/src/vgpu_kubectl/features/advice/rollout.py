"""Plans what a rollout needs in order to complete: a strategy that stops old pods first, or a larger budget. Pure."""

from __future__ import annotations

import json
import shlex
from dataclasses import replace

from vgpu_kube import fields
from vgpu_kube.budgets import Amount
from vgpu_kube.documents import Document
from vgpu_kubectl.features.advice import risks, strategies
from vgpu_kubectl.features.advice.changes import Controller, LastingChange
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.source import BudgetUse

NEEDS_BUDGET = ", once the namespace has a larger GPU budget"


def plan_strategy(controller: Controller | None, *, is_one_pod_enough: bool = True) -> LastingChange | None:
    """Returns the change that makes a rollout stop old pods first.

    None if it already does, or if the user cannot read the controller.

    With `maxSurge: 0` a Deployment stops one old pod of its own choice. `is_one_pod_enough` is False if that may not free
    enough for a new pod. The edit does not name the controller.
    """
    if (
        controller is None
        or controller.document is None
        or not strategies.is_rolling(controller.kind, controller.document["spec"])
    ):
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


def plan_room(
    controller: Controller | None, use: BudgetUse | None, *, old: Amount, new: Amount, running: int = 1
) -> LastingChange | None:
    """Returns what must precede a change of each replica's charge from `old` to `new`, or None.

    `use` omits the replicas' extensions, which end with their pods. `running` is the number of replicas that the caller knows.
    """
    if use is None:
        return plan_precaution(controller)
    count, budget = count_replicas(controller, running), use.budget
    total = (use.taken + (new - old).times(count)).or_more(new.times(count))  # replicas that do not run are not charged yet
    peak = (total + old).or_more(use.taken + new)  # beside the last old pod, or with the first new one
    if budget.allows(total):
        return plan_precaution(controller, is_budget_full=not budget.allows(peak))
    needed, surge = (peak, ", including one more pod during the rollout") if plan_strategy(controller) else (total, "")
    amounts = (
        (needed.memory_bytes, budget.memory_bytes, format_quantity),
        (needed.cores_percent, budget.cores_percent, "{} % compute".format),
    )
    lacking = (f"{show(amount)} of its {show(limit)}" for amount, limit, show in amounts if limit is not None and amount > limit)
    subject = f"{count} replicas of {controller}" if count > 1 else controller or "the pod"
    edit = f"ask for a larger GPU budget, because with {subject} at this size, the namespace needs at least"
    return LastingChange(controller=str(controller or ""), edit=f"{edit} {' and '.join(lacking)}{surge}")


def count_replicas(controller: Controller | None, running: int = 1) -> int:
    """Returns how many pods of the controller hold GPUs of their own at a time. Pods that name one claim count as one."""
    document = (controller and controller.document) or {}
    spec = fields.mapping(document, "spec", "jobTemplate", "spec") or fields.mapping(document, "spec")
    if any("resourceClaimName" in entry for entry in fields.sequence(spec, "template", "spec", "resourceClaims")):
        return 1
    wanted = spec.get("replicas") or spec.get("parallelism") or fields.status(document).get("desiredNumberScheduled")
    return int(wanted or max(running, 1))
