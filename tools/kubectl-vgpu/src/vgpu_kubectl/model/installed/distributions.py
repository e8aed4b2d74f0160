"""Recognizes a node's Kubernetes distribution, and knows what the driver needs there. Pure.

The chart's _preflight-distributions.tpl has the same rules for those that need a component.

Source of containerd's files: k3s-io/k3s pull request 13680; the page "Runtime" of k0s's manual; canonical/microk8s,
microk8s-resources/wrappers/run-containerd-with-args.
"""

from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation, Part, add_component

_PAGE = markup("docs/operate/distributions.md")
_TABLE = 'the table [plugins."io.containerd.nri.v1.nri"]'
_MANAGER_DIR = "/etc/vgpu-manager"
_KUBELET_DIR = "/var/lib/kubelet/"


@dataclass(frozen=True, slots=True, kw_only=True)
class Distribution:
    """A distribution. A pod with a host path that starts with one of `wrong_paths` lacks the component that `remedy` adds."""

    name: str
    enable_nri: str = f"set disable = false in {_TABLE} of /etc/containerd/config.toml, and restart containerd"
    wrong_paths: tuple[str, ...] = ()
    remedy: Part = ""


OTHER = Distribution(name="another distribution")
_TALOS = Distribution(
    name="Talos",
    enable_nri=markup("apply the machine configuration patch for NRI, or upgrade to Talos 1.14: docs/operate/talos.md"),
    wrong_paths=(_MANAGER_DIR, "/etc/OpenCL"),
    remedy=Explanation(add_component("talos"), markup("with the GPU Operator, set only managerDir: docs/operate/talos.md")),
)
_BOTTLEROCKET = Distribution(
    name="Bottlerocket",
    enable_nri=markup(t"use an NVIDIA variant for Kubernetes 1.36 or newer, which has NRI: {_PAGE}#bottlerocket"),
    wrong_paths=(_MANAGER_DIR,),
    remedy=add_component("bottlerocket").before(markup(t": {_PAGE}#bottlerocket")),
)
_COS = Distribution(
    name="Container-Optimized OS",
    enable_nri="upgrade the node pool to an image with containerd 2",
    wrong_paths=("/etc/OpenCL",),
    remedy=add_component("gke-cos").before(markup(t": {_PAGE}")),
)
_OPENSHIFT = Distribution(
    name="OpenShift",
    enable_nri="set enable_nri = true in CRI-O's table [crio.nri], with a MachineConfig",
    wrong_paths=(_MANAGER_DIR,),
    remedy=add_component("openshift").before(markup(t": {_PAGE}#openshift")),
)
_MICROK8S = Distribution(
    name="MicroK8s",
    enable_nri=f"set disable = false in {_TABLE} of /var/snap/microk8s/current/args/containerd-template.toml, adding the "
    "table if it is missing, and restart the service snap.microk8s.daemon-containerd",
    wrong_paths=(_KUBELET_DIR,),
    remedy=add_component("microk8s").before(markup(t": {_PAGE}")),
)
_K0S = Distribution(
    name="k0s",
    # Since 1.36, k0s does not start if a file there has `version = 2`.
    enable_nri=f"set disable = false in {_TABLE} of a new file /etc/k0s/containerd.d/nri.toml, without a version line; k0s "
    "then reloads containerd",
    wrong_paths=(_KUBELET_DIR,),
    remedy=add_component("k0s").after("unless you have moved kubelet to /var/lib/kubelet, ").before(markup(t": {_PAGE}")),
)
_AKS = Distribution(name="AKS", enable_nri=markup(t"use Ubuntu 24.04 for the node pool: {_PAGE}#notes"))
_K3S, _RKE2 = (
    Distribution(
        name=name,
        enable_nri=f"set disable = false in {_TABLE} of your containerd template if you have one, or else of a new file "
        f"/var/lib/rancher/{name.lower()}/agent/etc/containerd/config-v3.toml.d/nri.toml, and restart the service {services}",
    )
    for name, services in (("k3s", "k3s or k3s-agent"), ("RKE2", "rke2-server or rke2-agent"))
)

_BY_IMAGE = {"Talos": _TALOS, "Bottlerocket": _BOTTLEROCKET, "Container-Optimized OS": _COS}
_BY_LABEL = {"node.openshift.io/os_id": _OPENSHIFT, "microk8s.io/cluster": _MICROK8S, "kubernetes.azure.com/cluster": _AKS}
_BY_VERSION = {"+k0s": _K0S, "+k3s": _K3S, "+rke2": _RKE2}


def distribution_of(node: Document) -> Distribution:
    """Returns the distribution that the Node's system image, labels or kubelet version name, or else OTHER."""
    info = fields.mapping(node, "status", "nodeInfo")
    matches = (
        *(found for prefix, found in _BY_IMAGE.items() if info.get("osImage", "").startswith(prefix)),
        *(found for label, found in _BY_LABEL.items() if label in fields.labels(node)),
        *(found for suffix, found in _BY_VERSION.items() if suffix in info.get("kubeletVersion", "")),
    )
    return matches[0] if matches else OTHER
