"""The checks that need no limit: inventory, shares, health, CUDA, utilization, the driver's files and the library's hooks."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from vgpu_dra.library import builtin_files, hook_check
from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import devices
from vgpu_dra.slices.policy.features import Features
from vgpu_gpus.driver.catalog import CUDA_ONLY
from vgpu_gpus.driver_files import find_node_files, why_cuda_fails
from vgpu_gpus.health import diagnosis
from vgpu_gpus.health.values import Condition
from vgpu_gpus.nvml.events import EventListener
from vgpu_gpus.nvml.use import UsageReader
from vgpu_gpus.readings import Event
from vgpu_gpus.use import ProcessUsage
from vgpu_hardware_check.machine import Machine
from vgpu_hardware_check.other_jobs import OtherJobs
from vgpu_hardware_check.policy.summary import HOOKS, SHARES
from vgpu_hardware_check.probe_process import Probe, start_probe
from vgpu_kubectl.commands.selftest.policy import kinds
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts import device, remedies, timing, utilization
from vgpu_state.container_abi import Library
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.files.selftest_trials import DeviceResult, TrialPlan, decode_trials
from vgpu_state.ids import GpuUuid

DRIVER_REMEDY = "check nvidia-smi and the kernel log: docs/operate/driver.md"
_NO_SHARES = "this machine could serve only whole GPUs: docs/reference/compatibility.md"
_UNHEALTHY = "dra-plugin would taint this GPU: docs/operate/gpu-health.md"
_DRIVER_LIBRARY = re.compile(r"lib(cuda|nvidia-).*\.so.*")
_PLAN = TrialPlan(is_share=False, timeout_s=60)
_POLLS, _POLL_S = 20, 0.25  # NVML's sample period is at most 1 s


def check_without_load(machine: Machine, library: Library) -> Iterator[Check]:
    """Runs the checks that only read NVML."""
    yield _inventory(machine)
    yield _shares(machine, library)
    yield _health(machine)
    yield _events(machine)


def check_under_load(machine: Machine, jobs: OtherJobs) -> Iterator[Check]:
    """Runs the checks that need a CUDA process. `jobs` watches the GPU meanwhile."""
    if machine.gpu.is_mig and not machine.gpu.mig_devices:
        remedy = "create a MIG device with `nvidia-smi mig`, run the check as root, or select a GPU that is not in MIG mode"
        yield failed("cuda", "the GPU is in MIG mode, and has no MIG device that this user can read", remedy)
        return
    with start_probe(machine, ("vgpu_selftest", 0), _PLAN) as probe:
        for _ in probe.follow():
            jobs.poll(probe)
            if any(result.error or result.kernel_error for result in decode_trials(probe.log, DeviceResult)):
                break  # after a call that hung, the probe's next step would hang too
        checks = list(device.validate_device(probe.log, kinds.GPU, device=None, node=None))
        yield from map(_outside_cluster, checks)
        if all(check.result == "pass" for check in checks):
            yield from _usage(machine, probe)
        yield _driver_files(machine, probe.mapped_files())
    jobs.check_after_load()


def check_hooks(machine: Machine) -> Check:
    """Makes dra-plugin's validation of the built-in library against this driver."""
    match hook_check.validate_hooks(builtin_files.built_folder(), driver=machine.library_dir / "libcuda.so.1"):
        case hook_check.NotHooked(functions=functions):
            return failed(HOOKS, f"the library cannot intercept {', '.join(functions)}", remedies.WAY_BACK)
        case hook_check.Inconclusive(reason=reason):
            return skipped(HOOKS, timing.INCONCLUSIVE + reason)
        case hook_check.Hooked(bypassed=bypassed) if bypassed:
            return passed(HOOKS, f"the library cannot intercept {', '.join(bypassed)}, which no limit needs")
    return passed(HOOKS, "dlsym and cuGetProcAddress return each of the library's hooks")


