"""Collects the files of the archive from the API server and our services."""

import json
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlencode

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.bundle.cleaning import clean, clean_pod
from vgpu_kubectl.installation.reading import on_node, read_controllers
from vgpu_kubectl.model.installed.location import find_installation
from vgpu_kubectl.model.installed.workloads import is_ours
from vgpu_kubectl.model.services import http_endpoints, is_ready, pod_path
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden
from vgpu_state import usage

File = tuple[str, bytes]

_OBJECTS = ("deviceclasses", "nodes", "resourceclaims", "resourceclaimtemplates", "resourceslices")
_MAX_PODS = 20
_LOG = {"tailLines": 5000, "limitBytes": 4_000_000, "timestamps": "true"}
_PAGES = ("/readyz", "/metrics", usage.PATH)
_COLLECT_TIMEOUT_S = 20.0


def collect(api: Api, node: str) -> Iterator[File]:
    """Yields each file with its name. It queries the services of `node`, or else of 20 pods, the unready ones first.

    The texts may still contain tokens.
    """
    yield "version.json", _encode(api.get("/version"))
    for resource in _OBJECTS:
        yield f"{resource}.json", _encode([clean(item) for item in api.list_everywhere(resource)])
    yield "pods.json", _encode([clean_pod(pod) for pod in api.list_everywhere("pods") if _has_gpu(pod)])
    events = api.list_everywhere("events", fieldSelector="reportingComponent=vgpu-dra-plugin")
    yield "events.json", _encode([clean(event) for event in events])
    try:
        yield from _services(api, node)
    except Forbidden as denial:
        yield "services/missing.txt", str(denial).encode()
    if api.hidden:
        yield "missing.txt", f"The user lacks permission to list all {', '.join(sorted(api.hidden))}.".encode()


def _services(api: Api, node: str) -> Iterator[File]:
    """Yields the files about our pods: their Events, logs, readiness, metrics and usage."""
    namespace = find_installation(api)
    pods = list(filter(is_ours, api.list_all("pods", namespace=namespace, **on_node(node))))
    # The namespace may be shared, such as kube-system. The prefix also matches our controllers and deleted pods.
    ours = ("vgpu-", *(pod["metadata"]["name"] for pod in pods))
    events = [
        event for event in api.list_all("events", namespace=namespace) if event["involvedObject"].get("name", "").startswith(ours)
    ]
    yield "services/pods.json", _encode([clean(pod) for pod in pods])
    yield "services/events.json", _encode([clean(event) for event in events])
    chosen = pods if node else sorted(pods, key=is_ready)[:_MAX_PODS]
    paths = {name: path for pod in chosen for name, path in _sources(pod)}
    responses = api.run_concurrently(lambda name: _read(api, paths[name]), paths, within_s=_COLLECT_TIMEOUT_S)
    for name in paths:
        if text := responses.get(name, b"no answer in time"):
            yield f"services/{name}", text
    for resource in ("daemonsets", "deployments"):
        if controllers := read_controllers(api, namespace, resource):
            yield f"services/{resource}.json", _encode([clean(controller) for controller in controllers])


def _sources(pod: Document) -> Iterator[tuple[str, str]]:
    """Yields the name of each file about one of our pods, with the API path of its content."""
    name, node = pod["metadata"]["name"], pod["spec"].get("nodeName", "no-node")
    statuses = fields.container_statuses(pod)
    restarts = {container["name"]: container.get("restartCount", 0) for container in statuses}
    for container in fields.containers(pod):
        place = f"{node}/{name}/{container['name']}"
        log = f"{pod_path(pod)}/log?{urlencode({'container': container['name'], **_LOG})}"
        yield f"{place}/log.txt", log
        if restarts.get(container["name"]):
            yield f"{place}/log-before-restart.txt", f"{log}&previous=true"
    for page in _PAGES:
        for service, path in http_endpoints(pod, page):
            yield f"{node}/{name}/{service}{page}.txt", path


def _read(api: Api, path: str) -> bytes:
    """Returns the response body or the error, or b"" for a page that the service does not have."""
    try:
        status, body = api.request(path)
    except ApiFailed as failure:
        return str(failure).encode()
    return b"" if status == 404 else body


def _has_gpu(pod: Document) -> bool:
    """Returns whether the pod has a claim or an NVIDIA resource, including legacy names that no webhook has converted."""
    containers = fields.containers(pod)
    limits = (name for container in containers for name in fields.mapping(container, "resources", "limits"))
    return fields.has_claims(pod) or any(name.startswith("nvidia.com/") for name in limits)


def _encode(document: Any) -> bytes:
    return json.dumps(document, indent=1).encode()
