"""The entry point of a forked service: applies the test's timers and crash control, then runs the service's own program."""

import ctypes
import json
import os
import pkgutil
import signal
from pathlib import Path

from vgpu_testkit.zygote import timers

ORDER_VARIABLE = "TEST_SERVICE"
TIMERS_SIGNAL = signal.SIGUSR1


def main() -> None:
    order = json.loads(os.environ.pop(ORDER_VARIABLE))
    timers.apply(order["timers"])
    signal.signal(TIMERS_SIGNAL, lambda *_: _update_timers(Path(order["timers_file"])))
    ctypes.CDLL(None).crash_point_attach()
    if order["program"]:
        exec(order["program"], {})
    else:
        pkgutil.resolve_name(order["entry"])()


def _update_timers(file: Path) -> None:
    timers.apply(json.loads(file.read_bytes()))
    file.unlink()  # the acknowledgement
