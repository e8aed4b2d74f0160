"""`kubectl vgpu version`: the version of this client, and of each running service."""

import argparse
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass

from rich.console import RenderableType

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.installation.samples import parse_samples, true_labels
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.model.installed.workloads import is_ours
from vgpu_kubectl.model.services import http_endpoints, is_active
from vgpu_kubectl.output.lists import listed
from vgpu_kubectl.output.tables import new_table
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state import __version__

_BUILD_INFO = "vgpu_build_info"
_TIMEOUT_S = 5.0
_SAMPLES = 3  # containers that are queried for each image, because a node may be unreachable


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceVersion:
    """The version of one container.

    `source` is "metrics" or "image". With "image", `version` is the tag, or None if the image has none.
    """

    node: str
    pod: str
    service: str
    image: str
    version: str | None
    source: str


def version(options: argparse.Namespace, api: Api) -> CommandResult:
    """Returns the client's version, and a row for each version that services run.

    Raises:
        ApiFailed: the pods cannot be listed.
    """
    namespace = find_installation(api)
    all_pods = api.list_all("pods", namespace=namespace)
    pods = [pod for pod in all_pods if is_ours(pod) and is_active(pod) and pod["spec"].get("nodeName")]
    reported = _read_reported(api, pods)
    services = sorted(
        (service for pod in pods for service in _versions(pod, reported)), key=lambda service: (service.node, service.service)
    )
    client = client_version()
    shown = [f"Namespace: {namespace}", *_table(services)] if services else ["No vgpu-manager pod runs in this cluster."]
    document = {
        **client.document,
        "namespace": namespace if services else None,
        "services": [asdict(service) for service in services],
    }
    return CommandResult(document=document, shown=[*client.shown, *shown])


def client_version() -> CommandResult:
    return CommandResult(document={"client": __version__}, shown=[f"Client version: {__version__}"])


def _read_reported(api: Api, pods: Sequence[Document]) -> dict[str, str]:
    """Returns the reported version by image ID. A tag is no key, because it can name different images on different nodes."""
    paths: defaultdict[str, list[str]] = defaultdict(list)
    for pod in pods:
        for service, path in http_endpoints(pod, "/metrics"):
            paths[_image_id(pod, service)].append(path)
    samples = {path: image for image, image_paths in paths.items() for path in image_paths[:_SAMPLES]}
    versions = api.run_concurrently(lambda path: _read_version(api, path), samples, within_s=2 * _TIMEOUT_S)
    return {samples[path]: reported for path, reported in versions.items() if reported}


def _read_version(api: Api, path: str) -> str | None:
    with suppress(ApiFailed):
        samples = parse_samples(api.read(path, timeout_s=_TIMEOUT_S), _BUILD_INFO)[_BUILD_INFO]
        return min(true_labels(samples, "version"), default=None)
    return None


def _image_id(pod: Document, service: str) -> str:
    known = {status["name"]: status.get("imageID") for status in fields.sequence(pod, "status", "containerStatuses")}
    return known.get(service) or f"{pod['metadata']['name']}/{service}"


def _versions(pod: Document, reported: dict[str, str]) -> Iterator[ServiceVersion]:
    is_installer = pod["metadata"]["labels"].get("app.kubernetes.io/component") == "library"
    if is_installer:
        return
    for container in pod["spec"]["containers"]:
        known = reported.get(_image_id(pod, container["name"]))
        tag = container["image"].partition("@")[0].rpartition("/")[2].partition(":")[2]
        yield ServiceVersion(
            node=pod["spec"]["nodeName"],
            pod=pod["metadata"]["name"],
            service=container["name"],
            image=container["image"],
            version=known or tag or None,
            source="metrics" if known else "image",
        )


def _table(services: Sequence[ServiceVersion]) -> Iterator[RenderableType]:
    nodes: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
    for service in services:
        shown = f"{service.version} (image tag)" if service.version and service.source == "image" else service.version
        nodes[service.service, shown or "unknown"].add(service.node)
    table = new_table("SERVICE", "VERSION", "NODES")
    for row, names in sorted(nodes.items()):
        table.add_row(*row, listed(sorted(names)))
    yield table
    if any(service.source == "image" for service in services):
        yield "Some services did not report a version: they have no metrics port, or are not reachable through pods/proxy."
