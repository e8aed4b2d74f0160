"""The alerts and recording rules: each metric and label that they name is there, and each alert fires when it should."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_testkit.prometheus import expressions
from vgpu_testkit.prometheus.server import Scraped, promtool

pytestmark = pytest.mark.prometheus

HERE = Path(__file__).parent


def test_prometheus_evaluates_every_rule_and_no_alert_fires_on_healthy_nodes(scraped: Scraped) -> None:
    assert {rule["name"]: rule["lastError"] for rule in scraped.rules if rule["health"] != "ok"} == {}
    assert [alert["labels"] for rule in scraped.rules for alert in rule.get("alerts", ())] == []


def test_every_metric_and_label_of_a_rule_is_there(scraped: Scraped) -> None:
    assert {rule["name"]: found for rule in scraped.rules if (found := expressions.unknown(rule["query"], scraped.known))} == {}


def test_memory_only_share_has_a_kernel_limit_and_no_compute_limit(scraped: Scraped) -> None:
    found = scraped.query('{__name__=~"vgpu_container_.*limit_(bytes|percent|state)", node="node-d", container="train"}')

    assert {(series["metric"]["__name__"], series["metric"].get("state"), series["value"][1]) for series in found} == {
        ("vgpu_container_memory_limit_bytes", None, "8589934592"),
        ("vgpu_container_driver_memory_limit_bytes", None, "8589934592"),
        ("vgpu_container_driver_memory_expected_limit_bytes", None, "8589934592"),
        ("vgpu_container_driver_memory_limit_state", "ok", "1"),
    }


def test_a_misspelt_name_is_found(scraped: Scraped) -> None:
    """Prometheus itself treats it as a metric that has no series yet."""
    misspelt = 'sum by (noed) (vgpu_dra_quarantined_claim) + vgpu_registrations_total{verdikt="denied"}'

    assert scraped.query(misspelt) == []
    assert expressions.unknown(misspelt, scraped.known) == [
        "vgpu_dra_quarantined_claim",
        "vgpu_registrations_total{verdikt}",
        "noed",
    ]


@pytest.fixture
def cases(tmp_path: Path, plain_rules: dict[str, str]) -> Path:
    """The folder with the unit tests of the rules, and with the rules beside them."""
    for name, rules in plain_rules.items():
        (tmp_path / f"{name}.yaml").write_text(rules)
    for tests in HERE.glob("*.yaml"):
        (tmp_path / tests.name).write_text(tests.read_text())
    return tmp_path


@pytest.mark.parametrize("tests", [path.name for path in HERE.glob("*.yaml")])
def test_rules_say_what_they_should(cases: Path, tests: str) -> None:
    outcome = promtool("test", "rules", cases / tests)

    assert outcome.returncode == 0, outcome.stdout + outcome.stderr


def test_every_alert_is_seen_to_fire_and_to_be_quiet(scraped: Scraped) -> None:
    checks = [check for test in _tests("alerts.yaml") for check in test["alert_rule_test"]]
    alerts = {rule["name"] for rule in scraped.rules if rule["type"] == "alerting"}

    assert {check["alertname"] for check in checks if check.get("exp_alerts")} == alerts
    assert {check["alertname"] for check in checks if not check.get("exp_alerts")} == alerts


@pytest.mark.parametrize("tests", [path.name for path in HERE.glob("*.yaml")])
def test_unit_tests_feed_no_metric_that_is_not_there(scraped: Scraped, tests: str) -> None:
    named = {series["series"].partition("{")[0] for test in _tests(tests) for series in test["input_series"]}

    assert named - scraped.known.keys() == set()


def _tests(name: str) -> list[dict[str, Any]]:
    tests: list[dict[str, Any]] = yaml.safe_load((HERE / name).read_text())["tests"]
    return tests
