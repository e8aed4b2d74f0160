"""The part of the time in which workloads keep the GPU busy, by NVML. benchmarks/gpu_speed.py reports their speed."""

import pytest

from vgpu_testkit.gpu import speed
from vgpu_testkit.gpu.shares import open_share

pytestmark = pytest.mark.gpu


@pytest.mark.parametrize("workload", ["gemm", "streams", "train", "graph", "eager"])
def test_workload_with_30_cores_keeps_the_gpu_busy_for_30_percent_of_the_time(card, tmp_path, workload):
    with open_share(card, tmp_path, mib=speed.SHARE_MIB, cores=30) as container:
        measured = speed.measure(card, container, workload, settle_s=3, measure_s=4)

    print(measured)
    assert measured.busy_percent == pytest.approx(30, abs=6)
