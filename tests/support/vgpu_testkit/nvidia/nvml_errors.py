"""What each error of each NVML call costs. tests/unit/gpus injects the errors; tests/nvidia compares the table with nvml.h.

The node has three GPUs: gpu0 runs a process, gpu1 has a MIG device, and gpu2 reports XIDs and never fails. An outcome lists all
that differs from the healthy node, in the notation of `nvml_probe.differences`. An empty outcome means that nothing is lost.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

# Injected into every call, documented or not: other driver versions and unprivileged containers return them too.
_ALWAYS = "UNINITIALIZED INVALID_ARGUMENT NOT_SUPPORTED NO_PERMISSION FUNCTION_NOT_FOUND DEPRECATED UNKNOWN"


@dataclass(frozen=True, slots=True)
class Row:
    """The expected result of a failing NVML call.

    `outcome` holds for the errors that every call gets and for those in `also`, unless `but` names another one.

    `gpu` is the index of the GPU for which the call fails, None for all. A fallback is called only `without` another function.
    """

    outcome: str
    but: Mapping[str, str] = field(default_factory=dict)
    also: str = ""
    gpu: int | None = 0
    without: str | None = None

    @property
    def outcomes(self) -> dict[str, set[str]]:
        """The outcome by the error's name after NVML_ERROR_."""
        groups = {f"{_ALWAYS} {self.also}": self.outcome, **self.but}
        return {error: set(outcome.split()) for errors, outcome in groups.items() for error in errors.split()}


_LOST = "UNINITIALIZED GPU_IS_LOST"
_NO_GPU0 = "-inventory.gpu0 inventory.users=[] inventory.errors=1 inventory.gpu2.nvlink_group=None"
_NO_GROUP = "inventory.gpu0.nvlink_group=None inventory.gpu2.nvlink_group=None"
_NO_GPU1 = "-inventory.gpu1 inventory.errors=1"
_NO_MIG = "inventory.gpu1.mig_devices=[] inventory.errors=1"
_NO_EVENTS = "-events.gpu0 -events.gpu1 -events.gpu2 events.xids=[]"
_NO_PAIRS = "-topology.0-1 -topology.0-2"
_NO_RESERVE = "inventory.gpu0.reserved_bytes=None"
_REMOVED = "FUNCTION_NOT_FOUND DEPRECATED"
_NO_MPS = "-mps_start -mps_stop"
_NO_SAMPLES = {"NOT_FOUND": "usage.gpu0.process.compute_percent=0 loads.gpu0=None", _LOST: "-usage.gpu0 -loads.gpu0"}

