"""Constructs the checks for memory overruns and for foreign state."""

from collections.abc import Callable
from functools import partial

from vgpu_dra.borrowing.lender import Lender
from vgpu_dra.calls import Calls
from vgpu_dra.config import Config
from vgpu_dra.overruns.foreign_watch import ForeignStateWatch
from vgpu_dra.overruns.host_memory import HostMemory
from vgpu_dra.overruns.kill import kill_container
from vgpu_dra.overruns.sampler import Sampler
from vgpu_dra.overruns.watch import OverrunWatch
from vgpu_dra.wiring.control_plane import ControlPlane
from vgpu_dra.wiring.node_state import NodeState
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.use import ProcessQuery


def overrun_watch(config: Config, state: NodeState, nvml: NvmlLibrary, calls: Calls, lender: Lender) -> OverrunWatch:
    """Returns a watch with its own NVML thread, so that a shrink never waits behind a poll."""
    return OverrunWatch(
        ledger=state.ledger,
        node=state.node,
        sampler=Sampler(ProcessQuery(nvml).memory, state.procfs, state.registered.container_of),
        recorder=calls.recorder,
        metrics=calls.metrics,
        kill=partial(kill_container, state.procfs) if config.stops_overruns else None,
        stored=state.tree.reported,
        on_poll=lender.notice_usage,
    )


def host_memory(state: NodeState, nvml: NvmlLibrary, *, on_change: Callable[[], None]) -> HostMemory:
    return HostMemory(state.node, state.ledger, state.procfs, read_memory=ProcessQuery(nvml).memory, on_change=on_change)


def foreign_state_watch(  # noqa: PLR0913 - each has a type of its own
    config: Config, state: NodeState, nvml: NvmlLibrary, calls: Calls, plane: ControlPlane | None, held: HostMemory
) -> ForeignStateWatch:
    """Returns a watch with its own NVML thread, so that it never delays the stop of an overrun."""
    query = ProcessQuery(nvml)
    watch = ForeignStateWatch(
        ledger=state.ledger,
        node=state.node,
        sampler=Sampler(query.memory, state.procfs, state.registered.container_of),
        read_compute_mode=query.compute_mode,
        schedulable=partial(_schedulable, plane),
        recorder=calls.recorder,
        host_memory=held,
        skips_idle_gpus=config.skips_idle_gpus,
    )
    calls.metrics.watch_foreign_state(
        memory=watch.memory_gauge, compute_mode=watch.compute_mode_gauge, pod_memory=watch.pod_memory_gauge
    )
    return watch


def _schedulable(plane: ControlPlane | None) -> set[str]:
    """Returns the published devices without a blocking taint. The GPU of a tainted one may be in use by another stack."""
    devices = (plane and plane.published_devices()) or {}
    return {name for name, taints in devices.items() if all(taint["effect"] == "None" for taint in taints)}
