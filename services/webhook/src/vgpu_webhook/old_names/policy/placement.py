"""Which GPUs the annotations of a pod allow, in the words of a claim. Pure.

Source: vgpu-manager pkg/util/consts.go and pkg/device/allocator; HAMi pkg/device/devices.go.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from vgpu_kube.compute_policy import read_policy
from vgpu_kube.documents import JsonObject
from vgpu_state import driver
from vgpu_state.claims import ComputePolicy

_ATTRIBUTES = f"device.attributes['{driver.NAME}']"
_NUMA, _PCIE = "resource.kubernetes.io/numaNode", "resource.kubernetes.io/pcieRoot"

# The attribute that an annotation speaks of. A GPU matches if its attribute contains one of the annotation's words.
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
_TOPOLOGY, _NUMA_BIND = "nvidia.com/device-topology-mode", "nvidia.com/numa-bind"
_MEMORY, _MODE = "nvidia.com/memory-scheduler-policy", "nvidia.com/vgpu-mode"
_WITHOUT_COUNTERPART = (
    "nvidia.com/node-scheduler-policy",
    "nvidia.com/device-scheduler-policy",
    "nvidia.com/cross-pod-topology",
    "hami.io/node-scheduler-policy",
    "hami.io/gpu-scheduler-policy",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """What the pod says of its GPUs.

    `selectors` are CEL expressions. The GPUs of a container must be equal in the attribute `same`, and should be equal in
    `preferably_same`. `remarks` say what has no counterpart.
    """

    selectors: tuple[str, ...] = ()
    same: str | None = None
    preferably_same: str | None = None
    is_mig: bool = False
    policy: ComputePolicy = ComputePolicy.FIXED
    remarks: tuple[str, ...] = ()


def read_placement(metadata: JsonObject) -> Placement:
    """What the annotations of a pod say.

    Raises:
        MalformedDocument: an annotation is no text.
    """
    at = metadata.inner("annotations")
    said = {name: at.text(name).strip().lower() for name in at.doc if at.has(name)}
    policy, remarks = read_policy(metadata)
    topology = said.get(_TOPOLOGY, "")
    return Placement(
        selectors=tuple(_selectors(said)),
        same=_NUMA if topology == "numa-strict" or said.get(_NUMA_BIND) in ("true", "t", "1") else None,
        preferably_same={"numa": _NUMA, "link": _PCIE, "link-strict": _PCIE}.get(topology),
        is_mig=said.get(_MODE) == "mig",
        policy=policy,
        remarks=(*remarks, *_remarks(said, policy)),
    )


def _selectors(said: Mapping[str, str]) -> Iterator[str]:
    for annotation, attribute in _INCLUDING.items():
        if words := _words(said.get(annotation, "")):
            yield _has_one_of(attribute, words)
    for annotation, attribute in _EXCLUDING.items():
        if words := _words(said.get(annotation, "")):
            yield f"!{_has_one_of(attribute, words)}"
    if said.get(_MEMORY, "").startswith("virt"):
        yield f"{_ATTRIBUTES}.memoryRatio > 100"
    if said.get(_MEMORY, "").startswith("phy"):
        yield f"{_ATTRIBUTES}.memoryRatio <= 100"


def _words(text: str) -> list[str]:
    # HAMi calls a GPU `NVIDIA-NVIDIA A100`, and NVML `NVIDIA A100`.
    return [word.strip().removeprefix("nvidia-") for word in text.split(",") if word.strip()]


def _has_one_of(attribute: str, words: list[str]) -> str:
    # JSON's strings mean the same in CEL. So no word can end its string and go on as an expression.
    listed = json.dumps(words, ensure_ascii=False)
    return f"{listed}.exists(word, {_ATTRIBUTES}.{attribute}.lowerAscii().contains(word))"


def _remarks(said: Mapping[str, str], policy: ComputePolicy) -> Iterator[str]:
    for annotation in _WITHOUT_COUNTERPART:
        if annotation in said:
            yield f"annotation {annotation} has no equivalent: the scheduler takes the first GPUs that fit"
    if said.get(_TOPOLOGY) == "link-strict":
        yield f"annotation {_TOPOLOGY}: GPUs of one PCIe root are preferred; the scheduler is not aware of NVLink"
    if policy is ComputePolicy.NONE:
        yield "the compute policy none becomes balance: the container may use idle compute"
