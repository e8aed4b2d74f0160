"""The node's labels for each way in which its GPUs are advertised."""

from dataclasses import replace

import pytest

from vgpu_device.labels.features import Host, is_ours, plan_labels
from vgpu_device.labels.hypervisor import HostDriver
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import MigStrategy, Settings, Sharing, SharingKind
from vgpu_gpus.inventory import Gpu, Inventory, MigDevice
from vgpu_state.ids import MigUuid
from vgpu_testkit.dra.values import INVENTORY, MIB, MIG, h100

DEFAULTS = Settings()
MIXED = Settings(mig_strategy=MigStrategy.MIXED)
HOST = Host(machine="HGX H100 (rev. 2)", pci_classes=frozenset({0x0302}))
OF_THE_NODE = {
    "nvidia.com/cuda.driver.major": "550",
    "nvidia.com/cuda.driver.minor": "90",
    "nvidia.com/cuda.driver.rev": "07",
    "nvidia.com/cuda.runtime.major": "12",
    "nvidia.com/cuda.runtime.minor": "4",
    "nvidia.com/cuda.driver-version.major": "550",
    "nvidia.com/cuda.driver-version.minor": "90",
    "nvidia.com/cuda.driver-version.revision": "07",
    "nvidia.com/cuda.driver-version.full": "550.90.07",
    "nvidia.com/cuda.runtime-version.major": "12",
    "nvidia.com/cuda.runtime-version.minor": "4",
    "nvidia.com/cuda.runtime-version.full": "12.4",
    "nvidia.com/gpu.machine": "HGX-H100-rev.-2",
    "nvidia.com/gpu.mode": "compute",
    "nvidia.com/vgpu.present": "false",
    "nvidia.com/mig.capable": "false",
    "nvidia.com/mps.capable": "false",
}
OF_THE_MODEL = {
    "nvidia.com/gpu.product": "NVIDIA-H100-80GB-HBM3",
    "nvidia.com/gpu.count": "8",
    "nvidia.com/gpu.replicas": "1",
    "nvidia.com/gpu.sharing-strategy": "none",
    "nvidia.com/gpu.memory": "81559",
    "nvidia.com/gpu.family": "hopper",
    "nvidia.com/gpu.compute.major": "9",
    "nvidia.com/gpu.compute.minor": "0",
}
SMALL = replace(MIG, uuid=MigUuid("MIG-5e5a3bb1-7d0c-4d58-9c1a-0000000000a0"), profile="1g.10gb+me")
LARGE = replace(MIG, uuid=MigUuid("MIG-5e5a3bb1-7d0c-4d58-9c1a-0000000000a1"), profile="1c.3g.40gb", memory_bytes=40448 * MIB)


def whole(inventory: Inventory, *, name: str = "nvidia.com/gpu", replicas: int = 1, by: SharingKind | None = None) -> Resource:
    devices = tuple(Device(gpu=gpu, index=str(gpu.index)) for gpu in inventory.gpus if not gpu.is_mig)
    return Resource(name=name, devices=devices, replicas=replicas, shared_by=by)


def partitioned(index: int, *devices: MigDevice) -> Gpu:
    return replace(h100(index), is_mig=True, has_mig_mode=True, mig_devices=devices)


def parts(name: str, gpu: Gpu, *devices: MigDevice, replicas: int = 1, by: SharingKind | None = None) -> Resource:
    found = tuple(Device(gpu=gpu, mig=mig, index=f"{gpu.index}:{number}") for number, mig in enumerate(devices))
    return Resource(name=name, devices=found, replicas=replicas, shared_by=by)


def labels(inventory: Inventory, *resources: Resource, settings: Settings = DEFAULTS, host: Host = HOST) -> dict[str, str]:
    return plan_labels(inventory, resources, settings, host)


def below(prefix: str, found: dict[str, str]) -> dict[str, str]:
    return {name.removeprefix(prefix): value for name, value in found.items() if name.startswith(prefix)}


def test_whole_gpus_have_the_labels_of_gpu_feature_discovery() -> None:
    assert labels(INVENTORY, whole(INVENTORY)) == {**OF_THE_NODE, **OF_THE_MODEL}


def test_a_node_without_gpus_has_no_labels() -> None:
    assert labels(replace(INVENTORY, gpus=())) == {}


@pytest.mark.parametrize(
    ("name", "kind", "product"),
    [
        ("nvidia.com/gpu", SharingKind.TIME_SLICING, "NVIDIA-H100-80GB-HBM3-SHARED"),
        ("nvidia.com/gpu", SharingKind.MPS, "NVIDIA-H100-80GB-HBM3-SHARED"),
        ("nvidia.com/gpu.shared", SharingKind.TIME_SLICING, "NVIDIA-H100-80GB-HBM3"),
    ],
)
def test_a_shared_gpu_says_so_in_its_product_unless_its_resource_does(name: str, kind: SharingKind, product: str) -> None:
    sharing = Sharing(kind=kind, replicas={"nvidia.com/gpu": 10})

    found = labels(INVENTORY, whole(INVENTORY, name=name, replicas=10, by=kind), settings=Settings(sharing=sharing))

    assert found == {
        **OF_THE_NODE,
        **OF_THE_MODEL,
        "nvidia.com/gpu.product": product,
        "nvidia.com/gpu.replicas": "10",
        "nvidia.com/gpu.sharing-strategy": kind.value,
        "nvidia.com/mps.capable": str(kind is SharingKind.MPS).lower(),
    }


