"""Measures what an enforcement library costs a CUDA program, over a stub driver whose calls take no time. Needs gcc, and no GPU.

Each program runs in its own user and mount namespace, with the library preloaded and a limits file as dra-plugin writes it.
Calls are timed in CPU time, and the kinds of share take turns. The waits run side by side, each kind on a stub GPU of its own.
So other load on the machine affects all kinds alike.
"""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from vgpu_dra.library import probe
from vgpu_state import container_abi
from vgpu_state.files.vgpu_config import Slot, encode_limits

_Samples = dict[str, list[float]]

_SOURCES = Path(__file__).with_name("library_cost_native")
_STUB_DIR = "/etc/stub"
_LIMIT_BYTES = 8 << 30
_GRACE_S = 90  # beyond the warm-up, a throttled burst may end late
_SHARE = Slot(
    uuid="GPU-11111111-1111-1111-1111-111111111111",
    memory_bytes=_LIMIT_BYTES,
    real_memory_bytes=_LIMIT_BYTES,
    cores_percent=100,
    ceiling_percent=100,
)
_KINDS = {
    "No library": None,
    "Without `cores`": _SHARE,
    "`cores: 30`": replace(_SHARE, cores_percent=30, ceiling_percent=30),
    "`balance`, 10 cores": replace(_SHARE, cores_percent=10),
}
_ROWS = (
    ("Kernel launch, µs of CPU time", "launch_us", ".3f"),
    ("Allocate and free", "plain_us", ".2f"),
    ("The same, async", "async_us", ".2f"),
    ("`cuMemGetInfo`", "info_us", ".2f"),
    ("NVML process lists per allocation", "plain_lists", ".0f"),
    ("Step with `cudaMallocAsync`, ms", "step_ms", ".0f"),
    ("Request after a pause, ms", "request_ms", ".0f"),
    ("Part of the GPU beside a bursty neighbor, %", "steady_percent", ".0f"),
    ("Slowdown of its bursts", "burst_slowdown", ".1f"),
)
# The shell's PID becomes the program's, so it writes the PID list in place of registry. A real driver stays hidden.
_ENTER = f"""
mount --no-canonicalize --bind etc /etc && mount --no-canonicalize --bind tmp /tmp || exit
[ ! -d /proc/driver/nvidia ] || mount -t tmpfs none /proc/driver/nvidia || exit
echo $$ > {container_abi.CONFIG_DIR}/pids.config
LD_PRELOAD=$0 exec {_STUB_DIR}/program "$@"
"""


