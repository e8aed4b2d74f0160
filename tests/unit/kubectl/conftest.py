"""A terminal for the tests of `kubectl vgpu`."""

from pathlib import Path

import pytest

from vgpu_testkit.kubectl.terminal import Terminal


@pytest.fixture
def terminal(tmp_path: Path) -> Terminal:
    return Terminal(tmp_path)
