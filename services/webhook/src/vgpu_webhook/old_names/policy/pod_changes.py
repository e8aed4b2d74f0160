"""A pod that asks for GPUs by old names → the templates of its claims, and the pod that asks for the same by claims. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from itertools import chain, count
from typing import Any

from vgpu_kube.documents import JsonObject
from vgpu_state.claims import ComputePolicy
from vgpu_state.errors import MalformedInput
from vgpu_webhook.admission import Document
from vgpu_webhook.old_names.policy.asks import Ask, Names, policy_of, read_ask
from vgpu_webhook.old_names.policy.claim_templates import claim_spec, claim_template
from vgpu_webhook.old_names.policy.placement import Placement, read_placement
from vgpu_webhook.old_names.policy.pod_edits import KINDS, MARK, asked_text, find_asking, spec_without_old_names


@dataclass(frozen=True, slots=True, kw_only=True)
class Circumstances:
    """What decides beside the pod: the day, the sizes of the GPUs that are shared, and how many MiB a unit of memory has."""

    day: date
    gpu_memories: Collection[int]
    unit_mib: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """What the pod needs. `templates` must exist before it does."""

    templates: tuple[Document, ...]
    patch: tuple[Document, ...]
    remarks: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class _User:
    """A container that will use a claim, and the template of this claim."""

    container: JsonObject
    template: Document

    @property
    def name(self) -> str:
        return self.container.text("name")

    @property
    def template_name(self) -> str:
        return str(self.template["metadata"]["name"])

    @property
    def is_sidecar(self) -> bool:
        return self.container.text_or_none("restartPolicy") == "Always"

    @property
    def ends_first(self) -> bool:
        """Whether it has ended when the next container starts: an init container that is no sidecar."""
        return self.container.path.startswith("spec.initContainers") and not self.is_sidecar


def plan_changes(pod: Document, namespace: str, given: Circumstances) -> Changes | None:
    """What changes in the pod. None if it asks for nothing by old names.

    Raises:
        MalformedInput: no claim can say what the pod asks for.
    """
    root = JsonObject(doc=pod)
    metadata, asking = root.inner("metadata"), find_asking(root)
    placement = read_placement(metadata)
    users = []
    for container, names in asking:
        if ask := read_ask(container, names, mib=given.unit_mib):
            policy = policy_of(container, names, said=placement.policy)
            template = claim_template(
                _claim_spec(container, ask, placement, given), _policy(ask, policy), namespace=namespace, day=given.day
            )
            users.append(_User(container=container, template=template))
    if not users:
        return None
    return Changes(
        templates=tuple({one.template_name: one.template for one in users}.values()),
        patch=(
            _marked(metadata, "labels", asking[0][1].stack),
            _marked(metadata, "annotations", asked_text(root)),
            {"op": "replace", "path": "/spec", "value": _changed_spec(root, users)},
        ),
        remarks=(*placement.remarks, *_remarks(asking)),
    )


def _claim_spec(container: JsonObject, ask: Ask, placement: Placement, given: Circumstances) -> Document:
    try:
        return claim_spec(ask, placement, given.gpu_memories)
    except MalformedInput as exc:
        raise MalformedInput(f"container {container.text('name')}: {exc}") from exc


def _policy(ask: Ask, asked: ComputePolicy) -> ComputePolicy:
    """The compute policy of the claim. Without a limit of its own, a container may use what others leave."""
    return ComputePolicy.FIXED if ask.cores_percent and asked is ComputePolicy.FIXED else ComputePolicy.BALANCE


def _marked(metadata: JsonObject, field: str, value: str) -> Document:
    return {"op": "add", "path": f"/metadata/{field}", "value": {**metadata.inner(field).doc, MARK: value}}


def _changed_spec(pod: JsonObject, users: Sequence[_User]) -> Document:
    spec = spec_without_old_names(pod)
    own = spec.get("resourceClaims") or []
    claims = _claim_names(users, taken={one["name"] for one in own})
    templates = {claims[one.name]: one.template_name for one in users}
    for kind in KINDS:
        if spec.get(kind):
            spec[kind] = [_with_claim(one, claims.get(one["name"])) for one in spec[kind]]
    if spec.get("nodeName"):  # only the scheduler allocates claims
        spec["nodeSelector"] = {**spec["nodeSelector"], "kubernetes.io/hostname": spec.pop("nodeName")}
    return {**spec, "resourceClaims": [*own, *({"name": k, "resourceClaimTemplateName": v} for k, v in templates.items())]}


def _claim_names(users: Sequence[_User], taken: set[str]) -> Mapping[str, str]:
    """What the pod calls the claim of each container.

    An init container uses the claim of another container that asks for the same. With one of its own, it would keep a GPU as long
    as the pod lives.
    """
    found: dict[str, str] = {}
    reusable: dict[str, str] = {}
    for one in sorted(users, key=lambda one: one.ends_first):
        if one.ends_first and one.template_name in reusable:
            found[one.name] = reusable[one.template_name]
            continue
        found[one.name] = next(name for name in chain([one.name], map("vgpu-{}".format, count())) if name not in taken)
        taken.add(found[one.name])
        if not one.is_sidecar:
            reusable.setdefault(one.template_name, found[one.name])
    return found


def _with_claim(container: Document, claim: str | None) -> Document:
    if claim is None:
        return container
    resources: dict[str, Any] = container["resources"]
    return {**container, "resources": {**resources, "claims": [*(resources.get("claims") or ()), {"name": claim}]}}


def _remarks(asking: Sequence[tuple[JsonObject, Names]]) -> Iterator[str]:
    for container, names in asking:
        for name in names.others:
            if container.inner("resources").inner("limits").has(name):
                yield f"container {container.text('name')}: {name} has no equivalent and is dropped"
