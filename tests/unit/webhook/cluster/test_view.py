"""When `ClusterView` is ready, and what it caches."""

import asyncio

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.slices import gpu, slice_of


async def test_view_is_not_ready_until_every_resource_was_listed(bench: Bench) -> None:
    assert "has not been read yet" in str(bench.view.fault)
    bench.server.failures["list runtimeclasses"] = 403
    ready = asyncio.create_task(bench.view.wait_known())

    await bench.start_view()
    assert not ready.done()
    assert "cannot list runtimeclasses" in str(bench.view.fault)

    bench.server.failures.clear()
    await bench.time.advance(1)
    assert (ready.done(), bench.view.fault) == (True, None)


async def test_slices_of_other_drivers_are_ignored(bench: Bench) -> None:
    foreign = slice_of("node-b", gpu(1))
    foreign["spec"]["driver"] = "gpu.nvidia.com"
    bench.server.put("resourceslices", foreign)
    bench.server.put("resourceslices", slice_of("node-a", gpu(0)))

    await bench.start_view()

    assert list(bench.view.hardware.nodes.values()) == ["node-a"]