def _outside_cluster(check: Check) -> Check:
    """Adapts a check of the self-test, most of whose remedies are for a cluster."""
    return replace(check, remedy=remedies.find_driver_remedy(check.message) or DRIVER_REMEDY) if check.result == "fail" else check


def _inventory(machine: Machine) -> Check:
    gpu, inventory = machine.gpu, machine.snapshot.inventory
    facts = [
        gpu.name or "a GPU without a name",
        gpu.traits.architecture or "unknown architecture",
        f"{mib(gpu.allocatable_bytes)} of {mib(gpu.memory_bytes)} allocatable" if gpu.memory_bytes else "no memory size",
        *([f"MIG mode ({' '.join(mig.profile for mig in gpu.mig_devices) or 'no devices'})"] if gpu.is_mig else []),
        f"driver {inventory.driver_version}",
    ]
    if inventory.unreadable:
        return Check(
            name="inventory", result="warn", message="; ".join([", ".join(facts), *inventory.unreadable]), remedy=DRIVER_REMEDY
        )
    return passed("inventory", ", ".join(facts))


def _shares(machine: Machine, library: Library) -> Check:
    """Makes dra-plugin's two decisions, with its default settings: whether to publish shares, and whether to prepare them."""
    if machine.gpu.is_mig:
        return skipped(SHARES, "a GPU in MIG mode is allocated by its MIG devices")
    inventory = replace(machine.snapshot.inventory, gpus=(machine.gpu,))
    features = Features(has_counters=True, has_taints=True, has_informing_taints=True)
    if withheld := devices.plan_devices(inventory, settings=PublishSettings(), features=features, taints={}, used=()).withheld:
        return failed(SHARES, f"dra-plugin would not publish {'; '.join(withheld)}", _NO_SHARES)
    try:
        inventory.check_reports_memory()
    except PreconditionFailed as exc:
        return failed(SHARES, str(exc), _NO_SHARES)
    if library is Library.EXTERNAL and (warning := inventory.thread_ids_warning):
        remedy = "programs that initialize CUDA on their main thread are not affected: docs/reference/compatibility.md"
        return Check(name=SHARES, result="warn", message=warning, remedy=remedy)
    return passed(SHARES, "dra-plugin would allocate shares of this GPU with this driver")


def _health(machine: Machine) -> Check:
    health = diagnosis.after_poll(diagnosis.begin(None, boot_id=""), machine.snapshot).gpus[machine.gpu.uuid]
    if health.condition is Condition.UNHEALTHY:
        return failed("health", health.message, _UNHEALTHY)
    reading = machine.snapshot.readings[machine.gpu.uuid]
    values = {"recovery action": reading.recovery_action, "uncorrected ECC errors": reading.uncorrected_errors}
    facts = (f"{name}: {'not reported' if value is None else value}" for name, value in values.items())
    return passed("health", "; ".join(["healthy", *facts]))


class _Registration:
    """Keeps the result of the listener's registration."""

    def __init__(self) -> None:
        self.monitored: frozenset[GpuUuid] = frozenset()
        self.failure = "NVML reports no events for this GPU"

    def listening(self, monitored: frozenset[GpuUuid], unmonitored: frozenset[GpuUuid]) -> None:
        self.monitored = monitored

    def failed(self, reason: str) -> None:
        self.monitored, self.failure = frozenset(), reason

    def on_event(self, event: Event) -> None:
        """Ignores the event, because the check only tests the registration."""

    def beat(self) -> None:
        """Ignores the heartbeat, because nothing supervises the single wait."""


def _events(machine: Machine) -> Check:
    if machine.gpu.uuid in machine.snapshot.restricted:
        return skipped("events", "in MIG mode, only a privileged process receives XIDs")
    registration = _Registration()
    EventListener(machine.nvml, registration).listen_once()
    if machine.gpu.uuid in registration.monitored:
        return passed("events", "registered for NVML's error events")
    remedy = "XIDs would go unnoticed, and the GPU would have the taint `unmonitored`: docs/operate/gpu-health.md"
    return Check(name="events", result="warn", message=registration.failure, remedy=remedy)


