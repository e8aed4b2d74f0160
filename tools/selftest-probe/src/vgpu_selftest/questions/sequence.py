"""Asks the questions in order. Each trial's processes exit before the next one starts."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from vgpu_selftest.libcuda import CudaFailed
from vgpu_selftest.process import run_once
from vgpu_selftest.questions import capture, costs, imports, memory, pacing, runtime
from vgpu_state.files.selftest_trials import AllocationRoute, Question, QuestionResult, TrialPlan

_Trial = Callable[[QuestionResult], QuestionResult]


def ask_questions(plan: TrialPlan, limit_bytes: int, root: Path) -> Iterator[QuestionResult]:
    trials = plan_trials(plan, limit_bytes, root)
    for question in plan.questions:
        result = QuestionResult(question=question)
        try:
            result = trials[question](result)
        except memory.Unanswerable as obstacle:
            result = replace(result, obstacle=str(obstacle))
        except CudaFailed as failure:
            result = replace(result, error=str(failure))
        yield result


def plan_trials(plan: TrialPlan, limit_bytes: int, root: Path) -> dict[Question, _Trial]:
    timeout_s = plan.timeout_s + plan.launch_trial_s
    short_window_ms = plan.window_ms // 2
    filler = AllocationRoute.MANAGED if plan.uses_managed_memory else AllocationRoute.PLAIN

    def isolated(trial: _Trial) -> _Trial:
        return partial(run_once, trial, timeout_s=timeout_s)

    return {
        Question.RUNTIME: partial(runtime.allocate_through_runtime, limit_bytes=limit_bytes, timeout_s=timeout_s),
        Question.OWN_PID: isolated(partial(memory.find_pid_source, root=root)),
        Question.POOL_GROWTH: isolated(memory.grow_pool),
        Question.CAPTURE: isolated(capture.work_during_capture),
        Question.DENIED_CONTEXT: isolated(partial(memory.deny_context, filler=filler)),
        Question.GRAPH_REUSE: isolated(memory.reuse_graph_memory),
        Question.IMPORTED_MEMORY: partial(imports.import_memory, timeout_s=timeout_s),
        Question.PROCESS_LIST: isolated(costs.time_process_list),
        Question.COMPUTE_SHORT: isolated(partial(pacing.pace_short_kernels, window_ms=short_window_ms)),
        Question.COMPUTE_GAPS: isolated(partial(pacing.pace_kernels_with_gaps, window_ms=short_window_ms)),
        Question.COMPUTE_SHARED: partial(pacing.pace_beside_neighbor, window_ms=plan.window_ms, timeout_s=timeout_s),
    }
