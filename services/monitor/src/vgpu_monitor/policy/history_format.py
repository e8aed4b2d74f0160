"""The format of `history.json`. It has only durations, so it does not depend on any clock."""

import json
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any

from vgpu_monitor.policy.history import Key, Record, Records
from vgpu_monitor.policy.part_history import PartHistory
from vgpu_state import jsonshape, usage

SCHEMA = 1


def encode_history(records: Records) -> bytes:
    parts = [
        {
            "namespace": key.namespace,
            "pod": key.pod,
            "pod_uid": key.pod_uid,
            "container": key.container,
            "part": asdict(record.part),
            "history": asdict(record.history)
            | {"last_minute": [{"ms": span_ms, "percent": percent} for span_ms, percent in record.history.last_minute]},
            "exited_ms": record.exited_ms,
        }
        for key, record in records.items()
    ]
    return json.dumps({"schema": SCHEMA, "parts": parts}).encode()


def decode_history(raw: bytes) -> Records:
    """Decodes the records. Unknown fields are ignored.

    Raises:
        ShapeError: the content is damaged, or has another schema.
    """
    try:
        doc = json.loads(raw)
    except (ValueError, RecursionError) as exc:
        raise jsonshape.ShapeError(f"invalid JSON: {exc}") from exc
    if not isinstance(doc, dict) or jsonshape.whole(doc, "schema") != SCHEMA:
        raise jsonshape.ShapeError(f"expected a usage history of schema {SCHEMA}")
    return dict(map(_record, jsonshape.mappings(doc, "parts")))


def _record(doc: Mapping[str, Any]) -> tuple[Key, Record]:
    part = usage.decode_part(jsonshape.mapping(doc, "part"))
    namespace, pod, pod_uid, container = (jsonshape.text(doc, field) for field in ("namespace", "pod", "pod_uid", "container"))
    history, exited_ms = _history(jsonshape.mapping(doc, "history")), jsonshape.whole_or_none(doc, "exited_ms")
    record = Record(part=part, history=history, exited_ms=exited_ms)
    return Key(namespace, pod, pod_uid, container, part.gpu_uuid, part.device), record


def _history(doc: Mapping[str, Any]) -> PartHistory:
    spans = jsonshape.mappings(doc, "last_minute")
    return PartHistory(
        memory_limit_bytes=jsonshape.whole_or_none(doc, "memory_limit_bytes"),
        compute_limit_percent=jsonshape.whole_or_none(doc, "compute_limit_percent"),
        observed_ms=jsonshape.whole(doc, "observed_ms"),
        unmeasured_ms=jsonshape.whole_or_none(doc, "unmeasured_ms") or 0,  # an old file lacks it
        memory_peak_bytes=jsonshape.whole_or_none(doc, "memory_peak_bytes"),
        compute_peak_percent=jsonshape.whole_or_none(doc, "compute_peak_percent"),
        last_minute=tuple((jsonshape.whole(span, "ms"), jsonshape.whole(span, "percent")) for span in spans),
        idle_ms=jsonshape.whole_or_none(doc, "idle_ms"),
        has_processes=jsonshape.flag(doc, "has_processes"),
        is_compute_hidden=jsonshape.flag(doc, "is_compute_hidden"),
        at_limit_ms=jsonshape.whole(doc, "at_limit_ms"),
        at_memory_limit_ms=jsonshape.whole(doc, "at_memory_limit_ms"),
        at_compute_limit_ms=jsonshape.whole(doc, "at_compute_limit_ms"),
        # An old file lacks these.
        contended_idle_ms=jsonshape.whole_or_none(doc, "contended_idle_ms") or 0,
        smoothed_ms=jsonshape.whole_or_none(doc, "smoothed_ms") or 0,
        pauses=jsonshape.whole_or_none(doc, "pauses") or 0,
        paused_ms=jsonshape.whole_or_none(doc, "paused_ms") or 0,
    )
