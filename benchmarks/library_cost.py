"""Measures what the enforcement library costs a CUDA program, and how closely it follows `cores`. Needs gcc, and no GPU.

Each program runs in its own user and mount namespace, with a library preloaded and a limits file as dra-plugin writes it.
Calls are timed in CPU time over a stub driver in which only NVML takes time, and the libraries take turns. The other cases run in
real time on simulated GPUs, with the libraries side by side. So other load on the machine affects all columns alike.
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from vgpu_dra.library.builtin_files import LIBRARY, built_folder
from vgpu_state import container_abi
from vgpu_state.files.vgpu_config import Limits, Slot, encode_limits

_Samples = dict[str, list[float]]

_ROOT = Path(__file__).absolute().parents[1]
_SOURCES = _ROOT / "benchmarks/library_cost_native"
_SIMULATOR = _ROOT / "simulator/src/vgpu_simulator"
_DRIVER_DIR = "/etc/driver"
_LIMIT_BYTES = 8 << 30
_MOST_ADDED_US = 2
_GRACE_S = 120  # a throttled burst may end late
_NONE, _OURS, _BASELINE, _UPSTREAM = "No library", "Ours", "Baseline", "Upstream"
_SHARE = Slot(
    uuid="GPU-11111111-1111-1111-1111-111111111111",
    memory_bytes=_LIMIT_BYTES,
    real_memory_bytes=_LIMIT_BYTES,
    cores_percent=100,
    ceiling_percent=100,
)
_THIRTY = replace(_SHARE, cores_percent=30, ceiling_percent=30)
_SECOND_THIRTY = replace(_THIRTY, uuid="GPU-22222222-2222-2222-2222-222222222222")
_FIFTY = replace(_SHARE, cores_percent=50, ceiling_percent=50)
_BALANCE = replace(_SHARE, cores_percent=10)
# The shell's PID becomes the program's, so it writes the PID list in place of registry. A real driver stays hidden.
_ENTER = f"""
mount --no-canonicalize --bind etc /etc && mount --no-canonicalize --bind tmp /tmp || exit
[ ! -d /proc/driver/nvidia ] || mount -t tmpfs none /proc/driver/nvidia || exit
echo $$ > {container_abi.CONFIG_DIR}/pids.config
LD_PRELOAD=$0 exec {_DRIVER_DIR}/program "$@"
"""

# The containers of one node: each one's share, or None for one without a library, and its program's arguments.
_Case = tuple[tuple[Slot | None, str], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Row:
    title: str
    case: _Case
    sample: str
    style: str
    summary: Callable[[list[float]], float] = statistics.median


def _calls(title: str, sample: str, slot: Slot = _SHARE) -> _Row:
    return _Row(title=title, case=((slot, f"time {sample}"),), sample=sample, style=".3f")


_LAUNCH = _calls("Launch without `cores`, µs of CPU time", "launch")
_PLAIN = _calls("Allocate and free", "plain")
_SLOW_LIST = _calls("The same with an NVML list of 4 ms", "plain-slow-list")
_NEARLY_FULL = _calls("The same in a nearly full share", "plain-nearly-full")
_CALL_ROWS = (
    _LAUNCH,
    _calls("Launch with `cores: 30`", "launch", _THIRTY),
    _PLAIN,
    _SLOW_LIST,
    _NEARLY_FULL,
    _calls("Allocate and free, async", "async"),
    _calls("`cuMemGetInfo`", "info"),
)
_STEP = _Row(title="Step with `cudaMallocAsync`, ms", case=((_SHARE, "steps"),), sample="step_ms", style=".2f")
_THIRTY_ROWS = [
    _Row(
        title=f"`cores: 30`, kernels of {length}, {place}, %",
        case=((_THIRTY, f"steady {us}"), *others),
        sample="percent",
        style=".0f",
    )
    for place, others in (("alone", ()), ("beside a busy neighbor", ((None, "busy"),)))
    for length, us in (("20 µs", 20), ("1 ms", 1000), ("100 ms", 100_000))
]
_HALVES = _Row(
    title="The lower of two busy shares of 50, %", case=((_FIFTY, "steady 1000"),) * 2, sample="percent", style=".0f", summary=min
)
_WAIT_ROWS = (
    _STEP,
    _Row(
        title="Request of 20 ms after a pause, `cores: 30`, ms", case=((_THIRTY, "requests"),), sample="request_ms", style=".0f"
    ),
    _Row(
        title="Slowest of mixed requests of 12 ms, `cores: 30`, ms",
        case=((_THIRTY, "mixed"),),
        sample="mixed_ms",
        style=".0f",
        summary=max,
    ),
    *_THIRTY_ROWS,
    _HALVES,
    *(
        _Row(
            title=f"Two ranks with `cores: 30` and {title}, %",
            case=((_THIRTY, f"rank 0 {kind}"), (_SECOND_THIRTY, f"rank 1 {kind}")),
            sample="percent",
            style=".1f",
        )
        for title, kind in (
            ("NCCL", "ncclAllReduce"),
            ("another collective", "otherAllReduce"),
            ("a collective in a graph", "graph"),
        )
    ),
    *(
        _Row(title=title, case=((slot, "steady 1000"), (slot, "bursts")), sample=sample, style=style)
        for kind, slot in (("Without `cores`", _SHARE), ("`cores: 30`", _THIRTY), ("`balance`, 10 cores", _BALANCE))
        for title, sample, style in (
            (f"{kind}, beside a bursty neighbor, %", "percent", ".0f"),
            ("Slowdown of its bursts", "burst_slowdown", ".1f"),
        )
    ),
)


class _ProgramFailed(Exception):
    """Raised if a program does not run to its end. The message is for the user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Bench:
    """Runs cases with one driver."""

    driver: Path  # the folder with the driver and the program
    libraries: Mapping[str, Path]  # by column
    warm_up_s: int
    seconds: int

    def run(self, column: str, case: _Case) -> _Samples:
        """Runs each program in a container of its own, all at once."""
        with tempfile.TemporaryDirectory(dir=self.driver.parent) as folder, ThreadPoolExecutor(len(case)) as threads:
            gpu = shutil.copytree(self.driver, Path(folder, "gpu"), symlinks=True)
            outputs = list(threads.map(partial(self._run_container, column, gpu), *zip(*case, strict=True)))
        samples: _Samples = defaultdict(list)
        for name, value in map(str.split, "".join(outputs).splitlines()):
            samples[name].append(float(value))
        if column != _NONE and _LIMIT_BYTES not in samples["total_bytes"]:
            raise _ProgramFailed(f"{self.libraries[column]} did not apply the memory limit, so its cost cannot be measured")
        return samples

    def _run_container(self, column: str, gpu: Path, slot: Slot | None, command: str) -> str:
        root = Path(tempfile.mkdtemp(dir=gpu.parent))
        # With hard links, the containers share the simulator's files.
        shutil.copytree(gpu, f"{root}{_DRIVER_DIR}", symlinks=True, copy_function=os.link)
        has_library = slot is not None and column != _NONE
        _write_container(root, self._files_of(column, slot or _SHARE) if has_library else {})
        env = dict(container_abi.CONTROL_ENV + container_abi.pod_env("uid", "default", "benchmark"))
        env |= {container_abi.ENV_CONTAINER_NAME: "main", container_abi.ENV_REGISTER_UUID: "benchmark"}
        env |= {"PATH": os.defpath, "LD_LIBRARY_PATH": _DRIVER_DIR, "VGPU_MOCK_TIMELINE": f"{_DRIVER_DIR}/timeline"}
        enter = ["unshare", "--map-root-user", "--mount", "sh", "-c", _ENTER, container_abi.LIBRARY if has_library else ""]
        arguments = [*enter, str(self.warm_up_s), str(self.seconds), *command.split()]
        timeout_s = self.warm_up_s + self.seconds + _GRACE_S
        try:
            return subprocess.check_output(arguments, cwd=root, env=env, timeout=timeout_s, stderr=subprocess.PIPE, text=True)
        except subprocess.TimeoutExpired as exc:
            raise _ProgramFailed(f"{column}: the program `{command}` did not finish within {timeout_s} s") from exc
        except subprocess.CalledProcessError as exc:
            raise _ProgramFailed(f"{column}: the program `{command}` exited with {exc.returncode}: {exc.stderr[-500:]}") from exc

    def _files_of(self, column: str, slot: Slot) -> dict[str, bytes]:
        """Registration is not timed: upstream's library gets a client that does nothing, and ours a mode without registry."""
        library = self.libraries[column]
        modes = container_abi.CompatibilityMode
        mode = modes.CLIENT.number(sees_own_pids=False) if column == _UPSTREAM else modes.CGROUP_V2.number(sees_own_pids=True)
        limits = Limits(
            pod_uid="uid",
            pod_name="benchmark",
            pod_namespace="default",
            container_name="main",
            driver_version="550.90.07",
            cuda_version=(12, 4),
            compatibility_mode=mode,
            slots={0: slot},
        )
        return {
            container_abi.LIBRARY: library.read_bytes(),
            container_abi.DEVICE_CLIENT: b"#!/bin/sh\n",
            f"{container_abi.CONFIG_DIR}/vgpu.config": encode_limits(limits),
            **{
                f"{container_abi.MANAGER_DIR}/front/{front.name}": front.read_bytes()
                for front in library.parent.glob("front/*.so")
            },
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", type=Path, help="another build of our libvgpu-control.so, for a further column")
    parser.add_argument("--upstream", type=Path, help="upstream's libvgpu-control.so, for a further column")
    parser.add_argument("--only", choices=("calls", "waits"), help="only the cases in CPU time, or only those in real time")
    parser.add_argument("--rounds", type=int, default=5, help="of the timed calls (default: %(default)s)")
    parser.add_argument("--seconds", type=int, default=60, help="for each part of a GPU's time (default: %(default)s)")
    parser.add_argument(
        "--warm-up", type=int, default=15, help="seconds before those, for a limit to settle (default: %(default)s)"
    )
    options = parser.parse_args()
    if min(options.seconds, options.rounds) < 1 or options.warm_up < 0:
        parser.error("--seconds and --rounds must be at least 1, and --warm-up at least 0")
    for name, file in (("--baseline", options.baseline), ("--upstream", options.upstream)):
        if file and not file.is_file():
            parser.error(f"{name}: {file} is not a file")
    try:
        with tempfile.TemporaryDirectory() as folder:
            results = _measure(Path(folder), options)
    except (OSError, subprocess.CalledProcessError, _ProgramFailed) as exc:
        sys.exit(f"{parser.prog}: {exc}")
    columns = list(next(iter(results.values())))
    print(f"| Median | {' | '.join(columns)} |\n|---{'|---' * len(columns)}|")
    for row, figures in results.items():
        print(f"| {row.title} | {' | '.join(format(figure, row.style) for figure in figures.values())} |")
    print()
    sys.exit(0 if _report_targets(results) else 1)


def _measure(folder: Path, options: argparse.Namespace) -> dict[_Row, dict[str, float]]:
    subprocess.run(["make", "--silent", "-C", _ROOT, "native"], check=True)
    libraries = {_OURS: built_folder() / LIBRARY}
    libraries |= {column: file for column, file in ((_BASELINE, options.baseline), (_UPSTREAM, options.upstream)) if file}
    bench = partial(_Bench, libraries=libraries, warm_up_s=options.warm_up, seconds=options.seconds)
    columns = [_NONE, *libraries]
    results: dict[_Row, dict[str, float]] = {}
    if options.only != "waits":
        results |= _measure_calls(bench(driver=_build_stub(folder / "stub")), columns, options.rounds)
    if options.only != "calls":
        results |= _measure_waits(bench(driver=_copy_simulator(folder / "simulator")), columns)
    return results


def _build_program(folder: Path) -> None:
    folder.mkdir()
    subprocess.run(["gcc", "-std=gnu23", "-O2", "-Wall", _SOURCES / "program.c", "-o", folder / "program", "-ldl"], check=True)


def _build_stub(folder: Path) -> Path:
    _build_program(folder)
    options = ["-std=gnu23", "-O2", "-Wall", "-shared", "-fPIC", "-Wl,-Bsymbolic"]
    subprocess.run(["gcc", *options, _SOURCES / "stub_driver.c", "-o", folder / "libcuda.so.1"], check=True)
    (folder / "libnvidia-ml.so.1").symlink_to("libcuda.so.1")
    return folder


def _copy_simulator(folder: Path) -> Path:
    _build_program(folder)
    for name in ("libcuda.so.1", "libnvidia-ml.so.1"):
        shutil.copy(_ROOT / "build/native" / name, folder)
    state = json.loads((_SIMULATOR / "node/fixtures/h100x8.json").read_text())
    state["gpus"] = [gpu | {"uuid": slot.uuid} for gpu, slot in zip(state["gpus"], (_SHARE, _SECOND_THIRTY), strict=False)]
    (folder / "libnvidia-ml.mock.json").write_text(json.dumps(state))
    (folder / "timeline").touch()
    return folder


def _write_container(root: Path, files: Mapping[str, bytes]) -> None:
    empty = [f"{folder}/{name}" for folder, names in container_abi.SCRATCH_FILES.items() for name in names]
    empty.append(container_abi.LEDGER)
    for path, content in {**dict.fromkeys([*empty, f"{container_abi.CONFIG_DIR}/pids.config"], b""), **files}.items():
        file = Path(f"{root}{path}")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        file.chmod(0o755)


def _measure_calls(bench: _Bench, columns: Sequence[str], rounds: int) -> dict[_Row, dict[str, float]]:
    samples: dict[tuple[_Row, str], list[float]] = defaultdict(list)
    for _ in range(rounds):
        for row in _CALL_ROWS:
            for column in columns:
                samples[row, column] += bench.run(column, row.case)[row.sample]
    return {row: {column: statistics.median(samples[row, column]) for column in columns} for row in _CALL_ROWS}


def _measure_waits(bench: _Bench, columns: Sequence[str]) -> dict[_Row, dict[str, float]]:
    runs = list(dict.fromkeys((column, row.case) for row in _WAIT_ROWS for column in columns))
    with ThreadPoolExecutor(2 * len(columns)) as threads:
        samples = dict(zip(runs, threads.map(bench.run, *zip(*runs, strict=True)), strict=True))
    return {row: {column: row.summary(samples[column, row.case][row.sample]) for column in columns} for row in _WAIT_ROWS}


def _report_targets(results: Mapping[_Row, Mapping[str, float]]) -> bool:
    """Prints the performance targets of the rows that were measured, and returns whether all are met."""
    ratios = [(_LAUNCH, _UPSTREAM, 1), (_PLAIN, _UPSTREAM, 0.25), (_SLOW_LIST, _UPSTREAM, 0.05), (_STEP, _NONE, 1.02)]
    ranges = [*((row, 27, 33) for row in _THIRTY_ROWS), (_HALVES, 45, 50)]
    are_met = True
    for row, column, highest in ratios:
        if column in results.get(row, {}):
            ratio = results[row][_OURS] / results[row][column]
            print(f"{row.title}: target for the ratio to `{column}`: at most {highest}. Measured: {ratio:.3f}")
            are_met &= ratio <= highest
    for row in _CALL_ROWS:
        if row != _NEARLY_FULL and _BASELINE in results.get(row, {}):
            added_us = results[row][_OURS] - results[row][_BASELINE]
            print(f"{row.title}: target: at most {_MOST_ADDED_US} µs above `{_BASELINE}`. Measured: {added_us:+.3f}")
            are_met &= added_us <= _MOST_ADDED_US
    for row, lowest, highest in ranges:
        if row in results:
            print(f"{row.title}: target: {lowest} to {highest}. Measured: {results[row][_OURS]:.1f}")
            are_met &= lowest <= round(results[row][_OURS]) <= highest
    return are_met


if __name__ == "__main__":
    main()
