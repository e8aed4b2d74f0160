"""A request may prefix a capacity with the driver's name only since Kubernetes 1.38."""

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bare import claim_validator
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import claim, creation, devices
from vgpu_testkit.webhook.slices import gpu, slice_of

LONG = "manager.nvidia.com/memory"


@pytest.mark.parametrize(
    ("version", "capacities", "errors"),
    [
        ("v1.38.0", {LONG: "8Gi"}, ()),
        ("v1.38.0", {LONG: "8192"}, (Mentions("256Mi"),)),
        ("v1.38.0", {LONG: "8Gi", "memory": "8Gi"}, (Mentions("twice", LONG),)),
        ("v1.37.2", {LONG: "8Gi"}, (f"request gpu: write `memory` instead of `{LONG}`, which needs Kubernetes 1.38",)),
        (None, {LONG: "8Gi"}, (Mentions("1.38"),)),
    ],
)
async def test_prefixed_capacity_is_validated_by_version(bench: Bench, version, capacities, errors) -> None:
    bench.server.version = version
    bench.server.put("resourceslices", slice_of("node-a", gpu(0)))
    await bench.start_view()
    validate = claim_validator(bench.view, larger_gpus_may_come=False)

    response = await validate(creation("resourceclaims", claim(gpu=devices(cores="30", **capacities))))

    assert response.errors == errors
