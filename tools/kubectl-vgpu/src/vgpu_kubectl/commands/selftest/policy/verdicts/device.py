"""Evaluates the probe's log for a whole GPU, a MIG device or an extended resource."""

from collections.abc import Iterator
from dataclasses import replace

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.mig import is_placement
from vgpu_kubectl.commands.selftest.policy import kinds
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import quantity
from vgpu_state.files.selftest_trials import DeviceResult, TimeSliceResult, decode_trials

_LEAST_REPLICAS = 2
_RESERVE_PERCENT = 10  # CUDA reports less than the capacity, because the driver reserves some memory
_WRONG_DEVICE = markup(
    "the container does not have the device that it was allocated; see docs/operate/security.md#gpus-without-a-claim"
)
_MPS_BY_CLAIM = markup("check the logs of the node's vgpu-mps pod and dra-plugin: docs/use/sharing.md")
_TIME_SLICE = markup(
    "check the log of the node's vgpu-gpu-setup pod, and that nothing else sets time slices: docs/use/sharing.md"
)


def validate_device(log: str, kind: str, *, device: Document | None, node: Document | None) -> Iterator[Check]:
    """Yields the checks of a device. `device` is the allocated one in its ResourceSlice. It and `node` are None if unknown."""
    result = next(iter(decode_trials(log, DeviceResult)), None)
    if result is None or result.error:
        yield remedies.report_error("cuda", remedies.with_log_context(result.error if result else remedies.NO_RESULT, log))
    else:
        note = "; no real GPU is tested" if result.gpu.startswith("Simulated ") else ""
        yield passed("cuda", f"created a context on {result.gpu}{note}")
        yield _validate_identity(result, device)
        is_right = not result.kernel_error
        yield (
            passed("kernel", "a kernel computed the right result")
            if is_right
            else remedies.report_error("kernel", result.kernel_error)
        )
        if result.has_mps_pipe:
            yield _validate_mps(result, _replicas(kind, node))
        elif kind == kinds.MIG:
            yield _validate_size("above-limit", result, result.total_bytes, _WRONG_DEVICE)


def validate_strategy(log: str, strategy: str) -> Check:
    """Checks whether the claim's MPS or time slice is in effect, and CUDA works with it."""
    for check in validate_device(log, kinds.GPU, device=None, node=None):
        if check.result == "fail" and check.name != "mps":  # that check is for replicas
            return replace(check, name=strategy)
    if strategy == kinds.TIME_SLICE:
        return _validate_time_slice(log)
    result = decode_trials(log, DeviceResult)[0]
    if not result.is_mps_client:
        return failed(kinds.MPS, "the claim configures MPS, but CUDA does not use it", _MPS_BY_CLAIM)
    return _validate_size(kinds.MPS, result, kinds.MPS_LIMIT_BYTES, _MPS_BY_CLAIM)


def _validate_time_slice(log: str) -> Check:
    result = next(iter(decode_trials(log, TimeSliceResult)), None)
    if result is None:
        return remedies.report_error(kinds.TIME_SLICE, remedies.with_log_context(remedies.NO_RESULT, log))
    if result.error:
        return skipped(kinds.TIME_SLICE, f"the node accepted the claim, but the pod cannot read the time slice: {result.error}")
    if result.interval != kinds.INTERVAL:
        return failed(kinds.TIME_SLICE, f"nvidia-smi reports {result.interval}, expected {kinds.INTERVAL}", _TIME_SLICE)
    return passed(kinds.TIME_SLICE, f"nvidia-smi reports {result.interval}, as the claim requests")


def _validate_identity(result: DeviceResult, device: Document | None) -> Check:
    if result.count != 1:
        return failed("device", f"CUDA lists {result.count} devices, expected 1", _WRONG_DEVICE)
    observation = f"CUDA lists one device with {mib(result.total_bytes)} and {result.multiprocessors} multiprocessors"
    if device is None:
        return passed("device", observation)
    if difference := _difference(result, device):
        return failed("device", f"{observation}, but the allocated {device['name']} has {difference}", _WRONG_DEVICE)
    return passed("device", f"{observation}, which is the allocated {device['name']}")


def _difference(result: DeviceResult, device: Document) -> str:
    capacity = {name: quantity(amount["value"]) for name, amount in (device.get("capacity") or {}).items()}
    uuid, memory_bytes = str(kinds.attribute(device, "uuid") or ""), capacity.get("memory", 0)
    if is_placement(device.get("attributes") or {}):  # the UUID of its instance is not published
        if _digits(str(kinds.attribute(device, "parentUUID"))) == result.uuid:
            return "its own UUID, not that of the whole GPU"
    elif _digits(uuid) != result.uuid:
        return f"the UUID {uuid}, not {result.uuid}"
    if memory_bytes and abs(result.total_bytes - memory_bytes) * 100 > memory_bytes * _RESERVE_PERCENT:
        return mib(memory_bytes)
    if capacity.get("multiprocessors", result.multiprocessors) != result.multiprocessors:
        return f"{capacity['multiprocessors']} multiprocessors"
    return ""


def _digits(uuid: str) -> str:
    return uuid.partition("-")[2].replace("-", "")


def _replicas(resource: str, node: Document | None) -> int:
    """Returns the number of replicas from the label of GPU Feature Discovery, or the lower bound if the label is missing."""
    labels = fields.labels(node or {})
    count = labels.get(f"{resource.removesuffix('.shared')}.replicas", "")
    return max(int(count) if count.isdecimal() else 0, _LEAST_REPLICAS)


def _validate_mps(result: DeviceResult, replicas: int) -> Check:
    if not result.is_mps_client:
        return failed("mps", "the container has an MPS replica, but CUDA does not use MPS", remedies.MPS)
    return _validate_size("mps", result, result.total_bytes // replicas, remedies.MPS)


def _validate_size(name: str, result: DeviceResult, most_bytes: int, remedy: str) -> Check:
    if not result.largest_bytes:
        return failed(name, "no allocation was allowed", remedy)
    if result.largest_bytes > most_bytes:
        return failed(name, f"{mib(result.largest_bytes)} was allowed, expected at most {mib(most_bytes)}", remedy)
    return passed(name, f"allocated {mib(result.largest_bytes)} of at most {mib(most_bytes)}; more was rejected")
