"""How the benchmarks report a target. Each benchmark has its own values."""


def verdict(*, is_met: bool) -> str:
    return "met" if is_met else "**missed**"


def at_most(what: str, value: float, *, target: float) -> str:
    """A line that compares a measured value with its upper limit. `what` includes the unit."""
    return f"Target for {what}: at most {target:g}. Measured: {value:.2f}, {verdict(is_met=value <= target)}."
