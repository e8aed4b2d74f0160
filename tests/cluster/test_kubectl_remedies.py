"""The plugin's remedies have their effect, and others' data does not confuse it. Helm, kubectl and the control plane are real.

There is no kubelet, so a pod stays Pending on its node.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from contextlib import contextmanager

import pytest

from vgpu_kubectl.transport.proxy import find_namespace
from vgpu_placement import control_plane
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_simulator.polling import wait_until
from vgpu_testkit.helm import CHART, MAJORS, find_helm, helm
from vgpu_testkit.kubectl.documents import share_device, slice_of, waiting_claim
from vgpu_testkit.kubectl.mixed_cluster import POOL, gpu_node
from vgpu_testkit.messages import Mentions

DRA, NODE = "/apis/resource.k8s.io/v1", "gpu-1"
OUR_PODS = "/api/v1/namespaces/vgpu-manager/pods"
VALUES = {"runtimeClassName": "", "labelNamespace": False, "image": {"registry": "registry.example.com"}}
BARE = VALUES | {"components": {"webhook": False, "monitor": False}}


def programs():
    return find_programs()[os.environ.get("K8S") or DEFAULT_RELEASE]


class Site:
    def __init__(self, plane):
        self.api, self.kubeconfig = plane.api, plane.kubeconfig("admin")

    def run(self, *words):
        environment = os.environ | {"KUBECONFIG": str(self.kubeconfig), "PATH": f"{programs().folder}:{os.environ['PATH']}"}
        done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def vgpu(self, *words):
        return self.run(sys.executable, "-m", "vgpu_kubectl", *words)

    def helm(self, verb, *words, major=4, stdin=""):
        return helm(
            verb, "site", *words, "-n", "vgpu-manager", "--no-hooks", major=major, kubeconfig=self.kubeconfig, stdin=stdin
        )

    @contextmanager
    def installed(self, chart, values, major=4):
        self.helm("install", chart, "--create-namespace", "--values=-", major=major, stdin=json.dumps(values))
        try:
            yield
        finally:
            self.helm("uninstall", major=major)

    def chart_of_monitor(self):
        return self.api.get("/apis/apps/v1/namespaces/vgpu-manager/daemonsets/vgpu-monitor")["metadata"]["labels"][
            "helm.sh/chart"
        ]


@pytest.fixture(scope="module")
def site():
    with control_plane.control_plane(programs(), client_qps=control_plane.RAISED_QPS) as plane:
        room = {"cpu": "8", "memory": "32Gi", "pods": "110"}
        plane.api.create("/api/v1/nodes", gpu_node(NODE, room, POOL | {"kubernetes.io/os": "linux"}))
        plane.api.create(f"{DRA}/resourceslices", slice_of(NODE, share_device(0)))
        yield Site(plane)


def test_label_of_a_claim_and_name_of_a_node_are_not_taken_for_fields(site):
    claim = waiting_claim(memory="8Gi")
    for name in ("first", "second"):
        metadata = {"name": name, "labels": {"status": "production"}}
        site.api.create(f"{DRA}/namespaces/default/resourceclaims", claim | {"metadata": metadata})

    assert [(gpu["node"], gpu["number"]) for gpu in json.loads(site.vgpu("top", "-o", "json"))["gpus"]] == [(NODE, 0)]


@pytest.mark.parametrize(("namespace", "expected"), [("team", "team"), ("", "default")])
def test_namespace_is_that_of_the_context_beside_the_extensions_of_other_tools(tmp_path, namespace, expected):
    extensions = [{"name": "tool", "extension": {"namespace": "tools"}}]
    config = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "namespace": namespace, "extensions": extensions}}],
        "clusters": [{"name": "a", "cluster": {"server": "https://unused.invalid", "extensions": extensions}}],
    }
    (tmp_path / "config").write_text(json.dumps(config))

    assert find_namespace([f"--kubeconfig={tmp_path / 'config'}"], program=str(programs().folder / "kubectl")) == expected


@pytest.mark.parametrize("major", MAJORS)
def test_helm_command_keeps_the_version_without_a_registry(site, tmp_path, major):
    for version in ("1.0.0+site", "1.1.0"):
        helm("package", CHART, "--destination", tmp_path, "--version", version)
    with site.installed(tmp_path / "vgpu-1.0.0+site.tgz", BARE, major):
        ((command, file),) = re.findall(r"`helm (.*)`.* the file (\S+\.tgz)", site.vgpu("top"))

        output = site.run(find_helm(major), *shlex.split(command.replace("CHART", str(tmp_path / file))))

        assert output == Mentions("deployed")
        assert site.chart_of_monitor() == "vgpu-1.0.0_site"


@pytest.mark.parametrize(("major", "key"), [(3, "vgpu"), (4, "gpu")])
def test_subchart_gets_the_value_that_works_in_its_parent(site, tmp_path, major, key):
    dependencies = [{"name": "vgpu", "version": "1.0.0", "alias": key}]
    parent = {"apiVersion": "v2", "name": "platform", "version": "5.0.0", "dependencies": dependencies}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    helm("package", CHART, "--destination", tmp_path / "charts", "--version=1.0.0")
    with site.installed(tmp_path, {key: BARE}, major):
        (value,) = re.findall(r"set the Helm value (\S+)", site.vgpu("top"))

        site.helm("upgrade", tmp_path, "--reset-then-reuse-values", "--set", value, major=major)

        assert site.chart_of_monitor() == f"{key}-1.0.0"


def test_forgotten_cordon_is_named_before_the_webhook(site):
    container = {"name": "main", "image": "none", "resources": {"limits": {"manager.nvidia.com/memory": "2Gi"}}}
    template = {"metadata": {"labels": {"app": "llm"}}, "spec": {"containers": [container]}}
    deployment = {"metadata": {"name": "llm"}, "spec": {"selector": {"matchLabels": {"app": "llm"}}, "template": template}}
    site.run("kubectl", "cordon", NODE)
    with site.installed(CHART, VALUES | {"preflight": False, "webhook": {"replicas": 1}}):
        site.api.create("/apis/apps/v1/namespaces/default/deployments", deployment)
        wait_until(lambda: "cordon" in site.vgpu("why", "deployment/llm"), "`why` names the cordon", timeout_s=60)
        (command,) = re.findall("(?m)^    (kubectl uncordon .*)", site.vgpu("why", "deployment/llm"))
        assert site.vgpu("doctor") == Mentions(command)

        site.run(*command.split())

        wait_until(lambda: site.api.get(f"{OUR_PODS}?fieldSelector=spec.nodeName={NODE}")["items"], "the webhook has a node")
        assert site.vgpu("why", "deployment/llm").startswith("The API server rejects its pods")
