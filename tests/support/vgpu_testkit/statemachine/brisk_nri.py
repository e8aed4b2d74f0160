"""nri-plugin with short pauses between its retries, for tests that restart dra-plugin and the runtime hundreds of times."""

import asyncio
import os
import sys

from vgpu_daemon import logs, run
from vgpu_nri import app
from vgpu_nri.config import PROG, parse_config
from vgpu_nri.lease import LeaseTiming
from vgpu_nri.runtime.reconnect import LinkTiming

TIMING = app.Timing(
    link=LinkTiming(first_retry_s=0.01, longest_retry_s=0.03),
    pace=LeaseTiming(renew_s=0.5, first_retry_s=0.04, longest_retry_s=0.05),
    redial_pause_s=0.0,
)


def main() -> None:
    """What `vgpu_nri.app.main` does, at another pace."""
    config = parse_config(sys.argv[1:], os.environ)
    logs.configure(service="nri-plugin")

    async def until_stopped(stop: asyncio.Event) -> None:
        await app.serve(config, stop, timing=TIMING)

    run.run(until_stopped, prog=PROG)
