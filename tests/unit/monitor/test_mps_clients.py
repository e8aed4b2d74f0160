"""Which container gets the utilization that NVML attributes to the MPS server."""

from dataclasses import replace

import pytest

from vgpu_gpus.use import GpuSample
from vgpu_monitor.policy.facts import GpuFacts
from vgpu_monitor.policy.mps_clients import with_mps_utilization
from vgpu_state.usage import ContainerUsage, DeviceUsage, PhysicalGpuUsage

BUSY = PhysicalGpuUsage(index=0, number=0, uuid="GPU-0", model="H100", memory_bytes=80 << 30, compute_used_percent=70)
CLIENT = DeviceUsage(gpu_uuid="GPU-0", device="gpu-0", compute_used_percent=0, processes=1)


@pytest.mark.parametrize(("is_exclusive", "expected"), [(True, [70, None]), (False, [0, 0])])
def test_utilization_of_an_exclusive_gpu_goes_to_its_tenant_and_not_to_admin_access(is_exclusive: bool, expected) -> None:
    gpus = GpuFacts(gpus=(GpuSample(use=BUSY, processes=(), is_exclusive=is_exclusive),), container_by_pid={})
    containers = [
        ContainerUsage(namespace="lab", pod=pod, pod_uid=pod, container="main", parts=(part,))
        for pod, part in (("tenant", CLIENT), ("exporter", replace(CLIENT, has_admin_access=True)))
    ]

    assert [container.parts[0].compute_used_percent for container in with_mps_utilization(containers, gpus)] == expected
