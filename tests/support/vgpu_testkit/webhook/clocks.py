"""A separate wall clock for each replica of the webhook that a test runs in its own process."""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any

import pytest

from vgpu_testkit.webhook.api_server import ApiServer


class Clocks:
    """Replaces `time.time`, and `datetime.now` in the webhook. Outside of `ahead`, they agree with the API server."""

    def __init__(self, server: ApiServer, monkeypatch: pytest.MonkeyPatch) -> None:
        self._offset = offset = ContextVar("offset", default=timedelta())

        class Skewed(datetime):
            @classmethod
            def now(cls, tz: tzinfo | None = None) -> Any:
                return (server.now() + offset.get()).astimezone(tz)

        monkeypatch.setattr(time, "time", lambda: Skewed.now(UTC).timestamp())
        for name, module in list(sys.modules.items()):
            if name.startswith("vgpu_webhook.") and getattr(module, "datetime", None) is datetime:
                monkeypatch.setattr(module, "datetime", Skewed)

    @contextmanager
    def ahead(self, **offset: float) -> Iterator[None]:
        """The clock of the block, and of the tasks that it starts, is ahead by this `timedelta`."""
        token = self._offset.set(timedelta(**offset))
        try:
            yield
        finally:
            self._offset.reset(token)
