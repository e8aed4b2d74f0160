"""Reads which other GPUs a GPU is joined to by an NVLink fabric over several nodes, as in GB200 NVL72."""

import uuid
from collections.abc import Callable
from ctypes import byref
from typing import Any

import pynvml

from vgpu_gpus.nvml.library import query_deprecated


def read_fabric(handle: Any) -> tuple[str, int] | None:  # Any: pynvml's opaque pointer
    """The UUID of the cluster, and the number of the GPU's clique there. None for a GPU that is in no such fabric.

    Source: go-nvlib, pkg/nvlib/device/device.go, IsFabricAttached.

    Raises:
        NVMLError: the GPU is unhealthy.
    """

    def ask(query: Callable[..., object], answer: Any) -> Any:
        query(handle, byref(answer))
        return answer

    info = query_deprecated(
        lambda: ask(pynvml.nvmlDeviceGetGpuFabricInfo, pynvml.c_nvmlGpuFabricInfo_t()),
        successor=lambda: ask(pynvml.nvmlDeviceGetGpuFabricInfoV, pynvml.c_nvmlGpuFabricInfo_v3_t()),
    )
    if info is None:
        return None
    cluster = uuid.UUID(bytes=bytes(info.clusterUuid))
    is_joined = info.state == pynvml.NVML_GPU_FABRIC_STATE_COMPLETED and info.status == pynvml.NVML_SUCCESS
    return (str(cluster), info.cliqueId) if is_joined and cluster.int else None
