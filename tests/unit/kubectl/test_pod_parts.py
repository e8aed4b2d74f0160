"""What `kubectl vgpu describe` attributes to each container."""

from dataclasses import replace

import pytest

from vgpu_kubectl.model.pod_parts import GpuAmount, parts_of, with_use
from vgpu_testkit.kubectl.documents import (
    Object,
)
from vgpu_testkit.kubectl.terminal import USE

GIB = 1 << 30
REQUESTS = [
    {"name": "a", "exactly": {"capacity": {"requests": {"memory": "1Gi", "cores": "10"}}}},
    {"name": "b", "firstAvailable": [{"name": "small", "capacity": {"requests": {"cores": "20"}}}]},
]
SHARE = {"driver": "manager.nvidia.com", "pool": "node-a", "device": "vgpu-0"}
RESULTS = [
    {**SHARE, "request": "a", "consumedCapacity": {"memory": "1Gi", "cores": "10"}},
    {**SHARE, "request": "b/small", "consumedCapacity": {"memory": "2Gi", "cores": "20"}},
    {"driver": "dra.net", "pool": "node-a", "device": "eth1", "request": "nic"},
]
CLAIM = {
    "metadata": {"name": "two"},
    "spec": {"devices": {"requests": REQUESTS}},
    "status": {"allocation": {"devices": {"results": RESULTS}}},
}


def container(**reference: str) -> Object:
    return {"name": "main", "resources": {"claims": [{"name": "gpu", **reference}]}}


def test_init_container_has_only_the_request_that_it_names() -> None:
    (part,) = parts_of({"spec": {"initContainers": [container(request="b")], "containers": []}}, {"gpu": CLAIM})

    assert (part.requests, part.asked) == (("b/small",), GpuAmount(memory_bytes=None, cores_percent=20))


def test_shares_of_one_gpu_are_added_up_across_claims() -> None:
    both = container(request="a")
    both["resources"]["claims"].append({"name": "more"})

    (part,) = parts_of({"spec": {"containers": [both]}}, {"gpu": CLAIM, "more": {**CLAIM, "metadata": {"name": "more"}}})

    assert (part.claims, part.requests) == (("two", "more"), ("a", "a", "b/small"))
    assert part.asked == GpuAmount(memory_bytes=None, cores_percent=40)
    assert part.given == GpuAmount(memory_bytes=4 * GIB, cores_percent=40)


@pytest.mark.parametrize(("reported", "claims"), [("a,b", ("a", "b")), ("", ())])
def test_part_that_only_the_monitor_knows_has_its_claims(reported: str, claims: tuple[str, ...]) -> None:
    (container,) = USE.containers
    usage = replace(USE, containers=(replace(container, parts=(replace(container.parts[0], claim=reported),)),))

    assert [part.claims for part in with_use((), usage, pod="default/notebook")] == [claims]
