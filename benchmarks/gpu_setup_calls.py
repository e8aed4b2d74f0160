"""The NVML calls and the duration of gpu-setup's poll and of a Prepare, on eight H100 with 55 MIG instances.

Exits with 1 if a poll makes more than 200 calls or initializes NVML, or if the first attempt of the Prepare fails.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import tempfile
import time
from pathlib import Path

from vgpu_benchmark import targets
from vgpu_gpus.setup.file import StatusFile
from vgpu_simulator import polling
from vgpu_testkit import gpu_setup
from vgpu_testkit.dra.bench import make_bench, make_kubelet
from vgpu_testkit.mig_bench import MigBench
from vgpu_testkit.node.nvml_calls import NvmlCalls

_NATIVE = Path(__file__).parents[1] / "build/native"
_TARGET_CALLS = 200
_ONE_G = 19
_ONCE_PER_POLL = "nvmlGetExcludedDeviceCount"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--delay-ms", type=int, default=50, help="how long each NVML call of gpu-setup takes")
    with tempfile.TemporaryDirectory(prefix="v") as root:
        sys.exit(not asyncio.run(_measure(Path(root), parser.parse_args().delay_ms)))


async def _measure(root: Path, delay_ms: int) -> bool:
    mig, calls = MigBench(make_bench(root, native=_NATIVE), native=_NATIVE, poll_s=5), NvmlCalls(root / "calls")
    del mig.bench.dra.timers["vgpu_dra.claims.hardware.gpu_setup_client:_DEADLINE_S"]
    mig.setup.environment |= calls.environment
    for index, gpu in enumerate(mig.driver.gpus):
        mig.bench.node.partition_gpu(gpu, *((_ONE_G, start) for start in range(7 if index else 6)))
    async with make_kubelet(mig.bench.node) as mig.bench.kubelet:
        try:
            await mig.start()
            calls.delay(delay_ms)
            poll = await _next_poll(calls)
            poll_s = StatusFile(gpu_setup.directory(mig.bench.node), proc_root=mig.bench.host.proc_root).poll_s()
            began_s = time.monotonic()  # a poll has just begun with this GPU
            error = await mig.prepare(mig.claim("last", f"gpu-0-mig-{_ONE_G}-6-1"))
            prepare_s = time.monotonic() - began_s
        finally:
            mig.kill()
    initializations = poll.count("nvmlInitWithFlags")
    print(f"With {delay_ms} ms per call, a poll takes {poll_s:.2f} s, and Prepare of a GPU's seventh instance {prepare_s:.2f} s.")
    print(targets.at_most("the calls of a poll", len(poll), target=_TARGET_CALLS))
    print(targets.at_most("its initializations", initializations, target=0))
    print(f"Target for Prepare: the first attempt succeeds, {targets.verdict(is_met=not error)}. {error}".rstrip())
    return len(poll) <= _TARGET_CALLS and not initializations and not error


async def _next_poll(calls: NvmlCalls) -> list[str]:
    """The calls of one period of the poll, without the listener's waits."""
    first = len(calls.names())

    async def has_ended() -> bool:
        return calls.names()[first:].count(_ONCE_PER_POLL) >= 2

    await polling.until(has_ended)
    names = calls.names()[first:]
    begin, end, *_ = (index for index, name in enumerate(names) if name == _ONCE_PER_POLL)
    return [name for name in names[begin:end] if name != "nvmlEventSetWait_v2"]


if __name__ == "__main__":
    main()
