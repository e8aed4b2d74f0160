"""Plans the edit that permanently resizes or stops a container, and decides whether it is a command or words. Pure."""

import json
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_kube.pods.legacy_names import HAMI, LEGACY_RESOURCES, VGPU_MANAGER
from vgpu_kube.pods.short_form import (
    CORES,
    COUNT,
    DEFAULT_CORES_PERCENT,
    GPU,
    MEMORY,
    PERCENT,
    has_gpu_as_count,
    memory_resource,
    read_record,
    written_count,
    written_limits,
)
from vgpu_kubectl.advice import risks, strategies
from vgpu_kubectl.markup import Code, join, markup
from vgpu_kubectl.model.amounts import format_quantity, quantity
from vgpu_kubectl.model.messages.explanation import Clause, Explanation
from vgpu_kubectl.model.sizes import Size, is_saving
from vgpu_kubectl.output.commands import delete_pod_command
from vgpu_state import driver

_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_IMPLICIT_RESOURCE = "deviceclass.resource.kubernetes.io/"
_UPDATING = ("Deployment", "StatefulSet", "DaemonSet", "CronJob")
_NOT_UPDATING = ("ReplicaSet", "ReplicationController")
_SCALABLE = ("Deployment", "StatefulSet", "ReplicaSet", "ReplicationController")


@dataclass(frozen=True, slots=True, kw_only=True)
class Controller:
    """The topmost controller of a pod. `document` is None for a custom kind, or if the user cannot read it.

    `has_running_pods` is False only if all pods of the template are known to be without a node.
    """

    kind: str
    name: str
    document: Document | None = None
    has_running_pods: bool = True

    def __str__(self) -> str:
        return f"{self.kind.lower()}/{self.name}"

    @property
    def applies_edits(self) -> bool:
        """Whether an edit of its template takes effect without further steps. Other kinds keep their pods as they are."""
        strategy = fields.mapping(self.document or {}, "spec", "updateStrategy").get("type")
        return self.kind in _UPDATING and strategy != "OnDelete"


@dataclass(frozen=True, slots=True, kw_only=True)
class LastingChange:
    """A change to a pod's manifest or controller, which also applies to the pod's replacements.

    `controller` is "" for a bare pod. `edit` is a clause that names the change. `command` makes it, or is "" if none is safe.

    `notes` follow the edit. Show `risks` before `command`, as `explanation` does. There are none unless a pod stops first, or
    until `Facts` adds some. The last one is the most general. `shares_bytes` are the known shares of a new pod.
    """

    controller: str
    edit: str
    command: str = ""
    notes: tuple[Clause, ...] = ()
    risks: tuple[str, ...] = ()
    shares_bytes: tuple[int, ...] = field(default=(), compare=False)

    @property
    def explanation(self) -> Explanation:
        """The edit with its notes, its risks and its command."""
        return risks.explain_with_risks(self.edit, self.risks, self.command, self.notes)

    def for_object(self, document: Document | None) -> LastingChange:
        """Returns the change without its command, and with a note, if a tool manages the object that it changes."""
        notes = risks.manager_notes(document)
        return replace(self, command="", notes=notes) if notes else self


