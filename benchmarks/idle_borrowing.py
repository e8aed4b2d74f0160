"""Measures what the component `borrowing` costs an idle node, and how soon one borrower can have what another has freed.

Three simulated nodes run at the same time, so other load affects them alike. Each has a real dra-plugin and monitor with the
shipped timers. It takes about seven minutes, and needs no root. benchmarks/README.md has the method.
"""

import argparse
import asyncio
import tempfile
import time
import uuid
from collections.abc import Mapping
from contextlib import AsyncExitStack
from dataclasses import fields
from pathlib import Path
from typing import cast

from vgpu_benchmark import samples, targets
from vgpu_kube.max_memory import MAX_MEMORY
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon, make_monitor
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_state.files.vgpu_config import decode_limits
from vgpu_testkit.dra.bench import Container, make_bench, make_kubelet
from vgpu_testkit.zygote.daemon import ForkedDaemon

_NATIVE = Path(__file__).resolve().parents[1] / "build/native"
_SHARES = {"llm": "512Mi", "photos": "512Mi", "media": "1Gi"}
_BORROWERS = ("llm", "photos")
_CONTEXT_MIB, _LOAN_MIB = 300, 5120
_SETTLE_S = 65
_CPU_NOISE = 0.05
_QUIET_S = 15  # longer than dra-plugin polls faster after a change


class _Node:
    """A node with an RTX 2070 and three containers. Each has an idle process with a CUDA context."""

    def __init__(self, root: Path, *, has_component: bool, borrowers: tuple[str, ...]) -> None:
        bench = make_bench(root, native=_NATIVE, fixture="rtx2070x1", options={"VGPU_BORROWING": str(has_component).lower()})
        del bench.dra.environment["VGPU_GPU_POLL"]
        # The bench would fork it, with other timers than the shipped ones.
        bench.dra = cast("ForkedDaemon", Daemon(**{field.name: getattr(bench.dra, field.name) for field in fields(Daemon)}))
        self._bench = bench
        self._daemons = (bench.dra, make_monitor(bench.node, bench.dra, {}))
        self._containers = {
            name: Container(name=name, pod_uid=str(uuid.uuid4()), pid=4_000_000 + index) for index, name in enumerate(_SHARES)
        }
        self._claims = {
            name: Manifest(
                name=name,
                shares=(Share(request="gpu", device="vgpu-0", memory=memory, cores="10"),),
                annotations={MAX_MEMORY: "6Gi"} if name in borrowers else {},
            )
            for name, memory in _SHARES.items()
        }

    async def start(self, stack: AsyncExitStack) -> None:
        bench, (dra, monitor) = self._bench, self._daemons
        bench.kubelet = await stack.enter_async_context(make_kubelet(bench.node))
        stack.callback(dra.kill)
        await bench.start()
        for name, container in self._containers.items():
            self._claims[name].write(bench.claims)
            await bench.prepare(self._claims[name])
            await bench.ensure(self._claims[name], container)
            bench.run(container)
            (bench.host.cgroup_root / container.cgroup[1:] / "cgroup.kill").touch()
            await bench.record_start(container)
        self.use({})
        monitor.start()
        stack.callback(monitor.kill)
        await monitor.ready()

    def use(self, mib_by_name: Mapping[str, int]) -> None:
        """Sets the usage that NVML reports. The other containers hold only their contexts."""
        used_mib = {container.pid: mib_by_name.get(name, _CONTEXT_MIB) for name, container in self._containers.items()}
        processes = [{"pid": pid, "used_mib": mib} for pid, mib in used_mib.items()]
        self._bench.node.update_nvml(lambda state: state["gpus"][0].update(used_mib=sum(used_mib.values()), processes=processes))

    def cpu_ms(self) -> list[float]:
        """Returns the CPU time of dra-plugin and of the monitor."""
        return [samples.cpu_ms(daemon.process.pid) for daemon in self._daemons if daemon.process]

    async def wait_for_limit(self, name: str, *, allows_loan: bool) -> None:
        limits = self._bench.claim_dir(self._claims[name]) / self._containers[name].partition / "config/vgpu.config"

        async def is_written() -> bool:
            return (decode_limits(limits.read_bytes()).slots[0].memory_bytes >= _LOAN_MIB << 20) == allows_loan

        await polling.until(is_written)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=240, help="in which CPU time is measured (default: %(default)s)")
    parser.add_argument("--turns", type=int, default=4, help="how often a borrower frees its memory (default: %(default)s)")
    options = parser.parse_args()
    if min(options.seconds, options.turns) < 1:
        parser.error("--seconds and --turns must be at least 1")
    asyncio.run(_run(seconds=options.seconds, turns=options.turns))


async def _run(*, seconds: int, turns: int) -> None:
    async with AsyncExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        nodes = (
            _Node(root / "a", has_component=False, borrowers=()),
            _Node(root / "b", has_component=True, borrowers=()),
            lending := _Node(root / "c", has_component=True, borrowers=_BORROWERS),
        )
        for node in nodes:
            await node.start(stack)
        for name in _BORROWERS:
            await lending.wait_for_limit(name, allows_loan=True)
        await asyncio.sleep(min(_SETTLE_S, seconds))
        before_ms = [node.cpu_ms() for node in nodes]
        await asyncio.sleep(seconds)
        used_ms = [
            [now - then for now, then in zip(node.cpu_ms(), earlier, strict=True)]
            for node, earlier in zip(nodes, before_ms, strict=True)
        ]
        _print_costs([[milliseconds * 3.6 / seconds for milliseconds in node_ms] for node_ms in used_ms])
        delays_s = await _take_turns(lending, turns)
    print(f"\nFreed memory reached the other borrower after {', '.join(f'{delay_s:.1f}' for delay_s in delays_s)} s.")
    print(targets.at_most("the longest delay in s", max(delays_s), target=1.5))


async def _take_turns(node: _Node, turns: int) -> list[float]:
    """Returns the seconds from each free until the other borrower's limit allows the same amount."""
    delays_s = []
    holder, waiter = _BORROWERS
    for turn in range(turns):
        node.use({holder: _LOAN_MIB})
        await node.wait_for_limit(waiter, allows_loan=False)
        await asyncio.sleep(_QUIET_S + turn / turns)  # each free has another position between two polls
        freed_s = time.monotonic()
        node.use({})
        await node.wait_for_limit(waiter, allows_loan=True)
        delays_s.append(time.monotonic() - freed_s)
        holder, waiter = waiter, holder
    return delays_s


def _print_costs(s_per_hour: list[list[float]]) -> None:
    print("| CPU time, s an hour | dra-plugin | monitor | Ratio of their sum | Target |\n|---|---|---|---|---|")
    rows = (("Without the component", None), ("With it, and no borrower", 1 + _CPU_NOISE), ("With two idle borrowers", 1.1))
    for (title, target), (dra, monitor) in zip(rows, s_per_hour, strict=True):
        ratio = (dra + monitor) / sum(s_per_hour[0])
        verdict = f"At most {target:g}: {targets.verdict(is_met=ratio <= target)}" if target else ""
        print(f"| {title} | {dra:.1f} | {monitor:.1f} | {ratio:.2f} | {verdict} |", flush=True)


if __name__ == "__main__":
    main()
