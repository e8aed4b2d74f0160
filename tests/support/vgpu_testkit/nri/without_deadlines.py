"""nri-plugin for process tests in which no hook may time out. Tests on the virtual clock cover the deadlines."""

from __future__ import annotations

import pytest

from vgpu_nri import app, hook_rules
from vgpu_simulator.polling import PATIENCE_S


def main() -> None:
    patch = pytest.MonkeyPatch()
    patch.setattr(hook_rules, "hook_deadline_s", lambda _: PATIENCE_S)
    patch.setattr(hook_rules, "is_late", lambda *_, **__: False)
    patch.setattr(app, "_DRAIN_S", PATIENCE_S)
    app.main()