class _ProgramFailed(Exception):
    """Raised if a program does not run to its end. The message is for the user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Bench:
    """Runs programs with the library. `folder` has the built stub driver."""

    library: Path
    folder: Path
    timeout_s: int

    def run_on_one_gpu(self, slot: Slot | None, *commands: tuple[str, ...]) -> _Samples:
        """Runs each command in a container of its own, all at once."""
        with tempfile.TemporaryFile() as gpu, ThreadPoolExecutor() as threads:
            gpu.truncate(1 << 20)
            outputs = list(threads.map(partial(self._run, slot, gpu.fileno()), range(len(commands)), commands))
        samples: _Samples = defaultdict(list)
        for name, value in map(str.split, "".join(outputs).splitlines()):
            samples[name].append(float(value))
        return samples

    def _run(self, slot: Slot | None, gpu_fd: int, number: int, command: tuple[str, ...]) -> str:
        env = dict(container_abi.CONTROL_ENV + container_abi.pod_env("uid", "default", "benchmark"))
        env |= {container_abi.ENV_CONTAINER_NAME: "main", container_abi.ENV_REGISTER_UUID: "benchmark"}
        env |= {"PATH": os.defpath, "LD_LIBRARY_PATH": _STUB_DIR, "STUB_GPU_FD": str(gpu_fd), "STUB_PROCESS": str(number)}
        enter = ["unshare", "--map-root-user", "--mount", "sh", "-c", _ENTER, container_abi.LIBRARY if slot else ""]
        timeout_s = self.timeout_s
        with tempfile.TemporaryDirectory(dir=self.folder) as root:
            self._write_container(root, slot or _SHARE)
            try:
                return subprocess.check_output(
                    [*enter, *command], cwd=root, env=env, pass_fds=[gpu_fd], timeout=timeout_s, stderr=subprocess.PIPE, text=True
                )
            except subprocess.TimeoutExpired as exc:
                raise _ProgramFailed(f"the program `{command[0]}` did not finish within {timeout_s} s") from exc
            except subprocess.CalledProcessError as exc:
                raise _ProgramFailed(f"the program `{command[0]}` exited with {exc.returncode}: {exc.stderr[-500:]}") from exc

    def _write_container(self, root: str, slot: Slot) -> None:
        mode = container_abi.CompatibilityMode.CLIENT.number(sees_own_pids=False)
        files = {
            container_abi.LIBRARY: self.library.read_bytes(),
            container_abi.DEVICE_CLIENT: b"#!/bin/sh\n",
            f"{container_abi.CONFIG_DIR}/vgpu.config": encode_limits(
                replace(probe.LIMITS, pod_uid="uid", container_name="main", compatibility_mode=mode, slots={0: slot})
            ),
            **{f"{folder}/{name}": b"" for folder, names in container_abi.SCRATCH_FILES.items() for name in names},
        }
        for path, content in files.items():
            (file := Path(root + path)).parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            file.chmod(0o755)
        shutil.copytree(self.folder / "stub", root + _STUB_DIR, symlinks=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("library", type=Path, help="libvgpu-control.so; see docs/operate/hardware-check.md#get-the-library")
    parser.add_argument("--seconds", type=int, default=120, help="beside the bursty neighbor (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=5, help="of the timed calls (default: %(default)s)")
    parser.add_argument("--launches", type=int, default=50_000, help="in each timed batch (default: %(default)s)")
    options = parser.parse_args()
    if min(options.seconds, options.rounds, options.launches) < 1:
        parser.error("--seconds, --rounds and --launches must be at least 1")
    try:
        if fault := probe.probe_library(options.library.read_bytes()):
            parser.error(f"{options.library} {fault}")
        with tempfile.TemporaryDirectory() as folder:
            _build_stub(Path(folder, "stub"))
            bench = _Bench(library=options.library, folder=Path(folder), timeout_s=_GRACE_S + options.seconds)
            results = _measure(bench, rounds=options.rounds, launches=options.launches, seconds=options.seconds)
    except (OSError, _ProgramFailed) as exc:
        sys.exit(f"{parser.prog}: {exc}")
    print(f"| Median | {' | '.join(results)} |\n|---{'|---' * len(results)}|")
    for title, name, style in _ROWS:
        print(f"| {title} | {' | '.join(format(statistics.median(samples[name]), style) for samples in results.values())} |")


def _build_stub(folder: Path) -> None:
    folder.mkdir()
    gcc = partial(subprocess.run, cwd=folder, check=True)
    options = ["gcc", "-std=gnu11", "-O2", "-Wall"]
    gcc([*options, "-shared", "-fPIC", "-Wl,-Bsymbolic", _SOURCES.absolute() / "stub_driver.c", "-o", "libcuda.so.1"])
    gcc([*options, _SOURCES.absolute() / "program.c", "-o", "program", "-ldl"])
    (folder / "libnvidia-ml.so.1").symlink_to("libcuda.so.1")


def _measure(bench: _Bench, *, rounds: int, launches: int, seconds: int) -> dict[str, _Samples]:
    results: dict[str, _Samples] = {kind: defaultdict(list) for kind in _KINDS}
    for _ in range(rounds):
        for kind, slot in _KINDS.items():
            samples = bench.run_on_one_gpu(slot, ("calls", str(launches)))
            if slot and samples["total_bytes"] != [_LIMIT_BYTES]:
                raise _ProgramFailed(f"{bench.library} did not apply the memory limit, so its cost cannot be measured")
            for name, values in samples.items():
                results[kind][name] += values

    def measure_waits(kind: str) -> None:
        results[kind] |= bench.run_on_one_gpu(_KINDS[kind], ("slow-paths",))
        results[kind] |= bench.run_on_one_gpu(_KINDS[kind], ("steady", str(seconds)), ("bursts", str(seconds)))

    with ThreadPoolExecutor(len(_KINDS)) as threads:
        list(threads.map(measure_waits, _KINDS))
    return results


if __name__ == "__main__":
    main()