def plan_change(
    pod: Document, controller: Controller | None, container: str, *, memory_bytes: int | None, cores_percent: int | None
) -> LastingChange:
    """Plans the change that resizes the container's share. The amounts are totals per GPU; None leaves one unchanged."""
    wanted = _short_form(memory_bytes, cores_percent)
    written = _container(_written_spec(pod, controller), container)
    limits = _resources(written, "limits") if written else _recorded_limits(pod, container)
    if memory_bytes and 0 < quantity(str(limits.get(MAX_MEMORY, 0))) < memory_bytes:
        wanted[MAX_MEMORY] = wanted[MEMORY]  # The webhook rejects a maximum below the share.
    replaced = {PERCENT: "0"} if memory_bytes and memory_resource(limits) == PERCENT else {}
    if _is_short_form(limits):
        edit = markup(
            t"{markup(t'replace `{PERCENT}` by') if replaced else 'set'} {_pairs(wanted)} in the limits of container {container}"
        )
        edit += "" if CORES in limits else _new_compute_limit(cores_percent)
    elif not LEGACY_RESOURCES.isdisjoint(limits):
        edit = _legacy_edit(limits, container, memory_bytes, cores_percent)
    else:
        capacities = _pairs({name.partition("/")[2]: amount for name, amount in wanted.items()})
        edit = markup(t"use a copy of {join(' or ', _claim_sources(pod, container)) or 'its claim'} with {capacities}")
    command = _command(pod, controller, written, wanted | replaced) if _is_short_form(_resources(written, "limits")) else ""
    edited_bytes = {container: memory_bytes} if memory_bytes else {}
    return _plan_edit(pod, controller, _placed(edit, pod, controller), command, _new_shares(pod, edited_bytes))


def plan_share(
    pod: Document, controller: Controller | None, container: str, *, memory_bytes: int, cores_percent: int | None
) -> LastingChange:
    """Returns the change that gives a container a share instead of its only, whole GPU.

    A claim gets no command, because that would silently drop its selectors and configuration.
    """
    return _plan_share(pod, controller, container, _short_form(memory_bytes, cores_percent), memory_bytes)


def plan_full_share(pod: Document, controller: Controller | None, container: str, *, memory_bytes: int) -> LastingChange:
    """Works like `plan_share`, for all memory of a GPU. That is `memory_bytes` now, but follows a desktop."""
    return _plan_share(pod, controller, container, {PERCENT: "100"}, memory_bytes)


def plan_whole_gpus(pod: Document, controller: Controller | None, container: str) -> LastingChange:
    """Returns the change that gives a container whole GPUs instead of its short form. An amount of 0 is the same as none."""
    written = _container(_written_spec(pod, controller), container)
    limits = _resources(written, "limits") or _recorded_limits(pod, container)
    limits = limits or _resources(_container(pod["spec"], container), "limits")
    removed = [name for name in (MEMORY, PERCENT, CORES, COUNT, MAX_MEMORY) if name in limits]
    added = {} if has_gpu_as_count(limits) else {GPU: written_count(limits)}
    edit = markup(t"remove {join(' and ', map(Code, removed))} from the limits of container {container}")
    edit += markup(t", and add {_pairs(added)}") if added else ""
    command = _command(pod, controller, written, dict.fromkeys(removed, "0") | added) if written else ""
    return _plan_edit(pod, controller, _placed(edit, pod, controller), command, ())


def plan_stop(pod: Document, controller: Controller | None) -> LastingChange:
    """Returns the change that releases the GPUs of the pod, and of the other replicas of its controller."""
    if controller is None:
        edit = f"delete pod {pod['metadata']['name']}"
        return LastingChange(controller="", edit=edit, command=_deletion(pod), risks=(risks.DELETION,)).for_object(pod)
    is_scalable = controller.kind in _SCALABLE and controller.document is not None
    command = _kubectl("scale", str(controller), "-n", pod["metadata"]["namespace"], "--replicas=0") if is_scalable else ""
    change = LastingChange(controller=str(controller), edit=f"stop {controller}", command=command, risks=(risks.DELETION,))
    return change.for_object(controller.document)


def plan_edit(pod: Document, controller: Controller | None, edit: str, command: str = "") -> LastingChange:
    """Plans any edit of the controller's pod template, or one that recreates a bare pod.

    It keeps the command only if a new pod that cannot start stops nothing, and if no tool manages the object. The advice for a
    pod that does not run has no command that changes its running siblings.
    """
    return _plan_edit(pod, controller, edit, command, _new_shares(pod, {}))


