"""Decides the result of a run from its checks, and which limits do not hold. No I/O."""

from collections.abc import Sequence
from enum import StrEnum

from vgpu_kubectl.commands.selftest.policy.check import Check, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts.remedies import TOO_STRICT
from vgpu_kubectl.commands.selftest.policy.verdicts.timing import INCONCLUSIVE
from vgpu_state.files.selftest_trials import TIMED_QUESTIONS, Question

DRIVER, SHARES, IDLE, HOOKS = "driver", "shares", "idle", "hooks"

# Another job cannot change the results of these checks.
_INDEPENDENT = frozenset({DRIVER, SHARES, IDLE, HOOKS, "inventory", "health", "events", "driver-files"})
_MEMORY_QUESTIONS = tuple(set(Question) - {*TIMED_QUESTIONS, Question.CAPTURE, Question.PROCESS_LIST})
# How the names of each limit's checks start.
_LIMITS = {
    "memory": ("memory-", "below-limit", "above-limit", "second-process", "share-usable", "route-", "resize", *_MEMORY_QUESTIONS),
    "compute": ("compute",),
}
_LAST_CHECK = "resize"  # of both limits


class Result(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    INCONCLUSIVE = "inconclusive"
    INTERRUPTED = "interrupted"


def discount_disturbed(checks: Sequence[Check]) -> list[Check]:
    """Returns the checks, with each failure or warning that another job may have caused marked as inconclusive."""
    if not _is_disturbed(checks):
        return list(checks)
    return [
        skipped(check.name, INCONCLUSIVE + check.message)
        if check.result in ("fail", "warn") and check.name not in _INDEPENDENT
        else check
        for check in checks
    ]


def decide_result(checks: Sequence[Check]) -> Result:
    """Returns the result of a run that was not interrupted. `checks` come from `discount_disturbed`."""
    if any(check.result == "fail" for check in checks):
        return Result.FAILED
    if _is_disturbed(checks) or any(map(_is_inconclusive, checks)):
        return Result.INCONCLUSIVE
    return Result.PASSED


def format_last_line(result: Result, checks: Sequence[Check]) -> str:
    results = [check.result for check in checks]
    counts = ", ".join(f"{results.count(name)} {name}" for name in ("pass", "warn", "fail", "skip") if name in results)
    verdict = f"{result.capitalize()} ({counts or 'no checks'})."
    if any((check.name, check.result) == (SHARES, "fail") for check in checks):
        return f"{verdict} No limit holds: dra-plugin would allocate no shares of this GPU."
    if any((check.name, check.result) == (HOOKS, "fail") for check in checks):
        return f"{verdict} No limit holds: dra-plugin would withhold shares, because the library cannot intercept this driver."
    if not any(check.name.startswith(names) for check in checks for names in _LIMITS.values()):
        return f"{verdict} No limit was tested."
    unanswered = [check.name for check in checks if check.result == "skip" and check.name in set(Question)]
    rest = [f"Not answered: {', '.join(unanswered)}."] if unanswered else []
    return " ".join([verdict, *(_describe_limit(limit, checks) for limit in _LIMITS), *rest])


def _is_disturbed(checks: Sequence[Check]) -> bool:
    return any((check.name, check.result) == (IDLE, "warn") for check in checks)


def _is_inconclusive(check: Check) -> bool:
    return check.result == "skip" and INCONCLUSIVE in check.message


def _describe_limit(limit: str, checks: Sequence[Check]) -> str:
    own = [check for check in checks if check.name.startswith(_LIMITS[limit])]
    failures = [check for check in own if check.result == "fail"]
    verdicts = {
        "does not hold": [check for check in failures if check.remedy != TOO_STRICT],
        "may be too strict": failures,
        "has gaps": [check for check in own if check.result == "warn"],
    }
    for verdict, causes in verdicts.items():
        if causes:
            return f"The {limit} limit {verdict}: {', '.join(check.name for check in causes)}."
    is_complete = any(check.name == _LAST_CHECK for check in checks) and not any(map(_is_inconclusive, own))
    return f"The {limit} limit {'held' if is_complete and not _is_disturbed(checks) else 'is not verified'}."
