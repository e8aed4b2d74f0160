"""What a converted pod needs when it is created again, from a backup or from `kubectl get -o yaml`. Pure."""

from __future__ import annotations

from vgpu_kube.documents import JsonObject
from vgpu_kube.pods._short_form import generated_templates
from vgpu_kube.pods.legacy_names import HAMI, HAMI_SCHEDULER
from vgpu_state.errors import MalformedInput
from vgpu_webhook.admission import Document
from vgpu_webhook.old_names.policy.node_choice import _pin_key, _pin_record, _unpinned, pinned_by_affinity
from vgpu_webhook.old_names.policy.pod_changes import Circumstances, plan_changes
from vgpu_webhook.old_names.policy.pod_edits import KINDS, MARK, recorded_limits


def plan_rescheduling(pod: Document, mark: str = MARK) -> tuple[Document, ...]:
    """The patch that makes the affinity of a converted pod follow its `nodeName`.

    An exported pod has a `nodeName`, but only the scheduler allocates its new claims. A backup tool removes `nodeName`, because
    the node may not exist, but not the affinity that was made of it.
    """
    spec, annotations = pod["spec"], dict(pod["metadata"].get("annotations") or {})
    if mark not in annotations or not generated_templates(spec) or not (spec.get("nodeName") or _has_lost_node_name(pod, mark)):
        return ()
    if node := annotations.pop(_pin_key(mark), None):
        spec = _unpinned(spec, node)
    return (
        {"op": "add", "path": "/metadata/annotations", "value": annotations | _pin_record(spec, mark)},
        {"op": "replace", "path": "/spec", "value": pinned_by_affinity(spec)},
    )


def plan_template(pod: Document, name: str, given: Circumstances) -> Document:
    """The pod's template of this name, converted again from the limits in the pod's annotation.

    Raises:
        MalformedInput: the annotation does not lead to that template, or no claim can express its limits.
    """
    mark = given.settings.mark
    entries = {entry for entry, template in generated_templates(pod["spec"]).items() if template == name}
    if changes := plan_changes(_unconverted(pod, mark), pod["metadata"]["namespace"], given):
        spec = next(one["value"] for one in changes.patch if one["path"] == "/spec")
        names = {template for entry, template in generated_templates(spec).items() if entry in entries}
        for template in changes.templates:
            if template["metadata"]["name"] in names:
                return {**template, "metadata": {**template["metadata"], "name": name}}
    raise MalformedInput(f"the pod's annotation {mark} does not describe this template; recreate the pod from its manifest")


def _has_lost_node_name(pod: Document, mark: str) -> bool:
    """False in a reinvocation. `managedFields` lists what the client sent, and not what admission has changed."""
    sent = (one.get("fieldsV1") or {} for one in pod["metadata"].get("managedFields") or ())
    return any(
        f"f:{_pin_key(mark)}" in one.get("f:metadata", {}).get("f:annotations", ()) and "f:nodeName" not in one.get("f:spec", ())
        for one in sent
    )


def _unconverted(pod: Document, mark: str) -> Document:
    recorded, ours = recorded_limits(JsonObject(doc=pod), mark), generated_templates(pod["spec"])
    metadata, spec = pod["metadata"], dict(pod["spec"])
    for kind in KINDS:
        spec[kind] = [{**one, "resources": {"limits": recorded.get(one["name"], {})}} for one in spec.get(kind) or ()]
    spec["resourceClaims"] = [one for one in spec["resourceClaims"] if one["name"] not in ours]
    if (metadata.get("labels") or {}).get(mark) == HAMI.stack:  # the scheduler's name may have been the only sign of HAMi
        spec["schedulerName"] = HAMI_SCHEDULER
    return {"metadata": metadata, "spec": spec}
