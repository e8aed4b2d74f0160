"""The JSON document with a node's GPU usage, which the monitor serves and `kubectl vgpu` reads.

None stands for an unknown value, such as the usage of a GPU whose driver does not respond.
"""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any

from vgpu_state import jsonshape

VERSION = 1
CONTENDED_IDLE_S = 86_400
PATH = "/usage"
NEAR_LIMIT_PERCENT = 95


@dataclass(frozen=True, slots=True, kw_only=True)
class PhysicalGpuUsage:
    """One GPU. `index` is NVML's, `number` is the N of /dev/nvidiaN. `faults` are sentences, and empty for a healthy GPU.

    The fields `*_given_*` are what is allocated to claims and pods, whether they are running or not. `memory_used_bytes` is all
    that is in use, also by processes that are in no container. `memory_bytes` is the total, and 0 if NVML reports none, as for
    unified memory. `mig_memory_bytes` is the total of its `mig_devices`. `advertised_devices` is how many healthy devices or
    replicas of it device plugins advertise to kubelet. The fields `trend_*` have the mean usage in each of the last 60 minutes,
    oldest first. The last entry is the current minute. They are shorter if the monitor has not run for that long.
    """

    index: int
    number: int
    uuid: str
    model: str
    memory_bytes: int
    memory_given_bytes: int | None = None
    memory_used_bytes: int | None = None
    compute_given_percent: int | None = None
    compute_used_percent: int | None = None
    temperature_celsius: int | None = None
    power_watts: int | None = None
    faults: tuple[str, ...] = ()
    mig_devices: int = 0
    mig_memory_bytes: int = 0
    advertised_devices: int | None = None
    trend_memory_bytes: tuple[int | None, ...] = ()
    trend_compute_percent: tuple[int | None, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceUsage:
    """One container's limits and usage on one GPU: a share, a MIG device or the whole GPU.

    `gpu_uuid` is the GPU's, also for a MIG device. `device` is the name in the ResourceSlice, such as "vgpu-3". If the container
    got it as `nvidia.com/gpu`, it is the UUID of the GPU or MIG device, and `claim` is empty. A limit is None if there is none.
    `virtual_memory_used_bytes` is not on the GPU, and adds to `memory_used_bytes`. `at_limit_s` counts the seconds in which
    the container used at least 95 % of its memory or compute limit, as far as the monitor saw them. A restart of the container
    does not reset it. `extensions` are the claims that were added to the running container; the limits include them until they
    are deleted. For an attached GPU, `claim` is the container's hotplug claim. `resource` is the device plugin's resource, and
    `replicas` how many time-sliced or MPS replicas of the device the container has. The limits of MPS are not known.

    The fields `driver_memory_*` are the kernel's values, for a share that the GPU driver limits. `driver_memory_limit_state` is
    "ok", "shrinking", "different" or "missing", and "" for other shares or if it is unknown. `is_memory_only`: the container has
    no enforcement library, so the kernel's limit is its only one.

    `is_compute_limit_soft`: the compute policy is balance, so usage may exceed the limit, and never counts as time at it.
    `has_admin_access`: the claim has admin access to the device, and takes none of it from others.

    The history covers the `observed_s` seconds in which the monitor knew the container's memory usage, across restarts of either.
    `memory_peak_bytes` includes virtual memory. `compute_peak_percent` is the highest mean of one minute, and None if utilization
    is unknown, or was for more than a tenth of `observed_s`. `idle_s` is the observed time since the container last computed, and
    None while utilization is unknown. `at_memory_limit_s` and `at_compute_limit_s` count each limit as `at_limit_s` counts both.
    When a limit grows, these two and `observed_s` restart at 0; the peaks and `idle_s` stay. `age_s` is the age of values that
    were read from a claim's status, and None for those of a monitor. Only such values have `gpu_memory_bytes`, the GPU's total.

    `memory_max_bytes` is a borrower's maximum, even if its node does not lend, and None for any other container. A borrower's
    `memory_limit_bytes` is its share, which its usage and its peak may exceed. `memory_current_limit_bytes` is what it may use
    now, and decides whether it is at its memory limit. That value moves with the neighbors' usage, so a claim's status lacks it.

    NVML can miss a container while other processes use its GPU. `idle_s` is then 0 until the container has not been
    seen for at least `CONTENDED_IDLE_S`, and `compute_used_percent` is the mean of the last minute.
    """

    gpu_uuid: str
    device: str
    claim: str = ""
    memory_limit_bytes: int | None = None
    memory_used_bytes: int | None = None
    virtual_memory_used_bytes: int | None = None
    compute_limit_percent: int | None = None
    compute_used_percent: int | None = None
    processes: int | None = None
    at_limit_s: int = 0
    extensions: tuple[str, ...] = ()
    resource: str = ""
    replicas: int = 0
    is_memory_only: bool = False
    driver_memory_limit_bytes: int | None = None
    driver_memory_expected_limit_bytes: int | None = None
    driver_memory_used_bytes: int | None = None
    driver_memory_limit_state: str = ""
    observed_s: int = 0
    memory_peak_bytes: int | None = None
    compute_peak_percent: int | None = None
    idle_s: int | None = None
    at_memory_limit_s: int = 0
    at_compute_limit_s: int = 0
    age_s: int | None = None
    is_compute_limit_soft: bool = False
    has_admin_access: bool = False
    gpu_memory_bytes: int | None = None
    memory_max_bytes: int | None = None
    memory_current_limit_bytes: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerUsage:
    """One running container with its parts of GPUs."""

    namespace: str
    pod: str
    pod_uid: str
    container: str
    parts: tuple[DeviceUsage, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeUsage:
    """One node. `unknown` has a sentence for each source that could not be read.

    `exited` has the containers that ran recently and do not run now, with their last limits and their history.
    """

    node: str
    gpus: tuple[PhysicalGpuUsage, ...]
    containers: tuple[ContainerUsage, ...]
    unknown: tuple[str, ...] = ()
    exited: tuple[ContainerUsage, ...] = ()


def is_at_memory_limit(part: DeviceUsage) -> bool:
    """Whether the usage, with virtual memory, is near the limit. A borrower's is its current limit, or else its maximum."""
    used_bytes = None if part.memory_used_bytes is None else part.memory_used_bytes + (part.virtual_memory_used_bytes or 0)
    return _is_near(used_bytes, part.memory_current_limit_bytes or part.memory_max_bytes or part.memory_limit_bytes)


def is_at_compute_limit(part: DeviceUsage) -> bool:
    """Whether the usage is at a fixed compute limit. It is never true for a soft limit, which may be exceeded."""
    return not part.is_compute_limit_soft and _is_near(part.compute_used_percent, part.compute_limit_percent)


def encode_usage(usage: NodeUsage) -> bytes:
    return json.dumps({"version": VERSION, **asdict(usage)}).encode()


def decode_usage(raw: bytes) -> NodeUsage:
    """The document's value. Fields that a newer monitor has added are ignored.

    Raises:
        ShapeError: it is not a usage document, or has another version.
    """
    try:
        doc = json.loads(raw)
    except (ValueError, RecursionError) as exc:  # the latter if it is nested too deeply
        raise jsonshape.ShapeError(f"not JSON: {exc}") from exc
    if not isinstance(doc, dict) or jsonshape.whole(doc, "version") != VERSION:
        raise jsonshape.ShapeError(f"expected a usage document of version {VERSION}")
    return NodeUsage(
        node=jsonshape.text(doc, "node"),
        gpus=tuple(_gpu(gpu) for gpu in jsonshape.mappings(doc, "gpus")),
        containers=tuple(_container(container) for container in jsonshape.mappings(doc, "containers")),
        unknown=tuple(jsonshape.texts(doc, "unknown")),
        exited=tuple(_container(container) for container in jsonshape.mappings(doc, "exited")) if "exited" in doc else (),
    )


def _is_near(used: int | None, limit: int | None) -> bool:
    return used is not None and limit is not None and used * 100 >= limit * NEAR_LIMIT_PERCENT


def _gpu(doc: Mapping[str, Any]) -> PhysicalGpuUsage:
    return PhysicalGpuUsage(
        index=jsonshape.whole(doc, "index"),
        number=jsonshape.whole(doc, "number"),
        uuid=jsonshape.text(doc, "uuid"),
        model=jsonshape.text(doc, "model"),
        memory_bytes=jsonshape.whole(doc, "memory_bytes"),
        memory_given_bytes=jsonshape.whole_or_none(doc, "memory_given_bytes"),
        memory_used_bytes=jsonshape.whole_or_none(doc, "memory_used_bytes"),
        compute_given_percent=jsonshape.whole_or_none(doc, "compute_given_percent"),
        compute_used_percent=jsonshape.whole_or_none(doc, "compute_used_percent"),
        temperature_celsius=jsonshape.whole_or_none(doc, "temperature_celsius"),
        power_watts=jsonshape.whole_or_none(doc, "power_watts"),
        faults=tuple(jsonshape.texts(doc, "faults")),
        mig_devices=jsonshape.whole_or_none(doc, "mig_devices") or 0,
        mig_memory_bytes=jsonshape.whole_or_none(doc, "mig_memory_bytes") or 0,
        advertised_devices=jsonshape.whole_or_none(doc, "advertised_devices"),
        trend_memory_bytes=_series(doc, "trend_memory_bytes"),
        trend_compute_percent=_series(doc, "trend_compute_percent"),
    )


def _container(doc: Mapping[str, Any]) -> ContainerUsage:
    return ContainerUsage(
        namespace=jsonshape.text(doc, "namespace"),
        pod=jsonshape.text(doc, "pod"),
        pod_uid=jsonshape.text(doc, "pod_uid"),
        container=jsonshape.text(doc, "container"),
        parts=tuple(decode_part(part) for part in jsonshape.mappings(doc, "parts")),
    )


def decode_part(doc: Mapping[str, Any]) -> DeviceUsage:
    """One part from its JSON object. Unknown fields are ignored.

    Raises:
        ShapeError: a field is missing or has another type.
    """
    return DeviceUsage(
        gpu_uuid=jsonshape.text(doc, "gpu_uuid"),
        device=jsonshape.text(doc, "device"),
        claim=jsonshape.text(doc, "claim"),
        memory_limit_bytes=jsonshape.whole_or_none(doc, "memory_limit_bytes"),
        memory_used_bytes=jsonshape.whole_or_none(doc, "memory_used_bytes"),
        virtual_memory_used_bytes=jsonshape.whole_or_none(doc, "virtual_memory_used_bytes"),
        compute_limit_percent=jsonshape.whole_or_none(doc, "compute_limit_percent"),
        compute_used_percent=jsonshape.whole_or_none(doc, "compute_used_percent"),
        processes=jsonshape.whole_or_none(doc, "processes"),
        at_limit_s=jsonshape.whole(doc, "at_limit_s"),
        extensions=tuple(jsonshape.texts(doc, "extensions")) if "extensions" in doc else (),
        resource=jsonshape.text(doc, "resource") if "resource" in doc else "",
        replicas=jsonshape.whole_or_none(doc, "replicas") or 0,
        is_memory_only="is_memory_only" in doc and jsonshape.flag(doc, "is_memory_only"),
        driver_memory_limit_bytes=jsonshape.whole_or_none(doc, "driver_memory_limit_bytes"),
        driver_memory_expected_limit_bytes=jsonshape.whole_or_none(doc, "driver_memory_expected_limit_bytes"),
        driver_memory_used_bytes=jsonshape.whole_or_none(doc, "driver_memory_used_bytes"),
        driver_memory_limit_state=jsonshape.text(doc, "driver_memory_limit_state") if "driver_memory_limit_state" in doc else "",
        observed_s=jsonshape.whole_or_none(doc, "observed_s") or 0,
        memory_peak_bytes=jsonshape.whole_or_none(doc, "memory_peak_bytes"),
        compute_peak_percent=jsonshape.whole_or_none(doc, "compute_peak_percent"),
        idle_s=jsonshape.whole_or_none(doc, "idle_s"),
        at_memory_limit_s=jsonshape.whole_or_none(doc, "at_memory_limit_s") or 0,
        at_compute_limit_s=jsonshape.whole_or_none(doc, "at_compute_limit_s") or 0,
        age_s=jsonshape.whole_or_none(doc, "age_s"),
        is_compute_limit_soft="is_compute_limit_soft" in doc and jsonshape.flag(doc, "is_compute_limit_soft"),
        has_admin_access="has_admin_access" in doc and jsonshape.flag(doc, "has_admin_access"),
        gpu_memory_bytes=jsonshape.whole_or_none(doc, "gpu_memory_bytes"),
        memory_max_bytes=jsonshape.whole_or_none(doc, "memory_max_bytes"),
        memory_current_limit_bytes=jsonshape.whole_or_none(doc, "memory_current_limit_bytes"),
    )


def _series(doc: Mapping[str, Any], field: str) -> tuple[int | None, ...]:
    values = doc.get(field, [])
    if not isinstance(values, list):
        raise jsonshape.ShapeError(f"field {field} is not a list")
    return tuple(jsonshape.whole_or_none({field: value}, field) for value in values)