def test_the_strategy_single_describes_the_mig_devices_in_place_of_the_gpus() -> None:
    devices = SMALL, replace(SMALL, uuid=MIG.uuid, start=3)
    gpu = partitioned(0, *devices)
    inventory = replace(INVENTORY, gpus=(gpu,))

    found = labels(inventory, parts("nvidia.com/gpu", gpu, *devices), settings=Settings(mig_strategy=MigStrategy.SINGLE))

    assert found == {
        **OF_THE_NODE,
        "nvidia.com/mig.capable": "true",
        "nvidia.com/mig.strategy": "single",
        "nvidia.com/gpu.product": "NVIDIA-H100-80GB-HBM3-MIG-1g.10gb.me",
        "nvidia.com/gpu.count": "2",
        "nvidia.com/gpu.replicas": "1",
        "nvidia.com/gpu.sharing-strategy": "none",
        "nvidia.com/gpu.memory": "9856",
        "nvidia.com/gpu.family": "hopper",
        "nvidia.com/gpu.compute.major": "9",
        "nvidia.com/gpu.compute.minor": "0",
        "nvidia.com/gpu.multiprocessors": "16",
        "nvidia.com/gpu.slices.gi": "1",
        "nvidia.com/gpu.slices.ci": "1",
        "nvidia.com/gpu.engines.copy": "1",
        "nvidia.com/gpu.engines.decoder": "1",
        "nvidia.com/gpu.engines.encoder": "0",
        "nvidia.com/gpu.engines.jpeg": "1",
        "nvidia.com/gpu.engines.ofa": "0",
    }


def test_mig_devices_that_do_not_fit_the_strategy_single_are_called_invalid() -> None:
    inventory = replace(INVENTORY, gpus=(partitioned(0, MIG), h100(1)))

    found = labels(inventory, settings=Settings(mig_strategy=MigStrategy.SINGLE))

    assert below("nvidia.com/gpu.", found) == {
        "machine": "HGX-H100-rev.-2",
        "mode": "compute",
        "product": "NVIDIA-H100-80GB-HBM3-MIG-INVALID",
        "count": "0",
        "replicas": "0",
        "sharing-strategy": "",
        "memory": "0",
        "family": "hopper",
        "compute.major": "9",
        "compute.minor": "0",
    }


def test_the_strategy_single_without_mig_devices_only_names_itself() -> None:
    found = labels(INVENTORY, whole(INVENTORY), settings=Settings(mig_strategy=MigStrategy.SINGLE))

    assert found == {**OF_THE_NODE, **OF_THE_MODEL, "nvidia.com/mig.strategy": "single"}


def test_the_strategy_mixed_describes_each_profile_beside_the_whole_gpus() -> None:
    gpu = partitioned(0, SMALL, LARGE)
    inventory = replace(INVENTORY, gpus=(gpu, h100(1)))
    resources = (
        whole(inventory),
        parts("nvidia.com/mig-1g.10gb.me", gpu, SMALL, replicas=4, by=SharingKind.TIME_SLICING),
        parts("nvidia.com/mig-1c.3g.40gb", gpu, LARGE),
    )

    found = labels(inventory, *resources, settings=Settings(mig_strategy=MigStrategy.MIXED))

    assert (found["nvidia.com/mig.strategy"], found["nvidia.com/gpu.count"], found["nvidia.com/gpu.replicas"]) == (
        "mixed",
        "2",
        "1",
    )
    small = below("nvidia.com/mig-1g.10gb.me.", found)
    assert small["product"] == "NVIDIA-H100-80GB-HBM3-MIG-1g.10gb.me-SHARED"
    assert (small["count"], small["replicas"], small["sharing-strategy"]) == ("1", "4", "time-slicing")
    large = below("nvidia.com/mig-1c.3g.40gb.", found)
    assert (large["memory"], large["slices.gi"], large["slices.ci"]) == ("40448", "3", "1")


def test_of_several_models_the_one_that_is_advertised_whole_is_described() -> None:
    other = replace(h100(1), name="NVIDIA L4", memory_bytes=23034 * MIB)
    inventory = replace(INVENTORY, gpus=(partitioned(0, MIG), other, replace(other, index=2)))

    found = labels(inventory, whole(inventory), settings=Settings(mig_strategy=MigStrategy.MIXED))

    assert (found["nvidia.com/gpu.product"], found["nvidia.com/gpu.count"]) == ("NVIDIA-L4", "2")
    assert (found["nvidia.com/gpu.memory"], found["nvidia.com/gpu.replicas"]) == ("23034", "1")


