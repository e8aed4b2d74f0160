"""Reads what `doctor` needs to find GPU requests that can never run, including the objects of Volcano and Kueue."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from urllib.parse import urlencode

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding, note, wrong
from vgpu_kubectl.commands.doctor.policy import request_checks
from vgpu_kubectl.explain.reading import find_unconverted_cause
from vgpu_kubectl.installation import unconverted
from vgpu_kubectl.installation.reading import find
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed import converters
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.output.lists import MAX_LISTED, listed
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden

_VOLCANO = "/apis/scheduling.volcano.sh/v1beta1"
_KUEUE = "/apis/kueue.x-k8s.io/v1beta2"
_PAGE = 500


def examine_pending(api: Api, pending: request_checks.PendingRequests) -> Iterator[Finding]:
    """Yields the requests that nothing serves. Other checks report it if the user cannot list DeviceClasses or nodes."""
    if not (pending.pods or pending.claims):
        return
    classes = list(api.list_everywhere("deviceclasses"))
    if "deviceclasses" in api.hidden:
        return
    yield from request_checks.check_claims(pending.claims, classes)
    if pending.pods and (advertised := _node_resources(api)) is not None:
        others = {resource: names for resource, names in pending.pods.items() if not request_checks.converter_of(resource)}
        yield from request_checks.check_pods(others, advertised, classes, api.list_everywhere("resourceslices"))
        served = advertised | {fields.mapping(entry, "spec").get("extendedResourceName") for entry in classes}
        has_driver = any(entry["metadata"]["name"] == "vgpu-manager" for entry in classes)
        for finding in _examine_unconverted(api, pending, pending.pods.keys() - served):
            yield finding if has_driver else replace(finding, advice=Explanation(finding.advice, unconverted.WITHOUT_SHARE))


def examine_queueing_tools(api: Api) -> Iterator[Finding]:
    """Yields the findings about Volcano and Kueue, if they are installed."""
    for tool, root, examine in (("Volcano", _VOLCANO, _examine_volcano), ("Kueue", _KUEUE, _examine_kueue)):
        try:
            if is_served(api, root):
                yield from examine(api)
        except ApiFailed as failure:  # also while the tool's conversion webhook is unavailable
            yield note(markup(t"the jobs of {tool} were not checked: {failure}"))


def is_served(api: Api, root: str) -> bool:
    """Returns whether the cluster has this API. It uses discovery, because a list is forbidden to most users in either case."""
    return _find_if_allowed(api, root) is not None


def _examine_unconverted(api: Api, pending: request_checks.PendingRequests, resources: Iterable[str]) -> Iterator[Finding]:
    """Reports the pods that the webhook should have converted, with one finding for each cause."""
    by_resource = {
        name: converter
        for resource in sorted(resources)
        if (converter := request_checks.converter_of(resource))
        for name in pending.pods[resource]
    }
    by_cause: defaultdict[converters.SkipCause, list[str]] = defaultdict(list)
    for name, converter in sorted(by_resource.items()):
        metadata = {"namespace": name.partition("/")[0], "creationTimestamp": pending.created[name]}
        by_cause[find_unconverted_cause(api, converter, metadata)].append(name)
    for cause, names in by_cause.items():
        paths = (f"/api/v1/namespaces/{name.replace('/', '/pods/')}" for name in names[:MAX_LISTED])
        pods = [pod for path in paths if (pod := _find_if_allowed(api, path))]  # a list omits their owners
        fact = f"the GPU limits of these Pending pods were not converted to a claim, because {cause.fact.format('each')}"
        yield wrong(f"{fact}: {listed(names)}", unconverted.advise(cause, "recreate them", pods, has_command=True))


def _find_if_allowed(api: Api, path: str) -> Document | None:
    with suppress(Forbidden):
        return find(api, path)
    return None


def _examine_volcano(api: Api) -> Iterator[Finding]:
    yield request_checks.check_volcano(_list(api, f"{_VOLCANO}/podgroups"), _node_resources(api))


def _examine_kueue(api: Api) -> Iterator[Finding]:
    all_flavors = _list(api, f"{_KUEUE}/resourceflavors")
    flavors = {flavor["metadata"]["name"] for flavor in all_flavors if fields.mapping(flavor, "spec").get("topologyName")}
    if flavors and (queues := request_checks.find_topology_queues(_list(api, f"{_KUEUE}/clusterqueues"), flavors)):
        local_queues, workloads = _list(api, f"{_KUEUE}/localqueues"), _list(api, f"{_KUEUE}/workloads")
        yield request_checks.check_kueue(queues, local_queues, workloads, _node_resources(api))


def _node_resources(api: Api) -> set[str] | None:
    with suppress(Forbidden):
        return request_checks.node_resources(api.list_all("nodes"))
    return None


def _list(api: Api, path: str) -> Iterator[Document]:
    """Yields the custom resources of all namespaces, page by page."""
    query: dict[str, object] = {"limit": _PAGE}
    while True:
        page = api.get(f"{path}?{urlencode(query)}")
        yield from page.get("items") or ()
        if not (token := fields.mapping(page, "metadata").get("continue")):
            return
        query["continue"] = token
