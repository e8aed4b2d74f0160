"""The manual's YAML blocks, each classified by its top-level keys. Fragments are completed."""

import re
import textwrap
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

import yaml

from vgpu_testkit.helm import CHART, Object

ROOT = Path(__file__).parents[3]
PAGES = [ROOT / "README.md", CHART / "README.md", *sorted([*ROOT.glob("docs/**/*.md"), *ROOT.glob("recipes/**/*.md")])]

_BLOCK = re.compile(r"^ *```ya?ml\n(.*?)^ *```", re.M | re.S)
_VALUES = set(yaml.safe_load((CHART / "values.yaml").read_text()))
_KUSTOMIZATION = {"namespace", "resources", "components", "patches", "images", "configMapGenerator"}


class Kind(Enum):
    VALUES = auto()
    KUSTOMIZATION = auto()
    SITE_SETTINGS = auto()
    SCHEDULER_SETTINGS = auto()
    NODE_POOL = auto()
    MANIFESTS = auto()
    OTHER_CHART = auto()
    TALOS_PATCH = auto()
    UNKNOWN = auto()


_OTHER_TOOLS = (({"daemonsets", "node-feature-discovery"}, Kind.OTHER_CHART), ({"machine"}, Kind.TALOS_PATCH))


@dataclass(frozen=True, slots=True, kw_only=True)
class Example:
    """An example in the manual. `place` is PAGE:LINE."""

    place: str
    kind: Kind
    documents: list[Object]


def examples(kind: Kind) -> dict[str, list[Object]]:
    """The documents of each such block, by its place."""
    found = (example for page in PAGES for example in parse_examples(str(page.relative_to(ROOT)), page.read_text()))
    return {example.place: example.documents for example in found if example.kind is kind}


def yaml_blocks(page: str) -> list[list[Object]]:
    """Returns the documents of each block of the page, as printed."""
    return [_load(block) for block in _BLOCK.finditer((ROOT / page).read_text())]


def parse_examples(page: str, markdown: str) -> list[Example]:
    found = []
    for block in _BLOCK.finditer(markdown):
        kind, documents = _classify(_load(block))
        line = markdown.count("\n", 0, block.start()) + 1
        found.append(Example(place=f"{page}:{line}", kind=kind, documents=documents))
    return found


def _load(block: re.Match[str]) -> list[Object]:
    return list(yaml.safe_load_all(textwrap.dedent(block[1])))


def _classify(documents: list[Object]) -> tuple[Kind, list[Object]]:
    first = documents[0]
    if not isinstance(first, dict):
        return Kind.UNKNOWN, documents
    if values := _values_of_release(documents[-1]):
        return Kind.VALUES, [values]
    if "apiVersion" in first:
        files = {"SiteSettings": Kind.SITE_SETTINGS, "KubeSchedulerConfiguration": Kind.SCHEDULER_SETTINGS}
        files["NodePool"] = Kind.NODE_POOL
        return files.get(first.get("kind"), Kind.MANIFESTS), documents
    if first.keys() <= _KUSTOMIZATION and not any(isinstance(value, dict) for value in first.values()):
        return Kind.KUSTOMIZATION, documents
    if manifest := _complete_pod(first) or _complete_claim(first):
        return Kind.MANIFESTS, [manifest]
    if first.keys() <= {"mig", "migProfiles"}:
        return Kind.VALUES, [{"components": {"gpu-setup": True}, "draPlugin": {"config": {"map": {"pool": first}}}}]
    if first.keys() & _VALUES:
        return Kind.VALUES, documents
    return next((kind for keys, kind in _OTHER_TOOLS if first.keys() <= keys), Kind.UNKNOWN), documents


def _values_of_release(document: Object) -> Object | None:
    """Returns the values in Argo CD's Application or in Flux's HelmRelease."""
    if document.get("kind") == "Application":
        return document["spec"]["source"]["helm"]["valuesObject"]
    return document["spec"]["values"] if document.get("kind") == "HelmRelease" else None


def _complete_pod(fragment: Object) -> Object | None:
    container = {"name": "main", "image": "docker.io/library/debian:12-slim"}
    if fragment.keys() == {"resources"}:
        spec = {"containers": [container | fragment]}
    elif fragment.keys() == {"tolerations"}:
        spec = {"containers": [container], **fragment}
    elif fragment.keys() == {"key", "operator", "effect"}:
        spec = {"containers": [container], "tolerations": [fragment]}
    else:
        return None
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "example"}, "spec": spec}


def _complete_claim(fragment: Object) -> Object | None:
    request = {"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}
    if fragment.keys() == {"exactly"}:
        devices = {"requests": [request | fragment]}
    elif fragment.keys() == {"constraints"}:
        devices = {"requests": [request], **fragment}
    elif fragment.keys() == {"sharing"}:
        parameters = {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "GpuConfig", **fragment}
        devices = {"requests": [request], "config": [{"opaque": {"driver": "manager.nvidia.com", "parameters": parameters}}]}
    else:
        return None
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaim",
        "metadata": {"name": "example"},
        "spec": {"devices": devices},
    }
