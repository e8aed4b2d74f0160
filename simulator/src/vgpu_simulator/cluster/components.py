"""The command line and the health check of each process of a test cluster, except the container runtime.

Pure: makes text from paths. Knows Kubernetes' flags; `config` has the content of the files that the flags name.
"""

from dataclasses import dataclass
from pathlib import Path

from vgpu_simulator.cluster.certificates import Certificates
from vgpu_simulator.cluster.config import Settings
from vgpu_simulator.cluster.namespace import SERVICE_NETWORK

API_PORT = 443
# The attach-detach controller polls ten times a second. A test cluster has no storage to attach.
_CONTROLLERS = "*,-persistentvolume-attach-detach-controller,-persistentvolume-expander-controller,-selinux-warning-controller"


@dataclass(frozen=True, slots=True, kw_only=True)
class Component:
    """One process of a cluster. Its health is asked at `scheme`://127.0.0.1:`port``path` inside; 200 says it is well."""

    name: str
    arguments: tuple[str, ...]
    port: int
    scheme: str
    path: str


def control_plane(settings: Settings) -> tuple[Component, ...]:
    """What runs once in a cluster, in the order in which it is started."""
    return (etcd(settings.root), _api_server(settings), _controller_manager(settings), _scheduler(settings))


def etcd(root: Path, *, port: int = 2379, peer_port: int = 2380) -> Component:
    """A single member on loopback, with its data below `root`."""
    client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
    return Component(
        name="etcd",
        arguments=(
            f"--data-dir={root / 'etcd'}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=default={peer}",
            # A killed process loses nothing by it, a machine that loses power would.
            "--unsafe-no-fsync",
            "--log-level=warn",
        ),
        port=port,
        scheme="http",
        path="/health",
    )


def _api_server(settings: Settings) -> Component:
    certificates = settings.certificates
    return Component(
        name="kube-apiserver",
        arguments=(
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=0.0.0.0",
            f"--secure-port={API_PORT}",
            f"--advertise-address={settings.network.address}",
            f"--service-cluster-ip-range={SERVICE_NETWORK}",
            f"--client-ca-file={certificates.authority}",
            *_serving(certificates, "kube-apiserver"),
            # Nobody has this name. Without it the other components keep asking who may speak for others.
            f"--requestheader-client-ca-file={certificates.authority}",
            "--requestheader-allowed-names=front-proxy-client",
            "--requestheader-username-headers=X-Remote-User",
            "--requestheader-group-headers=X-Remote-Group",
            f"--kubelet-certificate-authority={certificates.authority}",
            f"--kubelet-client-certificate={certificates.certificate('kubelet-client')}",
            f"--kubelet-client-key={certificates.key('kubelet-client')}",
            "--kubelet-preferred-address-types=InternalIP",
            "--authorization-mode=Node,RBAC",
            "--enable-admission-plugins=NodeRestriction,ExtendedResourceToleration",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-signing-key-file={certificates.service_account_key}",
            f"--service-account-key-file={certificates.service_account_public_key}",
            f"--audit-policy-file={settings.root / 'audit-policy.json'}",
            f"--audit-log-path={settings.audit_log}",
            "--allow-privileged=true",
            # It reaches the pods of a Service by their own addresses, since there is no kube-proxy.
            "--enable-aggregator-routing=true",
            "--profiling=false",
            *(f"--runtime-config={one}" for one in settings.programs.runtime_config),
            _gates(settings),
        ),
        port=API_PORT,
        scheme="https",
        path="/readyz",
    )


def _controller_manager(settings: Settings) -> Component:
    certificates = settings.certificates
    return Component(
        name="kube-controller-manager",
        arguments=(
            *_client(settings, "kube-controller-manager"),
            *_serving(certificates, "kube-controller-manager"),
            f"--root-ca-file={certificates.authority}",
            f"--service-account-private-key-file={certificates.service_account_key}",
            "--use-service-account-credentials=true",
            f"--controllers={_CONTROLLERS}",
            *([f"--kube-api-qps={settings.controller_qps}"] if settings.controller_qps else []),
            # It makes this folder, in /usr/libexec otherwise.
            f"--flex-volume-plugin-dir={settings.root / 'volume-plugins'}",
            _gates(settings),
        ),
        port=10257,
        scheme="https",
        path="/healthz",
    )


def _scheduler(settings: Settings) -> Component:
    return Component(
        name="kube-scheduler",
        arguments=(
            *_client(settings, "kube-scheduler"),
            *_serving(settings.certificates, "kube-scheduler"),
            _gates(settings),
        ),
        port=10259,
        scheme="https",
        path="/healthz",
    )


def node_agent(settings: Settings) -> Component:
    """kubelet, which runs on each node."""
    return Component(
        name="kubelet",
        arguments=(
            f"--config={settings.root / 'kubelet.json'}",
            f"--kubeconfig={settings.kubeconfig('kubelet')}",
            f"--root-dir={settings.kubelet_root}",
            f"--hostname-override={settings.node_name}",
            f"--node-ip={settings.network.address}",
            # Nothing reads cAdvisor's statistics.
            "--housekeeping-interval=5m",
        ),
        port=10248,
        scheme="http",
        path="/healthz",
    )


def _client(settings: Settings, name: str) -> tuple[str, ...]:
    path = settings.kubeconfig(name)
    return (
        f"--kubeconfig={path}",
        f"--authentication-kubeconfig={path}",
        f"--authorization-kubeconfig={path}",
        "--leader-elect=false",
        "--bind-address=127.0.0.1",
    )


def _serving(certificates: Certificates, name: str) -> tuple[str, ...]:
    return (f"--tls-cert-file={certificates.certificate(name)}", f"--tls-private-key-file={certificates.key(name)}")


def _gates(settings: Settings) -> str:
    return "--feature-gates=" + ",".join(f"{name}={str(value).lower()}" for name, value in sorted(settings.feature_gates.items()))
