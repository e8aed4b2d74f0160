"""Reads and writes pods.json, the pods that may use a claim's whole GPUs and MIG devices.

A part of `ClaimsTree`, under the same locks. The list is not in the claim's record, so that it stays readable if that is corrupt,
and survives a rollback.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from vgpu_state import durable, ids, jsonshape
from vgpu_state.claims import PodRef
from vgpu_state.errors import VgpuError
from vgpu_state.ids import ClaimUid
from vgpu_state.layout import Layout
from vgpu_state.reader import read_file

_SCHEMA = 1
_MAX_BYTES = 1 << 20


class PodLists:
    """The pod lists below one manager directory."""

    def __init__(self, agent: Layout) -> None:
        self._agent = agent

    def read(self, uid: ClaimUid) -> tuple[PodRef, ...]:
        """Returns the claim's pods, or () if the file is missing or unusable."""
        with suppress(VgpuError, ValueError, RecursionError):
            raw = read_file(self._path(uid), limit=_MAX_BYTES)
            document = None if raw is None else json.loads(raw)
            if isinstance(document, dict) and document.get("schema") == _SCHEMA:
                return tuple(
                    PodRef(
                        uid=ids.parse_pod_uid(jsonshape.text(pod, "uid")),
                        namespace=jsonshape.text(pod, "namespace"),
                        name=jsonshape.text(pod, "name"),
                    )
                    for pod in jsonshape.mappings(document, "pods")
                )
        return ()

    def write(self, uid: ClaimUid, pods: Sequence[PodRef]) -> None:
        """Replaces the list.

        Raises:
            StorageFailed: the disk failed.
        """
        document = {"schema": _SCHEMA, "pods": [{"uid": pod.uid, "namespace": pod.namespace, "name": pod.name} for pod in pods]}
        durable.replace_file_unsynced(self._path(uid), json.dumps(document).encode(), mode=0o600)

    def _path(self, uid: ClaimUid) -> PurePosixPath:
        return self._agent.claim(uid) / "pods.json"
