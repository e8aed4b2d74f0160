"""Decides whether a request should be retried after this response, and when. It knows no HTTP client.

Source: client-go rest/with_retry.go, which also retries a write after a server error.
"""

import json
import re
from typing import Final

MAX_RETRIES: Final = 10
TOO_MANY_REQUESTS: Final = 429

_LONGEST_S = 60  # API Priority and Fairness requests at most 32 s; a gateway may request hours
_INTEGER = re.compile(r"[+-]?[0-9]{1,18}")


def plan_retry_s(method: str, status: int, *, header: str | None, body: str | bytes) -> int | None:
    """The seconds to wait before the request is retried, or None if it must not be. `header` is the value of `Retry-After`.

    A write is retried only after a 429. After a server error it may have been stored, and `generateName` would store it twice.
    """
    if status != TOO_MANY_REQUESTS and not (status >= 500 and method == "GET"):
        return None
    if header is None or not _INTEGER.fullmatch(header) or _is_from_disruption_budget(body):
        return None
    return min(max(int(header), 0), _LONGEST_S)


def _is_from_disruption_budget(body: str | bytes) -> bool:
    """Whether a PodDisruptionBudget has denied an eviction. That is a result, and the caller has other pods to evict."""
    try:
        return any(cause["reason"] == "DisruptionBudget" for cause in json.loads(body)["details"]["causes"])
    except ValueError, KeyError, TypeError, RecursionError:
        return False
