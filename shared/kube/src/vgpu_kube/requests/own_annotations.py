"""The annotations that apply to one request of a claim. Pure.

A claim's annotations set the compute policy and the maximum of all its shares. The containers of a pod are requests of one claim,
so that they can get one GPU. A container with other settings than the first has its own annotations, which replace the claim's.
"""

import json
from collections.abc import Mapping

from vgpu_kube.documents import Document
from vgpu_state import driver

OWN_ANNOTATIONS = f"{driver.NAME}/request-annotations"
"""An annotation of a claim: a JSON object with the annotations of some requests, by their names."""


def encode_own(by_request: Mapping[str, Document]) -> Document:
    """Returns the annotations of a claim whose requests have these. The first request's are the claim's.

    `OWN_ANNOTATIONS` is there even if it is empty, because the quota policies recognize such a claim by it.
    """
    first = next(iter(by_request.values()))
    own = {request: annotations for request, annotations in by_request.items() if annotations != first}
    return {**first, OWN_ANNOTATIONS: json.dumps(own, sort_keys=True)}


def annotations_of(request: str, of_claim: Document) -> Document:
    """Returns the annotations for a request, or for an alternative `request/name`. Without valid ones, it has the claim's."""
    if OWN_ANNOTATIONS not in of_claim:
        return of_claim
    try:
        own = json.loads(of_claim[OWN_ANNOTATIONS])[request.partition("/")[0]]
    except ValueError, LookupError, TypeError, RecursionError:
        return of_claim
    return own if isinstance(own, dict) and all(isinstance(value, str) for value in own.values()) else of_claim
