"""Builds the changes that let a pending pod start. Each is a clause, followed by its risk and command, if any. Pure.

Without a `NamespaceView` that has remedies, as on the web page, there is no command.
"""

import json
import shlex
from collections.abc import Sequence
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kube.pods import short_form
from vgpu_kubectl.advice.changes import plan_edit, plan_full_share, plan_share, plan_whole_gpus
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.messages.explanation import Explanation, Step

# The template of a Job is immutable.
_REPLACING = ("Deployment", "DaemonSet", "StatefulSet")


def tolerate(pod: Document, tolerations: Sequence[Document], view: NamespaceView | None) -> Explanation:
    """Returns the change that adds tolerations. An existing pod accepts them, so even an immutable template has a command."""
    shown = " and ".join(
        f"{{{', '.join(f'{key}: {_scalar(value)}' for key, value in toleration.items())}}}" for toleration in tolerations
    )
    edit = f"add the toleration{'s' if tolerations[1:] else ''} {shown}"
    if view is None or not view.has_remedies:
        return Explanation(edit)
    controller = view.controller
    patch = _kubectl(pod, "patch", f"pod/{pod['metadata']['name']}", *_toleration_patch(pod["spec"], "/spec", tolerations))
    if controller is None:
        return view.explain_change(pod, plan_edit(pod, None, markup(t"{edit} to the pod"), patch))
    if controller.document and controller.kind in _REPLACING and not controller.has_running_pods:
        of_template = _toleration_patch(controller.document["spec"]["template"]["spec"], "/spec/template/spec", tolerations)
        command = _kubectl(pod, "patch", str(controller), *of_template)
        return view.explain_change(pod, plan_edit(pod, controller, markup(t"{edit} to {controller}"), command))
    lasting = plan_edit(pod, controller, "")
    later = replace(lasting, edit=f"for later pods, add it to the manifest of {controller} too")
    return Explanation(Step(markup(t"{edit} to the pod"), (patch,)), view.explain_change(pod, later))


def share(pod: Document, container: str, view: NamespaceView | None, *, memory_bytes: int) -> Explanation:
    """Returns the change that turns the container's `nvidia.com/gpu` into shares."""
    if view is None:
        return Explanation(
            markup(t"add `{short_form.MEMORY}: {format_quantity(memory_bytes)}` to the limits of container {container}")
        )
    change = plan_share(pod, view.controller, container, memory_bytes=memory_bytes, cores_percent=None)
    return view.explain_change(pod, change)


def full_share(pod: Document, container: str, view: NamespaceView | None, *, memory_bytes: int) -> Explanation:
    """Works like `share`, for all memory of a GPU, which is `memory_bytes` now."""
    if view is None:
        return Explanation(markup(t"add `{short_form.PERCENT}: 100` to the limits of container {container}"))
    return view.explain_change(pod, plan_full_share(pod, view.controller, container, memory_bytes=memory_bytes))


def unshare(pod: Document, container: str, view: NamespaceView) -> Explanation:
    """Returns the change that turns the container's short form into `nvidia.com/gpu`."""
    return view.explain_change(pod, plan_whole_gpus(pod, view.controller, container))


def retry(kind: str, document: Document) -> Explanation:
    """Returns the command that annotates the object, because any update makes its controller retry without the backoff.

    The resourceVersion makes the annotation differ each time. No field manager sets it, so it causes no conflict.
    """
    metadata = document["metadata"]
    annotation = f"try={metadata.get('resourceVersion', 'again')}"
    command = _kubectl(document, "annotate", f"{kind.lower()}/{metadata['name']}", "--overwrite", annotation)
    backoff = "one minute" if kind == "Job" else "17 minutes"
    fact = f"Kubernetes retries with a backoff of up to {backoff}"
    return Explanation(fact, Step("to retry as soon as the cause is gone", (command,)))


def _toleration_patch(spec: Document, path: str, tolerations: Sequence[Document]) -> tuple[str, ...]:
    """Returns kubectl's arguments for a JSON patch. Other kinds of patch would replace the whole list."""
    operations: list[Document] = [
        {"op": "add", "path": f"{path}/tolerations/-", "value": toleration} for toleration in tolerations
    ]
    if not spec.get("tolerations"):
        operations = [{"op": "add", "path": f"{path}/tolerations", "value": list(tolerations)}]
    return "--type=json", "-p", json.dumps(operations, separators=(",", ":"))


def _kubectl(document: Document, verb: str, target: str, *words: str) -> str:
    return shlex.join(("kubectl", verb, target, "-n", document["metadata"]["namespace"], *words))


def _scalar(value: str) -> str:
    """Formats a YAML string. A value such as true or 1 needs quotes."""
    is_plain = value[:1].isalpha() and value.lower() not in ("true", "false", "yes", "no", "on", "off", "y", "n", "null")
    return value if is_plain else json.dumps(value)
