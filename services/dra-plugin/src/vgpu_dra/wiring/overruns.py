"""Constructs the check for memory overruns."""

from __future__ import annotations

from functools import partial

from vgpu_dra.calls import Calls
from vgpu_dra.config import Config
from vgpu_dra.overruns.kill import kill_container
from vgpu_dra.overruns.sampler import Sampler
from vgpu_dra.overruns.watch import OverrunWatch
from vgpu_dra.wiring.node_state import NodeState
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.use import ProcessQuery


def overrun_watch(settings: Config, state: NodeState, nvml: NvmlLibrary, calls: Calls) -> OverrunWatch:
    """Returns a watch with its own NVML thread, so that a shrink never waits behind a poll."""
    return OverrunWatch(
        ledger=state.ledger,
        node=state.node,
        sampler=Sampler(ProcessQuery(nvml).memory, state.procfs),
        recorder=calls.recorder,
        metrics=calls.metrics,
        kill=partial(kill_container, state.procfs) if settings.stops_overruns else None,
        stored=state.tree.reported,
    )
