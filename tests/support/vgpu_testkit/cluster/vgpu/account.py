"""The service account of dra-plugin in a test cluster: what deploy/kustomize lets it do, and a token as its pod has one."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import Path

import yaml

from vgpu_simulator.cluster.api import Api, ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS, script_pod
from vgpu_testkit.cluster.users import denial

NAMESPACE = "vgpu-manager"
RESOURCES = "/apis/resource.k8s.io/v1"
USER = f"system:serviceaccount:{NAMESPACE}:vgpu-manager"

_DEPLOY = Path(__file__).parents[5] / "deploy/kustomize"
_ROLES = "/apis/rbac.authorization.k8s.io/v1"
_ROLE = f"{_ROLES}/clusterroles/vgpu-manager"
_ADMISSION = "/apis/admissionregistration.k8s.io/v1"
_COLLECTIONS = {
    "ClusterRole": f"{_ROLES}/clusterroles",
    "ClusterRoleBinding": f"{_ROLES}/clusterrolebindings",
    "DeviceClass": f"{RESOURCES}/deviceclasses",
    "Namespace": "/api/v1/namespaces",
    "Pod": f"/api/v1/namespaces/{NAMESPACE}/pods",
    "ServiceAccount": f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts",
    "ValidatingAdmissionPolicy": f"{_ADMISSION}/validatingadmissionpolicies",
    "ValidatingAdmissionPolicyBinding": f"{_ADMISSION}/validatingadmissionpolicybindings",
}
# The policy for the short form is the last of all, and `uninstall` waits for that one.
_BASE = tuple(f"base/{name}.yaml" for name in ("rbac", "deviceclasses", "admission", "claims", "extensions", "requests"))
_TOKEN_POD = "owner-of-the-token"
_TOKEN_S = 24 * 3600


def install(cluster: Cluster) -> None:
    """Creates what base has beside the DaemonSet. It is idempotent."""
    for document in _read("namespace/namespace.yaml", *_BASE):
        _create(cluster, document)


def uninstall(cluster: Cluster) -> None:
    """Deletes what `install` and `token_of_pod` have created, except the namespace. Returns when the policies no longer apply."""
    api = cluster.api
    api.delete(f"{_COLLECTIONS['Pod']}/{_TOKEN_POD}")
    for document in _read(*_BASE):
        api.delete(f"{_COLLECTIONS[document['kind']]}/{document['metadata']['name']}")
    unconverted = script_pod("true")
    unconverted["spec"]["containers"][0]["resources"] = {"limits": {"manager.nvidia.com/memory": "1Gi"}}
    wait_until(lambda: "vgpu-manager-short-form" not in denial(api, "POST", PODS, unconverted), "the policies no longer apply")


def token(cluster: Cluster, **spec: object) -> str:
    """A token of the account. `spec` has further fields of the TokenRequest."""
    request = {"spec": {"expirationSeconds": _TOKEN_S, **spec}}
    answer = cluster.api.create(f"{_COLLECTIONS['ServiceAccount']}/vgpu-manager/token", request)
    found: str = answer["status"]["token"]
    return found


def token_of_pod(cluster: Cluster) -> str:
    """The token that a pod of the DaemonSet has on the cluster's node."""
    # Good for as long as the pod exists. The pod itself need not run.
    pod = script_pod("true")
    pod["metadata"]["name"] = _TOKEN_POD
    pod["spec"] |= {"nodeName": cluster.node_name, "serviceAccountName": "vgpu-manager"}
    _create(cluster, pod)
    return token(cluster, boundObjectRef={"apiVersion": "v1", "kind": "Pod", "name": pod["metadata"]["name"]})


def kubeconfig(cluster: Cluster, folder: Path, token: str) -> Path:
    """A kubeconfig with this token, in a file in `folder`."""
    document = json.loads(cluster.admin_kubeconfig.read_text())
    document["users"][0]["user"] = {"token": token}
    path = folder / "services.kubeconfig"
    path.write_text(json.dumps(document))
    return path


@contextmanager
def eager_claims(cluster: Cluster) -> Iterator[None]:
    """In the block the account has what components/eager-claims adds."""
    install(cluster)
    rules = cluster.api.get(_ROLE)["rules"]
    added = yaml.safe_load((_DEPLOY / "components/eager-claims/clusterrole.yaml").read_text())
    cluster.api.call("PATCH", _ROLE, added, content_type="application/json-patch+json")
    try:
        yield
    finally:
        cluster.api.patch(_ROLE, {"rules": rules})


def _read(*files: str) -> list[Object]:
    return [document for file in files for document in yaml.load_all((_DEPLOY / file).read_text(), yaml.CSafeLoader)]


def _create(cluster: Cluster, document: Object) -> None:
    try:
        cluster.api.create(_COLLECTIONS[document["kind"]], document)
    except ApiError as error:
        if error.status != HTTPStatus.CONFLICT:
            raise


@contextmanager
def allowed_prefix(api: Api) -> Iterator[None]:
    """Allows capacity names with the driver's prefix in the block. The API server applies that with a delay."""
    policy = f"{_COLLECTIONS['ValidatingAdmissionPolicy']}/vgpu-manager-requests"
    variables = api.get(policy)["spec"]["variables"]
    allowing = [variable | {"expression": "true"} if variable["name"] == "allowsPrefix" else variable for variable in variables]
    api.patch(policy, {"spec": {"variables": allowing}})
    try:
        yield
    finally:
        api.patch(policy, {"spec": {"variables": variables}})
