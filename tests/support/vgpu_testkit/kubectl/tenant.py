"""The namespace `default` as the role `view` shows it, with workloads that use the short form. For tests of `why`."""

import json
from typing import Any

from vgpu_kube.pods.resource_claims import ENTRY_ANNOTATION
from vgpu_kubectl.commands.why import why
from vgpu_testkit.kubectl.documents import Object, claim, waiting_claim
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import Terminal

MEMORY = "manager.nvidia.com/memory"
NO_ROOM = (
    "0/1 nodes are available: 1 cannot allocate all claims. preemption: 0/1 nodes are available: 1 Preemption is not helpful."
)
_OF_PODS = ("pods", "resourceclaims", "resourceclaimtemplates", "resourcequotas", "events")
_WORKLOADS = ("deployments", "replicasets", "statefulsets", "daemonsets", "jobs", "cronjobs")


class Tenant:
    """Adds objects as Kubernetes and the webhook store them. A UID is the object's name."""

    def __init__(self, terminal: Terminal) -> None:
        self.terminal = terminal
        terminal.hidden = [*_OF_PODS, *_WORKLOADS]
        self.objects = terminal.objects = {kind: [] for kind in terminal.hidden}
        self.objects["namespaces"] = [{"metadata": {"name": "default"}}]

    def why(self, name: str) -> Any:
        return json_output(self.terminal, why, pod=name)["reasons"]

    def set_budget(self, **amounts: str) -> None:
        labels = {f"manager.nvidia.com/gpu-{name}-budget": amount for name, amount in amounts.items()}
        self.objects["namespaces"][0]["metadata"]["labels"] = labels

    def add(self, kind: str, name: str, owner: Object | None = None, **fields: Any) -> Object:
        metadata: Object = {"namespace": "default", "name": name, "uid": name, "resourceVersion": "7"}
        if owner:
            reference = {key: owner[key] for key in ("apiVersion", "kind")} | {
                key: owner["metadata"][key] for key in ("name", "uid")
            }
            metadata["ownerReferences"] = [{**reference, "controller": True}]
        version = "batch/v1" if kind.endswith("Job") else "v1" if kind == "Pod" else "apps/v1"
        document = {"apiVersion": version, "kind": kind, **fields, "metadata": metadata | fields.get("metadata", {})}
        self.objects[f"{kind.lower()}s"].append(document)
        return document

    def workload(self, kind: str, name: str, gib: int, owner: Object | None = None, **spec: Any) -> Object:
        container = {"name": "main", "resources": {"limits": {MEMORY: f"{gib}Gi"}}}
        return self.add(kind, name, owner, spec={"template": {"metadata": {}, "spec": {"containers": [container]}}, **spec})

    def revision(self, deployment: Object, number: int, gib: int) -> Object:
        """The ReplicaSet NAME-NUMBER."""
        found = self.workload("ReplicaSet", f"{deployment['metadata']['name']}-{number}", gib, deployment)
        found["metadata"]["annotations"] = {"deployment.kubernetes.io/revision": str(number)}
        found["spec"]["template"]["metadata"]["labels"] = {"pod-template-hash": str(number)}
        return found

    def unclaimed(self, name: str, gib: int, owner: Object | None = None, **spec: Any) -> Object:
        """A pod whose claim has not been created."""
        template = f"vgpu-{gib:016}"
        self.add("ResourceClaimTemplate", template, spec={"spec": _share(gib)})
        spec |= {
            "containers": [{"name": "main", "resources": {"claims": [{"name": "main"}]}}],
            "resourceClaims": [{"name": "main", "resourceClaimTemplateName": template}],
        }
        metadata = {
            "annotations": {"manager.nvidia.com/short-form": json.dumps({"main": {MEMORY: f"{gib}Gi"}})},
            "labels": owner["spec"]["template"]["metadata"].get("labels") if owner else {},
        }
        return self.add("Pod", name, owner, metadata=metadata, spec=spec, status={"phase": "Pending"})

    def pending(self, name: str, gib: int, message: str, owner: Object | None = None, **spec: Any) -> Object:
        """A pod that the scheduler has rejected with this message."""
        pod = self.unclaimed(name, gib, owner, **spec)
        self.add("ResourceClaim", f"{name}-main", pod, spec=_share(gib), metadata={"annotations": {ENTRY_ANNOTATION: "main"}})
        pod["status"]["resourceClaimStatuses"] = [{"name": "main", "resourceClaimName": f"{name}-main"}]
        pod["status"]["conditions"] = [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}]
        return pod

    def running(self, name: str, gib: int, owner: Object | None = None, **spec: Any) -> Object:
        pod = self.pending(name, gib, "", owner, nodeName="node-a", **spec)
        pod["status"] |= {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        self.objects["resourceclaims"][-1]["status"] = claim("", name, device="vgpu-0", gib=gib, cores=10)["status"]
        return pod

    def warn(self, about: Object, reason: str, message: str, **fields: str) -> None:
        name = about["metadata"]["name"]
        involved = {"kind": about["kind"], "name": name, "uid": name}
        self.add("Event", f"{name}.1", involvedObject=involved, type="Warning", reason=reason, message=message, **fields)


def _share(gib: int) -> Object:
    spec: Object = waiting_claim(memory=f"{gib}Gi", cores="10")["spec"]
    return spec
