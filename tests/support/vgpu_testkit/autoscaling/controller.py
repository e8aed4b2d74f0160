"""components/autoscaling on a test cluster, with the controller as a process that has its account's token and a pod."""

import json
import os
import subprocess
import sys
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_testkit.cluster.vgpu import account
from vgpu_testkit.logs.watched import watch_process
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS

OWN_PODS = f"/api/v1/namespaces/{account.NAMESPACE}/pods"
USER = f"system:serviceaccount:{account.NAMESPACE}:vgpu-controller"
OURS = {"manager.nvidia.com/vgpu": "true"}

_DEPLOY = Path(__file__).parents[4] / "deploy/kustomize"
_FILES = ("base/controller", "karpenter/admission", "components/autoscaling/rbac", "components/autoscaling/attempts")
_DRA_PLUGIN = {"name": "dra-plugin", "image": "none"}
_LABELS = {"app.kubernetes.io/name": "vgpu-manager", "app.kubernetes.io/part-of": "vgpu-manager"}
# The controller finds its pod by the host name.
_PROGRAM = """
import json, socket, sys
from vgpu_controller import app
socket.sethostname(sys.argv.pop(1))
for timer, value in json.loads(sys.argv.pop(1)).items():
    module, name = timer.split(":")
    getattr(sys.modules[module], name)
    setattr(sys.modules[module], name, value)
app.main()
"""
SHORT_TIMERS = {
    "vgpu_controller.placeholders.service:_PASS_S": 0.1,
    "vgpu_controller.placeholders.policy.planner:PATIENCE_S": 0,
    "vgpu_controller.placeholders.policy.planner:BINDING_S": 0,
}


@contextmanager
def installed(cluster: Cluster) -> Iterator[None]:
    """In the block the component's objects exist, without the Deployment. dra-plugin's DaemonSet needs a second label."""
    account.install(cluster)
    documents = [document for name in _FILES for document in yaml.safe_load_all((_DEPLOY / f"{name}.yaml").read_text())]
    spec = {"nodeSelector": OURS | {"nvidia.com/gpu.deploy.client": "true"}, "containers": [_DRA_PLUGIN]}
    spec |= {"tolerations": [{"operator": "Exists"}], "terminationGracePeriodSeconds": 0}
    daemon_set = {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": "vgpu-manager", "namespace": account.NAMESPACE, "labels": _LABELS},
        "spec": {"selector": {"matchLabels": _LABELS}, "template": {"metadata": {"labels": _LABELS}, "spec": spec}},
    }
    manifest = cluster.root / "autoscaling.yaml"
    manifest.write_text(yaml.safe_dump_all([daemon_set, *(item for item in documents if item["kind"] != "Deployment")]))
    try:
        kubectl(cluster, "apply", "--validate=false", "-f", str(manifest))
        yield
    finally:
        kubectl(cluster, "delete", "--ignore-not-found", "--wait=false", "-f", str(manifest))


@contextmanager
def running_controller(cluster: Cluster, *arguments: str, timers: Mapping[str, float]) -> Iterator[subprocess.Popen[bytes]]:
    """A new replica, which need not wait for its predecessor's Lease. Its pod is deleted afterwards."""
    name, api = f"vgpu-controller-{uuid.uuid4().hex[:8]}", cluster.api
    folder = cluster.root / name[-8:]
    folder.mkdir()
    spec = {"schedulerName": "none", "serviceAccountName": "vgpu-controller", "containers": [{"name": "main", "image": "none"}]}
    api.create(OWN_PODS, {"metadata": {"name": name}, "spec": spec})
    api.delete(f"/apis/coordination.k8s.io/v1/namespaces/{account.NAMESPACE}/leases/vgpu-controller")
    environment = {**os.environ, **SERVICE_OPTIONS, "KUBECONFIG": str(kubeconfig(cluster, folder))}
    command = ["unshare", "--uts", sys.executable, "-c", _PROGRAM, name, json.dumps(dict(timers))]
    watch_process("controller", folder / "log")
    with (folder / "log").open("ab") as log:
        options = (f"--run-dir={folder}", "--placeholders=true", *arguments)
        process = subprocess.Popen(
            [*command, *options], env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
    try:
        yield process
    finally:
        process.kill()
        process.wait()
        sys.stdout.write((folder / "log").read_text())
        api.delete(f"{OWN_PODS}/{name}")


def kubeconfig(cluster: Cluster, folder: Path) -> Path:
    """A kubeconfig with a token of the controller's account."""
    token = cluster.api.create(f"/api/v1/namespaces/{account.NAMESPACE}/serviceaccounts/vgpu-controller/token", {"spec": {}})
    return account.kubeconfig(cluster, folder, token["status"]["token"])


def placeholders(cluster: Cluster) -> list[Object]:
    """The placeholders that exist now."""
    found: list[Object] = cluster.api.get(f"{OWN_PODS}?labelSelector=app.kubernetes.io/name=vgpu-placeholder")["items"]
    return found


def requested_gpus(cluster: Cluster) -> int:
    """The GPUs of the placeholders that an autoscaler would see."""
    visible = (pod for pod in placeholders(cluster) if pod["status"].get("conditions", [{}])[0].get("reason") == "Unschedulable")
    return sum(int(pod["spec"]["containers"][0]["resources"]["requests"].get("nvidia.com/gpu", 0)) for pod in visible)
