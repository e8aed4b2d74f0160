"""What a namespace may have of GPUs by its labels, and what a claim takes of that."""

from collections.abc import Iterable, Sequence

import pytest

from vgpu_kube.budgets import Amount, Document, GpuBudget, claim_amount, parse_budget
from vgpu_kube.requests.asked import Kind, RequestedDevices, read_requests
from vgpu_state.errors import MalformedInput
from vgpu_testkit.messages import Mentions

GIB = 1 << 30
MEMORY, CORES = "manager.nvidia.com/gpu-memory-budget", "manager.nvidia.com/gpu-cores-budget"
H100 = Amount(memory_bytes=80 * GIB, cores_percent=100)
MIG = Amount(memory_bytes=20 * GIB, cores_percent=14)
KINDS = {"vgpu-manager": Kind.SHARE, "gpu-manager": Kind.WHOLE, "mig-manager": Kind.MIG}


class GpuSizes:
    """Nodes with eight GPUs or 28 MIG devices. One of the nodes is gone."""

    def read_requests(self, spec: Document) -> Iterable[Sequence[RequestedDevices]]:
        return read_requests(spec, lambda request: KINDS.get(request["deviceClassName"], Kind.OTHER))

    def largest(self, asked: RequestedDevices) -> tuple[Amount, int]:
        return (MIG, 28) if asked.kind is Kind.MIG else (H100, 8)

    def size(self, pool: str, device: str) -> Amount | None:
        return None if pool == "gone" else MIG if "mig" in device else H100


def _taken(claim: Document) -> tuple[int, int]:
    """GiB and percent."""
    found = claim_amount(claim, GpuSizes())
    assert found.memory_bytes % GIB == 0
    return found.memory_bytes // GIB, found.cores_percent


def _claim(*requests: Document) -> Document:
    return {"spec": {"devices": {"requests": [{"name": f"r{i}", **request} for i, request in enumerate(requests)]}}}


def _exactly(device_class: str, capacity: dict[str, str] | None = None, **more: object) -> Document:
    return {"exactly": {"deviceClassName": device_class, **({"capacity": {"requests": capacity}} if capacity else {}), **more}}


def _given(*results: Document) -> Document:
    common = {"driver": "manager.nvidia.com", "pool": "node-a", "request": "r0"}
    allocation = {"devices": {"results": [{**common, **result} for result in results]}}
    return {**_claim(_exactly("vgpu-manager", count=2)), "status": {"allocation": allocation}}


@pytest.mark.parametrize(
    ("claim", "taken"),
    [
        (_claim(_exactly("vgpu-manager", {"memory": "10Gi", "cores": "30"})), (10, 30)),
        (_claim(_exactly("vgpu-manager", {"memory": "10Gi", "cores": "30"}, count=3)), (30, 90)),
        (_claim(_exactly("vgpu-manager", {"cores": "30"})), (80, 30)),
        (_claim(_exactly("vgpu-manager")), (80, 100)),
        (_claim(_exactly("vgpu-manager", allocationMode="All")), (640, 800)),
        (_claim(_exactly("gpu-manager", {"memory": "40Gi"})), (80, 100)),
        (_claim(_exactly("gpu-manager", count=2)), (160, 200)),
        (_claim(_exactly("mig-manager")), (20, 14)),
        (_claim(_exactly("vgpu-manager", adminAccess=True)), (0, 0)),
        (_claim(_exactly("another-driver")), (0, 0)),
        (_claim(_exactly("vgpu-manager", {"memory": "10Gi", "cores": "30"}), _exactly("mig-manager")), (30, 44)),
        ({"spec": {}}, (0, 0)),
    ],
)
def test_a_claim_takes_what_it_requests(claim: Document, taken: tuple[int, int]) -> None:
    assert _taken(claim) == taken


def test_of_alternatives_the_largest_counts() -> None:
    small = {"name": "small", "deviceClassName": "vgpu-manager", "capacity": {"requests": {"memory": "10Gi", "cores": "90"}}}
    large = {"name": "large", "deviceClassName": "vgpu-manager", "capacity": {"requests": {"memory": "40Gi", "cores": "20"}}}

    assert _taken(_claim({"firstAvailable": [small, large]})) == (40, 90)


@pytest.mark.parametrize(
    ("result", "taken"),
    [
        ({"device": "vgpu-3", "consumedCapacity": {"memory": "24Gi", "cores": "50"}}, (24, 50)),
        ({"device": "gpu-3"}, (80, 100)),
        ({"device": "gpu-3-mig-19-0-1"}, (20, 14)),
        ({"device": "gpu-3", "adminAccess": True}, (0, 0)),
        ({"device": "nic-1", "driver": "another.example.com"}, (0, 0)),
        ({"device": "gpu-3", "pool": "gone"}, (160, 200)),
    ],
)
def test_a_claim_with_devices_takes_what_it_was_given(result: Document, taken: tuple[int, int]) -> None:
    assert _taken(_given(result)) == taken


def test_memory_counts_in_whole_mebibytes_as_the_scheduler_gives_it() -> None:
    claim = _claim(_exactly("vgpu-manager", {"memory": "1000000000", "cores": "1"}))

    assert claim_amount(claim, GpuSizes()) == Amount(memory_bytes=954 << 20, cores_percent=1)


@pytest.mark.parametrize(
    ("labels", "budget"),
    [
        (None, None),
        ({"team": "a"}, None),
        ({MEMORY: "200Gi"}, GpuBudget(namespace="team-a", memory_bytes=200 * GIB)),
        ({CORES: "400"}, GpuBudget(namespace="team-a", cores_percent=400)),
        ({MEMORY: "0", CORES: "0"}, GpuBudget(namespace="team-a", memory_bytes=0, cores_percent=0)),
    ],
)
def test_the_budget_is_in_labels_of_the_namespace(labels: dict[str, str] | None, budget: GpuBudget | None) -> None:
    assert parse_budget({"metadata": {"name": "team-a", "labels": labels}}) == budget


@pytest.mark.parametrize(
    ("labels", "words"),
    [
        ({MEMORY: "much"}, Mentions(f"label {MEMORY} is 'much'", "quantity")),
        ({MEMORY: "200"}, Mentions(f"label {MEMORY}: memory is 200 bytes", "minimum", "256Mi; did you mean 200Gi?")),
        ({CORES: "4-GPUs"}, Mentions(f"label {CORES} is '4-GPUs'", "quantity")),
    ],
)
def test_a_malformed_budget_is_rejected_with_its_label(labels: dict[str, str], words: str) -> None:
    with pytest.raises(MalformedInput) as rejection:
        parse_budget({"metadata": {"name": "team-a", "labels": labels}})

    assert str(rejection.value) == words
