"""Selects the pods that wait for a GPU."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cache, cached_property
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods.short_form import generated_templates
from vgpu_kube.requests.asked import Kind, read_requests
from vgpu_kube.requests.kinds import classify
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.model.requests import read_listed_classes
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound


def select_waiting(api: Api, pods: Iterable[Document]) -> list[Document]:
    """Returns the pods that have no node yet and request a GPU. A claim that is missing or hidden may be for one."""
    claims = _Claims(api)
    return [pod for pod in pods if _is_unscheduled(pod) and (_has_gpu_resource(pod) or claims.may_request_gpu(pod))]


class _Claims:
    """Reads claims and templates only in a cluster that has another driver's class."""

    def __init__(self, api: Api) -> None:
        self._api = api.in_full()
        self._list_specs = cache(self._read_specs)

    def may_request_gpu(self, pod: Document) -> bool:
        namespace, entries = pod["metadata"]["namespace"], fields.sequence(pod, "spec", "resourceClaims")
        return bool(generated_templates(pod["spec"])) or not all(self._is_for_others(namespace, entry) for entry in entries)

    def _is_for_others(self, namespace: str, entry: Document) -> bool:
        if not self._other_classes:
            return False
        if template := entry.get("resourceClaimTemplateName"):
            spec = self._list_specs("resourceclaimtemplates", namespace).get(template, {}).get("spec")
        else:
            spec = self._list_specs("resourceclaims", namespace).get(entry.get("resourceClaimName", ""))
        requests = read_requests(spec or {}, lambda _: Kind.UNKNOWN)
        return spec is not None and all(asked.device_class in self._other_classes for asked in chain(*requests))

    @cached_property
    def _other_classes(self) -> set[str]:
        selectors = read_listed_classes(self._list("deviceclasses")).selectors
        return {name for name, expressions in selectors.items() if classify(expressions, (), frozenset()) is Kind.OTHER}

    def _read_specs(self, resource: str, namespace: str) -> Mapping[str, Document]:
        return {document["metadata"]["name"]: document["spec"] for document in self._list(resource, namespace)}

    def _list(self, resource: str, namespace: str = "") -> list[Document]:
        with suppress(Forbidden, NotFound):
            return list(self._api.list_all(resource, namespace=namespace))
        return []


def _is_unscheduled(pod: Document) -> bool:
    return not (pod["spec"].get("nodeName") or fields.has_terminated(pod) or "deletionTimestamp" in pod["metadata"])


def _has_gpu_resource(pod: Document) -> bool:
    return any("gpu" in name or "nvidia.com/" in name for name in pod_requests(pod))
