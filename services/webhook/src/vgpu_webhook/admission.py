"""Decodes AdmissionReview requests and encodes the responses. Pure.

Source: admission.k8s.io/v1
"""

import base64
import json
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from vgpu_kube.documents import Document as Document
from vgpu_kube.documents import JsonObject, MalformedDocument
from vgpu_kube.pods.short_form import is_generated_name
from vgpu_kube.requests.denials import encode_causes

_API_VERSION = "admission.k8s.io/v1"
_FORBIDDEN = 403
_CONTROL_PLANE = ("system:kube-controller-manager", "system:kube-scheduler")
_CONTROLLER_ACCOUNTS = "system:serviceaccount:kube-system:"


@dataclass(frozen=True, slots=True, kw_only=True)
class Review:
    """An admission request from the API server.

    `resource` is the plural name, with its subresource if there is one: `pods`, `resourceclaims/status`. `object` is what will be
    stored, and `old_object` what is stored now. Either is empty where there is none. A dry run must have no side effects.
    `user` is the name of the authenticated client.
    """

    uid: str
    resource: str
    operation: str
    namespace: str
    is_dry_run: bool = False
    object: Document
    old_object: Document = field(default_factory=dict)
    user: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class AdmissionResponse:
    """An admission response. The request is allowed if `errors` is empty. Errors and warnings are sentences for kubectl's user.

    `patch` has the operations of a JSON Patch. Only a mutating webhook may have one.
    """

    errors: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    patch: tuple[Document, ...] = ()


AdmissionHandler = Callable[[Review], Awaitable[AdmissionResponse]]
"""An admission handler: returns the response to a request."""


def decode_review(text: bytes) -> Review:
    """Returns the admission request in an HTTP body.

    Raises:
        MalformedDocument: the body is not an AdmissionReview.
    """
    try:
        document = json.loads(text)
    except (ValueError, RecursionError) as exc:
        raise MalformedDocument(f"the request body is not valid JSON: {exc}", path="") from exc
    request = JsonObject(doc={"body": document}).inner("body").inner("request")
    resource, subresource = request.inner("resource").text("resource"), request.text_or_none("subResource")
    return Review(
        uid=request.text("uid"),
        resource=f"{resource}/{subresource}" if subresource else resource,
        operation=request.text("operation"),
        namespace=request.text_or_none("namespace") or "",
        is_dry_run=request.flag("dryRun"),
        object=request.inner("object").doc,
        old_object=request.inner("oldObject").doc,
        user=request.inner("userInfo").text_or_none("username") or "",
    )


def encode_response(uid: str, answer: AdmissionResponse) -> bytes:
    """The body of the response to the review with this uid."""
    response: dict[str, Any] = {"uid": uid, "allowed": not answer.errors}
    if answer.errors:
        response["status"] = {"code": _FORBIDDEN, "reason": "Forbidden", "message": _listed(answer.errors)}
        if causes := encode_causes(answer.errors):
            response["status"]["details"] = {"causes": causes}
    if answer.warnings:
        response["warnings"] = list(answer.warnings)
    if answer.patch and not answer.errors:
        response |= {"patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(answer.patch).encode()).decode()}
    return json.dumps({"apiVersion": _API_VERSION, "kind": "AdmissionReview", "response": response}).encode()


def is_from_control_plane(review: Review) -> bool:
    """Whether one of Kubernetes' own controllers sent the request. Unlike an owner reference, a tenant cannot forge that."""
    return review.user in _CONTROL_PLANE or review.user.startswith(_CONTROLLER_ACCOUNTS)


def is_generated_template(review: Review) -> bool:
    """Whether the object is a template that the conversion creates. Its errors reach a pod's author, who wrote no claim."""
    return review.resource == "resourceclaimtemplates" and is_generated_name(review.object["metadata"].get("name") or "")


def _listed(sentences: Sequence[str]) -> str:
    """Returns a single sentence unchanged, and several as a list with one line each."""
    return sentences[0] if len(sentences) == 1 else "".join(f"\n- {sentence}" for sentence in sentences)
