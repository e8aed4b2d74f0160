"""One node of a test cluster: its namespaces, its container runtime and its kubelet.

The cluster's control plane runs on the first one (`kubernetes`). Further ones join it. Each has a network of its own, and a cable
connects it to that of the first.
"""

import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from vgpu_simulator.cluster import cgroups, config
from vgpu_simulator.cluster.components import API_PORT, node_agent
from vgpu_simulator.cluster.config import Settings
from vgpu_simulator.cluster.namespace import Namespace, connect
from vgpu_simulator.cluster.process import ClusterFailed, ClusterProcess
from vgpu_simulator.containerd.configuration import Cni
from vgpu_simulator.containerd.daemon import Containerd
from vgpu_simulator.containerd.image_store import link_store
from vgpu_simulator.containerd.process import RuntimeProcess
from vgpu_simulator.crio.daemon import Crio

KUBELET = "kubelet"


class Machine:
    """A node in a folder of its own. `open` makes its namespaces; what runs there is started after that."""

    def __init__(self, settings: Settings, *, containerd: Path, options: dict[str, Any], ports: Iterable[int] = ()) -> None:
        """`options` are further arguments of `RuntimeProcess`; `ports` are those inside that the host can reach."""
        self.settings = settings
        agent = node_agent(settings)
        self.namespace = Namespace(
            settings.root / "ns",
            kubelet_root=settings.kubelet_root,
            cgroup=settings.cgroup,
            ports=[agent.port, *ports],
            network=settings.network,
        )
        self.kubelet = ClusterProcess(
            agent,
            program=settings.programs.folder / KUBELET,
            log=settings.root / "logs/kubelet.log",
            namespace=self.namespace,
        )
        self._program = containerd
        self._options = options
        self._containerd: RuntimeProcess | None = None

    @property
    def containerd(self) -> RuntimeProcess:
        """The node's runtime, once the node was opened."""
        if self._containerd is None:
            raise ClusterFailed("the cluster was not started")
        return self._containerd

    @property
    def cdi_dir(self) -> Path:
        return self.settings.root / "c/cdi"

    @property
    def command_prefix(self) -> tuple[str, ...]:
        """What makes a program run in the node's network and mounts."""
        return self.namespace.prefix

    def open(self) -> None:
        """Makes the namespaces and the configuration; starts nothing."""
        settings = self.settings
        for folder in (settings.root / "logs", settings.cni_conf):
            folder.mkdir(parents=True, exist_ok=True)
        cgroups.make(settings.cgroup)
        self.namespace.start()
        for path, text in config.files(settings).items():
            path.write_text(text)
        if settings.image_store and not (settings.root / "c").exists():
            link_store(settings.image_store, settings.root / "c")
        self._containerd = runtime_of(self._program)(
            self._program,
            settings.root / "c",
            cdi_dir=self.cdi_dir,
            cni=Cni(bin_dir=settings.programs.cni, conf_dir=settings.cni_conf),
            command_prefix=self.namespace.prefix,
            **self._options,
        )

    def join(self, first: Machine) -> None:
        """Starts the node as a further one of the cluster whose control plane runs on `first`; returns when kubelet is well."""
        self.open()
        connect(first.namespace, self.namespace)
        certificates = self.settings.certificates
        certificates.folder.mkdir(mode=0o700, exist_ok=True)
        for name in ("ca.crt", "ca.key", "service-account.key", "service-account.pub"):
            shutil.copy(first.settings.certificates.folder / name, certificates.folder)
        certificates.make((config.node_identity(self.settings),))
        server = f"https://{first.settings.network.address}:{API_PORT}"
        self.settings.kubeconfig(KUBELET).write_text(config.kubeconfig(certificates, KUBELET, server))
        self.containerd.start()
        self.kubelet.launch()
        self.kubelet.wait_healthy()

    def stop(self) -> None:
        """Ends everything, pods included, at once. What lies in the folder stays. Bears repetition."""
        self.kubelet.kill()
        if self._containerd is not None:
            self._containerd.stop()
        cgroups.remove(self.settings.cgroup)
        self.namespace.stop()
        # A machine that is switched off keeps nothing of /run.
        shutil.rmtree(self.settings.root / "c/state", ignore_errors=True)


def runtime_of(program: Path) -> type[RuntimeProcess]:
    return Crio if program.name == "crio" else Containerd
