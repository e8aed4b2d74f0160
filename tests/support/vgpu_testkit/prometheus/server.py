"""A real Prometheus for tests: the programs of `make prometheus`, started on a port of localhost.

All calls block, so that the server outlives the event loop in which it was filled.
"""

import json
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.prometheus.expressions import Known

_PROGRAMS = Path(__file__).parents[4] / "build/prometheus/usr/bin"
_POLL_S = 0.1
# How a histogram and a summary are called in expressions.
_PARTS = {"histogram": ("_bucket", "_count", "_sum"), "summary": ("", "_count", "_sum")}


class PrometheusFailed(Exception):
    """Raised when Prometheus rejects a query, or does not do what a test waits for."""


def promtool(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Runs Prometheus' own checker."""
    return subprocess.run([_PROGRAMS / "promtool", *arguments], capture_output=True, text=True, check=False)


class Prometheus:
    """One server with its configuration, data and log in `root`."""

    def __init__(self, root: Path, *, port: int, config: Mapping[str, Any], flags: Sequence[str] = ()) -> None:
        self._log = root / "prometheus.log"
        self._address = f"127.0.0.1:{port}"
        (root / "prometheus.yml").write_text(yaml.safe_dump(dict(config)))
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(
                [
                    _PROGRAMS / "prometheus",
                    f"--config.file={root / 'prometheus.yml'}",
                    f"--storage.tsdb.path={root / 'data'}",
                    f"--web.listen-address={self._address}",
                    *flags,
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
            )

    def stop(self) -> None:
        self._process.kill()
        self._process.wait()

    def ask(self, path: str, **parameters: str) -> Any:
        """The data of the answer to /api/v1/`path`.

        Raises:
            PrometheusFailed: the answer is an error. Says which.
        """
        url = f"http://{self._address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=PATIENCE_S) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as exc:
            with exc:
                raise PrometheusFailed(json.load(exc).get("error", str(exc))) from exc

    def until(self, condition: Callable[[], object], what: str) -> None:
        """Returns when the condition holds.

        Raises:
            PrometheusFailed: it does not within `PATIENCE_S`, or Prometheus has ended.
        """
        deadline = time.monotonic() + PATIENCE_S
        while self._process.poll() is None and time.monotonic() < deadline:
            try:
                if condition():
                    return
            except urllib.error.URLError:
                pass  # it does not listen yet
            time.sleep(_POLL_S)
        raise PrometheusFailed(f"{what}: not so after {PATIENCE_S:g} s:\n{self._log.read_text()[-2000:]}")

    def rules(self) -> list[dict[str, Any]]:
        """All rules, with how their last evaluation went."""
        return [rule for group in self.ask("rules")["groups"] for rule in group["rules"]]

    def known(self) -> Known:
        """The metrics of all targets and recording rules, with their labels.

        A metric that has no sample, since nothing has happened yet, has the labels of its target.
        """
        known: dict[str, set[str]] = {}
        for series in self.ask("series", **{"match[]": '{__name__!=""}'}):
            known.setdefault(series["__name__"], set()).update(series)
        of_targets = set(known["up"])
        # Prometheus' own metric of the alerts that fire, which may be none.
        known["ALERTS"] = of_targets | {"alertname", "alertstate", "severity"}
        # A metric of kube-state-metrics.
        known["kube_node_spec_taint"] = {"node", "key", "value", "effect"}
        # Only a controller that leads on a cluster exports it.
        known["vgpu_controller_held_devices"] = of_targets | {"state"}
        for name, (described, *_) in self.ask("metadata").items():
            for part in _PARTS.get(described["type"], ("",)):
                known.setdefault(name + part, of_targets)
        return known


@dataclass(frozen=True, slots=True, kw_only=True)
class Scraped:
    """What a Prometheus knew at one moment, which stays so when its targets have ended. `at` is the time of that moment."""

    server: Prometheus
    at: str
    known: Known
    rules: list[dict[str, Any]]

    def query(self, expression: str) -> list[dict[str, Any]]:
        """The series of the answer.

        Raises:
            PrometheusFailed: it rejects the expression.
        """
        found: list[dict[str, Any]] = self.server.ask("query", query=expression, time=self.at)["result"]
        return found
