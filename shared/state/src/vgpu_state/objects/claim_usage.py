"""The usage that dra-plugin stores in a ResourceClaim's `status.devices[].data`, and that `kubectl vgpu` reads there.

docs/dev/state.md describes the format.
"""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from vgpu_state import jsonshape
from vgpu_state.usage import DeviceUsage

VERSION = 1
HEARTBEAT_S = 3600.0
"""dra-plugin rewrites unchanged values after at most this time."""
EXPIRY_S = 2 * HEARTBEAT_S

_MAX_BYTES = 10 << 10  # AllocatedDeviceStatusDataMaxLength in k8s.io/api/resource/v1
_MAX_NUMBER = 1 << 53  # a larger one may not survive another client's JSON parser
_TIME = "%Y-%m-%dT%H:%M:%SZ"
_TIME_SHAPE = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ")
_DEFAULTS = DeviceUsage(gpu_uuid="", device="")
# Only these fields of a part are published, so that a new field of the monitor does not reach tenants unnoticed.
_TEXTS = ("gpu_uuid", "device", "claim", "driver_memory_limit_state")
_FLAGS = ("is_memory_only", "is_compute_limit_soft")
_NUMBERS = (
    *("memory_limit_bytes", "memory_max_bytes", "gpu_memory_bytes"),
    *("memory_used_bytes", "memory_peak_bytes", "virtual_memory_used_bytes"),
    *("compute_limit_percent", "compute_used_percent", "compute_peak_percent", "processes"),
    *("observed_s", "idle_s", "at_limit_s", "at_memory_limit_s", "at_compute_limit_s"),
    *("driver_memory_limit_bytes", "driver_memory_expected_limit_bytes", "driver_memory_used_bytes"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimReading:
    """One container's usage of one device. The pod is in the claim's namespace. `pod_uid` is "" if it is unknown.

    `capacity_bytes` is the memory that the device publishes for shares, which tenants cannot read in the ResourceSlices.
    Only a borrower has `unreserved_bytes`: the part of that memory which no share has reserved, and which can be lent.
    """

    pod: str
    pod_uid: str
    container: str
    part: DeviceUsage
    has_exited: bool = False
    capacity_bytes: int | None = None
    unreserved_bytes: int | None = None


def encode_data(readings: Iterable[ClaimReading], *, time_s: float) -> bytes:
    """The data of one device. Pods beyond the API's size limit are omitted, first those without a running container.

    Keys are sorted and there are no spaces. The API server re-encodes the data in that form when another client patches the
    status, and would deny that client if the bytes changed.
    """
    by_pod: dict[tuple[str, str], list[dict[str, Any]]] = {}
    for reading in sorted(readings, key=lambda entry: entry.has_exited):
        by_pod.setdefault((reading.pod, reading.pod_uid), []).append(_document(reading))
    containers: list[dict[str, Any]] = []
    data = {"version": VERSION, "time": datetime.fromtimestamp(time_s, UTC).strftime(_TIME), "containers": containers}
    room = _MAX_BYTES - len(_canonical(data))
    for of_pod in by_pod.values():
        if (size := len(_canonical(of_pod))) <= room:
            containers += of_pod
            room -= size
    return _canonical(data)


def decode_data(data: object) -> tuple[float, list[ClaimReading]]:
    """The Unix time of the write, and the readings. Unknown fields are ignored.

    Raises:
        ShapeError: the parsed JSON is not valid, or has another version.
    """
    if not isinstance(data, dict) or data.get("version") != VERSION:
        raise jsonshape.ShapeError(f"expected usage data of version {VERSION}")
    try:
        text = jsonshape.text(data, "time")
        time = datetime.fromisoformat(text if _TIME_SHAPE.fullmatch(text) else "")  # strptime takes ten times as long.
    except ValueError as exc:
        raise jsonshape.FieldError("time", "is not a valid time") from exc
    return time.timestamp(), [_reading(container) for container in jsonshape.mappings(data, "containers")]


def _document(reading: ClaimReading) -> dict[str, Any]:
    part, names = reading.part, (*_TEXTS, *_FLAGS, *_NUMBERS, "extensions")
    fields = {name: getattr(part, name) for name in names if getattr(part, name) != getattr(_DEFAULTS, name)}
    fields |= {name: min(fields[name], _MAX_NUMBER) for name in _NUMBERS if name in fields}
    fields |= {"capacity_bytes": reading.capacity_bytes} if reading.capacity_bytes else {}
    fields |= {} if reading.unreserved_bytes is None else {"unreserved_bytes": reading.unreserved_bytes}
    exited = {"has_exited": True} if reading.has_exited else {}
    return {"pod": reading.pod, "pod_uid": reading.pod_uid, "container": reading.container, **fields, **exited}


def _canonical(document: object) -> bytes:
    return json.dumps(document, sort_keys=True, separators=(",", ":")).encode()


def _reading(doc: Mapping[str, Any]) -> ClaimReading:
    fields: dict[str, Any] = {"gpu_uuid": "", "device": jsonshape.text(doc, "device")}
    fields |= {name: jsonshape.text(doc, name) for name in _TEXTS if name in doc}
    fields |= {name: jsonshape.flag(doc, name) for name in _FLAGS if name in doc}
    fields |= {name: jsonshape.whole(doc, name) for name in _NUMBERS if name in doc}
    return ClaimReading(
        pod=jsonshape.text(doc, "pod"),
        pod_uid=jsonshape.text(doc, "pod_uid"),
        container=jsonshape.text(doc, "container"),
        has_exited="has_exited" in doc and jsonshape.flag(doc, "has_exited"),
        capacity_bytes=jsonshape.whole_or_none(doc, "capacity_bytes"),
        unreserved_bytes=jsonshape.whole_or_none(doc, "unreserved_bytes"),
        part=DeviceUsage(**fields, extensions=tuple(jsonshape.texts(doc, "extensions")) if "extensions" in doc else ()),
    )
