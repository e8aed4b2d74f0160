"""Starts the MPS control daemon of one resource, sets its limits, and stops it.

Below the MPS root, `<resource>/daemon.json` lists the GPUs that may be in exclusive mode. It is written before the first mode
change, and removed after the last GPU is restored. `<resource>/.started` is written last and removed first. So after a crash at
any point, the next `ensure` or `end` knows what remains to be done.

Clients can change the pipe directory. So a process counts as the daemon only if `DaemonProcesses` identifies it.
"""

import glob
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path, PurePath

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.kernel import selinux
from vgpu_gpus.mps import paths, pipe_directory
from vgpu_gpus.mps.control_program import PROBE_COMMAND, ControlProgram, find_daemon
from vgpu_gpus.mps.processes import DaemonProcesses
from vgpu_gpus.mps.records import read_record
from vgpu_gpus.nvml import compute_mode
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_state.durable import remove_file, replace_file_unsynced, storage
from vgpu_state.errors import NotReady, PreconditionFailed, StorageFailed
from vgpu_state.ids import GpuUuid
from vgpu_state.objects.sharing import DaemonPlan, encode_plans

_log = structlog.get_logger()

# Given an unknown option, the program acts as a client of a running daemon. Source: drivers 535 and 550.
_NO_DAEMON = "Cannot find MPS control daemon process"
_FAILURE_THRESHOLD = 3
_HAS_SERVER = (
    "it does not respond, but a restart would terminate the programs that use it; if it does not recover, stop those programs "
    "and delete this pod"
)
_MAX_LOG_BYTES = 1 << 20  # each health check adds about 300 bytes, and the root is usually in memory


