"""Records a GPU as a model for the simulator: see `vgpu_simulator.node.gpu_models`. It reads no identifier of the board."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pynvml

from vgpu_gpus.setup.instances import read_places
from vgpu_hardware_check.machine import Machine

Model = dict[str, Any]
"""The JSON object of a GPU model."""

# The calls that the services can do without, and for which a model has no field.
_OPTIONAL_CALLS: dict[str, tuple[int, ...]] = {
    "nvmlDeviceGetComputeMode": (),
    "nvmlDeviceGetComputeRunningProcesses_v3": (),
    "nvmlDeviceGetGraphicsRunningProcesses_v3": (),
    "nvmlDeviceGetPowerUsage": (),
    "nvmlDeviceGetSupportedEventTypes": (),
    "nvmlDeviceGetTemperature": (pynvml.NVML_TEMPERATURE_GPU,),
}
# No board supports these in MIG mode.
_UTILIZATION_CALLS: dict[str, tuple[int, ...]] = {
    "nvmlDeviceGetProcessUtilization": (0,),
    "nvmlDeviceGetProcessesUtilizationInfo": (0,),
    "nvmlDeviceGetUtilizationRates": (),
}


def record_model(machine: Machine) -> Model:
    """Returns the GPU's model, with MIG mode off as in the simulator's own. NVML lists MIG profiles only while the mode is on."""
    gpu, inventory = machine.gpu, machine.snapshot.inventory
    handle = pynvml.nvmlDeviceGetHandleByIndex(gpu.index)
    major, minor = inventory.cuda_version or (0, 0)
    calls = _OPTIONAL_CALLS | ({} if gpu.is_mig else _UTILIZATION_CALLS)
    return {
        "driver_version": inventory.driver_version,
        "cuda_driver_version": major * 1000 + minor * 10,
        "gpu": {**_board(machine, handle), **_readings(machine, handle)},
        "mig_profiles": list(_mig_profiles(handle)) if gpu.is_mig else [],
        "unsupported": [name for name, arguments in calls.items() if _is_unsupported(name, handle, *arguments)],
    }


def _board(machine: Machine, handle: Any) -> dict[str, Any]:  # Any: pynvml's opaque pointer
    gpu, pci = machine.gpu, _call_or_none(pynvml.nvmlDeviceGetPciInfo, handle)
    links = (
        _call_or_none(pynvml.nvmlDeviceGetNvLinkRemoteDeviceType, handle, link) for link in range(pynvml.NVML_NVLINK_MAX_LINKS)
    )
    optional = {
        "brand": _call_or_none(pynvml.nvmlDeviceGetBrand, handle),
        "pci_device_id": pci and pci.pciDeviceId,
        "pci_subsystem_id": pci and pci.pciSubSystemId,
        "reserved_mib": gpu.reserved_bytes and gpu.reserved_bytes >> 20,
        "max_mig_devices": _call_or_none(pynvml.nvmlDeviceGetMaxMigDeviceCount, handle) if gpu.is_mig else None,
        "supported_events": _call_or_none(pynvml.nvmlDeviceGetSupportedEventTypes, handle),
        "temperature_c": _call_or_none(pynvml.nvmlDeviceGetTemperature, handle, pynvml.NVML_TEMPERATURE_GPU),
        "power_mw": _call_or_none(pynvml.nvmlDeviceGetPowerUsage, handle),
        "nvlinks": ["switch"] if pynvml.NVML_NVLINK_DEVICE_TYPE_SWITCH in links else None,
    }
    return {
        "name": gpu.name or "unknown",
        "memory_mib": gpu.memory_bytes >> 20 or None,
        "compute_capability": list(gpu.traits.compute_capability or (0, 0)),
        "architecture": _call_or_none(pynvml.nvmlDeviceGetArchitecture, handle) or pynvml.NVML_DEVICE_ARCH_UNKNOWN,
        "mig_mode": 0 if gpu.has_mig_mode else None,
        **{key: value for key, value in optional.items() if value is not None},
    }


def _readings(machine: Machine, handle: Any) -> dict[str, int | None]:
    """Returns which health readings exist. The model is healthy, whatever the state of this board."""
    reading = machine.snapshot.readings[machine.gpu.uuid]
    readings = {
        "ecc_corrected": reading.uncorrected_errors,
        "ecc_uncorrected": reading.uncorrected_errors,
        "recovery_action": reading.recovery_action,
        "remaps_pending": _call_or_none(pynvml.nvmlDeviceGetRemappedRows, handle),
        "retirements_pending": _call_or_none(pynvml.nvmlDeviceGetRetiredPagesPendingStatus, handle),
    }
    return {key: None if value is None else 0 for key, value in readings.items()}


def _mig_profiles(handle: Any) -> Iterator[dict[str, Any]]:
    for kind in range(pynvml.NVML_GPU_INSTANCE_PROFILE_COUNT):
        info = _call_or_none(partial(pynvml.nvmlDeviceGetGpuInstanceProfileInfo, version=1), handle, kind)
        places = info and _call_or_none(read_places, handle, info.id)
        if places:
            yield {
                "profile": kind,
                "id": info.id,
                "slices": info.sliceCount,
                "size": places[0].size,
                "instances": info.instanceCount,
                "starts": [place.start for place in places],
                "memory_mib": info.memorySizeMB,
                "multiprocessors": info.multiprocessorCount,
                "copy_engines": info.copyEngineCount,
                "decoders": info.decoderCount,
                "encoders": info.encoderCount,
                "jpeg_engines": info.jpegCount,
                "ofa_engines": info.ofaCount,
            }


def _is_unsupported(name: str, *arguments: object) -> bool:
    try:
        getattr(pynvml, name)(*arguments)
    except pynvml.NVMLError as exc:
        return exc.value in (pynvml.NVML_ERROR_NOT_SUPPORTED, pynvml.NVML_ERROR_FUNCTION_NOT_FOUND)
    return False


def _call_or_none(call: Callable[..., Any], *arguments: object) -> Any:
    """Returns the call's result, or None after any error, so that an unusual GPU still gets its report."""
    try:
        return call(*arguments)
    except pynvml.NVMLError:
        return None