def _plan_share(
    pod: Document, controller: Controller | None, container: str, wanted: dict[str, str], memory_bytes: int
) -> LastingChange:
    written = _container(_written_spec(pod, controller), container)
    limits = _resources(written or _container(pod["spec"], container), "limits") or _recorded_limits(pod, container)
    if replaced := sorted(name for name in limits if name.startswith(_IMPLICIT_RESOURCE) or name in LEGACY_RESOURCES):
        edit, is_settable = (
            markup(t"replace {', '.join(replaced)} by {_pairs(wanted)} in the limits of container {container}"),
            False,
        )
    elif GPU in limits or _is_short_form(limits):
        edit, is_settable = markup(t"add {_pairs(wanted)} to the limits of container {container}"), bool(written)
    else:
        claim = " or ".join(_claim_sources(pod, container)) or "its claim"
        edit, is_settable = (
            markup(t"replace the use of {claim} by {_pairs(wanted)} in the limits of container {container}"),
            False,
        )
    edit += _new_compute_limit(quantity(wanted.get(CORES, 0)))
    command = _command(pod, controller, written, wanted) if is_settable else ""
    return _plan_edit(pod, controller, _placed(edit, pod, controller), command, _new_shares(pod, {container: memory_bytes}))


def _plan_edit(pod: Document, controller: Controller | None, edit: str, command: str, shares: tuple[int, ...]) -> LastingChange:
    risk = _restart_risk(pod, controller)
    changes_siblings = controller is not None and controller.kind != "CronJob" and controller.has_running_pods
    if risk or (changes_siblings and not is_running(pod)):
        command = ""
    if controller and keeps_pod(pod, controller):
        edit += f", and then delete pod {pod['metadata']['name']}, which is not replaced otherwise"
        command = command and f"{command} && {_deletion(pod)}"
    return LastingChange(
        controller=str(controller or ""),
        edit=edit,
        command=command,
        risks=(risk,) if risk else (),
        shares_bytes=shares,
    ).for_object(controller.document if controller else pod)


def in_words(change: LastingChange, reasons: Sequence[str]) -> LastingChange:
    """Returns the change without its command if there are reasons against it. They become its first risks."""
    return replace(change, command="", risks=(*reasons, *change.risks)) if reasons else change


def written_memory_bytes(pod: Document, controller: Controller | None, container: str) -> int | None:
    """Returns the container's share in the manifest as it is now. None unless that is known, and has the short form."""
    return quantity(str(_resources(_container(_written_spec(pod, controller), container), "limits").get(MEMORY, 0))) or None


def is_edited(pod: Document, controller: Controller | None, container: str, own: Size, size: Size) -> bool:
    """Returns whether the manifest already has about this `size`, while the pod still holds its `own`."""
    spec = _written_spec(pod, controller) if controller else {}
    if not (written := _container(spec, container)):
        return False
    limits = _resources(written, "limits")
    recorded = _recorded_limits(pod, container)
    if _is_short_form(limits):
        memory_bytes, cores_percent = (quantity(str(limits.get(name, 0))) for name in (MEMORY, CORES))
        if percent := quantity(limits.get(PERCENT, 0)):
            memory_bytes = own.memory_bytes * percent // (quantity(recorded.get(PERCENT, 0)) or percent)
        omitted_percent = DEFAULT_CORES_PERCENT if size.cores_percent == DEFAULT_CORES_PERCENT else own.cores_percent
        has_cores = _has_moved(own.cores_percent, cores_percent or omitted_percent, size.cores_percent)
        return own != size and _has_moved(own.memory_bytes, memory_bytes, size.memory_bytes) and has_cores
    if legacy := LEGACY_RESOURCES.intersection({*limits, *recorded}):
        return bool(recorded) and any(
            quantity(str(limits.get(name, 0))) != quantity(str(recorded.get(name, 0))) for name in legacy
        )
    sources = [set(_claim_sources({"spec": of_pod}, container)) for of_pod in (spec, pod["spec"])]
    return all(sources) and sources[0] != sources[1]


def written_annotations(controller: Controller | None) -> Document:
    """Returns the annotations of the controller's pod template."""
    return _field(_field(_template(controller), "metadata"), "annotations")


