"""Whether a prepared claim still has the devices that the scheduler has allocated to it."""

from dataclasses import replace

import pytest

from vgpu_dra.claims.policy.staleness import explain_stale
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_state.claims import PreparedHotplug
from vgpu_testkit.dra.values import CLAIM, GIB, POD, RECORD, TRAINER, WHOLE
from vgpu_testkit.messages import Mentions

SHARE = AllocatedResult(
    request="trainer", pool="node-a", device="vgpu-5", share_id="another", cores_percent=50, memory_bytes=40 * GIB
)
GPU = AllocatedResult(request="solver", pool="node-a", device="gpu-2", share_id="", cores_percent=None, memory_bytes=None)
HOTPLUG = PreparedHotplug(
    request="attach", pool="node-a", device="hotplug", share_id="", cdi_device="", grant=TRAINER.grant, gpus=()
)


def explain(allocated, prepared, pods=(POD,)) -> str | None:
    return explain_stale(replace(RECORD, results=prepared), Allocation(claim=CLAIM, results=allocated), pods)


@pytest.mark.parametrize(
    ("allocated", "prepared"),
    [
        pytest.param((GPU, SHARE), (TRAINER, WHOLE), id="other order and share ID"),
        pytest.param(
            (replace(SHARE, request="trainer/wish-1"),), (replace(TRAINER, request="trainer/wish-0"),), id="alternative"
        ),
        pytest.param((replace(SHARE, cores_percent=None),), (TRAINER,), id="allocation without cores"),
        pytest.param((replace(SHARE, memory_bytes=None),), (TRAINER,), id="allocation without memory"),
        pytest.param((replace(GPU, request="attach", device="hotplug"),), (HOTPLUG,), id="hotplug"),
    ],
)
def test_claim_with_the_same_devices_is_not_stale(allocated, prepared) -> None:
    assert explain(allocated, prepared) is None


@pytest.mark.parametrize(
    ("change", "described"),
    [
        ({"device": "vgpu-6"}, "vgpu-6 (50 cores, 40960Mi)"),
        ({"cores_percent": 30}, "vgpu-5 (30 cores, 40960Mi)"),
        ({"memory_bytes": 8 * GIB}, "vgpu-5 (50 cores, 8192Mi)"),
    ],
)
def test_claim_with_another_share_is_stale(change, described: str) -> None:
    message = explain((replace(SHARE, **change), GPU), (TRAINER, WHOLE))

    assert message == Mentions(f"allocated {described}, gpu-2", "with vgpu-5 (50 cores, 40960Mi), gpu-2", "two-workers-0")


@pytest.mark.parametrize(
    ("pool", "pods", "is_stale"), [("node-a", (POD,), True), ("node-b", (POD,), False), ("node-a", (), False)]
)
def test_claim_is_stale_only_for_pods_of_this_node(pool: str, pods, is_stale: bool) -> None:
    assert (explain((replace(GPU, pool=pool, device="gpu-3"),), (WHOLE,), pods) is not None) == is_stale
