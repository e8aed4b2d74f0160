"""components/karpenter and autoscaling with the real API server and scheduler. tests/autoscalers adds the real Karpenter."""

import asyncio
import re
from functools import partial
from pathlib import Path

import pytest

from vgpu_kube.connection import KubeApi, connect
from vgpu_kube.errors import ApiRejected
from vgpu_kube.scheduling import holds
from vgpu_simulator.cluster.api import ApiError
from vgpu_simulator.polling import wait_until
from vgpu_testkit.autoscaling import controller
from vgpu_testkit.autoscaling.controller import OURS, OWN_PODS, SHORT_TIMERS, placeholders, requested_gpus, running_controller
from vgpu_testkit.autoscaling.workloads import ON_A100, submit, wait_denial
from vgpu_testkit.cluster.crds import custom_resources
from vgpu_testkit.cluster.packing import DRA, new_site
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.dra.values import h100
from vgpu_testkit.helm import CHART, helm
from vgpu_testkit.kubectl.scheduling import published, share

_MANUAL = (Path(__file__).parents[2] / "docs/operate/autoscaling.md").read_text()
_SIZE = "--autoscaled-gpu-memory=80Gi"


@pytest.fixture(scope="module")
def running_cluster(control_plane):
    return control_plane


@pytest.fixture(scope="module", autouse=True)
def component(running_cluster):
    with controller.installed(running_cluster):
        yield


@pytest.fixture
def site(cluster):
    with new_site(cluster) as found:
        yield found
    wait_until(lambda: not placeholders(cluster), "the placeholders go with the controller's pod")


def _add_node(site, *, labels=None, **spec):
    """A node with one GPU, and the label of the manual's pool for Cluster Autoscaler."""
    key, value = re.search(r"\| Label \| `(.*?)=(.*?)`", _MANUAL).groups()
    metadata = {"name": site.name, "labels": {key: value, **(labels or {})}}
    node = site.create("/api/v1/nodes", {"metadata": metadata, "spec": spec, "status": {"capacity": {"pods": "50", "cpu": "64"}}})
    for resource_slice in published(site.name, h100(0), uid=node["metadata"]["uid"]):
        site.create(f"{DRA}/resourceslices", resource_slice)


def _wait_gpus(site, count):
    wait_until(lambda: requested_gpus(site.cluster) == count, f"the placeholders request {count} GPUs")


def _taint_rules(site):
    return f"/apis/resource.k8s.io/{'v1beta2' if site.cluster.version.startswith('v1.36.') else 'v1'}/devicetaintrules"


def _admitted_requests(site, labels):
    requests = {"cpu": "1", "nvidia.com/gpu": "2", "nvidia.com/mig-1g.10gb": "1", "nvidia.com/gpu.shared": "1"}
    claim = {"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "metadata": {"name": "a", "labels": labels}}
    path = f"/apis/karpenter.sh/v1/namespaces/{site.name}/nodeclaims?dryRun=All"
    try:
        return sorted(
            site.api.create(path, claim | {"spec": {"resources": {"requests": requests}}})["spec"]["resources"]["requests"]
        )
    except ApiError:  # the API server learns a new CRD's schema with a delay
        return []


def test_karpenter_gets_placeholders_for_the_waiting_shares_and_nodeclaims_without_gpus(site):
    site.add_template("half", share(40, 10))
    site.add_template("too-large", share(81, 10))
    with (
        custom_resources(site.cluster, "karpenter.sh", "NodeClaim"),
        running_controller(site.cluster, _SIZE, timers=SHORT_TIMERS),
    ):
        submit(site, "half", count=2, schedulingGates=[{"name": "example.com/queue"}])
        first, *_ = submit(site, "half", count=3)
        (too_large,) = submit(site, "too-large")

        _wait_gpus(site, 2)
        assert "a new GPU has 80Gi" in wait_denial(site, too_large)
        assert {tuple(pod["spec"]["nodeSelector"].items()) for pod in placeholders(site.cluster)} == {tuple(OURS.items())}
        hold = {"key": holds.KEY, "value": site.api.get(first)["metadata"]["uid"], "effect": "NoSchedule"}
        rule = {
            "metadata": {"name": f"{holds.RULE_PREFIX}{site.name}"},
            "spec": {"deviceSelector": {"pool": "none"}, "taint": hold},
        }
        site.create(_taint_rules(site), rule)
        _wait_gpus(site, 1)

        wait_until(lambda: _admitted_requests(site, OURS) == ["cpu", "nvidia.com/gpu.shared"], "the policy applies")
        assert len(_admitted_requests(site, {})) == 4


def test_cluster_autoscaler_gets_one_placeholder_until_a_node_joins_and_a_misfit_no_second_node(site):
    key, value, effect = re.search(r"\| Taint \| `(.*?)=(.*?):(.*?)`", _MANUAL).groups()
    site.add_template("a100", ON_A100)
    with running_controller(site.cluster, timers=SHORT_TIMERS):
        (misfit,) = submit(site, "a100")
        _wait_gpus(site, 1)

        _add_node(site, taints=[{"key": key, "value": value, "effect": effect}])
        _wait_gpus(site, 0)
        site.api.patch(f"/api/v1/nodes/{site.name}/status", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}})
        site.api.patch(f"/api/v1/nodes/{site.name}", {"spec": {"taints": None}})
        message = wait_denial(site, misfit)
    site.api.delete(f"/api/v1/nodes/{site.name}")
    site.api.delete(f"/api/v1/namespaces/{site.name}/events")

    with running_controller(site.cluster, timers=SHORT_TIMERS):
        assert (wait_denial(site, misfit), requested_gpus(site.cluster)) == (message, 0)

    assert f"no GPU of the new node {site.name} can serve" in kubectl_vgpu(site.cluster, "why", "-n", site.name, "pod-0")


