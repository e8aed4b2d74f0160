"""A user with only the role `view`."""

import pytest

from vgpu_testkit.kubectl.tenant import Tenant
from vgpu_testkit.kubectl.terminal import Terminal


@pytest.fixture
def tenant(terminal: Terminal) -> Tenant:
    return Tenant(terminal)
