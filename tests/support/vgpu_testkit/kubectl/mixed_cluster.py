"""A healthy mixed cluster for `doctor`, and the objects of other software that both it and the chart's preflight read."""

from pathlib import Path

import yaml

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_testkit.kubectl import program
from vgpu_testkit.kubectl.documents import Object, dra_metrics, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import NOTEBOOK, Terminal

GPU = "nvidia.com/gpu"
POOL = {"manager.nvidia.com/vgpu": "true"}
HOLD_KEY = "status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption"
_TAINTS = "RemovePodsViolatingNodeTaints"
_GFD = {
    f"{GPU}.count": "2",
    f"{GPU}.product": "NVIDIA-H100",
    f"{GPU}.sharing-strategy": "none",
    "nvidia.com/mig.strategy": "single",
}


def gpu_node(name: str, resources: Object | None = None, labels: Object | None = None, **metadata: Object) -> Object:
    """Returns a Node on which a device plugin advertises these resources."""
    status = {"capacity": dict(resources or {}), "allocatable": dict(resources or {})}
    return {"metadata": {"name": name, "labels": dict(labels or {}), **metadata}, "spec": {}, "status": status}


DIVIDED_NODES = {
    "time-slicing": gpu_node("sliced", {GPU: "16"}, _GFD | {f"{GPU}.sharing-strategy": "time-slicing"}),
    "mps": gpu_node("mps", {f"{GPU}.shared": "8"}, _GFD | {f"{GPU}.sharing-strategy": "mps"}),
    "time-sharing": gpu_node("gke", {GPU: "3"}, {"cloud.google.com/gke-gpu-sharing-strategy": "time-sharing"}),
    "MIG": gpu_node("single", {GPU: "14"}, _GFD | {f"{GPU}.count": "14", f"{GPU}.product": "NVIDIA-H100-MIG-1g.10gb"}),
    "HAMi": gpu_node("hami", {GPU: "20"}, annotations={"hami.io/node-nvidia-register": "[]"}),
    "replicas": gpu_node("old-labels", {GPU: "8"}, {f"{GPU}.count": "2"}),
    f"{GPU}.shared": gpu_node("renamed", {f"{GPU}.shared": "8"}),
    "volcano.sh/vgpu-number": gpu_node("volcano", {"volcano.sh/vgpu-number": "20"}),
}
"""By the method that the preflight and `doctor` name."""
UNDIVIDED_NODES = (
    gpu_node("whole", {GPU: "2"}, _GFD),
    gpu_node("switched-in", {GPU: "0"}, _GFD | {f"{GPU}.sharing-strategy": "time-slicing"}),
    gpu_node("mixed-mig", {"nvidia.com/mig-1g.10gb": "7"}, _GFD),
)


def _policy(arguments: Object | None, enabled: str = _TAINTS) -> str:
    configs = [{"name": "DefaultEvictor", "args": {}}, {"name": _TAINTS, **({"args": arguments} if arguments else {})}]
    profile = {"name": "default", "pluginConfig": configs, "plugins": {"deschedule": {"enabled": [enabled]}}}
    return yaml.safe_dump({"apiVersion": "descheduler/v1alpha2", "kind": "DeschedulerPolicy", "profiles": [profile]})


DESCHEDULER_POLICIES = {
    "evicts-by-default": _policy(None),
    "evicts-with-another-exclusion": _policy({"excludedTaints": ["dedicated", f"{HOLD_KEY}=1234"]}),
    "evicts-when-included": _policy({"includedTaints": [HOLD_KEY]}),
    "excluded": _policy({"excludedTaints": [HOLD_KEY]}),
    "not-included": _policy({"includedTaints": ["dedicated"]}),
    "not-enabled": _policy(None, enabled="PodLifeTime"),
    "no-profiles": "kind: DeschedulerPolicy",
    "no-yaml": "{[",
    "no-mapping": "text",
    "no-profile": "{kind: DeschedulerPolicy, profiles: [default]}",
}
"""Those whose name starts with "evicts" evict the pods of a held node."""


def descheduler(name: str, kind: str = "CronJob") -> tuple[Object, Object]:
    """Returns a workload in kube-system as the descheduler's chart has it, and its ConfigMap with that one of the policies."""
    metadata, labels = {"namespace": "kube-system", "name": name}, {"app": name}
    container = {"name": "main", "image": "registry.k8s.io/descheduler/descheduler:v0.36.0"}
    pod = {
        "containers": [container],
        "volumes": [{"name": "policy", "configMap": {"name": name}}, {"name": "tmp", "emptyDir": {}}],
    }
    job = {"spec": {"template": {"spec": {**pod, "restartPolicy": "Never"}}}}
    specs = {
        "CronJob": {"schedule": "*/2 * * * *", "jobTemplate": job},
        "Deployment": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    }
    return {"metadata": metadata, "spec": specs[kind]}, {
        "metadata": metadata,
        "data": {"policy.yaml": DESCHEDULER_POLICIES[name]},
    }


def node_pool(name: str, labels: Object, *requirements: Object, **spec: object) -> Object:
    """Returns a NodePool of Karpenter that a taint closes to plain GPU pods."""
    taints = [{"key": "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager", "effect": "NoSchedule"}]
    template = {"metadata": {"labels": labels}, "spec": {"requirements": list(requirements), "taints": taints}}
    return {"metadata": {"name": name}, "spec": {"template": template, **spec}}


