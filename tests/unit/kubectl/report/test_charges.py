"""The dominant GPU-hours of a share. tests/prometheus checks all amounts against Prometheus."""

import pytest

from vgpu_kubectl.features.report.policy.charges import ContainerDevice, UsageIntegrals, make_row, plan_charges

GIB, HOUR_S = 1 << 30, 3600


@pytest.mark.parametrize(("gib", "excess_s", "dominant"), [(40, 1440, 0.5), (120, 5040, 1)], ids=["half", "oversubscribed"])
def test_share_of_an_80_gib_gpu_counts_its_memory_up_to_one_gpu(gib, excess_s, dominant):
    holder = ContainerDevice("GPU-1", "vgpu-0", "claim", "lab", "pod", "main", "lab")
    hour = UsageIntegrals(held_s=HOUR_S, memory_limit=gib * GIB * HOUR_S, compute_limit=10 * HOUR_S, memory_excess_s=excess_s)

    charges, _ = plan_charges({holder: hour}, sizes={"GPU-1": 80 * GIB}, given={})

    row = make_row("lab", charges[holder])
    assert (row.gpu_hours_allocated, row.gpu_hours_dominant) == (0.1, dominant)