def replaces_running_pods(pod: Document, controller: Controller | None) -> bool:
    """Returns whether an edit of the pod's manifest replaces a pod that runs."""
    if controller is None:
        return is_running(pod)
    return controller.kind != "CronJob" and (controller.has_running_pods or is_running(pod))


def is_running(pod: Document) -> bool:
    """Returns whether the pod holds its place on a node. That includes one that is starting, or in a crash loop."""
    return bool(pod["spec"].get("nodeName")) and not fields.has_terminated(pod)


def _new_shares(pod: Document, edited_bytes: dict[str, int]) -> tuple[int, ...]:
    """Returns the memory of the pod's short forms, with that of the edited containers. A rejected pod was never converted."""
    limits = written_limits(pod) or {spec["name"]: _resources(spec, "limits") for spec in pod["spec"].get("containers") or ()}
    sizes = {name: quantity(str(amounts.get(MEMORY, 0))) for name, amounts in limits.items()} | edited_bytes
    return tuple(filter(None, sizes.values()))


def _restart_risk(pod: Document, controller: Controller | None) -> str:
    """Returns the risk of the edit, or "" if it stops no pod before the successor is ready.

    An unknown controller may stop its pods first. So does a DaemonSet that surges, if the old pod is not ready.
    """
    if not replaces_running_pods(pod, controller):
        return ""
    if controller is None:
        return risks.DELETION
    spec = (controller.document or {}).get("spec")
    return "" if controller.kind == "Deployment" and spec and strategies.keeps_old_pods("Deployment", spec) else risks.OUTAGE


def keeps_pod(pod: Document, controller: Controller) -> bool:
    """Returns whether the pod outlasts an edit of its template. A StatefulSet waits for a pod that is not ready.

    A pod that the API server has rejected has no UID.
    """
    if controller.document is None or not pod["metadata"].get("uid") or fields.has_terminated(pod):
        return False
    is_on_delete = fields.mapping(controller.document, "spec", "updateStrategy").get("type") == "OnDelete"
    is_stuck = not is_running(pod) or any(not status.get("ready", True) for status in fields.container_statuses(pod))
    return is_on_delete or controller.kind in _NOT_UPDATING or (controller.kind == "StatefulSet" and is_stuck)


def _deletion(pod: Document) -> str:
    return delete_pod_command(pod["metadata"]["namespace"], pod["metadata"]["name"])


def _legacy_edit(limits: Document, container: str, memory_bytes: int | None, cores_percent: int | None) -> str:
    """Returns the lines in the names that the container already has. Those of two stacks cannot be mixed."""
    names = HAMI if VGPU_MANAGER.all.isdisjoint(limits) else VGPU_MANAGER
    amounts = {names.memory: memory_bytes and memory_bytes >> 20, names.cores: cores_percent}
    lines = _pairs({name: str(amount) for name, amount in amounts.items() if amount})
    verb = markup(t"replace `{names.memory_percent}` by") if memory_bytes and names.memory_percent in limits else "set"
    return markup(t"{verb} {lines} in the limits of container {container}{' (memory in MiB)' if memory_bytes else ''}")


def _new_compute_limit(cores_percent: int | None) -> str:
    """Describes the effect of `cores` on a container that had none. Its default only reserves compute, and limits nothing."""
    return f", which starts a compute limit of {cores_percent} %, also on an idle GPU" if cores_percent else ""


def _is_short_form(limits: Document) -> bool:
    return memory_resource(limits) in limits


def _short_form(memory_bytes: int | None, cores_percent: int | None) -> dict[str, str]:
    amounts = {MEMORY: memory_bytes and format_quantity(memory_bytes), CORES: cores_percent}
    return {name: str(amount) for name, amount in amounts.items() if amount}


