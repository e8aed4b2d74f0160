"""Which requests no GPU of a cluster can ever serve. test_webhook_claims has the usual ones, on a real API server."""

from typing import Any

import pytest

from vgpu_kube.requests.asked import Kind, read_requests
from vgpu_kube.requests.hardware import Hardware, read_slice
from vgpu_testkit.webhook.slices import L4, gpu, slice_of
from vgpu_webhook.claims.possible import explain_impossible

_OURS = "device.attributes['manager.nvidia.com']"
_CLASS = ("device.driver == 'manager.nvidia.com'",)
_TWO = (slice_of("node-a", gpu(0), gpu(1)), slice_of("node-b", gpu(0, L4)))


def _explained(
    *slices: dict[str, Any], kind: Kind = Kind.SHARE, selectors: tuple[str, ...] = (), is_distinct: bool = True, **exactly: Any
) -> list[str]:
    hardware = Hardware()
    for resource_slice in slices:
        hardware.note(None, None, read_slice(resource_slice))
    chosen = {"deviceClassName": "any", "selectors": [{"cel": {"expression": selector}} for selector in selectors], **exactly}
    constraints = [{"distinctAttribute": "manager.nvidia.com/uuid"}] if is_distinct else []
    devices = {"requests": [{"name": "gpu", "exactly": chosen}], "constraints": constraints}
    ((asked,),) = read_requests({"devices": devices}, lambda _: kind)
    return explain_impossible(asked, _CLASS, hardware)


def test_no_request_is_rejected_before_the_first_gpu_is_known() -> None:
    huge = {"capacity": {"requests": {"memory": "1000Gi"}}}

    assert _explained(**huge) == []
    assert _explained(*_TWO, **huge) != []
    assert _explained(*_TWO, kind=Kind.MIG, **huge) == []


def test_shares_of_different_gpus_need_as_many_gpus() -> None:
    assert _explained(*_TWO, count=2) == []
    assert _explained(*_TWO, count=3) == ["request gpu needs 3 GPUs on one node, but no node has more than 2; request at most 2"]


def test_no_node_has_room_for_all_shares_of_a_request() -> None:
    large = {"capacity": {"requests": {"memory": "39Gi", "cores": "30"}}}

    assert _explained(*_TWO, is_distinct=False, count=4, **large) == []
    assert _explained(*_TWO, is_distinct=False, count=5, **large) == [
        "request gpu needs 5 times 39Gi and 30 % of the compute of a GPU on one node, but no node has room for more than 4"
    ]


@pytest.mark.parametrize(
    ("selector", "sentences"),
    [
        (f"{_OURS}.uuid == 'gpu-00000001-1111-2222-3333-444444444444'", []),
        (f"has({_OURS}.uuid) && {_OURS}.uuid == 'gpu-00000001-1111-2222-3333-444444444444'", []),
        (f"{_OURS}.?uuid.orValue('') == 'gpu-00000001-1111-2222-3333-444444444444'", []),
        ("has(device.attributes['resource.kubernetes.io'].pciBusID)", []),
        (f"{_OURS}.uuid.startsWith('gpu-7')", []),  # a GPU that comes tomorrow may have such a UUID
        ("device.attributes['resource.kubernetes.io'].pciBusID == '0000:01:00.0'", []),
        (
            f"{_OURS}.product == '{L4}'",
            ["request gpu: its selector names the attribute `product`, which no GPU has; did you mean `productName`?"],
        ),
        (f"{_OURS}.?product.orValue('{L4}') == '{L4}'", []),
        ("ip('10.0.0.1').family() == 4", []),
    ],
)
def test_a_selector_is_explained_only_if_it_cannot_match(selector: str, sentences: list[str]) -> None:
    assert _explained(*_TWO, selectors=(selector,)) == sentences


def test_a_uuid_in_capitals_is_recognized() -> None:
    many = [slice_of(f"node-{node}", gpu(node)) for node in range(9)]

    assert _explained(*many, selectors=(f"{_OURS}.uuid == 'GPU-00000003-1111-2222-3333-444444444444'",)) == [
        "request gpu: its selector requires `uuid` to be `GPU-00000003-1111-2222-3333-444444444444`, which no GPU has; did you "
        "mean `gpu-00000003-1111-2222-3333-444444444444`?"
    ]


def test_a_gpu_with_unified_memory_serves_a_whole_request_without_memory() -> None:
    spark = slice_of("spark", gpu(0))
    spark["spec"]["devices"] = [gpu(0)[1] | {"capacity": {"memory": {"value": "0"}}}]
    sized = {"capacity": {"requests": {"memory": "8Gi"}}}

    assert _explained(spark, kind=Kind.WHOLE) == []
    assert _explained(spark, *_TWO, **sized) == []
    assert _explained(spark, kind=Kind.WHOLE, **sized) == [
        "request gpu specifies memory, but no GPU reports a memory size, as with unified memory (spark, GPU 0); remove `memory`"
    ]


@pytest.mark.parametrize(("cores", "most"), [("1", 100), ("30", 3), ("60", 1)])
def test_compute_limits_the_number_of_shares_on_a_gpu(cores: str, most: int) -> None:
    node, capacity = slice_of("node-a", gpu(0)), {"requests": {"memory": "512Mi", "cores": cores}}

    (message,) = _explained(node, is_distinct=False, count=most + 1, capacity=capacity)

    assert message.endswith(f" {most}")
    assert _explained(node, is_distinct=False, count=most, capacity=capacity) == []
