"""Runs every NVML reader of the services once, and reports what each found. Needs a process of its own: it loads NVML."""

from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pynvml

from vgpu_gpus.nvml import compute_mode, load, topology
from vgpu_gpus.nvml.events import EventListener
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.reader import NvmlReader
from vgpu_gpus.nvml.use import UsageReader
from vgpu_gpus.readings import Event
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid

Facts = dict[str, Any]


class Probe:
    """The readers of the fake node at `root`, which must be healthy at first. `state` is the state file of its NVML mock."""

    def __init__(self, root: Path, state: Path) -> None:
        self._root = root
        self._library = NvmlLibrary(root / "driver")
        with closing(self._library):
            self._gpus = self._reader().poll().inventory.gpus
        self._mode_file = Path(f"{state}.compute-mode.{self._gpus[0].uuid}")

    def read(self) -> Facts:
        """The facts by reader. A reader that raises NotReady is missing."""
        readers: dict[str, Callable[[], Any]] = {
            "inventory": self._inventory,
            "usage": self._usage,
            "loads": self._loads,
            "topology": self._topology,
            "events": self._events,
            "mps_start": lambda: self._mode(compute_mode.ensure_exclusive, before="0"),
            "mps_stop": lambda: self._mode(compute_mode.ensure_default, before="3"),
        }
        facts = {}
        for name, read in readers.items():
            with closing(self._library), suppress(NotReady):
                facts[name] = read()
        return facts

    def _reader(self) -> NvmlReader:
        return NvmlReader(self._library, sys_root=self._root / "sys", proc_root=self._root / "proc")

    def _opened(self) -> NvmlLibrary:
        with suppress(pynvml.NVMLError):  # the borrower must cope with a closed session
            self._library.open()
        return self._library

    def _inventory(self) -> Facts:
        look = self._reader().poll()
        found = look.inventory
        gpus = {f"gpu{gpu.index}": asdict(gpu) | asdict(look.readings[gpu.uuid]) for gpu in found.gpus}
        versions = {"driver_version": found.driver_version, "cuda_version": found.cuda_version}
        return gpus | versions | {"users": sorted(look.users), "errors": len(found.unreadable), "shortfall": look.shortfall}

    def _usage(self) -> Facts:
        return {
            f"gpu{gpu.use.index}": asdict(gpu.use)
            | {"process": gpu.processes and asdict(gpu.processes[0]), "migs": [mig.uuid for mig in gpu.migs]}
            for gpu in UsageReader(self._library).poll()
        }

    def _loads(self) -> Facts:
        return {f"gpu{gpu.index}": gpu.loads and len(gpu.loads) for gpu in load.read_loads(self._opened(), 0, idle_indexes=())}

    def _topology(self) -> Facts:
        scores = topology.read_scores(self._opened(), self._gpus).by_pair
        return {"-".join(sorted(uuid[-1] for uuid in pair)): score for pair, score in scores.items()}

    def _events(self) -> Facts:
        ear = _Ear()
        listener = EventListener(self._opened(), ear)
        listener.listen_once()
        listener.register_again()  # frees the first event set
        listener.listen_once()
        return ear.facts

    def _mode(self, ensure: Callable[[NvmlLibrary, list[GpuUuid]], None], *, before: str) -> str:
        self._mode_file.write_text(before)
        ensure(self._library, [self._gpus[0].uuid])
        return "skipped" if self._mode_file.read_text() == before else "set"


def differences(before: Facts, after: Facts, prefix: str = "") -> Iterator[str]:
    """Yields `-path` for each fact that is missing, and `path=value` for each that has changed."""
    for name, value in before.items():
        if name not in after:
            yield f"-{prefix}{name}"
        elif isinstance(value, dict) and isinstance(after[name], dict):
            yield from differences(value, after[name], f"{prefix}{name}.")
        elif value != after[name]:
            yield f"{prefix}{name}={after[name]}"


class _Ear:
    def __init__(self) -> None:
        self.facts: Facts = {"xids": [], "failed": False}

    def on_event(self, event: Event) -> None:
        self.facts["xids"].append(event.code)

    def listening(self, monitored: frozenset[GpuUuid], unmonitored: frozenset[GpuUuid]) -> None:
        self.facts |= {f"gpu{uuid[-1]}": "monitored" if uuid in monitored else "unmonitored" for uuid in monitored | unmonitored}

    def beat(self) -> None:
        pass

    def failed(self, reason: str) -> None:
        self.facts["failed"] = True
