"""A namespace and Node objects without a kubelet, for tests of where the real scheduler puts GPU pods."""

import json
import subprocess
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import claim_for, published, share

DRA = "/apis/resource.k8s.io/v1"
TIMEOUT_S = 120
_POLICY = "manager.nvidia.com/node-policy"
_NO_KUBELET = [{"key": f"node.kubernetes.io/{key}", "operator": "Exists"} for key in ("not-ready", "unreachable")]


class Site:
    """The namespace and the nodes of one test. It has a template `share`."""

    def __init__(self, cluster: Cluster, stack: ExitStack) -> None:
        self.cluster, self.api, self._stack = cluster, cluster.api, stack
        self.name = f"packing-{uuid.uuid4().hex[:8]}"
        self.pods = f"/api/v1/namespaces/{self.name}/pods"
        self.claims = f"{DRA}/namespaces/{self.name}/resourceclaims"
        self.has_preferences = cluster.version != "v1.36.2"
        self._numbers = count()
        self.create("/api/v1/namespaces", {"metadata": {"name": self.name}})
        self.add_template("share", share(4, 10))
        self.api.wait_for(f"/api/v1/namespaces/{self.name}/serviceaccounts/default", bool, timeout_s=TIMEOUT_S)

    def create(self, path: str, document: Object) -> Object:
        made = self.api.create(path, document)
        self._stack.callback(self.api.delete, f"{path}/{made['metadata']['name']}")
        return made

    def add_template(self, name: str, wanted: Object) -> None:
        template = {"metadata": {"name": name}, "spec": {"spec": claim_for(wanted)["spec"]}}
        self.api.create(f"{DRA}/namespaces/{self.name}/resourceclaimtemplates", template)

    def add_nodes(self, *names: str, groups: Sequence[int | None] = (0,) * 8, gibs: Sequence[int] = ()) -> None:
        """Nodes with eight GPUs in these NVLink groups, four per NUMA node. Returns when the scheduler knows their GPUs.

        The first GPUs publish `gibs` instead of an H100's memory.
        """
        gpus = [
            replace(h100(i), traits=replace(h100(i).traits, numa_node=i // 4), nvlink_group=group)
            for i, group in enumerate(groups)
        ]
        for index, gib in enumerate(gibs):
            gpus[index] = replace(gpus[index], memory_bytes=gib << 30, reserved_bytes=0)
        for short in names:
            name = f"{self.name}-{short}"
            labels = {"site": self.name, "short": short, "kubernetes.io/hostname": name}
            node = {"metadata": {"name": name, "labels": labels}, "status": {"capacity": {"pods": "50", "cpu": "64"}}}
            for resource_slice in published(name, *gpus, uid=self.create("/api/v1/nodes", node)["metadata"]["uid"]):
                self.create(f"{DRA}/resourceslices", resource_slice)
        for short in names:
            # The probe has no label, and requests no CPU. It takes a share of GPU 0.
            self.place(self.pod(policy="none", on=short, containers=[{"name": "main", "image": "none"}]))

    def pod(self, template: str = "share", *, policy: str = "", on: str = "", **spec: Any) -> Object:
        container = {"name": "main", "image": "none", "resources": {"claims": [{"name": "gpu"}], "requests": {"cpu": "4"}}}
        return {
            "metadata": {"name": f"pod-{next(self._numbers)}", "annotations": {_POLICY: policy} if policy else {}},
            "spec": {
                "containers": [container],
                "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": template}],
                "nodeSelector": {"site": self.name} | ({"short": on} if on else {}),
                "tolerations": _NO_KUBELET,
                "terminationGracePeriodSeconds": 0,
                **spec,
            },
        }

    def place(self, pod: Object) -> str:
        """Creates the pod, and returns the short name of its node."""
        path = f"{self.pods}/{create_retrying(self.api, self.pods, pod)['metadata']['name']}"
        return node_of(self.api.wait_for(path, lambda found: "nodeName" in found["spec"], timeout_s=TIMEOUT_S))

    def allocate(self, wanted: Object) -> tuple[set[str], list[str]]:
        """The request names and the devices that a pod gets from a template with this request."""
        self.add_template(name := f"template-{next(self._numbers)}", wanted)
        self.place(pod := self.pod(name))
        results = self.results_of(pod["metadata"]["name"])
        return {result["request"] for result in results}, sorted(result["device"] for result in results)

    def results_of(self, pod: str) -> list[Object]:
        """The allocation results of a scheduled pod's only claim."""
        (made,) = self.api.get(f"{self.pods}/{pod}")["status"]["resourceClaimStatuses"]
        return self.api.get(f"{self.claims}/{made['resourceClaimName']}")["status"]["allocation"]["devices"]["results"]

    def apply(self, folder: Path, documents: Sequence[Object], *flags: str) -> subprocess.CompletedProcess[str]:
        (manifest := folder / "manifest.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": documents}))
        kubectl = [str(self.cluster.kubectl), f"--kubeconfig={self.cluster.admin_kubeconfig}", f"--cache-dir={folder}"]
        command = [*kubectl, "apply", "--validate=false", "-n", self.name, "-f", str(manifest), *flags]
        return subprocess.run(command, capture_output=True, text=True, check=False)


def node_of(pod: Object) -> str:
    return str(pod["spec"]["nodeName"].rpartition("-")[2])


@contextmanager
def new_site(cluster: Cluster) -> Iterator[Site]:
    with ExitStack() as stack:
        found = Site(cluster, stack)
        yield found
        for resource in ("deployments", "replicasets", "statefulsets"):
            cluster.api.delete(f"/apis/apps/v1/namespaces/{found.name}/{resource}")
        cluster.api.delete(found.pods, grace_s=0)
