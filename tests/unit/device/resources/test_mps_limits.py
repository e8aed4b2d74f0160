"""Which resources MPS can share."""

from dataclasses import replace

import pytest

from vgpu_device.resources.mps_limits import why_not_shared
from vgpu_device.resources.values import Resource
from vgpu_testkit.device.mps import device, shared

PASCAL, VOLTA = (6, 1), (7, 0)


@pytest.mark.parametrize(
    "resource",
    [
        shared(device(0), device(1), replicas=48),
        shared(device(0, capability=VOLTA), replicas=48),
        shared(device(0, capability=PASCAL), replicas=16),
        shared(device(0, capability=None), replicas=16),
    ],
)
def test_a_gpu_serves_as_many_clients_as_its_generation_can(resource: Resource) -> None:
    assert why_not_shared(resource) is None


@pytest.mark.parametrize(
    ("resource", "reason"),
    [
        (
            shared(device(0), replicas=49),
            "it has 49 replicas, but MPS supports only 48 clients per GPU; set replicas to 48",
        ),
        (
            shared(device(0, capability=PASCAL), replicas=17),
            "it has 17 replicas, but MPS supports only 16 clients per GPU; set replicas to 16",
        ),
        (
            shared(device(0), device(1, capability=PASCAL)),
            "it mixes pre-Volta GPUs (H100) with newer ones, and MPS would hide the older ones; use sharing.timeSlicing",
        ),
    ],
)
def test_a_rejection_says_what_to_do(resource: Resource, reason: str) -> None:
    assert why_not_shared(resource) == reason


@pytest.mark.parametrize(("architecture", "most"), [(None, 16), ("Kepler", 16), ("Maxwell", 16), ("Pascal", 16), ("Volta", 48)])
def test_architecture_decides_if_the_compute_capability_is_unknown(architecture: str | None, most: int) -> None:
    gpu_device = device(0, capability=None)
    gpu_device = replace(
        gpu_device, gpu=replace(gpu_device.gpu, traits=replace(gpu_device.gpu.traits, architecture=architecture))
    )

    assert f"{most} clients" in str(why_not_shared(shared(gpu_device, replicas=49)))


def test_gpu_with_unified_memory_cannot_be_shared() -> None:
    gpu_device = device(3)

    assert "GPU 3" in str(why_not_shared(shared(replace(gpu_device, gpu=replace(gpu_device.gpu, memory_bytes=0)), replicas=2)))