CALLS = {
    # The session and the driver
    "nvmlInitWithFlags": Row(
        f"-inventory -usage -loads {_NO_PAIRS} -topology.1-2 {_NO_EVENTS} {_NO_MPS}", also="DRIVER_NOT_LOADED", gpu=None
    ),
    "nvmlShutdown": Row("", gpu=None),
    "nvmlSystemGetDriverVersion": Row("-inventory", also="INSUFFICIENT_SIZE", gpu=None),
    "nvmlSystemGetCudaDriverVersion": Row(
        "inventory.cuda_version=None", {"UNINITIALIZED": "-inventory"}, also="LIBRARY_NOT_FOUND", gpu=None
    ),
    "nvmlDeviceGetCount_v2": Row(f"-inventory -usage -loads {_NO_EVENTS} events.failed=True", gpu=None),
    "nvmlGetExcludedDeviceCount": Row("", {"UNINITIALIZED": "-inventory"}, gpu=None),
    # Required to allocate a GPU
    "nvmlDeviceGetHandleByIndex_v2": Row(
        f"{_NO_GPU0} -usage.gpu0 -loads.gpu0 -events.gpu0", also="INSUFFICIENT_POWER IRQ_ISSUE GPU_IS_LOST"
    ),
    "nvmlDeviceGetUUID": Row(f"{_NO_GPU0} -usage.gpu0 -events.gpu0", also="INSUFFICIENT_SIZE GPU_IS_LOST"),
    "nvmlDeviceGetMinorNumber": Row(f"{_NO_GPU0} -usage.gpu0", also="GPU_IS_LOST"),
    "nvmlDeviceGetMigMode": Row(
        f"{_NO_GPU0} -loads.gpu0",
        {"NOT_SUPPORTED FUNCTION_NOT_FOUND": "inventory.gpu0.has_mig_mode=False", _LOST: f"{_NO_GPU0} -usage.gpu0 -loads.gpu0"},
    ),
    # Memory. The first version of the call counts the reserve as used.
    "nvmlDeviceGetMemoryInfo_v2": Row(
        f"{_NO_RESERVE} usage.gpu0.memory_used_bytes=1610612736",
        {_LOST: f"{_NO_GPU0} -usage.gpu0"},
        also="ARGUMENT_VERSION_MISMATCH",
    ),
    "nvmlDeviceGetMemoryInfo": Row(
        f"{_NO_RESERVE} inventory.gpu0.memory_bytes=0 usage.gpu0.memory_bytes=0 usage.gpu0.memory_used_bytes=None",
        {f"{_LOST} UNKNOWN INVALID_ARGUMENT": f"{_NO_GPU0} -usage.gpu0"},
        without="nvmlDeviceGetMemoryInfo_v2",
    ),
    # Attributes
    "nvmlDeviceGetName": Row(
        "inventory.gpu0.name= usage.gpu0.model=", {_LOST: f"{_NO_GPU0} -usage.gpu0"}, also="INSUFFICIENT_SIZE"
    ),
    "nvmlDeviceGetBrand": Row("inventory.gpu0.traits.brand=None", {_LOST: _NO_GPU0}),
    "nvmlDeviceGetArchitecture": Row("inventory.gpu0.traits.architecture=None", {_LOST: _NO_GPU0}),
    "nvmlDeviceGetCudaComputeCapability": Row("inventory.gpu0.traits.compute_capability=None", {_LOST: _NO_GPU0}),
    "nvmlDeviceGetPciInfo_v3": Row("inventory.gpu0.traits.pci_bus_id=None", {_LOST: f"{_NO_GPU0} -usage.gpu0"}),
    "nvmlDeviceGetGpuFabricInfo": Row("inventory.gpu0.fabric=None", {_LOST: _NO_GPU0, _REMOVED: ""}),
    "nvmlDeviceGetGpuFabricInfoV": Row(
        "inventory.gpu0.fabric=None", {_LOST: _NO_GPU0}, also="ARGUMENT_VERSION_MISMATCH", without="nvmlDeviceGetGpuFabricInfo"
    ),
    # Health
    "nvmlDeviceGetFieldValues": Row("inventory.gpu0.recovery_action=None", {_LOST: _NO_GPU0}),
    "nvmlDeviceGetTotalEccErrors": Row("inventory.gpu0.uncorrected_errors=None", {f"{_LOST} RESET_REQUIRED": _NO_GPU0}),
    "nvmlDeviceGetRemappedRows": Row("", {_LOST: _NO_GPU0}),
    "nvmlDeviceGetRetiredPagesPendingStatus": Row("inventory.gpu0.needs_reset=False", {_LOST: _NO_GPU0}),
    # Usage. For a GPU without shared loads, the enforcement library queries NVML itself.
    "nvmlDeviceGetUtilizationRates": Row("usage.gpu0.compute_used_percent=None", {_LOST: "-usage.gpu0"}),
    "nvmlDeviceGetPowerUsage": Row("usage.gpu0.power_watts=None", {_LOST: "-usage.gpu0"}),
    "nvmlDeviceGetTemperature": Row("usage.gpu0.temperature_celsius=None", {_LOST: "-usage.gpu0", _REMOVED: ""}),
    "nvmlDeviceGetTemperatureV": Row(
        "usage.gpu0.temperature_celsius=None",
        {_LOST: "-usage.gpu0"},
        also="ARGUMENT_VERSION_MISMATCH",
        without="nvmlDeviceGetTemperature",
    ),
    "nvmlDeviceGetComputeRunningProcesses_v3": Row(
        "inventory.users=[] usage.gpu0.process=None -loads.gpu0",
        {_LOST: f"{_NO_GPU0} -usage.gpu0 -loads.gpu0"},
        also="INSUFFICIENT_SIZE",
    ),
    "nvmlDeviceGetGraphicsRunningProcesses_v3": Row(
        "-loads.gpu0", {_LOST: f"{_NO_GPU0} -usage.gpu0 -loads.gpu0"}, also="INSUFFICIENT_SIZE"
    ),
    "nvmlDeviceGetProcessUtilization": Row(
        "usage.gpu0.process.compute_percent=None -loads.gpu0",
        {"NOT_SUPPORTED FUNCTION_NOT_FOUND DEPRECATED": "", **_NO_SAMPLES},
        also="INSUFFICIENT_SIZE",
    ),
    "nvmlDeviceGetProcessesUtilizationInfo": Row(
        "usage.gpu0.process.compute_percent=None -loads.gpu0",
        _NO_SAMPLES,
        also="INSUFFICIENT_SIZE ARGUMENT_VERSION_MISMATCH",
        without="nvmlDeviceGetProcessUtilization",
    ),
    # MIG
    "nvmlDeviceGetGpuInstanceProfileInfo": Row(
        _NO_MIG, {"NOT_SUPPORTED INVALID_ARGUMENT FUNCTION_NOT_FOUND": "", f"{_LOST} UNKNOWN": _NO_GPU1}, gpu=1
    ),
    "nvmlDeviceGetMaxMigDeviceCount": Row(
        f"{_NO_MIG} usage.gpu1.migs=[]",
        {"UNKNOWN INVALID_ARGUMENT": f"{_NO_GPU1} usage.gpu1.migs=[]", _LOST: f"{_NO_GPU1} -usage.gpu1"},
        gpu=1,
    ),
    "nvmlDeviceGetMigDeviceHandleByIndex": Row(
        "inventory.gpu1.mig_devices=[] inventory.errors=7 usage.gpu1.migs=[]",
        {"NOT_FOUND": f"{_NO_MIG} usage.gpu1.migs=[]", _LOST: f"{_NO_GPU1} -usage.gpu1"},
        gpu=1,
    ),
    "nvmlDeviceGetAttributes_v2": Row(f"{_NO_MIG} usage.gpu1.migs=[]", {_LOST: f"{_NO_GPU1} -usage.gpu1"}, gpu=1),
    "nvmlDeviceGetGpuInstanceId": Row(_NO_MIG, {_LOST: _NO_GPU1}, gpu=1),
    "nvmlDeviceGetComputeInstanceId": Row(_NO_MIG, {_LOST: _NO_GPU1}, gpu=1),
    "nvmlDeviceGetGpuInstanceById": Row(_NO_MIG, {_LOST: _NO_GPU1}, also="NOT_FOUND", gpu=1),
    "nvmlGpuInstanceGetInfo": Row(_NO_MIG, {_LOST: _NO_GPU1}, gpu=1),
    # Topology. gpu0 and gpu2 have one NVLink, which scores 100, and are on different sockets, which scores 10.
    "nvmlDeviceGetTopologyCommonAncestor": Row("-topology.0-1 topology.0-2=100"),
    "nvmlDeviceGetNvLinkState": Row(f"topology.0-2=10 {_NO_GROUP}", gpu=None),
    "nvmlDeviceGetNvLinkRemoteDeviceType": Row(
        f"topology.0-2=10 {_NO_GROUP}", {"NOT_SUPPORTED FUNCTION_NOT_FOUND": ""}, also="GPU_IS_LOST", gpu=None
    ),
    "nvmlDeviceGetNvLinkRemotePciInfo_v2": Row(f"topology.0-2=10 {_NO_GROUP}", gpu=None),
    # The compute mode, for MPS
    "nvmlDeviceGetHandleByUUID": Row(
        f"{_NO_PAIRS} {_NO_MPS}",
        {"NOT_FOUND GPU_IS_LOST": f"{_NO_PAIRS} -mps_start mps_stop=skipped"},
        also="INSUFFICIENT_POWER IRQ_ISSUE",
    ),
    "nvmlDeviceGetComputeMode": Row(
        "", {"UNINITIALIZED": f"{_NO_MPS} -usage.gpu0", "GPU_IS_LOST": "-mps_start mps_stop=skipped -usage.gpu0"}
    ),
    "nvmlDeviceSetComputeMode": Row(_NO_MPS, {"GPU_IS_LOST": "-mps_start mps_stop=skipped"}),
    # Events
    "nvmlEventSetCreate": Row(
        "events.gpu0=unmonitored events.gpu1=unmonitored events.gpu2=unmonitored events.xids=[] events.failed=True", gpu=None
    ),
    "nvmlDeviceGetSupportedEventTypes": Row("events.gpu0=unmonitored", also="GPU_IS_LOST"),
    "nvmlDeviceRegisterEvents": Row("events.gpu0=unmonitored", also="GPU_IS_LOST"),
    "nvmlEventSetWait_v2": Row("events.xids=[] events.failed=True", {"TIMEOUT": "events.xids=[]"}, also="GPU_IS_LOST", gpu=None),
    "nvmlEventSetFree": Row("", gpu=None),
}

