"""`why` and the self-test on node pools that publish one device kind."""

import pytest

from vgpu_dra.settings import PublishSettings
from vgpu_gpus.inventory import Gpu
from vgpu_kubectl.commands.selftest.policy.pod_check import validate_shares
from vgpu_state.claims import DeviceKind
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import Object
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, l4, published, request, share, snapshot_of, verdict
from vgpu_testkit.messages import Mentions

VGPU, GPU = DeviceKind.VGPU, DeviceKind.GPU
NO_SHARES = Mentions("request r0 needs a share", "only as whole GPUs", "class gpu-manager", "deviceKind", "doctor")
NO_WHOLE_GPUS = Mentions("request r0 needs a whole GPU", "only as shares", "class vgpu-manager", "deviceKind")


def pool(kind: DeviceKind, gpu: Gpu, *, is_switching: bool = False) -> list[Object]:
    return published(f"{kind}-node", gpu, settings=PublishSettings(kind=kind, is_switching=is_switching))


def why(slices: list[Object], wanted: Object) -> list[str]:
    return list(verdict(snapshot_of(slices), claim_for(wanted)).reasons)


MIXED = pool(VGPU, l4(0)) + pool(GPU, h100(0))


@pytest.mark.parametrize(
    ("slices", "wanted", "reason"),
    [
        (pool(GPU, h100(0)), share(8, 10), NO_SHARES),
        (pool(VGPU, h100(0)), request("gpu-manager"), NO_WHOLE_GPUS),
        (MIXED, share(8, 10, f"{ATTRIBUTES}.productName.contains('H100')"), NO_SHARES),
        (MIXED, request("gpu-manager", f"{ATTRIBUTES}.productName == 'NVIDIA L4'"), NO_WHOLE_GPUS),
        (MIXED, share(8, 10, f"{ATTRIBUTES}.productName == 'NVIDIA B200'"), Mentions("NVIDIA B200")),
    ],
)
def test_why_names_the_kind_in_which_the_gpus_are_published(slices: list[Object], wanted: Object, reason: str) -> None:
    assert why(slices, wanted) == [reason]


@pytest.mark.parametrize(("kind", "wanted"), [(GPU, share(8, 10)), (VGPU, request("gpu-manager"))])
def test_why_names_the_nodes_that_switch_to_the_other_kind(kind: DeviceKind, wanted: Object) -> None:
    assert why(pool(kind, h100(0), is_switching=True), wanted)[1:] == [
        f"these nodes are switching their deviceKind, and accept no new claims of this kind: {kind}-node; see "
        "docs/operate/node-pools.md"
    ]


@pytest.mark.parametrize("is_switching", [False, True])
def test_selftest_reports_that_only_whole_gpus_are_published(is_switching: bool) -> None:
    whole = pool(GPU, h100(0), is_switching=is_switching)

    check = validate_shares(whole)

    assert check is not None
    assert (check.message, check.remedy) == (Mentions("only whole GPUs"), Mentions("--kind gpu", "deviceKind"))
    assert validate_shares(whole + pool(VGPU, h100(0), is_switching=is_switching)) is None
