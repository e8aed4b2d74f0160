"""Beside README's installation, pods that request no share fare as they did without it.

The first node is the pool. node-b and node-c keep NVIDIA's real device plugin. The control runs before the installation.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster, is_ready
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.bystanders import Observations, observe
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.shell import CommandFailed, paste, type_commands
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.cluster.vgpu.deployment import wait_for_stalled_standby
from vgpu_testkit.cluster.vgpu.nvidia_plugin import GPU, Site, plain_pod, site_with_new_pool, wait_allocatable
from vgpu_testkit.cluster.vgpu.releases import NAMESPACE, Release
from vgpu_testkit.cluster.vgpu.webhook import converts_short_form
from vgpu_testkit.helm import CHART
from vgpu_testkit.kubectl.live import wait_for_doctor
from vgpu_testkit.messages import Mentions

pytestmark = pytest.mark.timeout(1500)  # The first test also starts three nodes, and imports the images into each.

SETUP, UPGRADE, UNINSTALL = "docs/operate/setup.md", "docs/operate/upgrade.md", "docs/operate/uninstall.md"
NODE_PODS = f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app.kubernetes.io/component=node"
LIMIT = "0MiB /   4096MiB"
GET_VALUES = "helm get values vgpu --namespace vgpu-manager"


@pytest.fixture(scope="module")
def site(cluster_with: Callable[..., Cluster], native: Path) -> Iterator[Site]:
    with site_with_new_pool(cluster_with, native) as running:
        kubectl(running.cluster, "create", "priorityclass", "low", "--value=-10")
        for namespace in ("control", "no-budget", "team-a", "team-b"):
            kubectl(running.cluster, "create", "namespace", namespace)
        yield running


@pytest.fixture(scope="module")
def control(site: Site) -> Observations:
    return observe(site.cluster, "control", drained="node-b")


@pytest.fixture(scope="module")
def installed(site: Site, control: Observations) -> Site:
    """README's share `first` runs, and would attract other pods. The teams have setup.md's budgets. The last test uninstalls."""
    assert "PASS  short-form" in paste(site.cluster, manual.step_with("README.md", "helm install"))
    paste(site.cluster, manual.step_with(SETUP, "gpu-memory-budget"))
    site.wait_ready("first")
    return site


def test_the_control_spreads_and_waits_only_for_its_preemption(site: Site, control: Observations) -> None:
    everywhere = ["node-b", "node-c", site.cluster.node_name]

    assert control.nodes == {
        "cpu after start": everywhere,
        "agent after start": everywhere,
        "agent after rollout": everywhere,
        "gpu after start": ["node-b", "node-c"],
        "gpu after rollout": ["node-b", "node-c"],
        "low after fill": ["node-b", "node-c"],
        "gpu after drain": ["node-c", "node-c"],
    }
    assert (control.waiting, control.victims) == ({("urgent", "FailedScheduling"), ("low", "FailedScheduling")}, 1)


@pytest.mark.parametrize("namespace", ["no-budget", "team-b"])
def test_ordinary_workloads_do_not_notice_the_installation(installed: Site, control: Observations, namespace: str) -> None:
    """team-b's budget is that of one GPU, and its pods use sixteen."""
    assert observe(installed.cluster, namespace, drained="node-b") == control


def test_they_do_not_notice_that_the_webhook_is_down_but_a_share_does(installed: Site, control: Observations) -> None:
    cluster = installed.cluster
    claim = {
        "metadata": {"name": "nic"},
        "spec": {"devices": {"requests": [{"name": "nic", "exactly": {"deviceClassName": "nic"}}]}},
    }
    claims = "/apis/resource.k8s.io/v1/namespaces/{}/resourceclaims"

    with _webhook_down(cluster):
        assert observe(cluster, "team-a", drained="node-b") == control

        # docs/operate/footprint.md names these two.
        assert "failed calling webhook" in denial(cluster.api, "POST", PODS, _share("denied"))
        assert "failed calling webhook" in denial(cluster.api, "POST", claims.format("team-a"), claim)
        assert denial(cluster.api, "POST", claims.format("no-budget"), claim) == ""


