"""The GPUs that dra-plugin does not publish, from its real metric."""

import pytest
from prometheus_client import generate_latest

from vgpu_dra.metrics import Metrics
from vgpu_kubectl.installation.metrics import read_unpublished_gpus
from vgpu_kubectl.installation.unpublished import explain
from vgpu_kubectl.output.prose import as_text
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions


@pytest.fixture
def node(terminal: Terminal) -> Terminal:
    metrics = Metrics()
    for minor, reason in ((10, "mig-mode"), (4, "mig-mode"), (2, "withheld")):
        metrics.unpublished_gpus.labels(minor, reason).set(1)
    terminal.objects["pods"] = [our_pod("dra-plugin", node="node-a", port=9401)]
    terminal.answers[proxied("dra-plugin", 9401, "metrics")] = generate_latest(metrics.registry).decode()
    return terminal


def test_each_cause_names_its_gpus_and_its_remedy(node: Terminal) -> None:
    with opened_api(node) as api:
        explanations = list(explain(read_unpublished_gpus(api)))

    assert [(fact, as_text(remedy)) for fact, remedy in explanations] == [
        (Mentions("MIG mode", "node-a/4, node-a/10"), Mentions("components.gpu-setup=true", "featureGates.DynamicMIG=true")),
        ("these GPUs are not published: node-a/2", Mentions("dra-plugin logs the reason")),
    ]


@pytest.mark.parametrize("code", [403, 503])
def test_unreadable_metrics_name_no_gpu(node: Terminal, code: int) -> None:
    with opened_api(node) as api:
        assert len(read_unpublished_gpus(api)) == 3
        node.answers[proxied("dra-plugin", 9401, "metrics")] = {"kind": "Status", "code": code, "reason": "", "message": "no"}
        assert read_unpublished_gpus(api) == []
        node.hidden.append("pods")
        assert read_unpublished_gpus(api) == []
