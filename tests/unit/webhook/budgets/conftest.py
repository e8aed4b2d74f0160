"""A namespace with a GPU budget."""

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import Lab, start_replica
from vgpu_testkit.webhook.queues import budget_namespace


@pytest.fixture
async def lab(bench: Bench) -> Lab:
    """Its budget is 100 GiB."""
    bench.server.put("namespaces", budget_namespace(100))
    selectors = [{"cel": {"expression": "device.driver == 'nic.example'"}}]
    bench.server.put("deviceclasses", {"metadata": {"name": "nic"}, "spec": {"selectors": selectors}})
    found = Lab(bench)
    found.validator = await start_replica(bench, bench.api, sees_allocations=lambda: found.has_allocation_entries)
    return found
