"""Shows an answer again and again, until Ctrl-C."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import nullcontext
from typing import NoReturn

from rich.console import Console, Group, RenderableType
from rich.live import Live

from vgpu_kubectl.output.terminal.answer import Answer
from vgpu_kubectl.output.terminal.printing import print_all
from vgpu_kubectl.transport.errors import ApiFailed

_REST_S = 2.0
_REST_FACTOR = 4  # a cluster that takes long to read is read a fifth of the time at most


def watch(ask: Callable[[], Answer], console: Console) -> NoReturn:
    """Fills the terminal with the newest answer, or prints one after the other into a pipe.

    If the cluster does not answer, the last answer stays, with the reason above.
    """
    shown: list[RenderableType] = []
    screen = Live(console=console, screen=True, auto_refresh=False) if console.is_terminal else nullcontext()
    with screen as live:
        while True:
            began = time.monotonic()
            try:
                shown = list(ask().shown)
                fault = []
            except ApiFailed as failure:
                fault = [f"{failure}. The data below may be stale."]
            if live is None:
                print_all(console, [*fault, *shown])
            else:
                live.update(Group(*fault, *shown), refresh=True)
            time.sleep(max(_REST_S, _REST_FACTOR * (time.monotonic() - began)))