def test_controller_can_write_no_pod_that_runs(cluster, tmp_path):
    config = controller.kubeconfig(cluster, tmp_path)

    async def send(method, path, body):
        api = KubeApi(partial(connect, config, user_agent="test"))
        try:
            await api.request(method, path, query={"dryRun": "All"}, body=body)
        finally:
            await api.close()

    def denial(method, path, body=None):
        try:
            asyncio.run(send(method, path, body))
        except ApiRejected as rejected:
            return rejected.reason
        return ""

    def pod(**spec):
        return {"metadata": {"generateName": "probe-"}, "spec": {"containers": [{"name": "main", "image": "none"}], **spec}}

    policy, placeholder = "may write only placeholders", pod(schedulerName="vgpu-placeholder")
    other = f"{OWN_PODS}/{cluster.api.create(OWN_PODS, pod(schedulerName='none'))['metadata']['name']}"
    try:
        wait_until(lambda: policy in denial("POST", OWN_PODS, pod()), "the policy applies")
        assert denial("POST", OWN_PODS, placeholder) == ""
        assert policy in denial("POST", OWN_PODS, pod(schedulerName="vgpu-placeholder", nodeName=cluster.node_name))
        assert policy in denial("DELETE", other)
        assert policy in denial("PATCH", f"{other}/status", {"status": {"phase": "Failed"}})
        assert "cannot create" in denial("POST", "/api/v1/namespaces/default/pods", placeholder)
        assert "cannot create" in denial("POST", f"{other}/binding", {"target": {"name": cluster.node_name}})
    finally:
        cluster.api.delete(other)


def test_preflight_warns_about_cluster_autoscaler(site):
    def notes(values="platform=generic"):
        options = ("--dry-run=server", "--take-ownership", "--namespace=vgpu-manager", f"--set={values},runtimeClassName=")
        return helm("install", "trial", CHART, *options, kubeconfig=site.cluster.admin_kubeconfig).partition("NOTES:")[2]

    _add_node(site, labels={"k8s.amazonaws.com/accelerator": "nvidia-h100"})
    assert "Cluster Autoscaler" not in notes()
    site.create("/api/v1/namespaces/kube-system/configmaps", {"metadata": {"name": "cluster-autoscaler-status"}})

    warnings = notes()

    assert f"WARNING: node {site.name} has the label k8s.amazonaws.com/accelerator" in warnings
    assert "WARNING: Cluster Autoscaler reserves no GPU" in warnings
    assert "Cluster Autoscaler" not in notes("platform=generic,devicePlugin.enabled=true")
