"""A cluster with a replica of the webhook that writes node hints."""

import pytest

from vgpu_testkit.webhook.hints import Site


@pytest.fixture(autouse=True)
def _keep_heap(freeze_caches):
    """Keeps the leader from freezing the objects of the test process."""


@pytest.fixture
async def site(bench):
    """Nodes a and b, with one GPU each."""
    site = Site(bench)
    await bench.start_view()
    site.leader = await site.start()
    for name in "ab":
        await site.add_node(name)
    return site
