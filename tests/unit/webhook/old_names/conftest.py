"""A fixed date for the modules that name and expire templates by the day."""

from __future__ import annotations

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from vgpu_webhook.old_names import judge, template_store


@pytest.fixture
def tenth_of_march(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (judge, template_store):
        monkeypatch.setattr(module, "datetime", SimpleNamespace(now=datetime(2026, 3, 10, tzinfo=UTC).astimezone))