NODE_POOLS = (
    node_pool("by-label", POOL, limits={GPU: 2}),
    node_pool("by-requirement", {}, {"key": "manager.nvidia.com/vgpu", "operator": "In", "values": ["true"]}, limits={GPU: "2"}),
    node_pool("of-mig", POOL, limits={"cpu": 400, "nvidia.com/mig-1g.10gb": 7}),
    node_pool("of-cpu", POOL, limits={"cpu": 400}),
    node_pool("of-the-plugin", {}, {"key": "karpenter.sh/capacity-type", "operator": "Exists"}, limits={GPU: 2}),
    node_pool("unlimited", POOL),
)
"""The limits of the first three do not count."""


_UBUNTU = "Ubuntu 24.04.3 LTS"
# The system image, kubelet's version, and labels.
_DISTRIBUTIONS: dict[str, tuple[str, str, Object]] = {
    "talos": ("Talos (v1.13.9)", "v1.36.2", {}),
    "bottlerocket": ("Bottlerocket OS 1.62.0 (aws-k8s-1.36-nvidia)", "v1.36.2-eks-f69f56f", {}),
    "gke-cos": ("Container-Optimized OS from Google", "v1.36.2-gke.1200", {}),
    "openshift": ("Red Hat Enterprise Linux CoreOS 9.8", "v1.36.2", {"node.openshift.io/os_id": "rhel"}),
    "microk8s": (_UBUNTU, "v1.36.2", {"microk8s.io/cluster": "true"}),
    "k0s": (_UBUNTU, "v1.36.2+k0s", {}),
    "k3s": (_UBUNTU, "v1.36.4+k3s1", {}),
    "rke2": (_UBUNTU, "v1.36.4+rke2r1", {}),
    "aks": ("Ubuntu 22.04.5 LTS", "v1.36.2", {"kubernetes.azure.com/cluster": "MC_gpu"}),
    "kubeadm": (_UBUNTU, "v1.36.2", {}),
}


def describe_as(distribution: str) -> tuple[Object, Object]:
    """Returns the `status.nodeInfo` and the labels of a node of this distribution."""
    image, version, labels = _DISTRIBUTIONS[distribution]
    return {"osImage": image, "kubeletVersion": version}, labels


class MixedCluster(Terminal):
    """node-a is the pool, where the pod `notebook` has a share of GPU 3. node-b has NVIDIA's device plugin, and `cpu` no GPU."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        kinds = "clusterroles configmaps cronjobs daemonsets deployments endpointslices events resourcequotas services"
        self.objects |= {
            kind: [] for kind in (*kinds.split(), "mutatingwebhookconfigurations", "validatingwebhookconfigurations")
        }
        status = {"phase": "Running", "containerStatuses": [{"name": "main", "state": {"running": {}}}]}
        self.objects["pods"] = [NOTEBOOK | {"status": status}]
        self.objects["nodes"] = [gpu_node("node-b", {GPU: "4"}), gpu_node("cpu")]
        self.objects["resourceslices"] = []
        del self.objects["resourceclaims"][1]
        self.add_pool_node("node-a")
        template = our_pod("dra-plugin", node="", port=9401)
        template["spec"] |= {"nodeSelector": POOL, "tolerations": [{"key": HOLD_KEY, "operator": "Exists"}]}
        scheduled = {"desiredNumberScheduled": 1, "currentNumberScheduled": 1}
        self.objects["daemonsets"] = [{"metadata": template["metadata"], "spec": {"template": template}, "status": scheduled}]
        names = [f"vgpu-manager-{name}" for name in ("claim-protection", "events", "requests", "slices")]
        policies = [{"metadata": {"name": name}} for name in names]
        self.answers["/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"] = {"items": policies}
        bindings = [{"spec": {"policyName": name, "validationActions": ["Deny"]}} for name in names]
        self.objects["validatingadmissionpolicybindings"] = bindings

    def add_pool_node(self, name: str) -> None:
        self.objects["nodes"].append(gpu_node(name, labels=POOL))
        self.objects["resourceslices"].append(slice_of(name, share_device(3)))
        self.add_service("dra-plugin", name, 9401)
        self.add_service("monitor", name, 9405)
        self.answers[program.proxied(f"dra-plugin-{name}", 9401, "metrics")] = dra_metrics()

    def add_service(self, service: str, node: str, port: int) -> None:
        pod = our_pod(service, node=node, port=port)
        pod["metadata"]["name"] = f"{service}-{node}"
        self.objects["pods"].append(pod)

    def node(self, name: str) -> Object:
        return next(node for node in self.objects["nodes"] if node["metadata"]["name"] == name)

    def findings(self, node: str = "", verdicts: str = "note wrong") -> list[str]:
        """Returns the findings of `doctor` with these verdicts, each as one line."""
        found = (finding for finding in json_output(self, doctor, node=node)["findings"] if finding["verdict"] in verdicts)
        return [f"{finding['verdict']}: {finding['said']} → {finding['advice']}".removesuffix(" → ") for finding in found]
