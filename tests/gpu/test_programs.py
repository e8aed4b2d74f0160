"""Programs of common frameworks, each in a share of 4,096 MiB. They run side by side, and NVML outside shows their peaks."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from vgpu_testkit.gpu import programs
from vgpu_testkit.gpu.shares import FRAMEWORKS_PYTHON, open_share, read_result

pytestmark = [pytest.mark.gpu, pytest.mark.timeout(600)]

_FULL, _WITHIN = range(3840, 4097), range(4097)
_FILLED = {"totals": [4096, 4096], "gib": [3, 3]}
_BUILT = {"total": 4096, "kernel": 0, "large": 2}
# Each program's result, and its peak in MiB. The slowest are first.
_EXPECTED = {
    "torch-train": ({"finite": True}, _WITHIN),
    "torch-compile": ({"finite": True}, _WITHIN),
    "torch-late-kernels": ({"product": 512}, _FULL),
    "torch-fill": (_FILLED, _FULL),
    "torch-expandable": (_FILLED, _FULL),
    "torch-async": (_FILLED, _FULL),
    "torch-ipc": ({"sum": 8}, range(2048, 4097)),
    "torch-nccl": ({"sum": 1024}, _WITHIN),
    "jax": ({"value": 8589934592, "limit": 3072}, range(3072, 4097)),
    "cupy-fill": ({"total": 4096, "gib": 3}, _FULL),
    "cupy-module-data": ({"error": 2}, range(7168)),  # only the load shows the size, so the library denies it afterwards
    "nvcc": (_BUILT, _WITHIN),
    "compute-sanitizer": (_BUILT, _WITHIN),
}


@pytest.fixture(scope="module")
def runs(card, request, tmp_path_factory):
    """The future result and peak of each selected program."""
    folder = tmp_path_factory.mktemp("programs")
    names = [item.callspec.params["name"] for item in request.session.items if item.path == request.path]

    def run(name):
        with open_share(card, folder) as container:
            process = container.popen(FRAMEWORKS_PYTHON, "-P", programs.__file__, name)
            return read_result(process), peaks[process.pid]

    with card.watch_peaks() as peaks, ThreadPoolExecutor(max(card.machine.gpu.allocatable_bytes // (8 << 30), 1)) as pool:
        yield {name: pool.submit(run, name) for name in names}


@pytest.mark.parametrize("name", _EXPECTED)
def test_program_works_within_its_share(runs, name):
    result, peak_mib = runs[name].result()

    print(f"peak: {peak_mib} MiB")
    assert result == _EXPECTED[name][0]
    assert peak_mib in _EXPECTED[name][1]
