"""What slices, limits, labels and MPS make of the driver's reserve, and of facts that NVML does not report."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_device.labels.features import Host, plan_labels
from vgpu_device.mps.plans import plan_daemons
from vgpu_device.resources.plan import Plan, plan_resources
from vgpu_device.settings.values import GPU, Settings, Sharing, SharingKind
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.policy.limits import LimitsOwner, container_limits
from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_dra.slices.policy import device_documents, devices
from vgpu_dra.slices.policy.features import Features
from vgpu_gpus.inventory import Inventory
from vgpu_state.files.vgpu_config import decode_limits, encode_limits
from vgpu_testkit.dra.values import INVENTORY, POD, RECORD, TRAINER, h100

MPS = Settings(sharing=Sharing(kind=SharingKind.MPS, replicas={GPU: 20}))
RESERVE = 559 << 20


def node(**facts: Any) -> Inventory:
    return replace(INVENTORY, gpus=(replace(h100(5), **facts),))


def plan(inventory: Inventory, settings: Settings) -> Plan:
    return plan_resources(inventory, settings, ours={gpu.uuid for gpu in inventory.gpus})


def labels(inventory: Inventory, settings: Settings) -> dict[str, str]:
    found = plan_labels(inventory, plan(inventory, settings).resources, settings, Host())
    return {name.removeprefix("nvidia.com/"): value for name, value in found.items()}


@pytest.mark.parametrize(
    ("inventory", "lost_labels", "lost_attributes"),
    [
        (node(reserved_bytes=RESERVE), "", ""),
        (node(memory_bytes=0), "gpu.memory", ""),
        (node(name=""), "gpu.product", "productName"),
        (
            replace(node(), cuda_version=None),
            "cuda.runtime.major cuda.runtime.minor cuda.runtime-version.major cuda.runtime-version.minor "
            "cuda.runtime-version.full",
            "cudaDriverVersion",
        ),
    ],
)
def test_a_missing_fact_costs_only_its_own_labels_and_attributes(
    inventory: Inventory, lost_labels: str, lost_attributes: str
) -> None:
    before, after = (device_documents.whole(snapshot.gpus[0], snapshot)["attributes"] for snapshot in (node(), inventory))

    assert after == {name: value for name, value in before.items() if name not in lost_attributes.split()}
    assert labels(inventory, Settings()) == {k: v for k, v in labels(node(), Settings()).items() if k not in lost_labels.split()}


def test_a_gpu_without_a_name_counts_as_the_model_of_the_others() -> None:
    found = labels(replace(INVENTORY, gpus=(replace(h100(0), name=""), h100(1))), Settings())

    assert (found["gpu.product"], found["gpu.count"]) == ("NVIDIA-H100-80GB-HBM3", "2")


def test_a_share_keeps_its_limit_when_cuda_version_and_memory_size_are_unknown() -> None:
    inventory = replace(node(memory_bytes=0), cuda_version=None)
    granted = GrantedShares(record=RECORD, results=(TRAINER,))

    limits = container_limits((granted,), holder=LimitsOwner(pod=POD, container="train"), inventory=inventory, ratios=Ratios())

    written = decode_limits(encode_limits(limits))
    assert (written.cuda_version, written.slots[5].memory_bytes) == ((0, 0), 40 << 30)


@pytest.mark.parametrize("has_counters", [True, False])
def test_unified_memory_is_published_whole_on_every_cluster(*, has_counters: bool) -> None:
    features = Features(has_counters=has_counters, has_taints=True, has_informing_taints=True)

    offer = devices.plan_devices(node(memory_bytes=0), settings=PublishSettings(), features=features, taints={}, used=())

    assert [device["name"] for device in offer.gpus[0]] == ["gpu-5"]
    assert offer.withheld == (
        "shares of GPU GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005: NVML reports no memory size, as for unified memory; use the "
        "device class gpu-manager",
    )


def test_the_memory_ratio_applies_to_allocatable_memory() -> None:
    inventory = node(reserved_bytes=RESERVE)

    share = device_documents.vgpu(inventory.gpus[0], inventory, ratios=Ratios(memory_percent=200))

    assert share["capacity"]["memory"]["value"] == "162000Mi"


@pytest.mark.parametrize(("reported", "allocatable_mib"), [(None, 81000), (0, 81559), (1559 << 20, 80000)])
def test_the_last_reserve_holds_until_nvml_reports_another(reported: int | None, allocatable_mib: int) -> None:
    (gpu,) = node(reserved_bytes=reported).with_lost_gpus(node(reserved_bytes=RESERVE)).gpus

    assert gpu.allocatable_bytes == allocatable_mib << 20


def test_mps_clients_add_up_to_allocatable_memory() -> None:
    assert plan_daemons(plan(node(reserved_bytes=RESERVE), MPS).resources)[GPU].memory_mib == (4050,)


def test_mps_is_rejected_for_unified_memory() -> None:
    reason = (
        "no nvidia.com/gpu is advertised: NVML reports no memory size for GPU 5, as for unified memory, so MPS cannot limit "
        "its clients; share it by sharing.timeSlicing"
    )

    assert plan(node(memory_bytes=0), MPS) == Plan(resources=(), faults=(reason,))
    assert labels(node(memory_bytes=0), MPS)["mps.capable"] == "false"


def test_mps_uses_the_architecture_when_the_compute_capability_is_unknown() -> None:
    found = plan(node(traits=replace(h100(5).traits, compute_capability=None)), MPS)

    assert ([resource.replicas for resource in found.resources], found.faults) == ([20], ())
