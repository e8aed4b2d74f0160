"""Who may create an extension, and what the policies and the webhook respond, on a real API server. No node is involved."""

import json
import subprocess
from collections.abc import Iterator

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.pods import claim_spec, request
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.kubectl.extended import HOTPLUG_CLASS, HOTPLUG_DEVICE, extension_config, pod_with
from vgpu_testkit.webhook.slices import gpu, slice_of

_NAMESPACE = "extensions"
_CORE, _DRA = f"/api/v1/namespaces/{_NAMESPACE}", f"{RESOURCES}/namespaces/{_NAMESPACE}"
_RBAC = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{_NAMESPACE}"
_CLASS = "test-hotplug"
_RULES = [
    {
        "apiGroups": ["", "resource.k8s.io"],
        "resources": ["pods", "resourceclaims", "resourceclaimtemplates"],
        "verbs": ["create"],
    },
    {"apiGroups": [""], "resources": ["pods"], "resourceNames": ["notebook"], "verbs": ["patch"]},
]


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module", autouse=True)
def tenant(running_cluster: Cluster) -> Iterator[None]:
    """The webhook, a namespace with a budget of 10Gi, and a user who may patch only the pod notebook."""
    api, published = running_cluster.api, slice_of("absent", gpu(0))
    published["spec"]["devices"].append(HOTPLUG_DEVICE)
    api.create(f"{RESOURCES}/resourceslices", published)
    api.create(f"{RESOURCES}/deviceclasses", HOTPLUG_CLASS | {"metadata": {"name": _CLASS}})
    api.create(
        "/api/v1/namespaces", {"metadata": {"name": _NAMESPACE, "labels": {"manager.nvidia.com/gpu-memory-budget": "10Gi"}}}
    )
    api.create(f"{_RBAC}/roles", {"metadata": {"name": "tenant"}, "rules": _RULES})
    binding = {"roleRef": {"kind": "Role", "name": "tenant"}, "subjects": [{"kind": "User", "name": "tenant"}]}
    api.create(f"{_RBAC}/rolebindings", {"metadata": {"name": "tenant"}, **binding})
    api.wait_for(f"{_CORE}/serviceaccounts/default", bool)
    with webhook(running_cluster):
        denied = _claim(_spec(extension_config(pod="trainer")))
        wait_until(lambda: "vgpu-manager-extensions" in _create(running_cluster, denied), "the policy is in force")
        yield
    for path in (f"{_CORE}/pods", f"{_DRA}/resourceclaims", _CORE):
        api.delete(path)
    api.delete(f"{RESOURCES}/resourceslices/absent-slice")
    api.delete(f"{RESOURCES}/deviceclasses/{_CLASS}")


def _spec(*config: Object, memory: str = "1Gi") -> Object:
    asked = request("more", memory=memory, cores="1")
    pinned = "device.attributes['manager.nvidia.com'].uuid == 'gpu-00000000-1111-2222-3333-444444444444'"
    asked["exactly"]["selectors"] = [{"cel": {"expression": pinned}}]
    return {"devices": {"requests": [asked], "config": list(config)}}


def _claim(spec: Object) -> Object:
    return {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": {"name": "more"}, "spec": spec}


def _template(spec: Object) -> Object:
    return _claim({"spec": spec}) | {"kind": "ResourceClaimTemplate"}


def _pod() -> Object:
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "more"}, "spec": pod_with("more", "more", node="")["spec"]}


def _create(cluster: Cluster, document: Object, *, dry_run: str = "server") -> str:
    """The errors and warnings that the tenant sees."""
    options = [f"--kubeconfig={cluster.admin_kubeconfig}", "--as=tenant", f"--namespace={_NAMESPACE}", f"--dry-run={dry_run}"]
    command = [cluster.kubectl, "create", *options, "--validate=false", "--filename=-"]
    return subprocess.run(command, input=json.dumps(document), capture_output=True, text=True, check=False).stderr.strip()


def test_an_extension_requires_permission_to_patch_its_target(cluster: Cluster) -> None:
    for make in (_claim, _template):
        assert _create(cluster, make(_spec(extension_config()))) == ""
        assert _create(cluster, make(_spec(extension_config(pod="trainer")))).endswith(
            "user tenant cannot patch pod extensions/trainer, which is required to change its GPUs; ask an administrator of the "
            "namespace"
        )


def test_an_invalid_extension_is_rejected(cluster: Cluster) -> None:
    for config in (
        [extension_config(), extension_config(pod="trainer")],
        [extension_config(pod=7)],
        [extension_config(pod=None)],
    ):
        assert "only one Extension configuration, and its field `pod` must be" in _create(cluster, _claim(_spec(*config)))
    assert "parameters.namespace is not supported" in _create(cluster, _claim(_spec(extension_config(namespace="default"))))
    twice = _spec(extension_config())
    twice["devices"]["requests"][0]["exactly"]["count"] = 2
    assert "exactly one GPU share" in _create(cluster, _claim(twice))


def test_other_claims_are_unaffected(cluster: Cluster) -> None:
    foreign = {"opaque": {"driver": "gpu.example.com", "parameters": {"kind": "Extension", "pod": "trainer"}}}
    ours = {
        "opaque": {
            "driver": "manager.nvidia.com",
            "parameters": {"apiVersion": "resource.nvidia.com/v1beta1", "kind": "GpuConfig"},
        }
    }

    assert [_create(cluster, _claim(spec)) for spec in ({}, _spec(), _spec(ours))] == ["", "", ""]
    assert _create(cluster, _claim(_spec(foreign, ours))).startswith("Warning: spec.devices.config[0] is for the driver")
    policy = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/vgpu-manager-extensions"
    assert cluster.api.wait_for(policy, lambda found: "typeChecking" in found["status"])["status"]["typeChecking"] == {}


def test_the_controller_manager_creates_an_extension_from_a_template_and_the_budget_counts_it(cluster: Cluster) -> None:
    companion, spec = _pod(), _spec(extension_config(), memory="6Gi")
    companion["spec"]["resourceClaims"] = [{"name": "more", "resourceClaimTemplateName": "more"}]

    assert [_create(cluster, document, dry_run="none") for document in (_template(spec), companion)] == ["", ""]

    cluster.api.wait_for(f"{_CORE}/pods/more", lambda pod: "resourceClaimStatuses" in pod["status"])
    assert "budget" in _create(cluster, _claim(spec))


def test_an_opt_in_takes_no_budget_and_needs_a_restricted_container(cluster: Cluster) -> None:
    opt_in = _claim(claim_spec({"name": "plug", "exactly": {"deviceClassName": _CLASS}})) | {"metadata": {"name": "plug"}}
    pod = _pod() | {"metadata": {"name": "shell"}, "spec": pod_with("shell", "plug", node="")["spec"]}

    assert _create(cluster, opt_in, dry_run="none") == ""
    assert "could open GPUs that are not attached" in _create(cluster, pod)
    pod["spec"]["containers"][0]["securityContext"] = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    assert _create(cluster, pod) == ""
