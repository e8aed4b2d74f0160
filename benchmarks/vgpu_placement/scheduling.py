"""Creates nodes and pods, and waits for what the scheduler decides about the pods."""

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_placement import documents
from vgpu_placement.installation import PODS
from vgpu_placement.trace import Pod, Size
from vgpu_simulator.cluster.api import Api, Object
from vgpu_simulator.cluster.process import ClusterFailed

NODES = "/api/v1/nodes"
SLICES = "/apis/resource.k8s.io/v1/resourceslices"

_DECISION_S = 120.0
_CLIENTS = 50


class Scheduling:
    """The scheduler's first decision about each new pod. There is no queue: an unschedulable pod is deleted.

    `early_hints` has the nominated node, or "", of each pod at the moment when it first named its claims.
    """

    def __init__(self, api: Api, events: Iterator[Object]) -> None:
        self._api, self._events = api, events
        self._decided: set[str] = set()
        self.early_hints: dict[str, str] = {}

    def place(self, pods: Mapping[str, Pod]) -> list[Object]:
        """Creates the pods at once, under these names. Returns them in the order of the decisions."""
        return self.place_specs({name: documents.pod_spec(pod) for name, pod in pods.items()})

    def place_specs(self, specs: Mapping[str, Object]) -> list[Object]:
        """Like `place`, for pods with any spec."""
        manifests = [{"metadata": {"name": name}, "spec": spec} for name, spec in specs.items()]
        with ThreadPoolExecutor(_CLIENTS) as clients:
            list(clients.map(lambda manifest: self._api.create(PODS, manifest), manifests))
        return self.take_decisions(len(specs))

    def take_decisions(self, count: int) -> list[Object]:
        """The next pods that are scheduled or unschedulable.

        Raises:
            ClusterFailed: the scheduler has stopped deciding.
        """
        pods: list[Object] = []
        while len(pods) < count:
            try:
                pod = next(self._events)["object"]
            except TimeoutError as error:
                raise ClusterFailed(f"no scheduling decision about {count - len(pods)} pods within {_DECISION_S:g} s") from error
            name = pod["metadata"]["name"]
            if "resourceClaimStatuses" in pod["status"]:
                self.early_hints.setdefault(name, pod["status"].get("nominatedNodeName", ""))
            if name not in self._decided and ("nodeName" in pod["spec"] or _is_unschedulable(pod)):
                self._decided.add(name)
                pods.append(pod)
                if "nodeName" not in pod["spec"]:
                    self._api.delete(f"{PODS}/{name}", grace_s=0)
        return pods


@contextmanager
def scheduling(api: Api) -> Iterator[Scheduling]:
    """Follows the pods that are created in the block."""
    since = api.get(f"{PODS}?limit=1")["metadata"]["resourceVersion"]
    with closing(api.watch(PODS, since=since, timeout_s=_DECISION_S)) as events:
        yield Scheduling(api, events)


def add_nodes(api: Api, count: int, size: Size, offer: PublishedDevices) -> None:
    for number in range(count):
        for one in documents.slices(api.create(NODES, documents.node(documents.node_name(number), size)), offer):
            api.create(SLICES, one)


def _is_unschedulable(pod: Object) -> bool:
    """The scheduler retries after the reason SchedulerError, so that is no decision."""
    return any(
        one["type"] == "PodScheduled" and one.get("reason") == "Unschedulable" for one in pod["status"].get("conditions", ())
    )