def _placed(edit: str, pod: Document, controller: Controller | None) -> str:
    """Returns the edit with the object that it applies to. The resources of a pod and the template of a Job are immutable."""
    if controller is None:
        return markup(t"{edit}, and recreate pod {pod['metadata']['name']}")
    return markup(t"in {controller}, {edit}{', and recreate the Job' if controller.kind == 'Job' else ''}")


def _command(pod: Document, controller: Controller | None, written: Document, wanted: dict[str, str]) -> str:
    flags = ["-c", written["name"], f"--limits={_assignments(wanted)}"]
    if requests := {name: amount for name, amount in wanted.items() if name in _resources(written, "requests")}:
        flags.append(f"--requests={_assignments(requests)}")  # Kubernetes requires both to be equal
    namespace = ("-n", pod["metadata"]["namespace"])
    if controller is None:
        read = _kubectl("apply", "view-last-applied", f"pod/{pod['metadata']['name']}", *namespace)
        edit = _kubectl("set", "resources", "--local", "-f", "-", "-o", "yaml", *flags)
        return f"{read} | {edit} | {_kubectl('replace', '--force', '--save-config', *namespace, '-f', '-')}"
    return _kubectl("set", "resources", str(controller), *namespace, *flags) if controller.applies_edits else ""


def _written_spec(pod: Document, controller: Controller | None) -> Document:
    """Returns the pod's spec as its author wrote it, before the webhook's conversion. Empty if that is not known."""
    if controller is None:
        applied = _annotation(pod, _LAST_APPLIED)
        # The annotation can be a copy from another object, which the command would replace.
        is_own = applied.get("kind") == "Pod" and _field(applied, "metadata").get("name") == pod["metadata"]["name"]
        return _field(applied, "spec") if is_own else {}
    return _field(_template(controller), "spec")


def _template(controller: Controller | None) -> Document:
    spec = _field((controller and controller.document) or {}, "spec")
    return _field(_field(_field(spec, "jobTemplate"), "spec") or spec, "template")


def _has_moved(own: int, written: int, wanted: int) -> bool:
    """Returns whether the written amount has come so close to the wanted one that a further edit is not worth a restart."""
    if wanted >= own:
        return wanted == own or written >= wanted
    return written < own and not is_saving(written, wanted)


def _container(spec: Document, name: str) -> Document:
    listed = (
        container for kind in ("containers", "initContainers") if isinstance(spec.get(kind), list) for container in spec[kind]
    )
    return next((container for container in listed if isinstance(container, dict) and container.get("name") == name), {})


def _resources(container: Document, kind: str) -> Document:
    return _field(_field(container, "resources"), kind)


def _recorded_limits(pod: Document, container: str) -> Document:
    return dict(written_limits(pod).get(container) or read_record(pod, driver.OLD_NAMES_MARK).get(container) or {})


def _claim_sources(pod: Document, container: str) -> Iterator[str]:
    used = {reference["name"] for reference in _field(_container(pod["spec"], container), "resources").get("claims") or ()}
    for entry in pod["spec"].get("resourceClaims") or ():
        if entry["name"] in used:
            template = entry.get("resourceClaimTemplateName")
            yield f"ResourceClaimTemplate {template}" if template else f"ResourceClaim {entry.get('resourceClaimName')}"


def _annotation(pod: Document, key: str) -> Document:
    """Returns the JSON object in an annotation. The pod's owner can write anything there."""
    try:
        value = json.loads(_field(pod["metadata"], "annotations").get(key, ""))
    except ValueError, RecursionError:
        return {}
    return value if isinstance(value, dict) else {}


def _field(document: Document, name: str) -> Document:
    value = document.get(name)
    return value if isinstance(value, dict) else {}


def _pairs(amounts: dict[str, str]) -> str:
    return join(" and ", (Code(f"{name}: {amount}") for name, amount in amounts.items()))


def _assignments(amounts: dict[str, str]) -> str:
    return ",".join(f"{name}={amount}" for name, amount in amounts.items())


def _kubectl(*words: str) -> str:
    return shlex.join(("kubectl", *words))
