"""The dashboards: Prometheus answers each of their queries, and what the queries name is there."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard

from vgpu_testkit.prometheus import expressions
from vgpu_testkit.prometheus.server import Scraped

pytestmark = pytest.mark.prometheus

FOLDER = Path(__file__).parents[2] / "deploy/kustomize/components/grafana"
DASHBOARDS = {path.stem: json.loads(path.read_text()) for path in sorted(FOLDER.glob("*.json"))}
EVERY = pytest.mark.parametrize("name", DASHBOARDS)


register_default_plugins()  # the types of the panels' options


def _targets(name: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Each query with the title of its panel."""
    for panel in DASHBOARDS[name]["panels"]:
        for target in panel.get("targets", ()):
            yield panel["title"], target


def _as_grafana_sends_it(query: str) -> str:
    """The query when all nodes and pods are chosen."""
    filled = query.replace("$__rate_interval", "1m").replace("$__range", "1h")
    return re.sub(r"\$\{?\w+\}?", ".*", filled)


@EVERY
def test_every_metric_and_label_of_a_dashboard_is_there(scraped: Scraped, name: str) -> None:
    queries = [_as_grafana_sends_it(target["expr"]) for _, target in _targets(name)]

    assert queries
    assert {query: found for query in queries if (found := expressions.unknown(query, scraped.known))} == {}


@EVERY
def test_every_panel_shows_something_but_those_that_list_what_is_wrong(scraped: Scraped, name: str) -> None:
    empty = {title for title, target in _targets(name) if not _answer(scraped, target)}

    assert empty - {"Firing alerts", "Unready services"} == set()


@EVERY
def test_legends_name_labels_of_the_answer(scraped: Scraped, name: str) -> None:
    for title, target in _targets(name):
        for series in _answer(scraped, target):
            named = set(re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")))
            assert named - series["metric"].keys() == set(), title


def _answer(scraped: Scraped, target: dict[str, Any]) -> list[dict[str, Any]]:
    return scraped.query(_as_grafana_sends_it(target["expr"]))


@EVERY
def test_variables_are_filled_from_labels_that_are_there(scraped: Scraped, name: str) -> None:
    for variable in DASHBOARDS[name]["templating"]["list"]:
        if variable["type"] == "query":
            metric, _, label = variable["query"]["query"].removeprefix("label_values(").removesuffix(")").rpartition(", ")
            assert expressions.unknown(f"count by ({label}) ({_as_grafana_sends_it(metric)})", scraped.known) == []


@EVERY
def test_grafana_knows_every_field(name: str) -> None:
    """It ignores one that is misspelt."""
    read = json.loads(JSONEncoder().encode(Dashboard.from_json(DASHBOARDS[name])))

    assert list(_ignored(DASHBOARDS[name], read)) == []


def _ignored(written: Any, read: Any, place: str = "") -> Iterator[str]:
    """The places of what was written and not read."""
    pairs = written.items() if isinstance(written, dict) else enumerate(written) if isinstance(written, list) else ()
    for key, value in pairs:
        if isinstance(written, dict) and key not in read:
            yield f"{place}/{key}"
        else:
            yield from _ignored(value, read[key], f"{place}/{key}")
