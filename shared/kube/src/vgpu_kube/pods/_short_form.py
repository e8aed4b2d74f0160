"""The short form: a share that a container requests in `resources.limits`, and how a pod that used it is recognized. Pure.

The webhook replaces these resources with a claim when the pod is created, so a stored pod has only a record of them.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from vgpu_kube.documents import Document, JsonObject
from vgpu_kube.pods.legacy_names import Names
from vgpu_state import driver

MEMORY = f"{driver.NAME}/memory"
CORES = f"{driver.NAME}/cores"
COUNT = f"{driver.NAME}/count"
NAMES = Names(stack="true", count=COUNT, cores=CORES, memory=MEMORY)
"""`stack` is the value of the label `MARK`."""

MARK = f"{driver.NAME}/short-form"
"""On a converted pod: a label, and an annotation with the limits that each container had."""

DEFAULT_CORES_PERCENT = 10
"""What a container without `CORES` reserves. It may also use idle compute."""


def written_limits(pod: Document, mark: str = MARK) -> Mapping[str, Document]:
    """The limits that the conversion has removed, by container, such as `{"main": {MEMORY: "8Gi"}}`.

    Empty if the annotation `mark` is missing or malformed. The pod's owner can edit it, so the values are unchecked.
    """
    try:
        found = json.loads(JsonObject(doc=pod).inner("metadata").inner("annotations").doc.get(mark, "{}"))
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) and all(isinstance(one, dict) for one in found.values()) else {}
