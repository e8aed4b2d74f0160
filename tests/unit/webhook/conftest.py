"""An in-memory API server on a virtual clock, for the tests of the webhook's handlers."""

from collections.abc import AsyncIterator

import pytest

from vgpu_testkit.virtual_time import VirtualTime
from vgpu_testkit.webhook.bench import Bench


@pytest.fixture
async def bench(virtual_time: VirtualTime) -> AsyncIterator[Bench]:
    found = Bench(virtual_time)
    yield found
    await found.close()
