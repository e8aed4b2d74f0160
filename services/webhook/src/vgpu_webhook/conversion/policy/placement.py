"""Translates a pod's legacy annotations to the selectors and constraints of a claim. Pure.

Source: vgpu-manager pkg/util/consts.go and pkg/device/allocator; HAMi pkg/device/devices.go.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from vgpu_kube.compute_policy import read_policy
from vgpu_kube.documents import Document, JsonObject
from vgpu_kube.requests.topology import NUMA_NODE
from vgpu_state import driver
from vgpu_state.claims import ComputePolicy
from vgpu_webhook.conversion.policy.asks import HAMI_ANNOTATIONS
from vgpu_webhook.conversion.policy.settings import DEFAULT_DOMAIN

_ATTRIBUTES = f"device.attributes['{driver.NAME}']"
_PCIE = "resource.kubernetes.io/pcieRoot"

# The attribute that each annotation refers to. A GPU matches if its attribute contains one of the annotation's words.
_INCLUDING = {
    "nvidia.com/include-gpu-type": "productName",
    "nvidia.com/include-gpu-uuid": "uuid",
    "nvidia.com/use-gputype": "productName",
    "nvidia.com/use-gpuuuid": "uuid",
}
_EXCLUDING = {
    "nvidia.com/exclude-gpu-type": "productName",
    "nvidia.com/exclude-gpu-uuid": "uuid",
    "nvidia.com/nouse-gputype": "productName",
    "nvidia.com/nouse-gpuuuid": "uuid",
}
_EXACT = ("nvidia.com/use-gpuuuid", "nvidia.com/nouse-gpuuuid")  # HAMi compares whole UUIDs
_TOPOLOGY, _NUMA_BIND = "nvidia.com/device-topology-mode", "nvidia.com/numa-bind"
_MEMORY, _MODE = "nvidia.com/memory-scheduler-policy", "nvidia.com/vgpu-mode"
CHOOSING_ANNOTATIONS = frozenset((*_INCLUDING, *_EXCLUDING))
PLACEMENT_ANNOTATIONS = frozenset((*CHOOSING_ANNOTATIONS, _TOPOLOGY, _NUMA_BIND, _MEMORY, _MODE))
_STUCK = "nvidia.com/stuck-grace-period"
_NODE_POLICIES = ("nvidia.com/node-scheduler-policy", "hami.io/node-scheduler-policy")
_GPU_POLICY, _TOPOLOGY_AWARE = "hami.io/gpu-scheduler-policy", "topology-aware"
_NEEDS_PACKING = " has no effect without components/packing; see docs/operate/placement.md"
_DEVICE_POLICY = "nvidia.com/device-scheduler-policy"
# `vgpu_webhook.packing` applies these.
_APPLIED = ((_GPU_POLICY, _TOPOLOGY_AWARE), (_GPU_POLICY, "spread"), (_DEVICE_POLICY, "spread"), (_DEVICE_POLICY, "none"))
_WITHOUT_COUNTERPART = (
    _DEVICE_POLICY,
    "nvidia.com/cross-pod-topology",
    _GPU_POLICY,
    "hami.io/device-scoring-weights",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """What a pod's annotations require of its GPUs.

    `selectors` are CEL expressions. The GPUs of a container must be equal in the attribute `same`, and should be equal in
    `preferably_same`. With `prefers_nvlink`, one NVLink group is better still. `remarks` warn about what has no equivalent.
    """

    selectors: tuple[str, ...] = ()
    same: str | None = None
    preferably_same: str | None = None
    prefers_nvlink: bool = False
    is_mig: bool = False
    policy: ComputePolicy = ComputePolicy.FIXED
    remarks: tuple[str, ...] = ()


def read_placement(metadata: JsonObject, domain: str, *, has_packing: bool = False) -> Placement:
    """Returns the placement that a pod's annotations request. vgpu-manager's annotations can be in `domain`.

    `has_packing`: components/packing is installed, and applies the node policy.

    Raises:
        MalformedDocument: an annotation is not a string.
    """
    source = metadata.inner("annotations")
    values = {name: source.text(name).strip().lower() for name in source.doc if source.has(name)}
    policy, remarks = read_policy(JsonObject(doc={"annotations": {name: value for name, value in values.items() if value}}))
    written = {DEFAULT_DOMAIN + name.removeprefix(domain): name for name in values if name.startswith(f"{domain}/")}
    values |= {name: values[renamed] for name, renamed in written.items() if name not in HAMI_ANNOTATIONS}
    topology = values.get(_TOPOLOGY, "")
    differences = (*(() if has_packing else _without_packing(values)), *_differences(values))
    return Placement(
        selectors=tuple(_selectors(values)),
        same=NUMA_NODE if topology == "numa-strict" or values.get(_NUMA_BIND) in ("true", "t", "1") else None,
        preferably_same={"numa": NUMA_NODE, "link": _PCIE, "link-strict": _PCIE}.get(topology),
        prefers_nvlink=topology in ("link", "link-strict"),
        is_mig=_is_mig(values),
        policy=policy,
        remarks=(*remarks, *(f"annotation {written.get(name, name)}{text}" for name, text in differences)),
    )


def explain_no_match(metadata: Document, models: Iterable[str], domain: str) -> str:
    """Returns the error for a pod whose annotations select no GPU, or "" if it has none that select. `models` are those known."""
    keys = {key for name in (*_INCLUDING, *_EXCLUDING, _MEMORY) for key in (name, domain + name.removeprefix(DEFAULT_DOMAIN))}
    written = [f"{key}: {value}" for key, value in sorted((metadata.get("annotations") or {}).items()) if key in keys]
    if not written:
        return ""
    return (
        f"no GPU of this cluster matches the pod's annotation {' and '.join(written)}; the GPUs with shares are "
        f"{', '.join(sorted(set(models)))}; change or remove the annotation"
    )


def _is_mig(values: Mapping[str, str]) -> bool:
    """Whether the annotation allows MIG, but no shares. HAMi allows each mode whose name occurs in it."""
    return "mig" in values.get(_MODE, "") and "hami-core" not in values[_MODE]


def _selectors(values: Mapping[str, str]) -> Iterator[str]:
    for annotation, attribute in (_INCLUDING | _EXCLUDING).items():
        if words := _words(values.get(annotation, "")):
            of_gpu = "parentUUID" if attribute == "uuid" and _is_mig(values) else attribute
            test = " == word" if annotation in _EXACT else ".contains(word)"
            yield ("!" if annotation in _EXCLUDING else "") + _has_one_of(of_gpu, words, test)
    if values.get(_MEMORY, "").startswith("virt"):
        yield f"{_ATTRIBUTES}.memoryRatio > 100"
    if values.get(_MEMORY, "").startswith("phy"):
        yield f"{_ATTRIBUTES}.memoryRatio <= 100"


def _words(text: str) -> list[str]:
    # HAMi calls a GPU `NVIDIA-NVIDIA A100`, and NVML `NVIDIA A100`.
    return [word.strip().removeprefix("nvidia-") for word in text.split(",") if word.strip()]


def _has_one_of(attribute: str, words: list[str], test: str) -> str:
    # A JSON string is also a CEL string with the same value, so a word cannot inject an expression.
    listed = json.dumps(words, ensure_ascii=False)
    return f"{listed}.exists(word, {_ATTRIBUTES}.{attribute}.lowerAscii(){test})"


def _without_packing(values: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for annotation in _NODE_POLICIES:
        if values.get(annotation, "") not in ("", "none"):
            yield annotation, _NEEDS_PACKING
    if values.get(_GPU_POLICY) == _TOPOLOGY_AWARE:
        yield _GPU_POLICY, _NEEDS_PACKING


def _without_counterpart(values: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for annotation in filter(values.__contains__, _WITHOUT_COUNTERPART):
        if "mutex" in values[annotation]:
            yield annotation, ": mutex has no equivalent, so the GPU may be in use; request 100 cores for an exclusive GPU"
        elif annotation == _GPU_POLICY and "," in values[annotation]:
            yield annotation, ": of a list, only spread has an equivalent; see docs/operate/placement.md"
        elif (annotation, values[annotation]) not in _APPLIED:
            yield annotation, " has no equivalent: the scheduler takes the first GPUs that fit"


def _differences(values: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Each annotation that changes its meaning, with the rest of the warning."""
    yield from _without_counterpart(values)
    if values.get(_TOPOLOGY) == "link-strict":
        yield _TOPOLOGY, ": GPUs of one NVLink group or PCIe root are preferred, but not required"
    if _is_mig(values):
        yield _MODE, ": the container gets all of a MIG device with enough memory, which may not be the smallest"
    elif values.get(_MODE, "hami-core") != "hami-core":
        yield _MODE, ": only hami-core or mig can be selected; the container gets a share, as with hami-core"
    if _STUCK in values:
        yield _STUCK, " has no effect: it configures vgpu-manager's scheduler"


def explain_compute_policy(policy: ComputePolicy) -> Iterator[str]:
    if policy is ComputePolicy.NONE:
        yield "the compute policy none becomes balance: the container may use idle compute"