def test_doctor_finds_no_fault_on_the_mixed_cluster(installed: Site) -> None:
    wait_for_doctor(installed.cluster, "the enforcement library is the built-in build", is_good=True)

    assert "default/first" in paste(installed.cluster, manual.step_with(SETUP, "kubectl vgpu doctor"))


def test_a_share_keeps_running_and_another_starts_after_an_upgrade_with_a_wrong_driver_root(installed: Site) -> None:
    site, cluster = installed, installed.cluster
    first = site.pods()["first"]
    assert first["spec"]["nodeName"] == cluster.node_name
    assert LIMIT in kubectl(cluster, "exec", "first", "--", "nvidia-smi")
    (old,) = _node_pods(cluster)

    Release(cluster).helm("upgrade", CHART, "--reset-then-reuse-values", "--set=driverRoot=/run/mistyped")

    wait_for_stalled_standby(cluster, NODE_PODS, serving=old)
    site.create(_share("second"))
    site.wait_ready("second")
    assert [LIMIT in kubectl(cluster, "exec", name, "--", "nvidia-smi") for name in ("first", "second")] == [True, True]
    assert site.pods()["first"]["status"]["containerStatuses"] == first["status"]["containerStatuses"]
    assert sorted((name == old, is_ready(pod)) for name, pod in _node_pods(cluster).items()) == [(False, False), (True, True)]

    paste(cluster, manual.step_with(UPGRADE, "helm rollback"))

    wait_until(lambda: list(_node_pods(cluster)) == [old], "the standby is removed, and the old pod stays", timeout_s=120)
    kubectl(cluster, "delete", "pod", "second")


def test_the_upgrade_keeps_the_values_and_passes_its_test(installed: Site) -> None:
    values = type_commands(installed.cluster, GET_VALUES)

    output = paste(installed.cluster, manual.step_with(UPGRADE, "helm upgrade"))

    assert output == Mentions("STATUS: deployed", "PASS  above-limit")
    assert "sharesOnly: true" in values
    assert type_commands(installed.cluster, GET_VALUES) == values


def test_a_deployment_returns_to_a_whole_gpu_when_its_memory_is_set_to_zero(installed: Site) -> None:
    site, cluster = installed, installed.cluster

    def placement() -> tuple[bool, bool]:
        """Whether the new replica is in the pool, and whether it has a claim."""
        kubectl(cluster, "rollout", "status", "deployment/web", "--timeout=120s")
        site.wait_none_terminating()
        (spec,) = (pod["spec"] for name, pod in site.pods().items() if name.startswith("web-"))
        return spec["nodeName"] == cluster.node_name, "resourceClaims" in spec

    pod = _share("")
    pod["spec"]["containers"][0]["resources"]["limits"][GPU] = 1
    _create_deployment(cluster, "web", pod)
    assert placement() == (True, True)

    paste(cluster, manual.step_with("docs/use/claims.md", "kubectl set resources"))

    assert placement() == (False, False)
    kubectl(cluster, "delete", "deployment/web", "--cascade=foreground")


def test_a_failed_drain_stops_the_switch(installed: Site) -> None:
    cluster = installed.cluster
    try:
        with pytest.raises(CommandFailed, match="declare no controller"):
            paste(cluster, manual.step_with("docs/migrate/node-by-node.md", "manager.nvidia.com/vgpu-"))

        node = cluster.api.get(f"/api/v1/nodes/{cluster.node_name}")
        assert (node["metadata"]["labels"]["manager.nvidia.com/vgpu"], node["spec"]["unschedulable"]) == ("true", True)
    finally:
        kubectl(cluster, "uncordon", cluster.node_name)


