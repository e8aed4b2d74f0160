"""Encodes and decodes binding.json, which records which container holds a partition.

The file needs no checksum and no fsync: it is replaced by a rename, and a power failure also terminates the container that it
describes.
"""

import json
from typing import Any

from vgpu_state import ids, jsonshape
from vgpu_state.claims import Binding, HolderState, PodRef
from vgpu_state.errors import VgpuError
from vgpu_state.ids import ContainerName

READER = 2  # the version that is written, and the newest that is read
MAX_BYTES = 64 << 10


class BindingUnusable(VgpuError):
    """Raised when binding.json is malformed, so that the holder of the partition is unknown."""


def encode_binding(binding: Binding) -> bytes:
    """The file's bytes. Equal bindings give equal bytes."""
    doc = {
        "schema": READER,
        "pod": {"uid": binding.pod.uid, "namespace": binding.pod.namespace, "name": binding.pod.name},
        "container": binding.container,
        "runtime_id": binding.runtime_id,
        "session": binding.session,
        "cgroup": binding.cgroup,
        "state": binding.state.value,
        "grants": list(binding.grants),
    }
    if binding.home is not None:
        doc["home"] = binding.home
    return json.dumps(doc, indent=2, sort_keys=True).encode()


def decode_binding(raw: bytes) -> Binding:
    """The binding.

    Raises:
        BindingUnusable: not JSON, a field missing or of another type, or a newer schema.
    """
    try:
        return _decode(json.loads(raw))
    except (ValueError, RecursionError, VgpuError) as exc:
        raise BindingUnusable(f"binding.json: {exc}") from exc


def _decode(doc: Any) -> Binding:  # Any: whatever JSON held
    if not isinstance(doc, dict):
        raise jsonshape.ShapeError("the document is not an object")
    if jsonshape.whole(doc, "schema") > READER:
        raise jsonshape.ShapeError(f"schema {doc['schema']} is newer than {READER}")
    pod = jsonshape.mapping(doc, "pod")
    container = jsonshape.text(doc, "container")
    return Binding(
        pod=PodRef(
            uid=ids.parse_pod_uid(jsonshape.text(pod, "uid")),
            namespace=jsonshape.text(pod, "namespace"),
            name=jsonshape.text(pod, "name"),
        ),
        container=ids.parse_container_name(container) if container else ContainerName(""),
        runtime_id=ids.parse_runtime_id(jsonshape.text(doc, "runtime_id")),
        session=jsonshape.whole(doc, "session"),
        cgroup=jsonshape.text(doc, "cgroup"),
        state=HolderState(jsonshape.text(doc, "state")),
        grants=tuple(ids.parse_grant_key(key) for key in jsonshape.texts(doc, "grants")),
        home=ids.parse_claim_uid(jsonshape.text(doc, "home")) if "home" in doc else None,
    )
