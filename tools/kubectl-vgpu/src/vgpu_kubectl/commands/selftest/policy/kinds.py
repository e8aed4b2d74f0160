"""The kinds of GPU that the self-test can request: which ones are available, and how its pod and claim request each."""

from argparse import ArgumentTypeError
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from vgpu_kube import device_config, fields
from vgpu_kube.cel.gpu_choice import GpuChoice
from vgpu_kube.documents import Document, MutableDocument
from vgpu_kube.mig import is_placement
from vgpu_kubectl.commands.selftest.policy.check import mib
from vgpu_kubectl.model.documents import is_retired
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_state import driver
from vgpu_state.files.selftest_trials import LAUNCH_FUNCTIONS, PLAN_VARIABLE, RUNTIME_DIR, TrialPlan, encode_plan

SHARE, MEMORY_ONLY, GPU, MIG = "share", "memory-only", "gpu", "mig"
# In the order of preference. Any other kind is an extended resource.
CLASSES = {SHARE: "vgpu-manager", MEMORY_ONLY: driver.MEMORY_ONLY_CLASS, GPU: "gpu-manager", MIG: "mig-manager"}
COMPUTE_PERCENT = 30
MPS, TIME_SLICE = "mps", "time-slice"  # the strategies of a claim for a whole GPU, by the names of their checks
MPS_LIMIT_BYTES = 2 << 30
INTERVAL = "Long"
_SHARING = {
    MPS: {"strategy": "MPS", "mpsConfig": {"defaultPinnedDeviceMemoryLimit": f"{MPS_LIMIT_BYTES >> 20}Mi"}},
    TIME_SLICE: {"strategy": "TimeSlicing", "timeSlicingConfig": {"interval": INTERVAL}},
}
_KINDS_BY_TYPE = {"vgpu": SHARE, "gpu": GPU, "mig": MIG}
_WINDOW_MS = 10_000
_PLACEMENT = f"device.attributes['{driver.NAME}'].uuid == ''"  # a GPU publishes its smallest profile first


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """What a run tests.

    `kind` is empty until the user or the run has chosen one. `is_dynamic` means that the MIG device is a placement.

    `strategy` is MPS or TIME_SLICE if the claim configures one. Unless `gpu_uuids` is empty, the claim selects one of those GPUs.
    `cuda_image` provides the probe with libcudart, unless it is empty.
    """

    kind: str = ""
    has_compute: bool = False
    is_dynamic: bool = False
    strategy: str = ""
    gpu_uuids: tuple[str, ...] = ()
    cuda_image: str = ""

    @property
    def is_share(self) -> bool:
        return self.kind in (SHARE, MEMORY_ONLY)

    @property
    def is_resource(self) -> bool:
        return bool(self.kind) and self.kind not in CLASSES

    @property
    def measures_compute(self) -> bool:
        return self.has_compute and self.kind == SHARE


def parse_kind(text: str) -> str:
    if text not in CLASSES and not plugin_resources.NAME.fullmatch(text):
        raise ArgumentTypeError(f"{text!r} is not a valid kind; use {', '.join(CLASSES)}, or a resource such as nvidia.com/gpu")
    return text


def describe(kind: str, limit_bytes: int) -> str:
    size = mib(limit_bytes)
    words = {SHARE: f"a {size} share", MEMORY_ONLY: f"a {size} memory-only share", GPU: "a whole GPU", MIG: "a MIG device"}
    return words.get(kind, f"one {kind}")


def published(slices: Iterable[Document]) -> list[str]:
    """Returns the kinds in these ResourceSlices, the preferred one first.

    Unhealthy devices count, so that a node whose shares are broken fails instead of passing with a whole GPU.
    """
    present = {
        MEMORY_ONLY if attribute(device, driver.MEMORY_ONLY) else _KINDS_BY_TYPE.get(str(attribute(device, "type")))
        for _, device in _devices(slices)
        if not is_retired(device)
    }
    return [kind for kind in CLASSES if kind in present]


def has_placements(slices: Iterable[Document]) -> bool:
    """Returns whether a node of these ResourceSlices creates MIG instances for new claims."""
    placements = (device for _, device in _devices(slices) if is_placement(device.get("attributes") or {}))
    closed = (driver.MIG_RETIRED_TAINT, driver.MIG_BLOCKED_TAINT)
    return any(all(taint["key"] not in closed for taint in device.get("taints") or ()) for device in placements)


def advertised(nodes: Iterable[Document]) -> list[str]:
    """Returns the extended resources of these Nodes. Those with a healthy device come first."""
    ranked = {(not count.healthy, name) for node in nodes for name, count in plugin_resources.advertised(node).items()}
    return list(dict.fromkeys(name for _, name in sorted(ranked)))


def find_allocated(claim: Document, slices: Iterable[Document]) -> Document | None:
    """Returns the device in the ResourceSlices that is allocated to the claim."""
    results = fields.allocation_results(claim)
    wanted = {(result["pool"], result["device"]) for result in results}
    return next((device for pool, device in _devices(slices) if (pool, device["name"]) in wanted), None)


