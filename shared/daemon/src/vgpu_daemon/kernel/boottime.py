"""A clock for durations that must not depend on the wall clock: it never jumps, and keeps running during suspend."""

import time


def boottime_s() -> float:
    """Seconds since boot, sleep included."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def boottime_ns() -> int:
    """Nanoseconds since boot, sleep included."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def boottime_us() -> int:
    """Microseconds since boot, sleep included."""
    return boottime_ns() // 1000
