"""Each Helm command that the manual or the changelog prints runs with Helm 3 and Helm 4.

The API server, the controllers and the scheduler are real. The tests play kubelet, so that Helm's waits and hooks end. Other
modules run the most common commands with real pods.
"""

import os
import re
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest import mock

import pytest

from vgpu_placement import control_plane
from vgpu_simulator.cluster.api import ApiError
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_testkit import manual
from vgpu_testkit.cluster.crds import create_custom_resources
from vgpu_testkit.helm import CHART, MAJORS, find_helm, helm
from vgpu_testkit.kubectl.mixed_cluster import POOL, gpu_node

ROOT = CHART.parents[2]
CONTROLLERS = "daemonset-controller,disruption-controller,garbage-collector-controller"
NODE_LABELS = POOL | {"kubernetes.io/os": "linux", "nvidia.com/gpu.deploy.client": "true"}
INSTALL = "helm install vgpu CHART --namespace vgpu-manager --create-namespace --set platform=generic,sharesOnly=true"
UPGRADE = "helm upgrade vgpu CHART --namespace vgpu-manager --reuse-values"
UNINSTALL = "helm uninstall vgpu --namespace vgpu-manager --no-hooks --ignore-not-found"
# tests/images pushes the chart to a real registry.
PLACEHOLDERS = {f"oci://{manual.REGISTRY}gpu/vgpu": "dist/vgpu-*.tgz", "CHART": "dist/vgpu-*.tgz", "REVISION": "1"}
# What each subcommand prints. A command with another one fails until it is added here.
OUTPUT = {
    "history": "Install complete",
    "install": "STATUS: deployed",
    "list": "vgpu-manager",
    "rollback": "Rollback was a success",
    "show": "sharesOnly: false",
    "test": "log of /containerLogs/vgpu-manager/vgpu-test/selftest",
    "uninstall": 'release "vgpu" uninstalled',
    "upgrade": "STATUS: deployed",
}


@pytest.fixture(scope="module")
def plane():
    """A cluster with one labelled node, and with what the manual asks for before these commands."""
    programs = find_programs()[os.environ.get("K8S") or DEFAULT_RELEASE]
    with (
        mock.patch.object(control_plane, "_CONTROLLERS", f"{control_plane._CONTROLLERS},{CONTROLLERS}"),
        control_plane.control_plane(programs, client_qps=control_plane.RAISED_QPS) as running,
        _kubelet(running.api),
        _served_logs(running.certificates) as endpoint,
    ):
        node = gpu_node("node-a", {"cpu": "8", "memory": "32Gi", "pods": "110"}, NODE_LABELS)
        running.api.create("/api/v1/nodes", node | {"status": node["status"] | endpoint})
        running.api.create("/apis/node.k8s.io/v1/runtimeclasses", {"metadata": {"name": "nvidia"}, "handler": "nvidia"})
        create_custom_resources(running.api, "monitoring.coreos.com", "PodMonitor", "PrometheusRule")
        yield running


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """The folder in which the reader types. Another project's chart is the empty one of `helm create`."""
    folder = tmp_path_factory.mktemp("checkout")
    for name in ("deploy", "recipes"):
        (folder / name).symlink_to(ROOT / name)
    helm("package", CHART, f"--destination={folder}/dist")
    (folder / "otwld").mkdir()
    helm("create", folder / "otwld/ollama")
    values = re.search(r"(?s)`my-values.yaml`:\s+```yaml\n(.*?)```", (ROOT / "docs/operate/helm.md").read_text())[1]
    (folder / "my-values.yaml").write_text(values)
    return folder


@pytest.mark.parametrize("command", manual.helm_commands())
@pytest.mark.parametrize("major", MAJORS)
def test_printed_command_runs(plane, checkout, major, command):
    def run(line):
        for word, replacement in PLACEHOLDERS.items():
            line = line.replace(word, replacement)
        environment = os.environ | {"KUBECONFIG": str(plane.kubeconfig("admin"))}
        shell = ["bash", "-c", line.replace("helm", find_helm(major), 1)]
        done = subprocess.run(shell, cwd=checkout, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{line}\n{done.stdout}{done.stderr}"
        return done.stdout

    for earlier in _commands_before(command):
        run(earlier)

    assert OUTPUT[command.split()[1]] in run(command)


def _commands_before(command):
    """Returns the commands that give this one the release that it expects."""
    match command.split()[1:]:
        case ["show", *_]:
            return []
        case ["install", *_] | ["upgrade", "--install", *_]:
            return [UNINSTALL]
        case ["upgrade", release, chart, *_] if release != "vgpu":
            return [UNINSTALL, f"helm upgrade --install {release} {chart}"]
        case ["rollback", *_]:
            return [UNINSTALL, INSTALL, UPGRADE]
        case _:
            return [UNINSTALL, INSTALL]


@contextmanager
def _kubelet(api):
    """In the block, bound pods become Ready, or succeed if they never restart, and deleted ones go."""
    stopped = threading.Event()

    def serve():
        while not stopped.wait(0.3):  # real time: the interval of a poll
            for pod in api.get("/api/v1/pods?fieldSelector=spec.nodeName%3Dnode-a")["items"]:
                with suppress(ApiError):  # the pod is gone
                    _advance(api, pod)

    with ThreadPoolExecutor(1) as pool:
        serving = pool.submit(serve)
        try:
            yield
        finally:
            stopped.set()
    serving.result()


def _advance(api, pod):
    path = "/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"])
    if "deletionTimestamp" in pod["metadata"]:
        api.delete(path, grace_s=0)
    elif pod["status"]["phase"] == "Pending":
        containers = [{"name": container["name"], "imageID": container["image"]} for container in pod["spec"]["containers"]]
        running = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}], "containerStatuses": containers}
        api.patch(f"{path}/status", {"status": {"phase": "Succeeded"} if pod["spec"]["restartPolicy"] == "Never" else running})


@contextmanager
def _served_logs(certificates):
    """Yields the fields of a node's status that lead the API server to kubelet's port, where each log is its own path."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.certificate("tls"), certificates.key("tls"))
    with HTTPServer(("127.0.0.1", 0), _LogHandler) as server, ThreadPoolExecutor(1) as pool:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        pool.submit(server.serve_forever)
        try:
            yield {
                "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": server.server_port}},
            }
        finally:
            server.shutdown()


class _LogHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"log of {self.path}".encode())
