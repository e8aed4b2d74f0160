"""The webhook as a user installs it, from its manifests and image. Killing, replacing or removing it blocks no request."""

import json
import os
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu import rollout
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.node.daemons import kept_by
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu import deployment
from vgpu_testkit.cluster.vgpu.pods import claim_spec, request

_KUSTOMIZE = Path(__file__).parents[2] / "deploy/kustomize"
_CLASSES = _KUSTOMIZE / "base/deviceclasses.yaml"
_OURS = f"/api/v1/namespaces/{rollout.NAMESPACE}"
_REPLICAS = f"{_OURS}/pods?labelSelector=app.kubernetes.io/component=webhook"
_CONFIGURATION = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/vgpu-manager"
_PAUSE_S = 0.05


@pytest.fixture(scope="module")
def installed(running_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Only the webhook, the classes that claims name, and a namespace `shop` for those who create pods."""
    cluster = running_cluster
    rollout.import_images(cluster.machine)
    folder = tmp_path_factory.mktemp("webhook")
    parts = {kind: [os.path.relpath(_KUSTOMIZE / part, folder)] for kind, part in _PARTS.items()}
    (folder / "kustomization.yaml").write_text(json.dumps(parts))
    kubectl(cluster, "apply", "-k", str(folder))
    kubectl(cluster, "apply", "-f", str(_CLASSES))
    kubectl(cluster, "create", "namespace", "shop")
    _wait_rolled_out(cluster)
    yield cluster
    kubectl(cluster, "delete", "namespace", "shop", "--wait=false")
    kubectl(cluster, "delete", "-f", str(_CLASSES))
    deployment.remove_webhook(cluster)
    kubectl(cluster, "delete", "--ignore-not-found", "-k", str(folder))


_PARTS = {"resources": "namespace", "components": "components/webhook"}


def _wait_rolled_out(cluster: Cluster) -> None:
    kubectl(cluster, "rollout", "status", "deployment/vgpu-webhook", "-n", rollout.NAMESPACE, "--timeout=60s")


def _pod(name: str) -> Object:
    """Returns a pod that is sent to the webhook, but never scheduled."""
    container = {"name": "main", "image": "x", "resources": {"claims": [{"name": "gpu"}]}}
    claims = [{"name": "gpu", "resourceClaimName": name}]
    return {"metadata": {"name": name}, "spec": {"schedulerName": "nobody", "containers": [container], "resourceClaims": claims}}


def _create(cluster: Cluster, namespace: str, name: str, query: str = "") -> None:
    """A claim, and a pod that uses it."""
    claims = f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaims"
    spec = claim_spec(request("gpu", memory="8Gi", cores="30"))
    cluster.api.create(claims + query, {"metadata": {"name": name}, "spec": spec})
    cluster.api.create(f"/api/v1/namespaces/{namespace}/pods{query}", _pod(name))


def _create_with_limits(cluster: Cluster, limits: Object) -> None:
    spec = {"containers": [{"name": "main", "image": "x", "resources": {"limits": limits}}]}
    cluster.api.create("/api/v1/namespaces/shop/pods?dryRun=All", {"metadata": {"name": "limited"}, "spec": spec})


@contextmanager
def _steady_creations(cluster: Cluster) -> Iterator[None]:
    """In the block, claims and pods are created one after the other. Each of them must be there at the end."""
    is_over, made, rejected = threading.Event(), list[str](), list[str]()

    def create() -> None:
        while not is_over.wait(_PAUSE_S):
            name = f"p-{len(made) + len(rejected)}"
            try:
                _create(cluster, "shop", name)
                made.append(name)
            except ApiError as error:
                rejected.append(str(error))

    thread = threading.Thread(target=create)
    thread.start()
    try:
        wait_until(lambda: len(made) > 10, "pods are created")
        yield
        before = len(made)
        wait_until(lambda: len(made) > before + 10, "pods are still created")
    finally:
        is_over.set()
        thread.join()
    stored = {pod["metadata"]["name"] for pod in cluster.api.get("/api/v1/namespaces/shop/pods")["items"]}
    cluster.api.delete("/api/v1/namespaces/shop/pods")
    cluster.api.delete("/apis/resource.k8s.io/v1/namespaces/shop/resourceclaims")
    assert rejected == []
    assert stored == {*made}


@contextmanager
def _needed(cluster: Cluster) -> Iterator[None]:
    """In the block, nothing is created that the webhook has not answered about."""
    _set_failure_policy(cluster, "Fail")
    yield
    _set_failure_policy(cluster, "Ignore")


def _set_failure_policy(cluster: Cluster, policy: str) -> None:
    """Returns when the API server follows it."""
    entries = cluster.api.get(_CONFIGURATION)["webhooks"]
    patch = [{"op": "replace", "path": f"/webhooks/{n}/failurePolicy", "value": policy} for n in range(len(entries))]
    kubectl(cluster, "patch", "validatingwebhookconfiguration", "vgpu-manager", "--type=json", f"--patch={json.dumps(patch)}")


def _keepers(cluster: Cluster) -> list[int]:
    """The first process of each replica's container."""
    state = cluster.root / "c/state/io.containerd.runtime.v2.task/k8s.io"
    statuses = [status for pod in _replicas(cluster) for status in pod["status"]["containerStatuses"]]
    names = [status["containerID"].removeprefix("containerd://") for status in statuses]
    return [int((state / name / "init.pid").read_text()) for name in names]


def _restarts(cluster: Cluster) -> int:
    pods = cluster.api.get(_REPLICAS)["items"]
    return sum(status["restartCount"] for pod in pods for status in pod["status"].get("containerStatuses", []))


def _kill_services(cluster: Cluster) -> None:
    """Kills the serving process in both replicas at once. The supervisor restarts it."""
    for keeper in _keepers(cluster):
        os.kill(kept_by(keeper), signal.SIGKILL)


def _kill_containers(cluster: Cluster) -> None:
    before = _restarts(cluster)
    for keeper in _keepers(cluster):
        os.kill(keeper, signal.SIGKILL)
    wait_until(lambda: _restarts(cluster) == before + 2, "both containers are started again")


def _restart(cluster: Cluster) -> None:
    kubectl(cluster, "rollout", "restart", "deployment/vgpu-webhook", "-n", rollout.NAMESPACE)


def _renew_certificate(cluster: Cluster) -> None:
    """As if the certificate were near its end. Returns when both replicas show the next one."""
    secret = f"{_OURS}/secrets/vgpu-webhook"
    before = _ends(cluster)
    cluster.api.patch(secret, {"data": dict.fromkeys(cluster.api.get(secret)["data"])})
    wait_until(lambda: len(_ends(cluster)) == 1 and _ends(cluster) != before, "both replicas show the same new certificate")


def _grow_old(cluster: Cluster) -> None:
    """As if a day had passed since the paths were made at which the API server asks. Returns when it asks at others."""
    entries = cluster.api.get(_CONFIGURATION)["webhooks"]
    path = {entry["name"]: f"/1000000000-{0xFEED:032x}/{entry['name'].partition('.')[0]}" for entry in entries}
    old = [{"name": name, "clientConfig": {"service": {"path": path}}} for name, path in path.items()]
    kubectl(cluster, "patch", "validatingwebhookconfiguration", "vgpu-manager", f"--patch={json.dumps({'webhooks': old})}")
    wait_until(lambda: not {*path.values()} & {*_paths(cluster).values()}, "all paths are replaced")


def _paths(cluster: Cluster) -> dict[str, str]:
    """Where the API server asks, by the name of the entry."""
    entries = cluster.api.get(_CONFIGURATION)["webhooks"]
    return {entry["name"]: entry["clientConfig"]["service"].get("path", "") for entry in entries}


def _replicas(cluster: Cluster) -> list[Object]:
    """The webhook's pods. A terminating one is still listed after its process has exited."""
    return [pod for pod in cluster.api.get(_REPLICAS)["items"] if "deletionTimestamp" not in pod["metadata"]]


def _ends(cluster: Cluster) -> set[str]:
    """When the certificates end that the replicas show."""
    names = [pod["metadata"]["name"] for pod in _replicas(cluster)]
    pages = [cluster.api.call("GET", f"{_OURS}/pods/{name}:9406/proxy/metrics") for name in names]
    return {line for page in pages for line in page.splitlines() if line.startswith("vgpu_webhook_certificate_end_seconds")}


@pytest.mark.parametrize("kill", [_kill_services, _kill_containers])
def test_no_pod_is_lost_or_waits_when_all_replicas_are_killed(installed: Cluster, kill: Callable[[Cluster], None]) -> None:
    with _steady_creations(installed):
        kill(installed)
        _wait_rolled_out(installed)

    with _needed(installed):
        wait_until(partial(_is_asked, installed), "the webhook is asked again")


def _is_asked(cluster: Cluster) -> bool:
    try:
        _create(cluster, "shop", "rehearsed", "?dryRun=All")
    except ApiError:
        return False
    return True


@pytest.mark.parametrize("change", [_restart, _renew_certificate, _grow_old])
def test_api_server_always_gets_an_answer_while_the_webhook_is_replaced(
    installed: Cluster, change: Callable[[Cluster], None]
) -> None:
    with _needed(installed), _steady_creations(installed):
        change(installed)
        _wait_rolled_out(installed)


def test_only_the_api_server_gets_an_answer(installed: Cluster) -> None:
    """Every pod can reach the webhook. If it answered them, they could use up the budgets of others."""
    (address, *_) = [pod["status"]["podIP"] for pod in _replicas(installed)]
    claim = {"metadata": {"name": "forged"}, "spec": claim_spec(request("gpu", memory="8Gi", cores="30"))}
    asked = {"uid": "7", "resource": {"resource": "resourceclaims"}, "operation": "CREATE", "namespace": "shop", "object": claim}

    def status(path: str) -> str:
        curl = ("curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}", "-d", json.dumps({"request": asked}))
        command = [*installed.command_prefix, *curl, f"https://{address}:9443{path}"]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    secret = _paths(installed)["claims.manager.nvidia.com"]
    assert status(secret) == "200"
    assert [status(path) for path in ("/", "/claims", "/claims/validate", secret[:-7], f"{secret}/")] == ["404"] * 5


def test_what_kubectl_has_removed_of_the_entries_is_there_again(installed: Cluster) -> None:
    kubectl(installed, "replace", "-f", str(_KUSTOMIZE / "components/webhook/admission.yaml"))

    installed.api.wait_for(_CONFIGURATION, lambda found: all("caBundle" in entry["clientConfig"] for entry in found["webhooks"]))
    assert "" not in _paths(installed).values()
    with _needed(installed):
        wait_until(partial(_is_asked, installed), "the API server trusts the webhook")


def test_namespace_budget_is_enforced_with_the_webhooks_own_permissions(installed: Cluster) -> None:
    kubectl(installed, "create", "namespace", "frugal")
    kubectl(installed, "label", "namespace", "frugal", "manager.nvidia.com/gpu-memory-budget=12Gi")
    claims = "/apis/resource.k8s.io/v1/namespaces/frugal/resourceclaims"
    spec = claim_spec(request("gpu", memory="8Gi", cores="30"))
    installed.api.create(claims, {"metadata": {"name": "first"}, "spec": spec})

    with pytest.raises(ApiError, match="namespace frugal is limited to 12Gi of GPU memory; its claims have 8Gi"):
        installed.api.create(claims, {"metadata": {"name": "second"}, "spec": spec})

    installed.api.delete(f"{claims}/first")
    installed.api.create(claims, {"metadata": {"name": "second"}, "spec": spec})
    kubectl(installed, "delete", "namespace", "frugal", "--wait=false")


def test_system_and_excluded_namespaces_bypass_an_unavailable_webhook(installed: Cluster) -> None:
    kubectl(installed, "create", "namespace", "excluded")
    kubectl(installed, "label", "namespace", "excluded", "manager.nvidia.com/webhook=off")
    deployment.remove_webhook(installed)

    _create(installed, "shop", "unchecked", "?dryRun=All")
    _create_with_limits(installed, {"memory": "1Gi", "manager.nvidia.com/memory": "0"})
    _create_with_limits(installed, {"nvidia.com/gpu": "1"})
    for count in ({}, {"nvidia.com/gpu": "1"}):
        with pytest.raises(ApiError, match=r"failed calling webhook .*short-form\.manager"):
            _create_with_limits(installed, {"manager.nvidia.com/memory": "8Gi", **count})
    with _needed(installed):
        wait_until(lambda: not _is_asked(installed), "the API server misses the webhook")
        for namespace in ("kube-system", rollout.NAMESPACE, "excluded"):
            _create(installed, namespace, "unchecked", "?dryRun=All")
    kubectl(installed, "delete", "namespace", "excluded", "--wait=false")