class ControlDaemon:
    """The daemon of `resource`, whose files are below `root`. Its methods block, and only one may run at a time."""

    def __init__(self, resource: str, *, root: Path, program: ControlProgram, library: NvmlLibrary) -> None:
        self.resource = resource
        self.root = root
        self._program = program
        self._library = library
        self.pipes = paths.pipes(root, resource)
        self._logs = paths.logs(root, resource)
        self._marker = paths.marker(root, resource)
        self._record = paths.record(root, resource)
        self._processes = DaemonProcesses(self._logs)
        self._consecutive_failures = 0
        self._label_fault = Fault()
        self._hang_fault = Fault()

    @property
    def gpus(self) -> tuple[GpuUuid, ...]:
        """The GPUs that may be in exclusive mode for this daemon."""
        recorded = read_record(self.root, self.resource)
        return () if recorded is None else recorded.gpus

    def serves(self, plan: DaemonPlan) -> bool:
        """Whether the daemon is running with this plan, according to its files and its lock. Sends it no command."""
        is_as_planned = self._marker.exists() and read_record(self.root, self.resource) == plan
        return is_as_planned and self._holds_lock()

    def ensure(self, plan: DaemonPlan) -> None:
        """Starts or reconfigures the daemon, and returns when it runs with this plan.

        A daemon that has the right GPUs keeps running, even if an earlier process of this container started it. Its clients are
        not interrupted. New limits apply to new clients.

        Raises:
            NotReady: the daemon cannot be started, or does not answer.
            PreconditionFailed: the daemon has other GPUs, and still has clients.
        """
        remove_file(self._marker)
        if self.gpus != plan.gpus:
            self.release()
        self.make_directories()
        replace_file_unsynced(self._record, encode_plans({self.resource: plan}), mode=0o644)
        # This must precede the start. A confined daemon cannot create /dev/nvidia-uvm, and in a pod without NVIDIA's runtime,
        # only NVML's initialization may have created it. Source: driver 550.
        compute_mode.ensure_exclusive(self._library, plan.gpus)
        if not self._holds_lock():
            self._clear()
            self.start(plan)
        self._set_limits(plan)
        replace_file_unsynced(self._marker, b"", mode=0o644)

    def release(self) -> None:
        """Stops the daemon if it has no clients. In either case, no new pod gets the resource from now on.

        Raises:
            PreconditionFailed: it still has clients.
            NotReady: the daemon does not answer, or a GPU cannot be restored to the default compute mode.
        """
        remove_file(self._marker)
        if self._holds_lock() and (clients := self._count_clients()):
            raise PreconditionFailed(
                f"{clients} processes still use the MPS daemon of {self.resource} with its previous configuration; it stops "
                "when they exit, so delete their pods if you cannot wait"
            )
        self.end(clients_have_s=1)

    def end(self, *, clients_have_s: int) -> None:
        """Stops the daemon, and its clients after `clients_have_s`. Then restores the GPUs' default compute mode.

        Raises:
            NotReady: the compute mode cannot be restored.
        """
        remove_file(self._marker)
        if self._holds_lock():
            try:
                self._send(f"quit -t {clients_have_s}", later_s=clients_have_s)
            except (NotReady, StorageFailed) as exc:
                _log.warning("MPS daemon failed to quit", resource=self.resource, reason=str(exc))
        self._kill()
        compute_mode.ensure_default(self._library, self.gpus)
        remove_file(self._record)

    def kill_if_unresponsive(self) -> None:
        """Checks that the daemon answers, and kills it after the third consecutive failure, unless it has a server."""
        self._check(lambda: self._send(PROBE_COMMAND))

    def restore_limits(self, plan: DaemonPlan) -> None:
        """Sets the planned limits again, because the daemon lets a root client change them. Includes `kill_if_unresponsive`."""
        self._check(lambda: self._set_limits(plan))

    def _check(self, send: Callable[[], object]) -> None:
        self._truncate_logs()
        try:
            send()
        except NotReady as exc:
            _log.warning("MPS daemon not responding", resource=self.resource, reason=str(exc), attempt=self._consecutive_failures)
        except StorageFailed as exc:
            _log.warning("MPS daemon not checked", resource=self.resource, reason=str(exc))

    @property
    def shared_memory(self) -> Path:
        return paths.shared_memory(self.root)

    def _holds_lock(self) -> bool:
        return (pid := find_daemon(self.pipes)) is not None and self._processes.includes(pid)

    def _send(self, *commands: str, later_s: float = 0.0) -> list[str]:
        """Sends commands and returns the response. Gives the daemon up after three consecutive failures."""
        try:
            answers = self._program.ask(self.pipes, *commands, later_s=later_s, is_daemon=self._processes.includes)
        except NotReady:
            self._consecutive_failures += 1
            if self._consecutive_failures >= _FAILURE_THRESHOLD:
                self._give_up()
            raise
        self._consecutive_failures = 0
        self._hang_fault.end()
        return answers

    def _give_up(self) -> None:
        """Keeps new pods away, and kills the daemon unless it has a server.

        A server may have clients, which do not need the daemon until they exit. Only the daemon could list them.
        """
        remove_file(self._marker)
        daemon_pid = find_daemon(self.pipes)
        if all(pid == daemon_pid for pid in self._processes.find()):
            self._kill()
        elif self._hang_fault.begins(_HAS_SERVER):
            _log.error("MPS daemon not restarted", resource=self.resource, reason=_HAS_SERVER)

    def _clear(self) -> None:
        """Removes the processes and files of an earlier daemon. That daemon still runs if a client has deleted its lock."""
        self._kill()
        if pids := self._processes.find():
            raise NotReady(f"process {pids[0]} of the previous MPS daemon of {self.resource} has not exited yet")
        pipe_directory.clear(self.pipes)
        self._consecutive_failures = 0

    def start(self, plan: DaemonPlan) -> None:
        options = ("-M",) if plan.is_multi_user else ()
        try:
            self._program.start(plan.gpus, pipes=self.pipes, logs=self._logs, libraries=self.root / ".libraries", options=options)
        except NotReady as exc:
            if plan.is_multi_user and _NO_DAEMON in str(exc):
                raise NotReady(
                    "the nvidia-cuda-mps-control of this node's driver has no multi-user mode; remove multiUser from the "
                    "claim, or upgrade the NVIDIA driver"
                ) from exc
            raise

    def label(self) -> None:
        """Sets the SELinux labels that clients need on the daemon's pipes and shared memory.

        A client that cannot open them bypasses MPS, and the GPU rejects it.
        """
        if selinux.read_label(self.pipes) is None:
            return
        errors: dict[PurePath, OSError] = {}
        # Not the files in the shared memory: their categories isolate the clients.
        for directory, depth in ((self.pipes, 1), (self.shared_memory, 0)):
            relabeling = selinux.Relabeling(directory)
            relabeling.share(directory, depth=depth)
            errors |= relabeling.errors
        if not errors:
            self._label_fault.end()
        elif self._label_fault.begins(str(first := next(iter(errors)))):
            _log.warning("SELinux label not set", path=str(first), reason=errors[first].strerror)

    def _truncate_logs(self) -> None:
        for log in self._logs.glob("*.log"):
            with suppress(OSError):  # the next health check retries
                if log.stat().st_size > _MAX_LOG_BYTES:
                    os.truncate(log, 0)  # the daemon appends

    def _kill(self) -> None:
        try:
            self._processes.kill()
        except PermissionError:
            reason = "signals are denied; run the MPS container privileged, or delete its pod"
            _log.error("MPS daemon cannot be killed", resource=self.resource, reason=reason)

    def make_directories(self) -> None:
        with storage("create directories under", self.root):
            for directory in (self.pipes, self._logs):
                directory.mkdir(mode=0o755, parents=True, exist_ok=True)
        self.label()

    def _set_limits(self, plan: DaemonPlan) -> None:
        """Sets the limits for servers that start later, and for new clients of running servers."""
        limits = [f"{ordinal} {mib}M" for ordinal, mib in enumerate(plan.memory_mib) if mib]
        commands = [f"set_default_device_pinned_mem_limit {limit}" for limit in limits]
        for server in self._numbers("get_server_list"):
            commands += [f"set_device_pinned_mem_limit {server} {limit}" for limit in limits]
            commands.append(f"set_active_thread_percentage {server} {plan.thread_percent}")
        commands += [f"set_default_active_thread_percentage {plan.thread_percent}", PROBE_COMMAND]
        answers = self._send(*commands)
        if answers[-1:] != [f"{plan.thread_percent}.0"]:
            raise NotReady(f"the MPS daemon of {self.resource} rejected its limits: {'; '.join(answers)}")

    def _count_clients(self) -> int:
        return sum(len(self._numbers(f"get_client_list {server}")) for server in self._numbers("get_server_list"))

    def _numbers(self, command: str) -> list[int]:
        return [int(line) for line in self._send(command) if line.strip().isdecimal()]


def recorded_resources(root: Path) -> set[str]:
    """The resources and claims that have a daemon, or had one that was not shut down cleanly."""
    return {os.path.dirname(record) for record in glob.glob("*/*/daemon.json", root_dir=root, include_hidden=True)}
