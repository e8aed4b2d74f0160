"""A namespace with a GPU budget, and the webhook's replicas that decide for it."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from vgpu_kube.connection import KubeApi
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import creation, metadata, template_of, update
from vgpu_testkit.webhook.queues import allocated_to, budget_namespace, gated, generated, pending_pod, released, share
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.budgets.policy.room import ChargedClaim, Reservation
from vgpu_webhook.budgets.reservations import ReservationLease, Reservations
from vgpu_webhook.budgets.service import Budgets
from vgpu_webhook.budgets.validator import BudgetValidator
from vgpu_webhook.cluster.view import ClusterView

CLAIM_CONTROLLER = "system:serviceaccount:kube-system:resource-claim-controller"
_RETRY = "manager.nvidia.com/retry"


class _WithoutFloor(Reservations):
    async def replace(self, record: ReservationLease, kept: Sequence[Reservation], new: Iterable[ChargedClaim]) -> bool:
        return await super().replace(replace(record, floor=None) if new else record, kept, new)


def listing_validator(bench: Bench, reservations: Reservations) -> BudgetValidator:
    """Returns a replica to which the API server sends no allocations. It knows the GPUs from the bench's view."""
    return Budgets(bench.api, bench.view, reservations, sees_allocations=lambda: False, is_ready=lambda: True).validator


async def start_replica(
    bench: Bench, api: KubeApi, *, keeps_floor: bool = True, sees_allocations: Callable[[], bool] = lambda: True
) -> BudgetValidator:
    """A replica with its own watches, which retries nothing.

    Unless it `keeps_floor`, it removes the Lease's floor, as a replica does that has not seen the entries for allocations yet.
    """
    view = ClusterView(api)
    reservations = (Reservations if keeps_floor else _WithoutFloor)(api, "vgpu-manager", lambda: bench.time.now_s)
    budgets = Budgets(api, view, reservations, sees_allocations=sees_allocations, is_ready=lambda: True)
    await bench.start({**view.background(), "budgets": budgets.usage.serve()})
    await view.wait_known()
    await budgets.usage.wait_known()
    return budgets.validator


async def start_retrying_replica(bench: Bench, api: KubeApi | None = None) -> Budgets:
    """A replica that also retries waiting pods in their order, and what was rejected before it started."""
    api = api or bench.api
    view = ClusterView(api)
    reservations = Reservations(api, "vgpu-manager", lambda: bench.time.now_s)
    budgets = Budgets(api, view, reservations, sees_allocations=lambda: True, is_ready=lambda: view.fault is None)
    await bench.start({**view.background(), **budgets.background()})
    return budgets


class Lab:
    """The namespace `lab`. Writes return the rejections, and are stored if there are none. `validator` decides them."""

    validator: BudgetValidator

    def __init__(self, bench: Bench) -> None:
        self.server = bench.server
        self.has_allocation_entries = True

    async def review_creation(self, document: Object, user: str = CLAIM_CONTROLLER) -> tuple[str, ...]:
        return (await self.validator(replace(creation("resourceclaims", document), user=user))).errors

    async def create(self, document: Object) -> tuple[str, ...]:
        rejections = await self.review_creation(document)
        if not rejections:
            self.server.put("resourceclaims", document)
        return rejections

    async def review_allocation(self, document: Object, pod: str) -> tuple[str, ...]:
        return (await self.validator(update("resourceclaims/status", document, allocated_to(document, pod)))).errors

    async def allocate(self, name: str, pod: str) -> tuple[str, ...]:
        document = self.server.get("resourceclaims", name, "lab")
        rejections = await self.review_allocation(document, pod)
        if not rejections:
            self.server.put("resourceclaims", allocated_to(document, pod))
        return rejections

    async def queue(self, pod: str, **gib: int) -> None:
        """Creates a gated pod and its claims."""
        self.server.put("pods", gated(pending_pod(pod, *gib)))
        for entry, size in gib.items():
            assert await self.create(generated(pod, entry, size)) == ()

    def open_gates(self, *pods: str) -> None:
        for pod in pods:
            self.server.put("pods", released(self.server.get("pods", pod, "lab")))


