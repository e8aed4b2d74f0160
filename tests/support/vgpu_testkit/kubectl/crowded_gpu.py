"""An API server whose admission and scheduler limit the notebook's extensions. The budget's messages are the webhook's own."""

import json

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kubectl.model.amounts import quantity
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, encode_usage
from vgpu_testkit.kubectl.api_server import Object, StatusError
from vgpu_testkit.kubectl.documents import CLASSES, claim, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.resizing import UID, WritableApi, notebook
from vgpu_webhook.admission import AdmissionResponse, encode_response
from vgpu_webhook.budgets.policy.sentences import explain_over_budget

GIB = 1 << 30
_FULL = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "1 cannot allocate all claims"}


class CrowdedGpu(WritableApi):
    """The notebook has 8Gi and 10 cores of GPU 3, which has 80Gi. `limits` has its memory limit after each write."""

    def __init__(self) -> None:
        own = claim("small", "notebook", device="vgpu-3", gib=8, cores=10)
        super().__init__({"pods": [notebook()], "resourceclaims": [own], "events": [], "resourceslices": []})
        self.admit, self.on_create = self._admit, self._schedule
        self.budget = GpuBudget(namespace="default")
        self.has_causes = True  # False for a denial that has only its message, as when the scheduler quotes it
        self.pod_quota = 100
        self.limits: list[int] = []

    @property
    def notebook(self) -> Object:
        return self.objects("pods")[0]

    @property
    def size(self) -> Amount:
        return sum(self._allocated("default").values(), Amount())

    @property
    def companions(self) -> int:
        return sum(pod["metadata"]["name"].startswith("notebook-vgpu-") for pod in self.objects("pods"))

    def show_capacity(self) -> None:
        """Makes the user an administrator, who can see the GPU."""
        device = share_device(3)
        device["attributes"]["resizable"] = {"bool": True}
        self._known["objects"] |= {"resourceslices": [slice_of("node-a", device)], "deviceclasses": list(CLASSES)}

    def leave_free(self, memory_bytes: int, cores: int = 30) -> None:
        """Another namespace takes the rest of the GPU."""
        claims = self.objects("resourceclaims")
        claims[:] = [claim for claim in claims if claim["metadata"]["namespace"] == "default"]
        rest = {"memory": 80 * GIB - self.size.memory_bytes - memory_bytes, "cores": 100 - self.size.cores_percent - cores}
        claims.append({**_allocate(claim("rival", device="vgpu-3"), rest), "metadata": {"namespace": "other", "name": "rival"}})

    def report(self, *, is_running: bool = True, **values: int) -> None:
        """Makes a monitor report these fields of the notebook's `DeviceUsage`."""
        part = DeviceUsage(gpu_uuid="GPU-0003", device="vgpu-3", **values)  # type: ignore[arg-type]
        mine = (ContainerUsage(namespace="default", pod="notebook", pod_uid=UID, container="main", parts=(part,)),)
        use = NodeUsage(node="node-a", gpus=(), containers=mine if is_running else (), exited=() if is_running else mine)
        self._known["answers"] = {proxied("monitor", 9405, "usage"): encode_usage(use).decode()}
        self.objects("pods").append(our_pod("monitor", node="node-a", port=9405))

    def write(self, method: str, path: str, body: Object) -> Object:
        written = super().write(method, path, body)
        self.limits.append(self.size.memory_bytes)
        return written

    def _admit(self, new: Object) -> None:
        if new["kind"] == "ResourceClaim":
            if rejections := explain_over_budget(_amount(_requested(new)), self.budget, self._allocated("default")):
                status = json.loads(encode_response("", AdmissionResponse(errors=rejections)))["response"]["status"]
                text = "in other words" if self.has_causes else status["message"]
                denial = StatusError(403, "Forbidden", f'admission webhook "memory-budget" denied the request: {text}')
                denial.status |= {"details": status["details"]} if self.has_causes else {}
                raise denial
        elif (used := self.companions + 1) >= self.pod_quota:
            amounts = f"requested: pods=1, used: pods={used}, limited: pods={self.pod_quota}"
            raise StatusError(403, "Forbidden", f'pods "{new["metadata"]["name"]}" is forbidden: exceeded quota: team, {amounts}')

    def _schedule(self, new: Object) -> None:
        if new["kind"] != "Pod":
            return
        (held,) = (claim for claim in self.objects("resourceclaims") if claim["metadata"]["name"] == new["metadata"]["name"])
        total = sum(self._allocated("other").values(), self.size + _amount(_requested(held)))
        if total.memory_bytes > 80 * GIB or total.cores_percent > 100:
            new["status"] = {"phase": "Pending", "conditions": [_FULL]}
        else:
            held["status"] = _allocate(claim("", device="vgpu-3"), _requested(held))["status"]
            new["status"]["phase"] = "Running"

    def _allocated(self, namespace: str) -> dict[str, Amount]:
        claims = (
            claim for claim in self.objects("resourceclaims") if claim["metadata"]["namespace"] == namespace and claim["status"]
        )
        return {claim["metadata"]["name"]: _amount(_result(claim)["consumedCapacity"]) for claim in claims}


def _requested(document: Object) -> Object:
    amounts: Object = document["spec"]["devices"]["requests"][0]["exactly"]["capacity"]["requests"]
    return amounts


def _result(document: Object) -> Object:
    result: Object = document["status"]["allocation"]["devices"]["results"][0]
    return result


def _allocate(document: Object, amounts: Object) -> Object:
    _result(document)["consumedCapacity"] = {name: str(amount) for name, amount in amounts.items()}
    return document


def _amount(amounts: Object) -> Amount:
    return Amount(memory_bytes=quantity(amounts.get("memory", 0)), cores_percent=quantity(amounts.get("cores", 0)))