def test_a_partitioned_gpu_that_is_advertised_as_a_whole_has_no_replicas() -> None:
    gpu = partitioned(0, MIG)
    resource = Resource(name="nvidia.com/gpu", devices=(Device(gpu=gpu, index="0"),))

    found = labels(replace(INVENTORY, gpus=(gpu,)), resource)

    assert (found["nvidia.com/gpu.replicas"], found["nvidia.com/gpu.count"]) == ("0", "1")
    assert "nvidia.com/mig.strategy" not in found


@pytest.mark.parametrize(
    ("capability", "family"),
    [
        ((7, 0), "volta"),
        ((7, 5), "turing"),
        ((8, 6), "ampere"),
        ((8, 9), "ada-lovelace"),
        ((10, 3), "blackwell"),
        ((12, 0), "blackwell"),
        ((13, 0), "rubin"),
        ((11, 0), "undefined"),
    ],
)
def test_the_family_follows_from_the_compute_capability(capability: tuple[int, int], family: str) -> None:
    gpu = h100(0)
    gpu = replace(gpu, traits=replace(gpu.traits, compute_capability=capability))

    assert labels(replace(INVENTORY, gpus=(gpu,)))["nvidia.com/gpu.family"] == family


def test_the_machine_tells_its_hypervisor_its_fabric_and_its_mode() -> None:
    joined = tuple(replace(gpu, fabric=("3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10", 7)) for gpu in INVENTORY.gpus)
    host = Host(
        machine="To be filled by O.E.M.",
        pci_classes=frozenset({0x0300, 0x0302}),
        hypervisor_driver=HostDriver(version="460.16", branch="r460_00"),
    )

    found = labels(replace(INVENTORY, gpus=joined), host=host)

    assert found["nvidia.com/gpu.machine"] == "To-be-filled-by-O.E.M"
    assert found["nvidia.com/gpu.mode"] == "unknown"
    assert found["nvidia.com/gpu.clique"] == "3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.7"
    assert below("nvidia.com/vgpu.", found) == {
        "present": "true",
        "host-driver-version": "460.16",
        "host-driver-branch": "r460_00",
    }


def test_our_labels_are_told_from_those_of_others() -> None:
    gpu = partitioned(0, SMALL)
    planned = labels(
        replace(INVENTORY, gpus=(replace(gpu, fabric=("x", 1)), h100(1))),
        parts("nvidia.com/mig-1g.10gb.me", gpu, SMALL),
        settings=Settings(mig_strategy=MigStrategy.MIXED),
        host=replace(HOST, hypervisor_driver=HostDriver(version="1", branch="2")),
    )
    others = (
        "nvidia.com/gpu.present",
        "nvidia.com/gpu.deploy.device-plugin",
        "nvidia.com/mig.config",
        "nvidia.com/mig.config.state",
        "nvidia.com/device-plugin.config",
        "kubernetes.io/hostname",
    )

    assert [name for name in planned if not is_ours(name)] == []
    assert [name for name in others if is_ours(name)] == []


def test_gpu_is_mig_capable_while_mig_is_disabled() -> None:
    assert labels(replace(INVENTORY, gpus=(replace(h100(0), has_mig_mode=True),)))["nvidia.com/mig.capable"] == "true"


@pytest.mark.parametrize("gpu", [partitioned(0, SMALL), replace(h100(0), memory_bytes=0)], ids=["MIG", "unified memory"])
def test_node_is_not_mps_capable_with_a_gpu_that_mps_cannot_share(gpu: Gpu) -> None:
    settings = Settings(sharing=Sharing(kind=SharingKind.MPS, replicas={"nvidia.com/gpu": 2}, fails_above_one=True))

    assert labels(replace(INVENTORY, gpus=(gpu,)), settings=settings)["nvidia.com/mps.capable"] == "false"


def test_gpu_without_a_name_counts_as_the_model_of_the_others() -> None:
    found = labels(replace(INVENTORY, gpus=(replace(h100(0), name=""), h100(1))))

    assert (found["nvidia.com/gpu.product"], found["nvidia.com/gpu.count"]) == ("NVIDIA-H100-80GB-HBM3", "2")


def test_unknown_name_and_memory_size_get_no_labels() -> None:
    gpu = replace(partitioned(0, MIG), name="", memory_bytes=0)

    found = labels(replace(INVENTORY, gpus=(gpu,)), parts("nvidia.com/mig-1g.10gb", gpu, MIG), settings=MIXED)

    assert found.keys() & {"nvidia.com/gpu.product", "nvidia.com/gpu.memory", "nvidia.com/mig-1g.10gb.product"} == set()


def test_renamed_mig_resource_keeps_its_label_names() -> None:
    gpu = partitioned(0, MIG)
    resource = parts("nvidia.com/mig-1g.10gb.shared", gpu, MIG, replicas=2, by=SharingKind.TIME_SLICING)

    found = labels(replace(INVENTORY, gpus=(gpu,)), resource, settings=MIXED)

    assert found["nvidia.com/mig-1g.10gb.replicas"] == "2"


def test_driver_version_with_two_parts_has_an_empty_revision() -> None:
    assert labels(replace(INVENTORY, driver_version="550.120"))["nvidia.com/cuda.driver-version.revision"] == ""
