"""The chart for OpenShift on plain Kubernetes: our unprivileged pods and the tenants run with a project's UID and the group 0.

Admission policies stand in for the SCC restricted-v2. tests/architecture/test_render_openshift.py covers our own SCCs.
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit import openshift
from vgpu_testkit.cluster.crds import wait_established
from vgpu_testkit.cluster.vgpu import releases
from vgpu_testkit.cluster.vgpu.pods import Box, Namespace, claim_spec, pod, request
from vgpu_testkit.cluster.vgpu.releases import ENFORCE, NAMESPACE, Release
from vgpu_testkit.cluster.vgpu.webhook import validates_claims
from vgpu_testkit.containerd.vgpu_node import Slice
from vgpu_testkit.helm import CHART
from vgpu_testkit.openshift import FIRST_UID

# The test kit looks for leftovers in the default manager directory.
_VALUES = "--set=components.openshift=true,components.gpu-hotplug=true,webhook.replicas=1,managerDir=/etc/vgpu-manager"
_PROJECT = {ENFORCE: "restricted", "manager.nvidia.com/gpu-memory-budget": "100Gi"}
_PROJECT_RANGES = [f"{key}={value}" for key, value in openshift.ANNOTATIONS.items()]
_CRD: Object = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "securitycontextconstraints.security.openshift.io"},
    "spec": {
        "group": "security.openshift.io",
        "scope": "Cluster",
        "names": {"plural": "securitycontextconstraints", "kind": "SecurityContextConstraints"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}
_USER = "c.?securityContext.?runAsUser.or(object.spec.?securityContext.?runAsUser)"
_POD_DEFAULTS = f"""Object{{
    metadata: Object.metadata{{annotations: {{'openshift.io/scc': 'restricted-v2'}}}},
    spec: Object.spec{{
        securityContext: Object.spec.securityContext{{
            fsGroup: {FIRST_UID},
            seLinuxOptions: Object.spec.securityContext.seLinuxOptions{{level: '{openshift.LEVEL}'}},
            seccompProfile: Object.spec.securityContext.seccompProfile{{type: 'RuntimeDefault'}}}},
        containers: object.spec.containers.map(c, Object.spec.containers{{
            name: c.name,
            securityContext: Object.spec.containers.securityContext{{
                runAsUser: {_USER}.orValue({FIRST_UID}), runAsNonRoot: true, allowPrivilegeEscalation: false}}}})}}}}"""
_DROP = """object.spec.containers.transformList(i, c,
    JSONPatch{op: 'add', path: '/spec/containers/' + string(i) + '/securityContext/capabilities', value: {'drop': ['ALL']}})"""


@pytest.fixture(scope="module", autouse=True)
def openshift_api(running_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """The API server stores SCCs, and treats pods as restricted-v2 does."""
    cluster, manifest = running_cluster, tmp_path_factory.mktemp("openshift") / "openshift.json"
    manifest.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": [_CRD, *_restricted_scc()]}))
    kubectl(cluster, "create", "-f", str(manifest))
    try:
        wait_established(cluster)
        wait_until(lambda: _probe(cluster) == ["admitted", "out of range"], "the API server has loaded the policies")
        yield
    finally:
        kubectl(cluster, "delete", "-f", str(manifest))
        wait_until(lambda: _probe(cluster) == ["admitted", "admitted"], "the API server has dropped the policies")


@pytest.fixture(scope="module")
def project(running_cluster: Cluster, native: Path) -> Iterator[Namespace]:
    """The default namespace as a project with a GPU budget. The chart is installed."""
    cluster = running_cluster
    with releases.uninstalled_node(cluster, native) as namespace:
        try:
            kubectl(cluster, "create", "namespace", NAMESPACE)
            kubectl(cluster, "annotate", "namespace", "default", NAMESPACE, *_PROJECT_RANGES)
            kubectl(cluster, "create", "rolebinding", "member", "--clusterrole=edit", "--user=member")
            assert "OpenShift" not in Release(cluster).helm("install", CHART, "--wait", _VALUES, releases.SIMULATED_NODE)
            kubectl(cluster, "label", "namespace", "default", *map("=".join, _PROJECT.items()))
            wait_until(lambda: validates_claims(cluster, "probe"), "the webhook answers the API server")
            yield namespace
        finally:
            kubectl(cluster, "label", "namespace", "default", *(f"{key}-" for key in _PROJECT))
            kubectl(cluster, "annotate", "namespace", "default", *(f"{key}-" for key in openshift.ANNOTATIONS))
            kubectl(cluster, "delete", "rolebinding", "member", "--ignore-not-found")


@pytest.mark.usefixtures("project")
def test_the_webhook_and_helm_test_run_with_the_uid_of_the_namespace(cluster: Cluster) -> None:
    report = Release(cluster).helm("test", "--logs")

    assert {line.split()[1] for line in report.splitlines() if line.startswith("PASS ")} >= {"above-limit", "attach-limit"}
    ids = kubectl(cluster, "exec", "-n", NAMESPACE, "deployment/vgpu-webhook", "--", "sh", "-c", "id -u; id -g")
    assert ids.split() == ["1000680000", "0"]


def test_a_member_resizes_a_pod_whose_security_context_comes_from_admission(
    cluster: Cluster, project: Namespace, tmp_path: Path
) -> None:
    name = project.run(pod(project.template(claim_spec(request("gpu", memory="4Gi", cores="20"))), Box()))
    command = [sys.executable, "-m", "vgpu_kubectl", "resize", name, "--memory=6Gi", "--cores=30"]
    config = json.loads(kubectl(cluster, "config", "view", "--minify", "--raw", "--output=json"))
    config["users"][0]["user"]["as"] = "member"
    (tmp_path / "config").write_text(json.dumps(config))
    environment = {"KUBECONFIG": str(tmp_path / "config"), "PATH": f"{cluster.kubectl.parent}:{os.environ['PATH']}"}

    subprocess.run(command, env=os.environ | environment, check=True)

    assert set(project.slices_now(name).values()) == {Slice(memory_bytes=6 * GIB, cores_percent=30)}
    assert [pod["spec"]["containers"][0]["securityContext"]["runAsUser"] for pod in project.pods().values()] == [FIRST_UID] * 2


@pytest.mark.usefixtures("project")
def test_helm_warns_on_openshift_without_the_component(cluster: Cluster) -> None:
    output = Release(cluster).helm("upgrade", CHART, "--dry-run=server", "--reset-values")

    assert "Set components.openshift=true" in output.partition("NOTES:")[2]


def _restricted_scc() -> Iterator[Object]:
    """Policies that set the defaults of restricted-v2, and enforce its UID range, for each pod that does not require our SCCs."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["CREATE"]}
    is_default = "!object.metadata.?annotations[?'openshift.io/required-scc'].orValue('').startsWith('vgpu-')"
    match = {"matchConstraints": {"resourceRules": [rule]}, "matchConditions": [{"name": "default", "expression": is_default}]}
    mutations = [
        {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": _POD_DEFAULTS}},
        {"patchType": "JSONPatch", "jsonPatch": {"expression": _DROP}},
    ]
    in_range = f"object.spec.containers.all(c, {_USER}.orValue(0) / 10000 == {FIRST_UID // 10000})"
    specs = {
        "MutatingAdmissionPolicy": match | {"mutations": mutations, "reinvocationPolicy": "Never"},
        "MutatingAdmissionPolicyBinding": {"policyName": "restricted-v2"},
        "ValidatingAdmissionPolicy": match | {"validations": [{"expression": in_range, "message": "UID out of range"}]},
        "ValidatingAdmissionPolicyBinding": {"policyName": "restricted-v2", "validationActions": ["Deny"]},
    }
    for kind, spec in specs.items():
        yield {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "restricted-v2"}, "spec": spec}


def _probe(cluster: Cluster) -> list[str]:
    """What the API server does with a pod without a user, and with a pod of the user 65534."""
    outcomes = []
    for context in ({}, {"runAsUser": 65534}):
        spec = {"securityContext": context, "containers": [{"name": "main", "image": "none"}]}
        try:
            cluster.api.create("/api/v1/namespaces/default/pods?dryRun=All", {"metadata": {"name": "probe"}, "spec": spec})
            outcomes.append("admitted")
        except ApiError as error:
            outcomes.append("out of range" if "UID out of range" in str(error) else str(error))
    return outcomes
