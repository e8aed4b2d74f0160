"""The metrics that are made of a usage."""

from dataclasses import replace

from prometheus_client.exposition import generate_latest

from vgpu_monitor.metrics import make_registry
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage

GPU = PhysicalGpuUsage(
    index=1,
    number=3,
    uuid="GPU-1",
    model="H100",
    memory_bytes=1000,
    memory_given_bytes=600,
    memory_used_bytes=500,
    compute_given_percent=30,
    compute_used_percent=20,
    temperature_celsius=55,
    power_watts=300,
)
PART = DeviceUsage(
    gpu_uuid="GPU-1",
    device="vgpu-3",
    claim="gpu",
    memory_limit_bytes=600,
    memory_used_bytes=400,
    virtual_memory_used_bytes=50,
    compute_limit_percent=30,
    compute_used_percent=15,
    processes=2,
    at_limit_s=7,
    at_memory_limit_s=5,
    at_compute_limit_s=3,
    memory_peak_bytes=590,
    idle_s=12,
)
CONTAINER = ContainerUsage(namespace="default", pod="notebook", pod_uid="1", container="main", parts=(PART,))
USAGE = NodeUsage(node="node-a", gpus=(GPU,), containers=(CONTAINER,))


def samples(usage: NodeUsage, *, health: bool = True) -> dict[str, float]:
    """The value of each sample, by its name and labels."""
    text = generate_latest(make_registry(lambda: usage, lambda: {"nvml": False, "health": health}, stuck=dict)).decode()
    rows = (line.rpartition(" ") for line in text.splitlines() if not line.startswith("#"))
    return {name: float(value) for name, _, value in rows}


def test_each_gpu_and_each_container_has_its_samples() -> None:
    gpu = 'gpu="1",model="H100",node="node-a",uuid="GPU-1"'
    container = (
        'claim="gpu",container="main",device="vgpu-3",gpu="1",model="H100",namespace="default",node="node-a",pod="notebook",'
        'uuid="GPU-1"'
    )

    assert samples(USAGE) == {
        f"vgpu_gpu_memory_bytes{{{gpu}}}": 1000,
        f"vgpu_gpu_memory_given_bytes{{{gpu}}}": 600,
        f"vgpu_gpu_memory_used_bytes{{{gpu}}}": 500,
        f"vgpu_gpu_compute_given_percent{{{gpu}}}": 30,
        f"vgpu_gpu_compute_used_percent{{{gpu}}}": 20,
        f"vgpu_gpu_containers{{{gpu}}}": 1,
        f"vgpu_gpu_temperature_celsius{{{gpu}}}": 55,
        f"vgpu_gpu_power_watts{{{gpu}}}": 300,
        f"vgpu_gpu_healthy{{{gpu}}}": 1,
        f"vgpu_container_memory_limit_bytes{{{container}}}": 600,
        f"vgpu_container_memory_used_bytes{{{container}}}": 400,
        f"vgpu_container_virtual_memory_used_bytes{{{container}}}": 50,
        f"vgpu_container_compute_limit_percent{{{container}}}": 30,
        f"vgpu_container_compute_used_percent{{{container}}}": 15,
        f"vgpu_container_processes{{{container}}}": 2,
        f"vgpu_container_at_limit_seconds_total{{{container}}}": 7,
        f"vgpu_container_at_memory_limit_seconds_total{{{container}}}": 5,
        f"vgpu_container_at_compute_limit_seconds_total{{{container}}}": 3,
        f"vgpu_container_memory_peak_bytes{{{container}}}": 590,
        f"vgpu_container_idle_seconds{{{container}}}": 12,
        'vgpu_monitor_source_up{source="nvml"}': 0,
        'vgpu_monitor_source_up{source="health"}': 1,
    }


def test_what_is_not_known_has_no_sample() -> None:
    part = DeviceUsage(gpu_uuid="GPU-1", device="vgpu-3")
    unknown = replace(
        USAGE,
        gpus=(PhysicalGpuUsage(index=1, number=3, uuid="GPU-1", model="H100", memory_bytes=1000),),
        containers=(replace(CONTAINER, parts=(part,)),),
    )

    names = {name.partition("{")[0] for name in samples(unknown, health=False)}

    assert names == {
        "vgpu_gpu_memory_bytes",
        "vgpu_gpu_containers",
        "vgpu_container_at_limit_seconds_total",
        "vgpu_container_at_memory_limit_seconds_total",
        "vgpu_container_at_compute_limit_seconds_total",
        "vgpu_monitor_source_up",
    }


def test_unhealthy_gpu_is_reported_as_not_healthy() -> None:
    ill = replace(USAGE, gpus=(replace(GPU, faults=("XID 79 was reported",)),))

    assert [value for name, value in samples(ill).items() if name.startswith("vgpu_gpu_healthy")] == [0]


def test_container_keeps_its_samples_while_its_gpu_is_unknown() -> None:
    found = {name: value for name, value in samples(replace(USAGE, gpus=())).items() if 'pod="notebook"' in name}

    assert 600 in found.values()
    assert all('gpu="",' in name and 'model="",' in name for name in found)


def test_a_holder_of_the_admin_device_is_no_container_of_the_gpu() -> None:
    admin = replace(CONTAINER, pod="dcgm", parts=(replace(PART, device="admin", has_admin_access=True),))

    found = samples(replace(USAGE, containers=(CONTAINER, admin)))

    assert [value for name, value in found.items() if name.startswith("vgpu_gpu_containers")] == [1]


def test_admin_access_has_a_sample() -> None:
    admin = replace(USAGE, containers=(replace(CONTAINER, parts=(replace(PART, has_admin_access=True),)),))

    assert [value for name, value in samples(admin).items() if name.startswith("vgpu_container_admin_access")] == [1]