def attribute(device: Document | None, name: str) -> str | int | bool | None:
    return next(iter(((device or {}).get("attributes") or {}).get(name, {}).values()), None)


def plan_trials(scope: Scope, timeout_s: int) -> TrialPlan:
    """Returns the probe's plan. Each process gets half of the timeout, so that the others can still report if it hangs."""
    window_ms = _WINDOW_MS if scope.measures_compute else 0
    return TrialPlan(
        is_share=scope.is_share,
        is_mig=scope.kind == MIG,
        timeout_s=max(timeout_s // 2, 1),
        window_ms=window_ms,
        reads_time_slice=scope.strategy == TIME_SLICE,
        asks_questions=scope.kind == SHARE,
    )


def compute_duration_s(plan: TrialPlan) -> int:
    """Returns the time of the compute trials. The three timed questions take as long as two launch functions."""
    return plan.launch_trial_s * (len(LAUNCH_FUNCTIONS) + 2)


def adapt_pod(pod: Document, installed: Document, scope: Scope, plan: TrialPlan) -> Document:
    """Adds the trials and the kind to a spec from `manifests.plan_pod`. `installed` is the spec that it was made from."""
    container = pod["containers"][0] | {"env": [{"name": PLAN_VARIABLE, "value": encode_plan(plan)}]}
    if scope.cuda_image and scope.kind == SHARE:
        return _with_runtime(pod, container, scope.cuda_image)
    if not scope.is_resource:
        return {**pod, "containers": [container]}
    resources = {key: container["resources"][key] | {scope.kind: "1"} for key in ("requests", "limits")}
    # Without CDI, only NVIDIA's runtime adds the GPU. The selector avoids nodes on which another plugin serves the resource.
    inherited = {key: installed[key] for key in ("runtimeClassName", "nodeSelector") if key in installed}
    without_claim = {key: value for key, value in pod.items() if key != "resourceClaims"}
    return without_claim | inherited | {"containers": [container | {"resources": resources}]}


def adapt_claim(claim: Document, scope: Scope) -> Document:
    """Adapts a claim from `manifests.plan_claim` to the scope's kind."""
    (request,) = claim["spec"]["devices"]["requests"]
    exactly: MutableDocument = {"deviceClassName": CLASSES[scope.kind]}
    metadata = claim["metadata"]
    if scope.is_share:
        exactly = request["exactly"] | exactly
    if scope.is_dynamic:
        exactly["selectors"] = [{"cel": {"expression": _PLACEMENT}}]
    if scope.gpu_uuids:
        exactly["selectors"] = [select_gpus(scope.gpu_uuids)]
    if scope.measures_compute:
        exactly |= {"capacity": {"requests": request["exactly"]["capacity"]["requests"] | {"cores": str(COMPUTE_PERCENT)}}}
        metadata = metadata | {"annotations": {"nvidia.com/vgpu-compute-policy": "fixed"}}
    devices = {"requests": [request | {"exactly": exactly}]}
    if scope.strategy:
        parameters = {"apiVersion": device_config.API_VERSION, "kind": "GpuConfig", "sharing": _SHARING[scope.strategy]}
        devices["config"] = [{"opaque": {"driver": driver.NAME, "parameters": parameters}}]
    return {**claim, "metadata": metadata, "spec": {"devices": devices}}


def select_gpus(uuids: tuple[str, ...]) -> Document:
    """Returns a request's selector for any of these GPUs."""
    return {"cel": {"expression": GpuChoice(uuids=uuids, models=()).selector}}


def _with_runtime(pod: Document, probe: Document, image: str) -> Document:
    """Adds an init container that copies the image's libcudart for the probe. Without that file, the probe reports so."""
    mounts = {"volumeMounts": [{"name": "cuda-runtime", "mountPath": RUNTIME_DIR}]}
    copier = {
        "name": "cuda-runtime",
        "image": image,
        "command": ["sh", "-c", f"find / -xdev -type f -name 'libcudart.so.*' -exec cp {{}} {RUNTIME_DIR} ';' || true"],
        # Otherwise NVIDIA's runtime would give a CUDA image all GPUs of the node.
        "env": [{"name": "NVIDIA_VISIBLE_DEVICES", "value": "void"}],
        "resources": {key: probe["resources"][key] for key in ("requests", "limits")},
        "securityContext": probe["securityContext"],
    }
    volumes = [{"name": "cuda-runtime", "emptyDir": {}}]
    return {**pod, "initContainers": [copier | mounts], "containers": [{**probe, **mounts}], "volumes": volumes}


def _devices(slices: Iterable[Document]) -> Iterator[tuple[str, Document]]:
    ours = (resource_slice["spec"] for resource_slice in slices if resource_slice["spec"].get("driver") == driver.NAME)
    return ((spec["pool"]["name"], device) for spec in ours for device in spec.get("devices") or ())
