"""Since Kubernetes 1.38, `manager.nvidia.com/memory` and `memory` name the same capacity."""

import pytest

from vgpu_kube import fields
from vgpu_kube.allocation import parse_allocation
from vgpu_kube.requests.asked import Kind, read_requests
from vgpu_kube.scheduling.claims import read_allocations, read_claim
from vgpu_kubectl.model import pod_parts
from vgpu_state.errors import MalformedInput
from vgpu_testkit.dra.values import CLAIM_UID, GIB

LONG = {"manager.nvidia.com/memory": "8Gi", "manager.nvidia.com/cores": "30"}
SHORT = {"memory": "8Gi", "cores": "30"}


def claim(*, requested, consumed):
    result = {"request": "gpu", "driver": "manager.nvidia.com", "pool": "node-a", "device": "vgpu-5"}
    result |= {"shareID": "8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c01", "consumedCapacity": consumed}
    request = {"name": "gpu", "exactly": {"deviceClassName": "vgpu-manager", "capacity": {"requests": requested}}}
    return {
        "metadata": {"namespace": "research", "name": "small", "uid": CLAIM_UID},
        "spec": {"devices": {"requests": [request]}},
        "status": {"allocation": {"devices": {"results": [result]}}},
    }


def test_node_reads_prefixed_names() -> None:
    (result,) = parse_allocation(claim(requested=LONG, consumed=LONG), expected_uid=CLAIM_UID).results

    assert (result.memory_bytes, result.cores_percent, result.asked_memory, result.asked_cores) == (8 * GIB, 30, 8 * GIB, 30)


def test_scheduling_model_reads_prefixed_names() -> None:
    document = claim(requested=LONG, consumed=LONG)

    requests = read_requests(document["spec"], lambda _: Kind.SHARE)
    ((request,),) = read_claim(document["spec"], requests, {})

    assert (request.asked.memory_bytes, request.asked.cores_percent, request.asked.unknown) == (8 * GIB, 30, ())
    assert request.capacity == {"memory": 8 * GIB, "cores": 30}
    assert [use[1] for use in read_allocations(document)] == [{"memory": 8 * GIB, "cores": 30}]


def test_kubectl_plugin_reads_prefixed_names() -> None:
    document = claim(requested=LONG, consumed=LONG)

    assert pod_parts._asked_by_request(document)["gpu"] == pod_parts.GpuAmount(memory_bytes=8 * GIB, cores_percent=30)
    assert fields.consumed_capacity(fields.allocation_results(document)[0]) == SHORT


@pytest.mark.parametrize(
    ("requested", "consumed"),
    [
        ({}, {"example.com/memory": "8Gi", "cores": "30"}),
        ({}, {"memory": "8Gi", "Cores": "30"}),
        (SHORT, {}),
        (LONG, {"cores": "30", "spread": "0"}),
        ({"example.com/memory": "8Gi"}, {}),
        (SHORT, {**SHORT, "manager.nvidia.com/memory": "70Gi"}),
    ],
)
def test_allocation_that_is_not_understood_is_rejected(requested, consumed) -> None:
    with pytest.raises(MalformedInput, match=r"results\[0\]\.consumedCapacity"):
        parse_allocation(claim(requested=requested, consumed=consumed), expected_uid=CLAIM_UID)


def test_further_capacity_is_ignored_if_both_limits_are_known() -> None:
    (result,) = parse_allocation(claim(requested=SHORT, consumed={**SHORT, "future": "1"}), expected_uid=CLAIM_UID).results

    assert (result.memory_bytes, result.cores_percent) == (8 * GIB, 30)
