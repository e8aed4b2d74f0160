"""Runs the trials of a plan in order. Each trial's process exits before the next one starts."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from vgpu_selftest.libcuda import CudaFailed
from vgpu_selftest.process import run_once
from vgpu_selftest.trials import cgroup, compute, device, memory, time_slice
from vgpu_state.files.selftest_trials import (
    BYPASSED_ROUTES,
    LAUNCH_FUNCTIONS,
    MANAGED_ROUTES,
    AllocationRoute,
    DeviceResult,
    LaunchResult,
    Lookup,
    OverheadResult,
    RouteResult,
    TrialPlan,
    TrialResult,
)


def run_trials(plan: TrialPlan, limit_bytes: int, cgroup_dir: Path | None) -> Iterator[TrialResult]:
    return _share_trials(plan, limit_bytes, cgroup_dir) if plan.is_share else _device_trials(plan)


def _device_trials(plan: TrialPlan) -> Iterator[TrialResult]:
    yield _isolated(partial(device.measure, plan=plan), DeviceResult(), plan.timeout_s)
    if plan.reads_time_slice:
        yield time_slice.read_time_slice(plan.timeout_s)


def _share_trials(plan: TrialPlan, limit_bytes: int, cgroup_dir: Path | None) -> Iterator[TrialResult]:
    own_cgroup = cgroup_dir or cgroup.find_own()

    def try_route(route: AllocationRoute, lookup: Lookup, within_bytes: int) -> RouteResult:
        if route in MANAGED_ROUTES and not plan.uses_managed_memory:
            return RouteResult(route=route, lookup=lookup, is_omitted=True)
        measure = partial(memory.measure, limit_bytes=within_bytes, cgroup_dir=own_cgroup)
        return _isolated(measure, RouteResult(route=route, lookup=lookup), plan.timeout_s)

    for route in AllocationRoute:
        for lookup in (Lookup.DLSYM, Lookup.PROC_ADDRESS):
            yield (result := try_route(route, lookup, limit_bytes))
            if result.error and (route, lookup) == (AllocationRoute.PLAIN, Lookup.DLSYM):
                return  # CUDA does not work at all, and each further trial could take its whole timeout
    yield (cgroup_limit := cgroup.read_limit(own_cgroup))
    if cgroup_limit.limit_bytes:
        yield from (try_route(route, Lookup.BYPASS, cgroup_limit.limit_bytes) for route in BYPASSED_ROUTES)
    if plan.window_ms:
        yield from _compute_trials(plan)


def _compute_trials(plan: TrialPlan) -> Iterator[TrialResult]:
    for lookup in (Lookup.BYPASS, Lookup.PROC_ADDRESS):
        yield _isolated(compute.measure_overhead, OverheadResult(lookup=lookup), plan.timeout_s)
    for function in LAUNCH_FUNCTIONS:
        measure = partial(compute.measure_launches, window_ms=plan.window_ms)
        yield _isolated(measure, LaunchResult(function=function), plan.timeout_s + plan.launch_trial_s)


def _isolated[Result: (RouteResult, DeviceResult, LaunchResult, OverheadResult)](
    measure: Callable[[Result], Result], empty: Result, timeout_s: int
) -> Result:
    try:
        return run_once(measure, empty, timeout_s=timeout_s)
    except CudaFailed as failure:
        return replace(empty, error=str(failure))
