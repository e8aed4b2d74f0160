"""etcd, kube-apiserver, kube-controller-manager and kube-scheduler on free ports of 127.0.0.1. Needs no root.

There is no kubelet: a node is a Node object, and a scheduled pod stays Pending on it.
"""

import base64
import http.client
import json
import random
import socket
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path

from vgpu_simulator.cluster import components, config
from vgpu_simulator.cluster.api import Api, Object
from vgpu_simulator.cluster.certificates import Certificates, Identity
from vgpu_simulator.cluster.components import Component
from vgpu_simulator.cluster.process import ClusterFailed, ClusterProcess
from vgpu_simulator.cluster.programs import Programs

RAISED_QPS = 500
"""A `client_qps` at which CPU time sets the pace. It hides the delays that the default limits cause in a real cluster."""

_LOCAL = ("IP:127.0.0.1",)
_IDENTITIES = (
    Identity(name="tls", user="server", alternatives=_LOCAL),
    Identity(name="admin", user="kubernetes-admin", groups=("system:masters",)),
    # The entry for early hints matches this user. The group replaces the service accounts of its controllers.
    Identity(name="kube-controller-manager", user="system:kube-controller-manager", groups=("system:masters",)),
    Identity(name="kube-scheduler", user="system:kube-scheduler"),
)
# Without the node lifecycle controller, which would taint the nodes because no kubelet reports for them.
_CONTROLLERS = "deployment-controller,job-controller,replicaset-controller,resourceclaim-controller,serviceaccount-controller"
# Source: kubernetes pkg/kubeapiserver/default_storage_factory_builder.go.
_ETCD_FOLDERS = {"Node": "minions", "Pod": "pods", "ResourceClaim": "resourceclaims", "ResourceSlice": "resourceslices"}
_PORTS = range(15000, 30000)
_PUTS_PER_TRANSACTION = 100  # etcd allows 128


class _Host:
    """Where the processes run: on this machine, in no namespaces of their own."""

    prefix = ()

    def host_port(self, port: int) -> int:
        return port


