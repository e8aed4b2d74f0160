"""Reads allocated ResourceClaims and Pods from a directory of manifests: for the demo, tests, and debugging on a node."""

import asyncio
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from vgpu_state.claims import ClaimRef, PodRef
from vgpu_state.errors import MalformedInput, PreconditionFailed, StorageFailed

_SUFFIXES = (".yaml", ".yml", ".json")
_MAX_BYTES = 1 << 20

_KINDS = ("ResourceClaim", "Pod")

_Documents = dict[tuple[str, str, str], Mapping[str, Any]]  # by kind, namespace and name


class ManifestClaims:
    """Finds claims and pods by namespace and name in all manifests of `directory`. A changed file is read again."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._read: dict[str, tuple[tuple[int, int], _Documents]] = {}

    def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        """The claim's manifest.

        Raises:
            PreconditionFailed: no file has the claim.
            MalformedInput: no valid file has the claim, and another file is not valid YAML.
            StorageFailed: the directory cannot be read.
        """
        manifest = self._find("ResourceClaim", claim.namespace, claim.name)
        if manifest is None:
            raise PreconditionFailed(f"no ResourceClaim {claim.namespace}/{claim.name} in {self._directory} (--claims-from)")
        return manifest

    def fetch_pod(self, pod: PodRef) -> Mapping[str, Any] | None:
        """The manifest of the pod of that name, or None if no file has one.

        Raises:
            MalformedInput: no valid file has the pod, and another file is not valid YAML.
            StorageFailed: the directory cannot be read.
        """
        return self._find("Pod", pod.namespace, pod.name)

    def _find(self, kind: str, namespace: str, name: str) -> Mapping[str, Any] | None:
        unreadable: MalformedInput | None = None
        try:
            files = sorted(
                entry for entry in os.listdir(self._directory) if entry.endswith(_SUFFIXES) and not entry.startswith(".")
            )
            for file in files:
                try:
                    documents = self._documents_in(file)
                except MalformedInput as exc:
                    unreadable = unreadable or exc  # a broken file must not make the claims in other files unusable
                    continue
                if (manifest := documents.get((kind, namespace, name))) is not None:
                    return manifest
        except OSError as exc:
            raise StorageFailed(action="read manifests from", path=str(self._directory), error=exc) from exc
        if unreadable is not None:
            raise unreadable
        return None

    def _documents_in(self, name: str) -> _Documents:
        path = self._directory / name
        status = path.stat()
        version = (status.st_mtime_ns, status.st_ino)
        cached = self._read.get(name)
        if cached is None or cached[0] != version:
            if status.st_size > _MAX_BYTES:
                raise MalformedInput(f"{path} has {status.st_size} bytes; the limit for a manifest is {_MAX_BYTES}")
            cached = self._read[name] = (version, _parse(path))
        return cached[1]


class DirectorySource:
    """Finds manifests on a worker thread, so that a slow disk does not block the event loop."""

    def __init__(self, manifests: ManifestClaims) -> None:
        self._manifests = manifests

    async def fetch(self, claim: ClaimRef) -> Mapping[str, Any]:
        return await asyncio.to_thread(self._manifests.fetch, claim)

    async def fetch_pod(self, pod: PodRef) -> Mapping[str, Any] | None:
        return await asyncio.to_thread(self._manifests.fetch_pod, pod)

    async def fetch_node(self) -> Mapping[str, Any]:
        """Returns a Node without resources: outside a cluster there is no device plugin."""
        return {}


def _parse(path: Path) -> _Documents:
    by_key: _Documents = {}
    try:
        documents = list(yaml.load_all(path.read_text(), Loader=yaml.CSafeLoader))
    except (yaml.YAMLError, UnicodeDecodeError) as exc:
        raise MalformedInput(f"{path} is not valid YAML: {exc}") from exc
    for doc in documents:
        if isinstance(doc, dict) and doc.get("kind") in _KINDS and isinstance(doc.get("metadata"), dict):
            metadata = doc["metadata"]
            by_key[doc["kind"], str(metadata.get("namespace", "default")), str(metadata.get("name", ""))] = doc
    return by_key
