"""Documents as the API server shows them to `kubectl vgpu`."""

from collections.abc import Collection
from typing import Any

Object = dict[str, Any]

NOTEBOOK_UID = "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11"


def device_class(name: str, device_type: str, **spec: str) -> Object:
    selector = f"device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == '{device_type}'"
    return {"metadata": {"name": name}, "spec": {"selectors": [{"cel": {"expression": selector}}], **spec}}


CLASSES = tuple(device_class(f"{kind}-manager", kind) for kind in ("vgpu", "gpu", "mig"))


def slice_of(node: str, *devices: Object) -> Object:
    """A ResourceSlice of dra-plugin."""
    return {
        "metadata": {"name": f"{node}-x"},
        "spec": {
            "driver": "manager.nvidia.com",
            "nodeName": node,
            "pool": {"name": node, "resourceSliceCount": 1},
            "devices": list(devices),
        },
    }


def share_device(number: int, *, gib: int = 80, taints: tuple[Object, ...] = ()) -> Object:
    """Returns a device for the shares of a GPU."""
    return {
        "name": f"vgpu-{number}",
        "allowMultipleAllocations": True,
        "attributes": {
            "type": {"string": "vgpu"},
            "minor": {"int": number},
            "uuid": {"string": f"gpu-{number:04}"},
            "productName": {"string": "NVIDIA H100 80GB HBM3"},
        },
        "capacity": {"cores": {"value": "100"}, "memory": {"value": f"{gib}Gi"}},
        "taints": list(taints),
    }


def claim(name: str, *pods: str, node: str = "node-a", device: str, gib: int | None = None, cores: int | None = None) -> Object:
    """An allocated ResourceClaim, and the pods that use it."""
    consumed = {"memory": f"{gib}Gi" if gib else None, "cores": str(cores) if cores else None}
    result = {
        "driver": "manager.nvidia.com",
        "pool": node,
        "device": device,
        "request": "gpu",
        "consumedCapacity": {key: value for key, value in consumed.items() if value},
    }
    return {
        "metadata": {"namespace": "default", "name": name, "finalizers": ["resource.kubernetes.io/delete-protection"]},
        "spec": {},
        "status": {
            "allocation": {"devices": {"results": [result]}},
            "reservedFor": [{"resource": "pods", "name": pod, "uid": NOTEBOOK_UID if pod == "notebook" else pod} for pod in pods],
        },
    }


def waiting_claim(*, device_class: str = "vgpu-manager", count: int | None = None, **capacity: str) -> Object:
    """A ResourceClaim without a GPU, with one request `gpu`."""
    exactly: Object = {"deviceClassName": device_class, "capacity": {"requests": capacity}}
    if count:
        exactly |= {"allocationMode": "ExactCount", "count": count}
    spec = {"devices": {"requests": [{"name": "gpu", "exactly": exactly}]}}
    return {"metadata": {"namespace": "default", "name": "waiting"}, "spec": spec}


def classic_pod(name: str, count: int, *, node: str = "") -> Object:
    """A pod that requests `nvidia.com/gpu`."""
    container = {"name": "main", "resources": {"limits": {"nvidia.com/gpu": str(count)}}}
    phase = "Running" if node else "Pending"
    return {
        "metadata": {"namespace": "default", "name": name},
        "spec": {"containers": [container], "nodeName": node},
        "status": {"phase": phase},
    }


def our_pod(service: str, *, node: str, port: int, is_ready: bool = True) -> Object:
    """A pod of the stack with one service."""
    labels = {"app.kubernetes.io/name": "vgpu-manager", "app.kubernetes.io/component": service}
    return {
        "metadata": {"namespace": "vgpu-manager", "name": service, "uid": f"uid-of-{service}-on-{node}", "labels": labels},
        "spec": {"nodeName": node, "containers": [{"name": service, "ports": [{"name": "http", "containerPort": port}]}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]},
    }


def dra_metrics(*, missing: Collection[str] = (), build: str = "0" * 64, library: str = "builtin") -> str:
    """The lines of dra-plugin's /metrics that `doctor` reads. `missing` are unmet requirements of kernel memory limits."""
    requirements = {"cgroup_v2", "dmem_controller", "driver_615", "gpu_region", "feature_gate", "writable_cgroup", *missing}
    lines = [f'vgpu_dra_driver_limits_missing{{requirement="{name}"}} {float(name in missing)}' for name in sorted(requirements)]
    if build:
        lines.append(f'vgpu_dra_library_info{{library="{library}",sha256="{build}"}} 1.0')
    return "".join(f"{line}\n" for line in lines)


def classic_node(name: str, count: int) -> Object:
    return {"metadata": {"name": name}, "status": {"allocatable": {"nvidia.com/gpu": str(count)}}}