# The calls that only gpu-setup makes. tests/system/gpu_setup creates one instance and releases another, and lists which failed.
# A release on a lost GPU succeeds, and a later poll finishes it.
_FAILS = "ensure=NotReady release=NotReady"
_DEFERRED = {"GPU_IS_LOST RESET_REQUIRED": "ensure=NotReady"}
SETUP_CALLS = {
    "nvmlDeviceGetGpuInstancePossiblePlacements_v2": Row(_FAILS, {"NOT_SUPPORTED": "ensure=PreconditionFailed", **_DEFERRED}),
    "nvmlDeviceGetGpuInstances": Row(_FAILS, _DEFERRED),
    "nvmlGpuInstanceGetComputeInstanceProfileInfo": Row(_FAILS, _DEFERRED),
    "nvmlGpuInstanceGetComputeInstances": Row(_FAILS, _DEFERRED),
    "nvmlDeviceCreateGpuInstanceWithPlacement": Row(
        "ensure=NotReady", {"INSUFFICIENT_RESOURCES NOT_SUPPORTED INVALID_ARGUMENT": "ensure=PreconditionFailed"}
    ),
    "nvmlGpuInstanceCreateComputeInstance": Row("ensure=NotReady", also="INSUFFICIENT_RESOURCES"),
    "nvmlComputeInstanceDestroy": Row("release=NotReady", {"GPU_IS_LOST": ""}, also="IN_USE"),
    "nvmlGpuInstanceDestroy": Row("release=NotReady", {"GPU_IS_LOST": ""}, also="IN_USE"),
}
