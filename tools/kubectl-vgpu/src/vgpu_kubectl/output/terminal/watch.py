"""Repeats a command and shows its result, until Ctrl-C."""

import time
from collections.abc import Callable
from typing import NoReturn

from rich.console import Console, RenderableType

from vgpu_kubectl.markup import markup
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.output.terminal.printing import print_all, print_screen
from vgpu_kubectl.transport.errors import ApiFailed

_REST_S = 2.0
_REST_FACTOR = 4  # so that at most a fifth of the time is spent on reading a slow cluster


def watch(refresh: Callable[[], CommandResult], console: Console) -> NoReturn:
    """Fills the terminal with the latest result, or prints each result into a pipe.

    If a refresh fails, the last result stays, below the error.
    """
    shown: list[RenderableType] = []
    show = print_screen if console.is_terminal else print_all
    with console.screen():
        while True:
            began = time.monotonic()
            try:
                shown = list(refresh().shown)
                fault = []
            except ApiFailed as failure:
                fault = [markup(t"{failure}. The data below may be stale.")]
            show(console, [*fault, *shown])
            time.sleep(max(_REST_S, _REST_FACTOR * (time.monotonic() - began)))
