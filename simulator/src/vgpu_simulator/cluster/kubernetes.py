"""A real Kubernetes cluster on this machine: starts it, kills and restarts its components, and removes it.

It has one node, and more by `add_node`. Real are kube-apiserver (Node authorizer, RBAC), etcd, kube-controller-manager,
kube-scheduler, kubelet, the runtime and the pods' networks. There is no kube-proxy and no DNS. The cluster writes into one folder
and listens only within its own namespaces (`namespace`), so several clusters can run at once. All calls block. Tests ask the API
server through `api`, any other client on this host uses `admin_kubeconfig`.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

from vgpu_simulator.cluster import config
from vgpu_simulator.cluster.api import Api, Object
from vgpu_simulator.cluster.certificates import Certificates
from vgpu_simulator.cluster.components import API_PORT, control_plane
from vgpu_simulator.cluster.config import Settings
from vgpu_simulator.cluster.machine import KUBELET, Machine, runtime_of
from vgpu_simulator.cluster.namespace import Network
from vgpu_simulator.cluster.process import ClusterFailed, ClusterProcess
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_simulator.containerd.process import RuntimeProcess

CONTAINERD = "containerd"
_API_SERVER = "kube-apiserver"
_CONTROLLERS = ("kube-controller-manager", "kube-scheduler")
_READY_S = 60.0


class Cluster:
    """One cluster in a folder of its own, whose path must be short: kubelet's sockets lie below it."""

    def __init__(
        self,
        root: Path,
        *,
        containerd: Path,
        release: str = DEFAULT_RELEASE,
        node_name: str = "vgpu-node",
        nri: bool = True,
        request_timeout: str = "2s",
        feature_gates: Mapping[str, bool] | None = None,
        kubelet_config: Mapping[str, object] | None = None,
        image_store: Path | None = None,
        controller_qps: int | None = config.CONTROLLER_QPS,
    ) -> None:
        """`containerd` is the runtime's program: containerd or crio. `release` is the line of Kubernetes.

        `feature_gates` override those of `Programs`, and `kubelet_config` overrides fields of the KubeletConfiguration.
        Each node starts with the images of `image_store`, which `containerd.image_store` has made for this containerd.
        With a `controller_qps` of None, the controllers have Kubernetes' default rate limit.

        Raises:
            ClusterFailed: that release is not built.
        """
        programs = find_programs().get(release)
        if programs is None:
            raise ClusterFailed(f"Kubernetes {release} is not built: run make cluster K8S={release}")
        self.root = root
        self._runtime_name = runtime_of(containerd).name
        self.node_name = node_name
        self.version = programs.version
        self._settings = Settings(
            root=root,
            programs=programs,
            node_name=node_name,
            cgroup=f"vgpu-cluster-{root.name}",
            runtime_socket=root / f"c/{self._runtime_name}.sock",
            feature_gates={**programs.feature_gates, **(feature_gates or {})},
            kubelet_config=kubelet_config or {},
            image_store=image_store,
            controller_qps=controller_qps,
        )
        self._containerd_program = containerd
        self._containerd_options: dict[str, Any] = {"nri": nri, "request_timeout": request_timeout}
        parts = control_plane(self._settings)
        self.machine = self._make_machine(self._settings, ports=[part.port for part in parts])
        self._others: list[Machine] = []
        self._processes = {
            part.name: ClusterProcess(
                part, program=programs.folder / part.name, log=self.log(part.name), namespace=self.machine.namespace
            )
            for part in parts
        } | {KUBELET: self.machine.kubelet}

    @property
    def containerd(self) -> RuntimeProcess:
        """The node's runtime, once the cluster was started."""
        return self.machine.containerd

    @property
    def components(self) -> tuple[str, ...]:
        """What `kill`, `restart` and `pid` take."""
        return (*self._processes, CONTAINERD)

    @property
    def kubelet_root(self) -> Path:
        """Kubelet's folder: plugins, plugins_registry and pod-resources lie in it. Inside it is /var/lib/kubelet too."""
        return self._settings.kubelet_root

    @property
    def cdi_dir(self) -> Path:
        return self.machine.cdi_dir

    @property
    def admin_kubeconfig(self) -> Path:
        """A kubeconfig that may do anything, for this host."""
        return self._settings.kubeconfig("admin")

    @property
    def inner_kubeconfig(self) -> Path:
        """The same for what runs by `command_prefix`, without the relay between."""
        return self._settings.kubeconfig("admin-inside")

    @property
    def kubectl(self) -> Path:
        """The program, of the cluster's own release."""
        return self._settings.programs.folder / "kubectl"

    @property
    def command_prefix(self) -> tuple[str, ...]:
        """What makes a program run in the node's network and mounts."""
        return self.machine.command_prefix

    @property
    def certificates(self) -> Certificates:
        """The keys and certificates of its components. It trusts those that are made here."""
        return self._settings.certificates

    @property
    def server(self) -> str:
        """The API server's address for this host."""
        return f"https://127.0.0.1:{self.machine.namespace.host_port(API_PORT)}"

    @property
    def audit_log(self) -> Path:
        """Everything that changed something, one JSON object a line."""
        return self._settings.audit_log

    @cached_property
    def api(self) -> Api:
        """The API server, as admin."""
        certificates = self._settings.certificates
        return Api(
            self.machine.namespace.host_port(API_PORT),
            authority=str(certificates.authority),
            certificate=str(certificates.certificate("admin")),
            key=str(certificates.key("admin")),
        )

    def start(self) -> None:
        """Starts everything on what the folder holds; returns when the node is Ready and pods can be created."""
        with self._stopped_on_failure():
            self._launch_api_server()
            self.containerd.start()  # in the seconds in which the API server gets ready
            self._start_clients(*_CONTROLLERS, KUBELET)
            self.wait_node_ready()

    def start_control_plane(self) -> None:
        """Starts everything except the runtime and kubelet, so the cluster has no node. Returns when pods can be created."""
        with self._stopped_on_failure():
            self._launch_api_server()
            self._start_clients(*_CONTROLLERS)

    def stop(self) -> None:
        """Ends everything, pods included, at once: processes, namespaces, mounts, cgroups. What lies in the folder stays.

        Bears repetition.
        """
        for process in self._processes.values():
            process.kill()
        for machine in (*self._others, self.machine):
            machine.stop()

    def kill(self, name: str) -> None:
        """Ends one component by SIGKILL; what it started lives on."""
        if name == CONTAINERD:
            self.containerd.kill()
        else:
            self._processes[name].kill()

    def restart(self, name: str) -> None:
        """Ends one component as its service manager does, where it runs, and starts it; returns when it is healthy."""
        if name == CONTAINERD:
            self.containerd.restart()
            return
        self._processes[name].terminate()
        self._processes[name].launch()
        self._processes[name].wait_healthy()

    @contextmanager
    def runtime(self, *, nri: bool) -> Iterator[None]:
        """In the block the runtime has NRI, or has none: it is started again at both ends. Containers live on."""
        before, self.containerd.nri = self.containerd.nri, nri
        self.restart(CONTAINERD)
        try:
            yield
        finally:
            self.containerd.nri = before
            self.restart(CONTAINERD)

    def pid(self, name: str) -> int | None:
        """The process of a component, None while it does not run."""
        if name == CONTAINERD:
            return self.containerd.pid
        return self._processes[name].pid

    def log(self, name: str) -> Path:
        """Where a component writes what it does."""
        return self.root / (f"c/{self._runtime_name}.log" if name == CONTAINERD else f"logs/{name}.log")

    def log_tail(self, name: str) -> str:
        """The last lines of what a component wrote."""
        return self.containerd.log_tail() if name == CONTAINERD else self._processes[name].log_tail()

    def audit_events(self) -> Iterator[Object]:
        """What has changed something so far, the oldest first."""
        return (event for event in self._audited() if event["verb"] != "watch")

    def slice_watches(self, user: str) -> int:
        """How many watches of ResourceSlices this user has started."""
        return sum(event["stage"] == "ResponseStarted" and event["user"]["username"] == user for event in self._audited())

    def wait_node_ready(self, *, timeout_s: float = _READY_S) -> Object:
        """The node, once its condition Ready is True."""
        return self.api.wait_for(f"/api/v1/nodes/{self.node_name}", is_ready, timeout_s=timeout_s)

    def add_node(self, name: str) -> Machine:
        """Starts one more node, and returns when it is Ready. It ends with the cluster."""
        number = len(self._others) + 1
        # Not a longer name: the path of our socket for kubelet then has the 107 bytes that there is room for.
        root = self.root / str(number)
        settings = replace(
            self._settings,
            root=root,
            node_name=name,
            cgroup=f"{self._settings.cgroup}-{number}",
            runtime_socket=root / f"c/{self._runtime_name}.sock",
            network=Network(number),
        )
        machine = self._make_machine(settings)
        self._others.append(machine)
        machine.join(self.machine)
        self.api.wait_for(f"/api/v1/nodes/{name}", is_ready, timeout_s=_READY_S)
        return machine

    def _audited(self) -> Iterator[Object]:
        *lines, _incomplete = self.audit_log.read_text().split("\n") if self.audit_log.exists() else [""]
        return map(json.loads, lines)

    def _make_machine(self, settings: Settings, *, ports: Iterable[int] = ()) -> Machine:
        return Machine(settings, containerd=self._containerd_program, options=self._containerd_options, ports=ports)

    @contextmanager
    def _stopped_on_failure(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self.stop()
            raise

    def _launch_api_server(self) -> None:
        self.machine.open()
        self._configure()
        self.restart("etcd")
        self._processes[_API_SERVER].launch()

    def _start_clients(self, *names: str) -> None:
        """Starts these components as soon as the API server is ready."""
        self._processes[_API_SERVER].wait_healthy()
        for name in names:
            self._processes[name].launch()
        for name in names:
            self._processes[name].wait_healthy()
        # No pod is admitted to a namespace before it has this.
        self.api.wait_for("/api/v1/namespaces/default/serviceaccounts/default", lambda _: True)

    def _configure(self) -> None:
        certificates = self._settings.certificates
        certificates.make(config.identities(self._settings))
        inside = f"https://127.0.0.1:{API_PORT}"
        for name in (KUBELET, *_CONTROLLERS):
            self._settings.kubeconfig(name).write_text(config.kubeconfig(certificates, name, inside))
        self.inner_kubeconfig.write_text(config.kubeconfig(certificates, "admin", inside))
        self.admin_kubeconfig.write_text(config.kubeconfig(certificates, "admin", self.server))


def is_ready(node: Object) -> bool:
    """Whether a node, or a pod, has the condition Ready."""
    conditions = node.get("status", {}).get("conditions", [])
    return any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)
