"""A node with a real dra-plugin and a real monitor."""

from collections.abc import Iterator

import pytest

from vgpu_simulator.node.daemons import Daemon, make_monitor
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS


@pytest.fixture
def monitor(bench: DraBench) -> Iterator[Daemon]:
    """The monitor of the node. The test starts it."""
    monitor = make_monitor(bench.node, bench.dra, {"VGPU_NODE_NAME": "node-a", "VGPU_USAGE_POLL": "0.05", **SERVICE_OPTIONS})
    yield monitor
    monitor.kill()
