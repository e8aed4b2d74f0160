"""The usage in a claim's status outlives the dra-plugin that wrote it, and every release of `kubectl vgpu` reads it."""

import json
from dataclasses import replace

from vgpu_state.objects.claim_usage import ClaimReading, decode_data, encode_data
from vgpu_state.usage import DeviceUsage

# Never edit this. A new version gets its own constant.
VERSION_1 = (
    b'{"containers":[{"at_compute_limit_s":4,"at_limit_s":5,"at_memory_limit_s":3,"claim":"small","compute_limit_percent":30,'
    b'"compute_peak_percent":25,"compute_used_percent":0,"container":"main","device":"vgpu-3","extensions":["more"],'
    b'"gpu_uuid":"GPU-3","has_exited":true,"idle_s":60,"is_compute_limit_soft":true,"memory_limit_bytes":8000,'
    b'"memory_peak_bytes":3000,"memory_used_bytes":2000,"observed_s":600,"pod":"notebook","pod_uid":"uid-1","processes":1}],'
    b'"time":"2027-01-15T08:00:00Z","version":1}'
)
READING = ClaimReading(
    pod="notebook",
    pod_uid="uid-1",
    container="main",
    has_exited=True,
    part=DeviceUsage(
        gpu_uuid="GPU-3",
        device="vgpu-3",
        claim="small",
        extensions=("more",),
        memory_limit_bytes=8000,
        memory_used_bytes=2000,
        memory_peak_bytes=3000,
        compute_limit_percent=30,
        compute_used_percent=0,
        compute_peak_percent=25,
        is_compute_limit_soft=True,
        processes=1,
        observed_s=600,
        idle_s=60,
        at_limit_s=5,
        at_memory_limit_s=3,
        at_compute_limit_s=4,
    ),
)


def test_version_1_is_read_whole() -> None:
    assert decode_data(json.loads(VERSION_1)) == (1_800_000_000, [READING])


def test_version_1_is_written_with_sorted_keys_and_without_spaces() -> None:
    assert encode_data([READING], time_s=1_800_000_000) == VERSION_1


def test_a_borrower_adds_its_maximum_to_version_1_but_not_its_current_limit() -> None:
    borrower = replace(READING, part=replace(READING.part, memory_max_bytes=9000))
    lent = replace(borrower, part=replace(borrower.part, memory_current_limit_bytes=8500))

    data = encode_data([lent], time_s=1_800_000_000)

    assert data == VERSION_1.replace(b'"memory_peak_bytes"', b'"memory_max_bytes":9000,"memory_peak_bytes"')
    assert decode_data(json.loads(data)) == (1_800_000_000, [borrower])


def test_data_of_256_pods_fits_the_api_and_keeps_running_pods_whole() -> None:
    pods = [replace(READING, pod=f"pod-{number}", has_exited=number < 200) for number in range(256)]

    data = encode_data([*pods, *(replace(container, container="side") for container in pods)], time_s=0)

    assert len(data) <= 10240
    assert [container.pod for container in decode_data(json.loads(data))[1]] == [
        f"pod-{200 + number // 2}" for number in range(24)
    ]
