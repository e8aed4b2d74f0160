"""nri-plugin run within the event loop of a test, and a reader of its debug pages."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import read_page, waiting_socket


@asynccontextmanager
async def running(config: Config, timing: app.Timing) -> AsyncIterator[None]:
    """Runs nri-plugin in this event loop, all but its signal handling. Its debug socket is there when the context begins."""
    stop = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(app.serve(config, stop, timing=timing))
        try:
            async with asyncio.timeout(polling.PATIENCE_S):
                while not any(config.debug_socket.parent.glob("nri*.sock")):  # published by rename, nothing tells
                    await asyncio.sleep(0.001)
            yield
        finally:
            stop.set()


async def page(config: Config, path: str) -> str:
    """Returns a page of the active instance, or of this process's instance while that is on standby."""
    waiting = waiting_socket(config.debug_socket, os.getpid())
    _, text = await read_page(waiting if waiting.exists() else config.debug_socket, path)
    return text


async def debug(config: Config, name: str) -> Any:
    """The JSON at /debug/<name>."""
    return json.loads(await page(config, f"/debug/{name}"))


async def until_page(config: Config, path: str, text: str) -> None:
    """Requests a page until it says `text`: the plugin has no other sign that an outside event has reached it."""

    async def says() -> bool:
        return text in await page(config, path)

    await polling.until(says)
