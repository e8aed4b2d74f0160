"""A mixed cluster as an administrator sees it: the pool `node-a`, and `node-b` with NVIDIA's device plugin."""

from copy import deepcopy
from dataclasses import replace

from vgpu_dra.settings import PublishSettings
from vgpu_state.claims import DeviceKind
from vgpu_state.usage import encode_usage
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES, Object, claim, device_class, our_pod
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.kubectl.tenant import Tenant
from vgpu_testkit.kubectl.terminal import USE, Terminal

GPU = "nvidia.com/gpu"
POOL_LABEL = {"manager.nvidia.com/vgpu": "true"}


class MixedCluster(Tenant):
    """Each node has two H100s. The pool has only shares, and a monitor."""

    def __init__(self, terminal: Terminal) -> None:
        super().__init__(terminal)
        terminal.hidden = []
        self.objects |= {
            "nodes": [
                {"metadata": {"name": "node-a", "labels": POOL_LABEL}, "status": {"allocatable": {"pods": "110"}}},
                {
                    "metadata": {"name": "node-b", "labels": {"pool": "plain"}},
                    "status": {"allocatable": {GPU: "2", "pods": "110"}},
                },
            ],
            "resourceslices": published("node-a", h100(0), h100(1), settings=PublishSettings(kind=DeviceKind.VGPU)),
            "deviceclasses": list(CLASSES),
            "devicetaintrules": [],
            "daemonsets": [_daemon_set("vgpu-manager", "dra-plugin"), _daemon_set("vgpu-monitor", "monitor")],
            "pods": [our_pod("monitor", node="node-a", port=9405)],
            "mutatingwebhookconfigurations": [
                {"metadata": {"name": "vgpu-manager-limits"}, "webhooks": [{"name": "short-form.manager.nvidia.com"}]}
            ],
        }
        terminal.answers[proxied("monitor", 9405, "usage")] = encode_usage(replace(USE, gpus=(), containers=())).decode()

    def serve_whole_gpus(self) -> None:
        """Makes the pool serve `nvidia.com/gpu` too."""
        self.objects["resourceslices"] = published("node-a", h100(0), h100(1))
        self.objects["deviceclasses"].append(device_class("whole", "gpu", extendedResourceName=GPU))

    def become_tenant(self) -> None:
        self.terminal.hidden = [kind for kind in self.objects if kind != "namespaces"]

    def deployment(self, *places: str, limits: Object | None = None, **spec: object) -> None:
        """Adds the Deployment `web` with a pod for each place: "node-b", a device of node-a such as "gpu-0", or "" for none."""
        pod_spec = {"containers": [{"name": "main", "resources": {"limits": limits or {GPU: "1"}}}], **spec}
        labels = {"pod-template-hash": "1"}
        workload = {"replicas": len(places), "template": {"metadata": {"labels": labels}, "spec": pod_spec}}
        replica_set = self.add("ReplicaSet", "web-1", self.add("Deployment", "web", spec=workload), spec=workload)
        for number, place in enumerate(places):
            pod = self.add("Pod", f"web-1-{number}", replica_set, metadata={"labels": labels}, spec=deepcopy(pod_spec))
            self.place(pod, place)

    def plain_pod(self, name: str, place: str, *, count: int = 1) -> Object:
        pod = self.add("Pod", name, spec={"containers": [{"name": "main", "resources": {"limits": {GPU: str(count)}}}]})
        self.place(pod, place)
        return pod

    def place(self, pod: Object, place: str) -> None:
        name, pod["status"] = pod["metadata"]["name"], {"phase": "Running" if place else "Pending"}
        if place:
            pod["spec"]["nodeName"] = "node-b" if place == "node-b" else "node-a"
        if place.startswith("gpu-"):
            mapping = {"containerName": "main", "resourceName": GPU, "requestName": "gpu"}
            pod["status"]["extendedResourceClaimStatus"] = {"resourceClaimName": name, "requestMappings": [mapping]}
            self.objects["resourceclaims"].append(claim(name, name, device=place))

    def add_share(self, gpu: int, *, gib: int, cores: int = 10) -> None:
        self.objects["resourceclaims"].append(claim(f"share-{gpu}", f"share-{gpu}", device=f"vgpu-{gpu}", gib=gib, cores=cores))


def _daemon_set(name: str, service: str) -> Object:
    metadata = {"namespace": "vgpu-manager", "name": name, "labels": {"app.kubernetes.io/part-of": "vgpu-manager"}}
    spec = {"nodeSelector": dict(POOL_LABEL), "containers": [{"name": service}]}
    template = {"metadata": {"labels": {"app.kubernetes.io/name": "vgpu-manager"}}, "spec": spec}
    return {"metadata": metadata, "spec": {"template": template}, "status": {}}
