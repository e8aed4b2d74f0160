"""Prometheus's query API, with each failure as an error for the user. It does not know how Prometheus is reached."""

import json
import re
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import urlencode

from vgpu_kubectl.markup import markup
from vgpu_kubectl.transport.errors import ApiFailed

TIMEOUT_S = 120

Labels = Mapping[str, str]

# The wording of Prometheus, Thanos, Mimir and VictoriaMetrics.
_LIMIT = re.compile(r"too many samples|exceeded|timed out|err-mimir-max|cannot select more than", re.IGNORECASE)
_MAX_QUOTED = 300


class QueryTooLarge(ApiFailed):
    """Raised when a query exceeds a limit of the server, so that one for a shorter time may succeed."""


class Prometheus:
    """A client of Prometheus's query API. A failed query raises ApiFailed.

    `get` returns the status and body for a path. `warnings` collects those of all responses. `is_discovered` means that the user
    did not choose this server.
    """

    def __init__(
        self, get: Callable[[str], tuple[int, bytes]], *, name: str, login_advice: str, secrets: Iterable[str] = ()
    ) -> None:
        self.name = name
        self.is_discovered = False
        self.warnings: set[str] = set()
        self._get = get
        self._login_advice = login_advice
        self._secrets = [secret for secret in secrets if secret]

    def now_s(self) -> float:
        """Returns the Unix time on the clock that dates the samples. A query without a time is evaluated at that time."""
        with suppress(QueryTooLarge):  # the report's own queries explain a limit
            for series in self._result("query", query="vector(1)"):
                return float(series["value"][0])
        return time.time()

    def query(self, expression: str, at: int) -> list[tuple[Labels, float]]:
        return [(series["metric"], float(series["value"][1])) for series in self._result("query", query=expression, time=at)]

    def query_range(self, expression: str, *, start: int, end: int, step: int) -> list[tuple[Labels, list[tuple[int, str]]]]:
        result = self._result("query_range", query=expression, start=start, end=end, step=step)
        return [(series["metric"], series["values"]) for series in result]

    def _result(self, endpoint: str, **parameters: str | int) -> list[Any]:
        status, body = self._get(f"/api/v1/{endpoint}?{urlencode({**parameters, 'timeout': TIMEOUT_S})}")
        try:
            response = json.loads(body)
        except ValueError, RecursionError:
            response = None
        match response:
            case {"status": "success", "data": {"result": list(result)}} if status == 200:
                self.warnings.update(self._quoted(warning) for warning in response.get("warnings") or ())
                return result
            case {"status": "error", "error": str(error)} if status not in (401, 403):
                kind = QueryTooLarge if _LIMIT.search(error) else ApiFailed
                raise kind(f"Prometheus at {self.name} rejected a query: {self._quoted(error)}")
        raise self._failure(status)

    def _failure(self, status: int) -> ApiFailed:
        if status in (401, 403):
            return ApiFailed(markup(t"Prometheus at {self.name} denied access (HTTP {status}); {self._login_advice}"))
        if 300 <= status < 400:
            return ApiFailed(
                f"{self.name} redirects (HTTP {status}), perhaps to a login page, and redirects are not followed; "
                "pass --prometheus with the address of the API itself"
            )
        if status == 429 or status >= 500:
            kind = QueryTooLarge if status == 504 else ApiFailed
            return kind(f"Prometheus at {self.name} is unavailable (HTTP {status}); try again later")
        return ApiFailed(
            f"{self.name} does not serve Prometheus's API (HTTP {status}); check the port, and append any path prefix"
        )

    def _quoted(self, text: object) -> str:
        """Returns the text shortened and without secrets. A gateway may repeat the request's headers in its message."""
        line = str(text)
        for secret in self._secrets:
            line = line.replace(secret, "***")
        return " ".join(line.split())[:_MAX_QUOTED]
