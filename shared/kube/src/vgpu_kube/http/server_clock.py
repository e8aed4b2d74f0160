"""The API server's clock, on which clients with different clocks agree."""

import time
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from functools import lru_cache


class ServerClock:
    """Follows the Date header of the API server's own responses. Threads may share it.

    The machines of the control plane must agree on the time, because any of them can respond.
    """

    def __init__(self) -> None:
        self._date = ("", 0.0)  # the last header, and the monotonic time of its arrival

    def note(self, header: str) -> None:
        self._date = (header, time.monotonic())

    def now(self) -> datetime:
        """Returns the API server's time, to about a second, or the local time if the last header was invalid."""
        text, received_s = self._date
        if (sent := _parse_date(text)) is None:
            return datetime.now(UTC)
        return sent + timedelta(seconds=time.monotonic() - received_s + 0.5)  # the header omits the fraction of the second


@lru_cache(maxsize=1)
def _parse_date(header: str) -> datetime | None:
    """Parses a Date header, or returns None if it is invalid. Most calls repeat the previous header."""
    try:
        return parsedate_to_datetime(header).replace(tzinfo=UTC)
    except ValueError:
        return None
