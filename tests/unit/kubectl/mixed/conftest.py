"""A pool for shares beside a node with NVIDIA's device plugin."""

import pytest

from vgpu_testkit.kubectl.mixed import MixedCluster
from vgpu_testkit.kubectl.terminal import Terminal


@pytest.fixture
def mixed(terminal: Terminal) -> MixedCluster:
    return MixedCluster(terminal)
