"""The wire format of an AdmissionReview."""

import base64
import json

from vgpu_webhook.admission import AdmissionResponse, Review, decode_review, encode_response

PATCH = ({"op": "add", "path": "/spec/a", "value": 1},)
REQUEST = {"uid": "7", "resource": {"resource": "resourceclaims"}, "operation": "UPDATE", "namespace": "lab", "object": {"a": 2}}


def decode(**fields: object) -> Review:
    return decode_review(json.dumps({"request": REQUEST | fields}).encode())


def test_subresource_dry_run_and_old_object_are_decoded() -> None:
    assert decode(subResource="status", dryRun=True, oldObject={"a": 1}) == Review(
        uid="7",
        resource="resourceclaims/status",
        operation="UPDATE",
        namespace="lab",
        is_dry_run=True,
        object={"a": 2},
        old_object={"a": 1},
    )


def test_optional_fields_may_be_missing_or_null() -> None:
    review = decode(oldObject=None)

    assert (review.resource, review.is_dry_run, review.old_object) == ("resourceclaims", False, {})


def test_rejection_lists_all_reasons_and_has_no_patch() -> None:
    assert json.loads(encode_response("7", AdmissionResponse(errors=("one", "two"), patch=PATCH))) == {
        "apiVersion": "admission.k8s.io/v1",
        "kind": "AdmissionReview",
        "response": {"uid": "7", "allowed": False, "status": {"code": 403, "reason": "Forbidden", "message": "\n- one\n- two"}},
    }


def test_admission_carries_the_patch_and_the_warnings() -> None:
    response = json.loads(encode_response("7", AdmissionResponse(warnings=("one",), patch=PATCH)))["response"]

    assert json.loads(base64.b64decode(response.pop("patch"))) == [{"op": "add", "path": "/spec/a", "value": 1}]
    assert response == {"uid": "7", "allowed": True, "warnings": ["one"], "patchType": "JSONPatch"}
