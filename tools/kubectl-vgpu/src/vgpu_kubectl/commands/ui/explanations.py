"""Keeps the explanations of pending pods between refreshes, because an evaluation visits every node."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.ui.fits import SharedFits
from vgpu_kubectl.commands.ui.pending import explain_waiting
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.watches import whole

# An explanation also depends on other pods, so it expires: after 30 s on 1,000 nodes, and at once on a small cluster.
_NODES_PER_S = 33
_MAX_KEPT_S = 60


class _Explanation(NamedTuple):
    """A pod's entry, or None if it does not wait for a GPU. Its `inputs` are the pod, its claims and its warnings."""

    inputs: Sequence[object]
    at: float
    entry: Document | None


class RecentExplanations:
    """Explains a pod again when it, a claim of it or a warning about it has changed, or when its explanation has expired."""

    def __init__(self, api: Api, clock: Callable[[], float]) -> None:
        self._api = api
        self._clock = clock
        self._kept: dict[str, _Explanation] = {}
        self._fits = SharedFits()

    def refresh(self, *, nodes: int) -> list[Document]:
        """Returns the pods that wait for a GPU, the oldest first, with their reasons. `nodes` is the size of the cluster."""
        pending = self._api.read_each("pods", whole, fieldSelector="status.phase=Pending")
        warnings: defaultdict[str, list[int]] = defaultdict(list)
        for name, digest in self._api.read_each("events", _read_warning, fieldSelector="type=Warning,involvedObject.kind=Pod"):
            warnings[name].append(digest)
        pods = {_name(pod): pod for pod in sorted(pending, key=_age) if "deletionTimestamp" not in pod["metadata"]}
        inputs = {name: [pod, *self._claims_of(pod), *warnings[name]] for name, pod in pods.items()}
        now, kept_s = self._clock(), min(nodes // _NODES_PER_S, _MAX_KEPT_S)
        kept = {name: old for name, old in self._kept.items() if old.inputs == inputs.get(name) and now - old.at < kept_s}
        if due := [name for name in pods if name not in kept]:
            self._fits.start_refresh(now, kept_s=kept_s)
            entries = {entry["pod"]: entry for entry in explain_waiting(self._api, [pods[name] for name in due], self._fits)}
            kept |= {name: _Explanation(inputs[name], self._fits.time_of(name), entries.get(name)) for name in due}
        self._kept = kept
        return [entry for name in pods if (entry := kept[name].entry)]

    def _claims_of(self, pod: Document) -> list[Document | None]:
        namespace = pod["metadata"]["namespace"]
        return [self._api.find_listed("resourceclaims", namespace, name) for name in fields.all_claim_names(pod)]


def _read_warning(event: Document) -> tuple[str, int]:
    """Returns the name of the Event's pod, and a number that changes with the Event."""
    return f"{event['metadata']['namespace']}/{event['involvedObject']['name']}", hash(repr(event))


def _name(pod: Document) -> str:
    return f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"


def _age(pod: Document) -> tuple[str, str]:
    return pod["metadata"].get("creationTimestamp") or "", _name(pod)
