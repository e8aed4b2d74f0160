"""Pods with the resource names of HAMi and vgpu-manager, before and after their conversion."""

from collections.abc import Iterable, Mapping
from copy import deepcopy
from typing import Any

MISSPELT_RESOURCES = {
    name: f"manager.nvidia.com/{meant}"
    for meant, names in {
        "memory": "nvidia.com/memory nvidia.com/gpu-memory nvidia.com/gpuMemory nvidia.com/gpu.mem nvidia.com/vram "
        "nvidia.com/memroy manager.nvida.com/memory manger.nvidia.com/memory manager.nividia.com/memory manager.nvidia.io/memory "
        "gpu.nvidia.com/memory vgpu-manager/memory",
        "max-memory": "nvidia.com/max-memory nvidia.com/memory-max nvidia.com/gpuMemoryMax manger.nvidia.com/max-mem",
        "cores": "nvidia.com/cores nvidia.com/core nvidia.com/gpu-cores nvidia.com/compute manager-nvidia.com/cores",
        "count": "nvidia.com/count nvidia.com/gpu-count vgpu-manager.io/vgpu-number",
    }.items()
    for name in names.split()
}
"""Near misses of the short form's resources, each with the resource that it means."""


def pod(*containers: Mapping[str, Any], annotations: Mapping[str, str] | None = None, **spec: Any) -> dict[str, Any]:
    """A pod as the API server has it after its defaults."""
    return {
        "metadata": {"name": "trainer", "labels": {"app": "trainer"}, "annotations": dict(annotations or {})},
        "spec": {"schedulerName": "default-scheduler", "containers": list(containers), **spec},
    }


def box(
    name: str = "main", /, *, env: Mapping[str, str] | None = None, restart: str | None = None, **asked: int | str
) -> dict[str, Any]:
    """A container that requests these resources of nvidia.com, and CPU."""
    resources = {f"nvidia.com/{key.replace('_', '-')}": str(value) for key, value in asked.items()}
    return {
        "name": name,
        "env": [{"name": key, "value": value} for key, value in (env or {}).items()],
        "resources": {"limits": {"cpu": "2", **resources}, "requests": {"cpu": "1", **resources}},
        **({"restartPolicy": restart} if restart else {}),
    }


def patched(document: Mapping[str, Any], patch: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """The pod after the conversion's JSON Patch, which replaces the spec and fields of the metadata."""
    changed = deepcopy(dict(document))
    for operation in patch:
        parent, _, field = operation["path"].rpartition("/")
        (changed[parent[1:]] if parent else changed)[field] = deepcopy(operation["value"])
    return changed
