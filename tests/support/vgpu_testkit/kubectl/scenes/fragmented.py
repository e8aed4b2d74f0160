"""A node with dynamic MIG and a monitoring pod, as `kubectl vgpu` reads it."""

from dataclasses import replace

from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage
from vgpu_testkit.dra.values import GIB, MIB, gpu_uuid
from vgpu_testkit.dynamic_mig import dynamic_gpu, pool_settings, with_instance
from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.scheduling import published


def admin_claim(name: str, pod: str) -> Object:
    found = claim(name, pod, device="admin")
    found["status"]["allocation"]["devices"]["results"][0]["adminAccess"] = True
    return found


def _container(pod: str, *parts: DeviceUsage) -> ContainerUsage:
    return ContainerUsage(namespace="default", pod=pod, pod_uid=pod, container="main", parts=parts)


def _instance(pod: str, device: str) -> ContainerUsage:
    part = DeviceUsage(gpu_uuid=gpu_uuid(2), device=device, claim=pod, memory_limit_bytes=9984 * MIB, compute_limit_percent=14)
    return _container(pod, replace(part, memory_used_bytes=4 * GIB))


def _gpu(number: int, *, instances: int, mib: int, used_gib: int) -> PhysicalGpuUsage:
    return PhysicalGpuUsage(
        index=number,
        number=number,
        uuid=gpu_uuid(number),
        model="NVIDIA H100 80GB HBM3",
        memory_bytes=81559 * MIB,
        memory_used_bytes=used_gib * GIB,
        mig_devices=instances,
        mig_memory_bytes=mib * MIB,
        trend_memory_bytes=(used_gib * GIB,),
    )


# GPU 2 has two claims' instances, which leave no room for a 3g.40gb. GPU 3 has an administrator's 4g.40gb.
SLICES = published(
    "node-a", dynamic_gpu(2), with_instance(dynamic_gpu(3), "4g.40gb", 0), settings=pool_settings(has_admin_device=True)
)
CLAIMS = [
    claim("left", "left", device="gpu-2-mig-19-2-1"),
    claim("right", "right", device="gpu-2-mig-19-6-1"),
    admin_claim("dcgm", "dcgm"),
]
USE = NodeUsage(
    node="node-a",
    gpus=(_gpu(2, instances=2, mib=19968, used_gib=8), _gpu(3, instances=1, mib=40448, used_gib=0)),
    containers=(
        _instance("left", "gpu-2-mig-19-2-1"),
        _instance("right", "gpu-2-mig-19-6-1"),
        _container(
            "dcgm",
            *(
                DeviceUsage(gpu_uuid=gpu_uuid(index), device="admin", claim="dcgm", memory_used_bytes=0, has_admin_access=True)
                for index in (2, 3)
            ),
        ),
    ),
)