class ControlPlane:
    """The running processes of one cluster."""

    def __init__(self, root: Path, programs: Programs, stack: ExitStack, *, client_qps: int | None = None) -> None:
        self.root = root
        self.certificates = certificates = Certificates(root / "pki")
        certificates.make(_IDENTITIES)
        self._programs, self._stack = programs, stack
        self._client_limits = {"qps": client_qps, "burst": 2 * client_qps} if client_qps else {}
        self._processes: dict[str, ClusterProcess] = {}
        self._ports: dict[str, int] = {}
        self.api_port = free_port()
        for name in ("admin", "kube-controller-manager", "kube-scheduler"):
            self.kubeconfig(name).write_text(config.kubeconfig(certificates, name, f"https://127.0.0.1:{self.api_port}"))
        self.api = self._as_admin(self.api_port)

    def kubeconfig(self, name: str) -> Path:
        return self.root / f"{name}.kubeconfig"

    def pid(self, name: str) -> int:
        """The process of a component.

        Raises:
            ClusterFailed: it has exited.
        """
        process = self._processes[name]
        if (pid := process.pid) is None:
            raise ClusterFailed(f"{name} has exited\n{process.log_tail()}")
        return pid

    def metrics(self, name: str) -> str:
        """Returns the Prometheus metrics of a Kubernetes component."""
        return self._as_admin(self._ports[name]).call("GET", "/metrics")

    def start(self, stored: Iterable[Object]) -> None:
        """Returns when pods can be created."""
        etcd = components.etcd(self.root, port=free_port(), peer_port=free_port())
        self._run(etcd)
        _store(etcd.port, stored)
        self._run(self._api_server(etcd.port))
        self._run(
            self._client("kube-controller-manager", "kube-controller-manager", f"--controllers={_CONTROLLERS}"),
            # /readyz waits for the scheduler's caches.
            self._client("kube-scheduler", "kube-scheduler", path="/readyz"),
        )
        self.api.wait_for("/api/v1/namespaces/default/serviceaccounts/default", bool, timeout_s=120)

    def restart_scheduler(self, settings: Object) -> None:
        """With these fields of KubeSchedulerConfiguration. Returns when its caches are filled."""
        file = self.root / "scheduler.json"
        connection = {"kubeconfig": str(self.kubeconfig("kube-scheduler")), **self._client_limits}
        head = {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration"}
        file.write_text(json.dumps({**head, "clientConnection": connection, **settings}))
        self._processes["kube-scheduler"].kill()
        self._run(self._client("kube-scheduler", "kube-scheduler", f"--config={file}", path="/readyz"))

    def run_module(self, component: Component, *, kubeconfig: str = "admin") -> None:
        """Runs Python with the component's arguments and the kubeconfig of that name. It replaces a process of that name."""
        if component.name in self._processes:
            self._processes[component.name].kill()
        arguments = (f"KUBECONFIG={self.kubeconfig(kubeconfig)}", sys.executable, *component.arguments)
        self._launch(replace(component, arguments=arguments), Path("/usr/bin/env")).wait_healthy()

    def _as_admin(self, port: int) -> Api:
        files = self.certificates
        return Api(port, authority=str(files.authority), certificate=str(files.certificate("admin")), key=str(files.key("admin")))

    def _run(self, *components: Component) -> None:
        for process in [self._launch(one, self._programs.folder / one.name) for one in components]:
            process.wait_healthy()

    def _launch(self, component: Component, program: Path) -> ClusterProcess:
        process = ClusterProcess(component, program=program, log=self.root / f"{component.name}.log", namespace=_Host())
        self._processes[component.name] = process
        self._ports[component.name] = component.port
        self._stack.callback(process.kill)
        process.launch()
        return process

    def _api_server(self, etcd_port: int) -> Component:
        arguments = (
            *self._serving(self.api_port),
            f"--etcd-servers=http://127.0.0.1:{etcd_port}",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--authorization-mode=RBAC",
            "--allow-privileged=true",  # as kubeadm sets it; gpu-setup and mps need it
            # It taints a new node as not ready, and only the node lifecycle controller removes that.
            "--disable-admission-plugins=TaintNodesByCondition",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-signing-key-file={self.certificates.service_account_key}",
            f"--service-account-key-file={self.certificates.service_account_public_key}",
            *(f"--runtime-config={one}" for one in self._programs.runtime_config),
        )
        return Component(name="kube-apiserver", arguments=arguments, port=self.api_port, scheme="https", path="/readyz")

    def _client(self, name: str, user: str, *more: str, path: str = "/healthz") -> Component:
        port = free_port()
        limits = (f"--kube-api-{limit}={value}" for limit, value in self._client_limits.items())
        arguments = (*self._serving(port), f"--kubeconfig={self.kubeconfig(user)}", "--leader-elect=false", *limits)
        return Component(name=name, arguments=(*arguments, *more), port=port, scheme="https", path=path)

    def _serving(self, port: int) -> tuple[str, ...]:
        return (
            "--bind-address=127.0.0.1",
            f"--secure-port={port}",
            f"--client-ca-file={self.certificates.authority}",
            f"--tls-cert-file={self.certificates.certificate('tls')}",
            f"--tls-private-key-file={self.certificates.key('tls')}",
            "--feature-gates=" + ",".join(f"{name}=true" for name in self._programs.feature_gates),
        )


@contextmanager
def control_plane(programs: Programs, stored: Iterable[Object] = (), *, client_qps: int | None = None) -> Iterator[ControlPlane]:
    """A new cluster, which is removed after the block.

    `stored` are objects with their status, as an API server has returned them. They are written directly into etcd: through the
    API server, a large cluster takes minutes to fill. `client_qps` replaces the default rate limits of the scheduler and of each
    controller, which are 50 and 20 requests a second.
    """
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vgpu-placement-")))
        plane = ControlPlane(root, programs, stack, client_qps=client_qps)
        plane.start(stored)
        yield plane


def free_port() -> int:
    """Returns a port below the ephemeral range, which no outgoing connection can take before its server starts."""
    while True:
        with suppress(OSError), socket.create_server(("127.0.0.1", port := random.choice(_PORTS))):
            return port


def _store(etcd_port: int, objects: Iterable[Object]) -> None:
    puts = ({"requestPut": {"key": _base64(_etcd_key(one)), "value": _base64(json.dumps(one))}} for one in objects)
    with closing(http.client.HTTPConnection("127.0.0.1", etcd_port, timeout=60)) as connection:
        while batch := list(islice(puts, _PUTS_PER_TRANSACTION)):
            connection.request("POST", "/v3/kv/txn", json.dumps({"success": batch}))
            response = connection.getresponse()
            text = response.read().decode()
            if response.status != http.HTTPStatus.OK:
                raise ClusterFailed(f"etcd rejected the objects of the filled cluster: {text}")


def _etcd_key(document: Object) -> str:
    metadata = document["metadata"]
    return "/".join(filter(None, ("/registry", _ETCD_FOLDERS[document["kind"]], metadata.get("namespace"), metadata["name"])))


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
