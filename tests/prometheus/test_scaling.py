"""The manual's query for an HPA or KEDA, in a real Prometheus."""

import json
import re
import urllib.parse
import urllib.request
from pathlib import Path

import pytest

from vgpu_testkit.prometheus import expressions, history
from vgpu_testkit.prometheus.history import Node, Run, at
from vgpu_testkit.prometheus.server import Scraped

pytestmark = pytest.mark.prometheus

(QUERY,) = re.findall(r"```promql\n(.*?)\n```", (Path(__file__).parents[2] / "docs/operate/monitoring.md").read_text(), re.S)


def test_the_monitor_exports_the_metric_and_the_labels_of_the_query(scraped: Scraped) -> None:
    assert not expressions.unknown(QUERY, scraped.known)


def test_the_query_sums_the_replicas_of_one_deployment_once_each(tmp_path: Path) -> None:
    hour = (0, 60)
    runs = [
        Run(pod="team-a/inference-7d9c5b6f4-x2k8d", during=hour, gib=8, cores=50, used_cores=40),
        Run(pod="team-a/inference-7d9c5b6f4-5bq9w", during=hour, gpu=1, device="gpu-1", used_cores=90),
        Run(pod="team-a/inference-canary-6c8f7d5b9-qnxql", during=hour, gib=8, used_cores=7),
        Run(pod="team-b/inference-7d9c5b6f4-7h7mg", during=hour, gib=8, used_cores=11),
    ]
    # While the monitor is replaced, both of its pods report the containers.
    history.store(tmp_path, [Node(name="a", during=[hour], runs=runs, targets=[({}, hour, 0), ({"instance": "new"}, hour, 5)])])

    with history.serve(tmp_path) as url:
        address = f"{url}/api/v1/query?{urllib.parse.urlencode({'query': QUERY, 'time': at(30)})}"
        with urllib.request.urlopen(address) as response:
            result = json.load(response)["data"]["result"]

    assert [series["value"][1] for series in result] == ["130"]
