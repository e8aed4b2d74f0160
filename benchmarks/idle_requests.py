"""Counts the API requests of a node with steady pods, with watch renewals and usage updates, on a virtual clock.

    python idle_requests.py [--claims 24 500] [--hours 6]

See `vgpu_testkit.api.idle_node` for what is real. An hour takes about half a minute.
"""

import argparse
import asyncio
import tempfile
from pathlib import Path

from structlog.testing import capture_logs

from vgpu_benchmark import targets
from vgpu_testkit.api.idle_node import Requests, count_requests
from vgpu_testkit.virtual_time import VirtualTime

_TARGET_PER_MINUTE = 2  # for 24 claims


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--claims", type=int, nargs="+", default=[24])
    parser.add_argument("--hours", type=float, default=6)
    options = parser.parse_args()
    minutes = 60 * options.hours
    for claims in options.claims:
        requests = asyncio.run(_count(claims, idle_s=60 * minutes))
        verbs = ", ".join(f"{verb} {count / minutes:.2f}" for verb, count in requests.idle.most_common())
        idle = requests.idle.total() / minutes
        print(f"{claims} claims: {requests.startup.total()} requests at startup, then {idle:.2f} a minute ({verbs})")
        print(targets.at_most("the requests per minute", idle, target=_TARGET_PER_MINUTE), flush=True)


async def _count(claims: int, *, idle_s: float) -> Requests:
    time = VirtualTime()
    with tempfile.TemporaryDirectory() as folder, time.installed(asyncio.get_running_loop()), capture_logs():
        return await count_requests(Path(folder), time, claims=claims, idle_s=idle_s)


if __name__ == "__main__":
    main()