def test_a_workload_with_a_share_keeps_running_when_the_driver_leaves(installed: Site) -> None:
    site, cluster = installed, installed.cluster
    listing, uninstall = manual.step_with(UNINSTALL, "SHARE:"), manual.step_with(UNINSTALL, "helm uninstall")
    _create_deployment(cluster, "inference", _share("", cores=30))
    kubectl(cluster, "rollout", "status", "deployment/inference", "--timeout=120s")
    assert _listed(paste(cluster, listing)) == ["Deployment inference", "Pod first", "Pod inference"]
    with pytest.raises(CommandFailed, match="GPUs: deployment/inference in default, pod/first in default"):
        paste(cluster, uninstall)

    paste(cluster, manual.step_with(UNINSTALL, "kubectl set resources"))
    kubectl(cluster, "rollout", "status", "deployment/inference", "--timeout=120s")
    first_share = manual.step_with(SETUP, "kubectl delete pod first")
    assert paste(cluster, first_share).splitlines()[1:3] == list(first_share.shown) == ["memory.total [MiB]", "4096 MiB"]
    paste(cluster, manual.step_with(UNINSTALL, "kubectl delete -f examples"))
    wait_until(lambda: not kubectl(cluster, "get", "resourceclaims", "-A", "-o", "name"), "no claim is left", timeout_s=120)
    assert _listed(paste(cluster, listing)) == []
    paste(cluster, manual.step_with(UNINSTALL, "kubectl drain"))
    wait_allocatable(cluster, cluster.node_name, "8")
    assert 'release "vgpu" uninstalled' in paste(cluster, uninstall)
    paste(cluster, manual.step_with(UNINSTALL, "kubectl delete resourceclaimtemplates"))

    assert kubectl(cluster, "get", "resourceclaimtemplates,deviceclasses", "-A", "-o", "name") == ""
    kubectl(cluster, "rollout", "restart", "deployment/inference")
    kubectl(cluster, "rollout", "status", "deployment/inference", "--timeout=120s")
    assert {pod["spec"]["containers"][0]["resources"]["limits"][GPU] for pod in site.pods().values()} == {"1"}


@contextmanager
def _webhook_down(cluster: Cluster) -> Iterator[None]:
    webhook = ("deployment/vgpu-webhook", f"--namespace={NAMESPACE}")
    pods = f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app.kubernetes.io/component=webhook"
    kubectl(cluster, "scale", *webhook, "--replicas=0")
    try:
        wait_until(lambda: not cluster.api.get(pods)["items"], "the webhook's pods are gone", timeout_s=120)
        yield
    finally:
        kubectl(cluster, "scale", *webhook, "--replicas=2")
        kubectl(cluster, "rollout", "status", *webhook, "--timeout=180s")
        wait_until(lambda: converts_short_form(cluster), "the API server calls the webhook", timeout_s=120)


def _share(name: str, **limits: int) -> Object:
    pod = plain_pod(name, "")
    amounts = {"memory": "4Gi"} | limits
    pod["spec"]["containers"][0]["resources"]["limits"] = {f"manager.nvidia.com/{key}": value for key, value in amounts.items()}
    return pod


def _create_deployment(cluster: Cluster, name: str, pod: Object) -> None:
    template = {"metadata": {"labels": {"app": name}}, "spec": pod["spec"]}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    cluster.api.create("/apis/apps/v1/namespaces/default/deployments", {"metadata": {"name": name}, "spec": spec})


def _node_pods(cluster: Cluster) -> dict[str, Object]:
    return {pod["metadata"]["name"]: pod for pod in cluster.api.get(NODE_PODS)["items"]}


def _listed(table: str) -> list[str]:
    """The kind of each row, and its name without generated parts."""
    rows = (line.split() for line in table.splitlines()[1:])
    return sorted(f"{kind} {name.partition('-')[0]}" for kind, _, name, *_ in rows)