class Team(Lab):
    """A budget of 100 GiB, which the claim `running` fills. The template `gN` requests N GiB."""

    def __init__(self, bench: Bench) -> None:
        super().__init__(bench)
        self._bench = bench
        self._created = 0
        self._seen = 0
        self.server.put("namespaces", budget_namespace(100))
        self.server.put("resourceclaims", share("running", 100))
        for gib in (10, 50, 60):
            self.server.put("resourceclaimtemplates", template_of(share(f"g{gib}", gib)))

    def add(self, name: str, *templates: str, priority: int = 0, owner: str = "") -> Object:
        """Creates a `new_pod`."""
        return self.server.put("pods", self.new_pod(name, *templates, priority=priority, owner=owner))

    def new_pod(self, name: str, *templates: str, priority: int = 0, owner: str = "") -> Object:
        """Returns a pod that is a second younger than the last object. `owner` is such as `batch/v1/Job/train`."""
        pod = pending_pod(name, *templates)
        pod["metadata"] |= self._new_metadata(name)
        pod["spec"]["priority"] = priority
        if owner:
            api_version, kind, owner_name = owner.rsplit("/", 2)
            reference = {"apiVersion": api_version, "kind": kind, "name": owner_name, "uid": metadata(owner_name)["uid"]}
            pod["metadata"]["ownerReferences"] = [reference | {"controller": True}]
        return pod

    def add_job(self, name: str, pods: int, *, completions: int = 0) -> str:
        """Creates a Job without its pods, and returns it as an `owner`."""
        spec = {"parallelism": pods, "completions": completions or pods}
        self.server.put("jobs", {"metadata": self._new_metadata(name), "spec": spec})
        return f"batch/v1/Job/{name}"

    def add_stateful_set(self, name: str, pods: int, *, policy: str = "Parallel") -> str:
        """Creates or scales a StatefulSet without its pods, and returns it as an `owner`."""
        self.server.put(
            "statefulsets", {"metadata": self._new_metadata(name), "spec": {"replicas": pods, "podManagementPolicy": policy}}
        )
        return f"apps/v1/StatefulSet/{name}"

    def note_success(self, job: str) -> None:
        self.server.put("jobs", self.server.get("jobs", job, "lab") | {"status": {"succeeded": 1}})

    def _new_metadata(self, name: str) -> Object:
        self._created += 1
        return metadata(name) | {"creationTimestamp": f"2027-01-01T00:{self._created // 60:02}:{self._created % 60:02}Z"}

    def free(self, gib: int = 100) -> None:
        self.server.delete("resourceclaims", "running", "lab")
        if gib < 100:
            self.server.put("resourceclaims", share("rest", 100 - gib))

    async def attempt(self, name: str) -> tuple[str, ...]:
        """Does what Kubernetes does for a pod with one template."""
        pod = self.server.get("pods", name, "lab")
        entry = pod["spec"]["resourceClaims"][0]["name"]
        if not (rejections := await self.create(generated(name, entry, int(entry[1:])))):
            pod["status"]["resourceClaimStatuses"] = [{"name": entry, "resourceClaimName": f"{name}-{entry}"}]
            self.server.put("pods", pod)
        return rejections

    async def retried(self, seconds: float = 0.5) -> list[str]:
        """Lets the time pass, and returns the pods whose annotation has changed since the last call."""
        await self._bench.time.advance(seconds)
        changes = dict.fromkeys(
            (pod["metadata"]["name"], pod["metadata"]["annotations"][_RETRY])
            for pod in self.server.versions("pods")
            if _RETRY in pod["metadata"].get("annotations", ())
        )
        new = list(changes)[self._seen :]
        self._seen = len(changes)
        return [name for name, _ in new]
