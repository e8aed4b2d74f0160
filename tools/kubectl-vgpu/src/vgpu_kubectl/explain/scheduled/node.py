"""Finds the faults of a scheduled pod's node."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.fields import all_claim_names, allocation
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.explain.reports import explain_errors, of_symptom
from vgpu_kubectl.explain.scheduled.memory import overrun_events
from vgpu_kubectl.installation import driver, removed_plugins
from vgpu_kubectl.installation.reading import on_node
from vgpu_kubectl.model import usability
from vgpu_kubectl.model.cluster import DevicePluginNode, read_cluster
from vgpu_kubectl.model.events import Reported, current_events, latest_reports, since_registration
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_kubectl.model.objects.containers import Symptom, find_gpu_faults
from vgpu_kubectl.model.pod_parts import allocation_results
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed


def needs_driver(pod: Document, claims: Sequence[Document]) -> bool:
    """Returns whether the pod may depend on dra-plugin. A claim that the user cannot read may be ours."""
    return any(map(allocation_results, claims)) or len(claims) < len(set(all_claim_names(pod)))


def needs_node(pod: Document, claims: Sequence[Document], symptoms: Iterable[Symptom]) -> bool:
    """Returns whether `NodeFaults` can know why the pod does not run."""
    return needs_driver(pod, claims) or bool(_lost_endpoints(symptoms))


def current_reports(pod: Document, events: Iterable[Document]) -> list[Reported]:
    """Returns the pod's current warnings. Only `explain_out_of_memory` can determine whether one about an overrun is current."""
    return latest_reports(current_events(pod, (event for event in events if event.get("reason") not in overrun_events.REASONS)))


class NodeFaults:
    """Explains the pods of one node. It reads the state of the driver there once, when a pod first needs it."""

    def __init__(self, api: Api, node: str) -> None:
        self._api = api.with_cache("pods", "resourceslices", "daemonsets")
        self._node = node

    def explain_running(self, pod: Document, claims: Sequence[Document]) -> Iterator[Reason]:
        """Explains a pod that runs without errors, but may be unable to use its GPUs."""
        yield from self._explain_driver(pod, claims)
        yield from self._explain_removed_plugins(
            [resource for resource in plugin_resources.held(pod) if self._has_lost(resource)]
        )

    def explain_blocked(
        self, pod: Document, claims: Sequence[Document], symptoms: Sequence[Symptom], events: Iterable[Document]
    ) -> Iterator[Reason]:
        """Explains why a pod does not run. It yields nothing if nothing is known to block it."""
        reports = current_reports(pod, since_registration(events, self._driver_of(pod, claims).ready_since))
        yield from self._explain_driver(pod, claims)
        yield from about(Cause.NODE_FAULT, driver.read_helper_faults(self._api, self._node, map(str, reports)))
        yield from self._explain_removed_plugins(_lost_endpoints(symptoms))
        yield from explain_errors(symptoms, reports)

    def _explain_driver(self, pod: Document, claims: Sequence[Document]) -> Iterator[Reason]:
        """Explains the pod's GPUs, the node's disk and dra-plugin. The taints count only if the pod's status has no health."""
        allocated = [claim for claim in claims if allocation(claim)]
        if not find_gpu_faults(pod) and needs_driver(pod, claims):
            tainted = usability.explain_health_taints(pod, allocated, self._slices)
            yield from (of_symptom(Cause.UNUSABLE_GPU, fault) for fault in tainted)
        yield from about(Cause.UNUSABLE_GPU, usability.explain_unusable(pod, allocated, set()))
        yield from about(Cause.NODE_FAULT, self._explain_disk(claims))
        yield from (of_symptom(Cause.NODE_FAULT, fault) for fault in self._driver_of(pod, claims).faults)

    def _has_lost(self, resource: str) -> bool:
        """Returns whether kubelet has given up on the resource's device plugin. It then leaves a capacity of 0."""
        with suppress(ApiFailed):
            return fields.mapping(self._api.get(f"/api/v1/nodes/{self._node}"), "status", "capacity").get(resource) == "0"
        return False

    def _explain_removed_plugins(self, resources: Sequence[str]) -> list[Reason]:
        pods = self._api.list_everywhere("pods", **on_node(self._node)) if resources else ()
        held = {plugin.resource: plugin for plugin in read_cluster((), (), (), pods).classic}
        plugins = [held.get(name) or DevicePluginNode(node=self._node, resource=name, count=0) for name in sorted(set(resources))]
        return about(Cause.REMOVED_PLUGIN, chain(*removed_plugins.explain(plugins, hidden=self._api.hidden)))

    def _driver_of(self, pod: Document, claims: Sequence[Document]) -> driver.DriverState:
        return self._driver if needs_driver(pod, claims) else driver.DriverState()

    @cached_property
    def _driver(self) -> driver.DriverState:
        return driver.read_driver(self._api, self._node)

    @cached_property
    def _slices(self) -> list[Document]:
        return driver.read_slices(self._api, self._node)

    @cached_property
    def _disk_faults(self) -> tuple[Explanation, ...]:
        return driver.read_disk_faults(self._api, self._node)

    def _explain_disk(self, claims: Sequence[Document]) -> list[Explanation]:
        """Explains a read-only disk to a pod with a share: dra-plugin can record neither a container nor a new process."""
        has_share = any(result["device"].startswith("vgpu-") for claim in claims for result in allocation_results(claim))
        faults = self._disk_faults if has_share else ()
        effect = "its containers cannot start, and with an external enforcement library new CUDA processes exit with 1"
        return [fault.after(f"{effect}, because ") for fault in faults]


def _lost_endpoints(symptoms: Iterable[Symptom]) -> list[str]:
    """Returns the resources of the removed device plugins that block the pod's containers."""
    return [resource for symptom in symptoms for resource in removed_plugins.NO_ENDPOINT.findall(symptom.reported)]
