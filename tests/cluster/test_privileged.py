"""An administrator follows the advice for a privileged container with a share, on a node with one GPU."""

import pytest

from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu import releases
from vgpu_testkit.cluster.vgpu.pods import STAY
from vgpu_testkit.cluster.vgpu.releases import Release
from vgpu_testkit.containerd.vgpu_node import IMAGE
from vgpu_testkit.examples import ROOT
from vgpu_testkit.helm import CHART
from vgpu_testkit.kubectl.live import wait_for_why

SECTION = (ROOT / "docs/operate/security.md").read_text().partition("## Privileged containers")[2]
VALUES = SECTION.partition("```yaml")[2].partition("```")[0]
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
CONTEXTS = {"privileged": {"privileged": True}, "sys-admin": {"capabilities": {"add": ["SYS_ADMIN"]}}}
SETTING = "dra-plugin's --allow-privileged and webhook's --allow-privileged"


@pytest.fixture
def workloads(cluster, native):
    with releases.uninstalled_node(cluster, native, fixture="t4x1") as namespace:
        values = "--set=platform=generic,sharesOnly=true,webhook.replicas=1"
        Release(cluster).helm("install", CHART, "--create-namespace", "--wait", values, releases.SIMULATED_NODE)
        yield namespace
        kubectl(cluster, "delete", "deployments", "--all")


def test_values_that_why_names_let_it_run_within_its_limit(cluster, workloads, tmp_path):
    for name, context in CONTEXTS.items():
        cluster.api.create(DEPLOYMENTS, _deployment(name, context))
    for name in CONTEXTS:
        reasons = wait_for_why(cluster, f"Deployment/{name}", SETTING, "docs/operate/security.md#privileged-containers")
        assert "whole GPU" not in reasons
    (tmp_path / "privileged.yaml").write_text(VALUES)

    Release(cluster).helm("upgrade", CHART, "--reset-then-reuse-values", "--values", tmp_path / "privileged.yaml", "--wait")
    kubectl(cluster, "rollout", "restart", "deployment", *CONTEXTS)

    kubectl(cluster, "rollout", "status", "deployment", *CONTEXTS, "--timeout=180s")
    wait_until(lambda: len(workloads.pods()) == len(CONTEXTS), "only the new pods remain")
    assert [[share.memory_bytes for share in workloads.slices(name).values()] for name in workloads.pods()] == [[2 * GIB]] * 2


def _deployment(name, context):
    resources = {"limits": {"manager.nvidia.com/memory": "2Gi"}}
    container = {"name": "main", "image": IMAGE, "command": ["/bin/sh", "-c", STAY], "resources": resources}
    pod = {"terminationGracePeriodSeconds": 1, "containers": [container | {"securityContext": context}]}
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    return {"metadata": {"name": name}, "spec": {"selector": {"matchLabels": {"app": name}}, "template": template}}
