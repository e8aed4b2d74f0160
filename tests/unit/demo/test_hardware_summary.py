"""The result of the hardware check, and what its last line says about each limit."""

import pytest

from vgpu_hardware_check.policy.summary import Result, decide_result, discount_disturbed, format_last_line
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, passed, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts.remedies import TOO_STRICT


def _warned(name):
    return Check(name=name, result="warn", message="found", remedy="see the manual")


def _failed(name):
    return failed(name, "found", "see the manual")


BUSY = _warned("idle")
COMPLETE = [
    passed(name, "ok") for name in ("driver", "shares", "route-plain", "compute", "compute-graph", "compute-shared", "resize")
]
MEMORY_HELD, COMPUTE_HELD = "The memory limit held.", "The compute limit held."
MEMORY_UNKNOWN, COMPUTE_UNKNOWN = "The memory limit is not verified.", "The compute limit is not verified."


def _limits(*checks):
    return format_last_line(Result.PASSED, checks).partition("). ")[2]


@pytest.mark.parametrize(
    ("check", "result"),
    [
        (_warned("route-graph"), "passed"),
        (skipped("route-vmm", "the GPU or its driver does not support this route"), "passed"),
        (passed("events", "inconclusive: is part of this text"), "passed"),
        (skipped("route-vmm", "through dlsym: inconclusive: the GPU had no room"), "inconclusive"),
        (BUSY, "inconclusive"),
        (_failed("route-vmm"), "failed"),
    ],
)
def test_one_check_decides_the_result(check, result):
    assert decide_result([*COMPLETE, check]) == result


@pytest.mark.parametrize(
    ("idle", "results"),
    [(passed("idle", "ok"), ["fail", "warn", "pass", "fail", "warn"]), (BUSY, ["skip", "skip", "pass", "fail", "warn"])],
)
def test_another_job_discounts_only_the_failures_that_it_can_cause(idle, results):
    checks = [_failed("compute"), _warned("route-graph"), passed("resize", "ok"), _failed("health"), _warned("events")]

    *discounted, _ = discount_disturbed([*checks, idle])

    assert [check.result for check in discounted] == results


@pytest.mark.parametrize(
    ("checks", "line"),
    [
        ([], "Failed (no checks). No limit was tested."),
        ([_failed("driver"), passed("health", "ok")], "Failed (1 pass, 1 fail). No limit was tested."),
        ([_failed("shares")], "Failed (1 fail). No limit holds: dra-plugin would allocate no shares of this GPU."),
        ([*COMPLETE, _failed("health")], f"Failed (7 pass, 1 fail). {MEMORY_HELD} {COMPUTE_HELD}"),
    ],
)
def test_last_line_counts_the_checks_and_says_whether_limits_were_tested(checks, line):
    assert format_last_line(Result.FAILED, checks) == line


@pytest.mark.parametrize(
    ("checks", "memory", "compute"),
    [
        pytest.param(COMPLETE[:3], MEMORY_UNKNOWN, COMPUTE_UNKNOWN, id="stopped during the routes"),
        pytest.param(COMPLETE[:5], MEMORY_UNKNOWN, COMPUTE_UNKNOWN, id="stopped during the launches"),
        pytest.param([*COMPLETE, BUSY], MEMORY_UNKNOWN, COMPUTE_UNKNOWN, id="another job"),
        pytest.param([*COMPLETE, skipped("route-vmm", "inconclusive: no room")], MEMORY_UNKNOWN, COMPUTE_HELD, id="full GPU"),
        pytest.param([*COMPLETE, skipped("compute-ex", "inconclusive: busy")], MEMORY_HELD, COMPUTE_UNKNOWN, id="busy node"),
    ],
)
def test_limit_is_verified_only_by_all_of_its_checks_on_an_idle_gpu(checks, memory, compute):
    assert _limits(*checks) == f"{memory} {compute}"


@pytest.mark.parametrize(
    ("check", "expected"),
    [
        (_warned("route-graph"), f"The memory limit has gaps: route-graph. {COMPUTE_HELD}"),
        (failed("route-array", "found", TOO_STRICT), f"The memory limit may be too strict: route-array. {COMPUTE_HELD}"),
        (_failed("above-limit"), f"The memory limit does not hold: above-limit. {COMPUTE_HELD}"),
        (_failed("imported-memory"), f"The memory limit does not hold: imported-memory. {COMPUTE_HELD}"),
        (_failed("compute-gaps"), f"{MEMORY_HELD} The compute limit does not hold: compute-gaps."),
        (skipped("runtime", "not answered: no libcudart"), f"{MEMORY_HELD} {COMPUTE_HELD} Not answered: runtime."),
        (_failed("hooks"), "No limit holds: dra-plugin would withhold shares, because the library cannot intercept this driver."),
    ],
)
def test_cause_is_named_with_the_limit_that_it_breaks(check, expected):
    assert _limits(*COMPLETE, check) == expected
