"""The debug socket's name passes from one instance of nri-plugin to the next."""

import asyncio
import fcntl
from contextlib import suppress

import pytest

from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_testkit.nri.runtime_end import RuntimeEnd


@pytest.mark.usefixtures("dra")
async def test_debug_socket_is_removed_before_a_successor_gets_the_lock(
    runtime: RuntimeEnd, config: Config, timing: app.Timing
) -> None:
    """A later removal could delete the successor's socket."""
    stop = asyncio.Event()
    serving = asyncio.create_task(app.serve(config, stop, timing=timing))
    await (await runtime.accept()).attach()
    assert config.debug_socket.exists()

    stop.set()
    with config.lock.open() as lock:
        while True:
            await asyncio.sleep(0)
            with suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
    was_left = config.debug_socket.exists()
    await serving

    assert not was_left
