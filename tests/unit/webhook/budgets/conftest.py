"""A namespace with a GPU budget."""

from __future__ import annotations

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import Lab
from vgpu_testkit.webhook.queues import budget_namespace


@pytest.fixture
async def lab(bench: Bench) -> Lab:
    bench.server.put("namespaces", budget_namespace(100))
    selectors = [{"cel": {"expression": "device.driver == 'nic.example'"}}]
    bench.server.put("deviceclasses", {"metadata": {"name": "nic"}, "spec": {"selectors": selectors}})
    await bench.start_view()
    return Lab(bench)
