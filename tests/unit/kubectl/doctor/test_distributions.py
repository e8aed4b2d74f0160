"""`kubectl vgpu doctor` recognizes a node's distribution, and gives the remedy for it."""

import pytest

from vgpu_testkit.kubectl.mixed_cluster import describe_as
from vgpu_testkit.messages import Mentions

DEFAULT_PATHS = ("/etc/vgpu-manager", "/etc/OpenCL", "/etc/vulkan", "/var/lib/kubelet/pod-resources")


def install(mixed, distribution, paths, *, is_ready=False):
    info, labels = describe_as(distribution)
    node = mixed.node("node-a")
    node["metadata"]["labels"] |= labels
    node["status"]["nodeInfo"] = info
    for daemon_set in mixed.objects["daemonsets"]:
        daemon_set["spec"]["template"]["spec"]["volumes"] = [{"name": path, "hostPath": {"path": path}} for path in paths]
    (pod,) = (pod for pod in mixed.objects["pods"] if pod["metadata"]["name"] == "dra-plugin-node-a")
    if not is_ready:
        pod["status"] = {"phase": "Pending"}
    return pod


def not_adapted(mixed, node=""):
    return [finding for finding in mixed.findings(node) if "not adapted" in finding]


@pytest.mark.parametrize(
    ("component", "name"),
    [
        ("talos", "Talos"),
        ("bottlerocket", "Bottlerocket"),
        ("gke-cos", "Container-Optimized OS"),
        ("openshift", "OpenShift"),
        ("microk8s", "MicroK8s"),
        ("k0s", "k0s"),
    ],
)
def test_missing_component_is_named(mixed, component, name):
    install(mixed, component, DEFAULT_PATHS)

    expected = Mentions(
        f"wrong: vgpu-manager is not adapted to {name}, and has no ready pod on node-a", f"components.{component}=true"
    )
    assert not_adapted(mixed) == not_adapted(mixed, "node-a") == [expected]


def test_component_is_not_advised_where_the_pod_works_or_has_it(mixed):
    pod = install(mixed, "talos", DEFAULT_PATHS, is_ready=True)
    assert not_adapted(mixed) == []

    mixed.objects["pods"].remove(pod)
    assert not_adapted(mixed) == [Mentions("Talos")]

    mixed.objects["pods"].append(pod)
    install(mixed, "talos", ("/var/lib/vgpu-manager", "/etc/vulkan", "/var/lib/kubelet/pod-resources"))
    assert not_adapted(mixed) == []


@pytest.mark.parametrize(
    ("distribution", "remedy"),
    [
        ("talos", "machine configuration patch for NRI, or upgrade to Talos 1.14: docs/operate/talos.md"),
        ("k3s", "/var/lib/rancher/k3s/agent/etc/containerd/config-v3.toml.d/nri.toml"),
        ("k3s", "restart the service k3s or k3s-agent"),
        ("rke2", "/var/lib/rancher/rke2/agent/etc/containerd/config-v3.toml.d/nri.toml"),
        ("rke2", "restart the service rke2-server or rke2-agent"),
        ("k0s", "/etc/k0s/containerd.d/nri.toml, without a version line"),
        ("microk8s", "containerd-template.toml, adding the table if it is missing, and restart the service snap.microk8s."),
        ("aks", "Ubuntu 24.04"),
        ("kubeadm", "/etc/containerd/config.toml"),
    ],
)
def test_missing_nri_socket_gets_the_distributions_remedy_first(mixed, distribution, remedy):
    pod = install(mixed, distribution, ())
    message = 'MountVolume.SetUp failed for volume "nri" : hostPath type check failed: /var/run/nri is not a directory'
    about = {"kind": "Pod", "name": pod["metadata"]["name"]}
    event = {"type": "Warning", "reason": "FailedMount", "message": message}
    mixed.objects["events"].append({"metadata": pod["metadata"], "involvedObject": about, **event})

    (finding,) = (finding for finding in mixed.findings() if "wait for the volume nri" in finding)

    assert remedy in finding.partition("as a last resort")[0]
