"""The usage document, which one version writes and another one reads."""

import json
from dataclasses import replace

import pytest

from vgpu_state.jsonshape import ShapeError
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage, decode_usage, encode_usage

_USAGE = NodeUsage(
    node="node-a",
    gpus=(
        PhysicalGpuUsage(
            index=0,
            number=3,
            uuid="GPU-1",
            model="H100",
            memory_bytes=1000,
            memory_given_bytes=500,
            memory_used_bytes=10,
            compute_given_percent=30,
            faults=("XID 79",),
        ),
    ),
    containers=(
        ContainerUsage(
            namespace="default",
            pod="notebook",
            pod_uid="1",
            container="main",
            parts=(
                DeviceUsage(gpu_uuid="GPU-1", device="vgpu-3", claim="gpu", memory_limit_bytes=500, processes=2, at_limit_s=7),
            ),
        ),
    ),
    unknown=("the driver does not answer",),
)


def test_a_document_is_read_as_it_was_written() -> None:
    assert decode_usage(encode_usage(_USAGE)) == _USAGE


def test_what_a_newer_monitor_adds_is_ignored() -> None:
    document = json.loads(encode_usage(_USAGE))
    document["gpus"][0]["fan"] = document["mood"] = "good"
    assert decode_usage(json.dumps(document).encode()) == _USAGE


@pytest.mark.parametrize("raw", [b"<html>", b"[]", b'{"version": 2}', b'{"version": 1, "node": 7}', b"[" * 100_000])
def test_another_document_is_rejected(raw: bytes) -> None:
    with pytest.raises(ShapeError):
        decode_usage(raw)


def test_impossible_number_is_rejected() -> None:
    with pytest.raises(ShapeError, match="field memory_bytes is larger than 18446744073709551615"):
        decode_usage(encode_usage(_USAGE).replace(b'"memory_bytes": 1000', b'"memory_bytes": ' + b"9" * 400))


def test_history_is_decoded_as_it_was_encoded():
    part = DeviceUsage(
        gpu_uuid="GPU-1", device="vgpu-3", observed_s=90, memory_peak_bytes=400, compute_peak_percent=12, idle_s=30
    )
    exited = replace(_USAGE.containers[0], parts=(replace(part, at_memory_limit_s=5, at_compute_limit_s=2, age_s=1),))
    gpu = replace(_USAGE.gpus[0], trend_memory_bytes=(10, None), trend_compute_percent=(None, 3))
    usage = replace(_USAGE, gpus=(gpu,), exited=(exited,))

    assert decode_usage(encode_usage(usage)) == usage


@pytest.mark.parametrize("trend", ['"up"', '["up"]', "[-1]"])
def test_an_invalid_trend_is_rejected(trend):
    with pytest.raises(ShapeError, match="field trend_memory_bytes"):
        decode_usage(encode_usage(_USAGE).replace(b'"trend_memory_bytes": []', b'"trend_memory_bytes": ' + trend.encode()))


def test_a_borrower_is_decoded_as_it_was_encoded():
    part = DeviceUsage(gpu_uuid="GPU-1", device="vgpu-3", memory_max_bytes=900, memory_current_limit_bytes=700)
    usage = replace(_USAGE, containers=(replace(_USAGE.containers[0], parts=(part,)),))

    assert decode_usage(encode_usage(usage)) == usage


def test_a_monitor_older_than_borrowing_reports_no_borrower():
    document = json.loads(encode_usage(_USAGE))
    part = document["containers"][0]["parts"][0]
    del part["memory_max_bytes"], part["memory_current_limit_bytes"]

    assert decode_usage(json.dumps(document).encode()) == _USAGE
