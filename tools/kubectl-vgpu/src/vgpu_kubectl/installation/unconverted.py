"""The remedies for a pod whose GPU limits the webhook has not converted to a claim. Pure."""

import shlex
from collections.abc import Sequence

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods import short_form
from vgpu_kubectl.advice import risks
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed.converters import SkipCause
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.output.commands import delete_pod_command

WITHOUT_SHARE = markup(
    t"if the cluster no longer has shares, replace {short_form.MEMORY} by {short_form.GPU} in the limits of each workload; "
    t"`kubectl vgpu why POD` prints the change"
)
# By the kind of the pod's controller.
_RISKS = {"Job": "a Job counts a deleted pod as failed", None: "a pod without a controller is lost if its copy is rejected"}


def advise(cause: SkipCause, edit: str, pods: Sequence[Document], *, has_command: bool) -> Explanation:
    """Returns the remedy for these Pending pods. `edit` is the clause that says to recreate them."""
    if not cause.helps:
        return Explanation(cause.first)
    kinds = {(fields.controller(pod) or {}).get("kind") for pod in pods}
    risk = ", and ".join(risk for kind, risk in _RISKS.items() if kind in kinds)
    command = " && ".join(map(_command, pods)) if has_command else ""
    recreation = risks.explain_with_risks(markup(t"then {edit}") if cause.first else edit, [risk] if risk else [], command)
    return Explanation(cause.first, recreation, cause.otherwise)


def _command(pod: Document) -> str:
    namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
    if fields.controller(pod):
        return delete_pod_command(namespace, name)
    target = shlex.join((f"pod/{name}", "-n", namespace))
    return f"kubectl get {target} -o yaml | kubectl replace --force -f -"