def _usage(machine: Machine, probe: Probe) -> Iterator[Check]:
    if error := utilization.validate_load(probe.log):
        yield _outside_cluster(error)
        return
    try:
        usage = _wait_for_usage(machine, probe)
    except NotReady as exc:
        yield failed("processes", str(exc), DRIVER_REMEDY)
        return
    if usage is None or not usage.memory_bytes:
        message = f"NVML does not list the probe's {'memory' if usage else 'process'}"
        remedy = "memory limits and the monitor need that; outside a container, NVML may list it: docs/reference/compatibility.md"
        yield failed("processes", message, remedy)
        return
    pid = "its own PID" if usage.pid in probe.pids() else "a PID of another namespace"
    yield passed("processes", f"NVML lists the probe by {pid}, with {mib(usage.memory_bytes)}")
    yield _utilization(machine, usage.compute_percent)


def _wait_for_usage(machine: Machine, probe: Probe) -> ProcessUsage | None:
    """Polls until NVML reports the probe's utilization, and returns its last usage.

    NVML may report PIDs of another namespace. Then any process that is new on the GPU counts as the probe.
    """
    reader, pids, usage = UsageReader(machine.nvml), probe.pids(), None
    for _ in range(_POLLS):
        probe.read(_POLL_S)
        gpus = [gpu for gpu in reader.poll() if gpu.use.uuid == machine.gpu.uuid]
        lists = [gpu.processes for gpu in gpus] + [mig.processes for gpu in gpus for mig in gpu.migs]
        listed = [process for processes in lists for process in processes or ()]
        new = [process for process in listed if process.pid not in machine.snapshot.users]
        usage = max(new, key=lambda process: (process.pid in pids, process.compute_percent or 0), default=None)
        if usage and usage.compute_percent != 0:
            break
    return usage


def _utilization(machine: Machine, percent: int | None) -> Check:
    if percent:
        return passed(utilization.NAME, f"NVML reports {percent} % for the probe, which runs short kernels")
    if percent is None and machine.gpu.is_mig:
        return skipped(utilization.NAME, "NVML reports none for MIG devices")
    if percent is None:
        remedy = "compute limits, idle time and advice on compute need it: docs/operate/monitoring.md"
        return Check(name=utilization.NAME, result="warn", message="NVML reports none for processes", remedy=remedy)
    return failed(utilization.NAME, "NVML reports 0 % while the probe runs kernels", "compare with `nvidia-smi pmon`")


def _driver_files(machine: Machine, mapped: set[Path]) -> Check:
    """Checks whether a container would get each driver library that CUDA has loaded."""
    inventory, remedy = machine.snapshot.inventory, "CUDA may not start in a container: docs/operate/driver.md"
    if why := why_cuda_fails(inventory.driver_version, machine.paths):
        return failed("driver-files", why, remedy)
    files = find_node_files(inventory, machine.paths, CUDA_ONLY)
    if machine.gpu.uuid not in files.node_by_gpu:
        return failed("driver-files", f"/dev/nvidia{machine.gpu.minor} does not exist", remedy)
    mounted = {Path(library.source).name for library in files.libraries}
    loaded = sorted({file.name for file in mapped if _DRIVER_LIBRARY.fullmatch(file.name)})
    if missing := [name for name in loaded if name not in mounted]:
        return failed("driver-files", f"CUDA loaded {', '.join(missing)}, which dra-plugin would not mount", remedy)
    used = f", including all that CUDA loaded: {', '.join(loaded)}" if loaded else "; which of them CUDA loads is unknown"
    return passed("driver-files", f"dra-plugin would mount {len(mounted)} files for CUDA{used}")
