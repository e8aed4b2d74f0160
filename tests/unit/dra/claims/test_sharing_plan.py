"""Which time slices and MPS control daemons a claim's configuration gives its whole GPUs, and how the record stores them."""

import json
from dataclasses import replace
from typing import Any

import pytest

from vgpu_dra.claims.policy import prepare
from vgpu_dra.claims.policy.sharing import SharingSupport
from vgpu_dra.settings import Ratios
from vgpu_kube.allocation import parse_allocation
from vgpu_simulator.node.manifests import Manifest, Share, whole
from vgpu_state.claims import ClaimRecord
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.files.records import decode_record, encode_record
from vgpu_state.ids import ClaimUid, Nonce
from vgpu_state.objects.sharing import ClaimSharing, DaemonPlan
from vgpu_testkit.dra.values import BOOT_ID, INVENTORY, gpu_uuid, h100
from vgpu_testkit.sharing import NVIDIA, config, mps, time_slicing

BOTH = SharingSupport(why_no_time_slicing=None, why_no_mps=None)
NEITHER = SharingSupport()
THREE = (whole("a", "gpu-2"), whole("a", "gpu-0"), whole("b", "gpu-1"))
GPU_0, GPU_1, GPU_2 = map(gpu_uuid, range(3))


def plan(*entries: dict[str, Any], results: tuple[Share, ...] = THREE, support: SharingSupport = BOTH) -> ClaimRecord:
    claim = Manifest(name="shared", shares=results, config=entries)
    inventory = replace(INVENTORY, gpus=tuple(map(h100, range(4))))
    node = prepare.NodeSnapshot(inventory=inventory, ratios=Ratios(), boot_id=BOOT_ID, sharing=support)
    allocation = parse_allocation(claim.document(), expected_uid=ClaimUid(claim.uid))
    return prepare.plan_prepare(allocation, existing=None, node=node, mint=lambda: Nonce("0" * 32))


def test_each_request_gets_the_last_entry_that_applies_to_it() -> None:
    record = plan(config(time_slicing("Long")), config(mps(defaultActiveThreadPercentage=50), "b"))

    assert record.sharing == ClaimSharing(
        time_slices=((GPU_2, "Long"), (GPU_0, "Long")), mps=(DaemonPlan(gpus=(GPU_1,), memory_mib=(0,), thread_percent=50),)
    )


def test_each_mps_entry_gets_one_daemon_with_all_its_gpus() -> None:
    assert [daemon.gpus for daemon in plan(config(mps())).sharing.mps] == [(GPU_2, GPU_0, GPU_1)]
    assert [daemon.gpus for daemon in plan(config(mps(), "a"), config(mps(), "b")).sharing.mps] == [(GPU_2, GPU_0), (GPU_1,)]


@pytest.mark.parametrize("key", ["1", GPU_0, GPU_0.lower()])
def test_limit_of_one_gpu_overrides_the_default(key: str) -> None:
    limits = mps(defaultPinnedDeviceMemoryLimit="10Gi", defaultPerDevicePinnedMemoryLimit={key: "1G"})

    assert plan(config(limits)).sharing.mps[0].memory_mib == (10240, 953, 10240)


@pytest.mark.parametrize("key", ["2", GPU_1])
def test_limit_of_another_requests_gpu_is_rejected(key: str) -> None:
    with pytest.raises(MalformedInput, match=f"for GPU {key}, but applies to 0 "):
        plan(config(mps(defaultPerDevicePinnedMemoryLimit={key: "1Gi"}), "a"))


def test_ignored_entry_for_nvidias_driver_does_not_affect_the_next_entry() -> None:
    unknown_gpu = config(mps(defaultPerDevicePinnedMemoryLimit={"7": "1Gi"}), "a", driver=NVIDIA)

    assert plan(unknown_gpu, config(time_slicing("Long"), "b")).sharing == ClaimSharing(time_slices=((GPU_1, "Long"),))


def test_default_interval_needs_no_component_and_is_not_stored() -> None:
    record = plan(config(time_slicing("Default")), support=NEITHER)

    assert "sharing" not in json.loads(encode_record(record))["payload"]


@pytest.mark.parametrize(("sharing", "component"), [(time_slicing("Short"), "gpu-setup"), (mps(), "mps")])
class TestWithoutComponent:
    def test_entry_for_this_driver_is_rejected(self, sharing: dict[str, Any], component: str) -> None:
        with pytest.raises(PreconditionFailed, match=f"add components/{component} "):
            plan(config(sharing), support=NEITHER)

    def test_entry_for_nvidias_driver_is_rejected_on_an_alias_class(self, sharing: dict[str, Any], component: str) -> None:
        aliased = replace(whole("a", "gpu-0"), device_class=NVIDIA)

        with pytest.raises(PreconditionFailed, match=f"add components/{component} "):
            plan(config(sharing, driver=NVIDIA), results=(aliased,), support=NEITHER)

    def test_entry_for_nvidias_driver_is_ignored_on_other_classes(self, sharing: dict[str, Any], component: str) -> None:
        assert plan(config(sharing, driver=NVIDIA), support=NEITHER).sharing == ClaimSharing()


@pytest.mark.parametrize("sharing", [time_slicing("Short"), mps()])
def test_share_never_gets_a_strategy(sharing: dict[str, Any]) -> None:
    share = (Share(request="a", device="vgpu-0"),)

    assert plan(config(sharing, driver=NVIDIA), results=share).sharing == ClaimSharing()
    with pytest.raises(PreconditionFailed, match="a share has other tenants"):
        plan(config(sharing), results=share)


def test_record_with_sharing_is_stored_whole() -> None:
    record = plan(config(time_slicing("Short"), "b"), config(mps(defaultPinnedDeviceMemoryLimit="2Gi", multiUser=True), "a"))

    stored = json.loads(encode_record(record))

    assert decode_record(encode_record(record)) == record
    assert stored["payload"]["sharing"] == {
        "time_slices": [{"gpu_uuid": GPU_1, "interval": "Short"}],
        "mps": [{"gpus": [GPU_2, GPU_0], "memory_mib": [2048, 2048], "thread_percent": 100, "multi_user": True}],
    }
