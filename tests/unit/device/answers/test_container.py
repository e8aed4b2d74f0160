"""What a container gets, for each way of listing devices, and which requests are rejected."""

import re
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Any

import pytest

from vgpu_device.answers.container import ContainerMount, ContainerResponse, plan_response
from vgpu_device.answers.host_files import ExtraFiles, HostFiles
from vgpu_device.resources.plan import mig_devices, whole_gpu
from vgpu_device.resources.values import Resource
from vgpu_device.settings.values import Extra, IdStrategy, ListStrategy, Settings, SharingKind
from vgpu_gpus.edits import DeviceNode, NodeFiles
from vgpu_state.errors import MalformedInput, PreconditionFailed, VgpuError
from vgpu_testkit.dra.values import MIG, MIG_INVENTORY, gpu_uuid, h100

GPUS = Resource(name="nvidia.com/gpu", devices=tuple(whole_gpu(h100(index)) for index in range(4)))
MIGS = Resource(name="nvidia.com/mig-1g.10gb", devices=mig_devices(MIG_INVENTORY.gpus[3]))
SHARED = replace(GPUS, replicas=2, shared_by=SharingKind.TIME_SLICING)
BY_MPS = replace(SHARED, shared_by=SharingKind.MPS)
ENVVAR, VOLUME_MOUNTS, CDI_ANNOTATIONS, CDI_CRI = ListStrategy
PREFIX = "k8s.device-plugin.nvidia.com"


def node(name: str) -> DeviceNode:
    return DeviceNode(path=f"/dev/{name}", host_path=f"/dev/{name}")


CHANNEL = node("nvidia-caps-imex-channels/channel0")
FILES = HostFiles(
    driver=NodeFiles(
        control_nodes=(node("nvidiactl"), node("nvidia-uvm")),
        node_by_gpu={gpu_uuid(index): node(f"nvidia{index}") for index in range(4)},
        caps_by_mig={MIG.uuid: (node("nvidia-caps/nvidia-cap3"), node("nvidia-caps/nvidia-cap4"))},
    ),
    display_nodes=(node("nvidia-modeset"),),
    why_cuda_fails=None,
    why_nodes_missing=None,
    extras={},
    imex_channels={},
)


def answer(*ids: str, resource: Resource = GPUS, files: HostFiles = FILES, **settings: Any) -> ContainerResponse:
    return plan_response(resource, ids, settings=Settings(**settings), files=files)


def mount(path: str) -> ContainerMount:
    return ContainerMount(container_path=path, host_path="/dev/null")


def test_devices_are_an_environment_variable_by_default() -> None:
    assert answer(gpu_uuid(2)) == ContainerResponse(env={"NVIDIA_VISIBLE_DEVICES": gpu_uuid(2)})


def test_order_of_kubelets_ids_does_not_matter() -> None:
    first, second = answer(gpu_uuid(3), gpu_uuid(0)), answer(gpu_uuid(0), gpu_uuid(3))

    assert first == second == ContainerResponse(env={"NVIDIA_VISIBLE_DEVICES": f"{gpu_uuid(0)},{gpu_uuid(3)}"})


def test_devices_are_told_by_index_where_the_settings_ask() -> None:
    assert answer(gpu_uuid(3), gpu_uuid(0), id_strategy=IdStrategy.INDEX).env == {"NVIDIA_VISIBLE_DEVICES": "0,3"}
    assert answer(MIG.uuid, resource=MIGS, id_strategy=IdStrategy.INDEX).env == {"NVIDIA_VISIBLE_DEVICES": "3:0"}


def test_replicas_of_one_gpu_are_one_device() -> None:
    ids = [f"{gpu_uuid(1)}::1", f"{gpu_uuid(1)}::0", f"{gpu_uuid(0)}::1"]

    assert answer(*ids, resource=SHARED).env == {"NVIDIA_VISIBLE_DEVICES": f"{gpu_uuid(0)},{gpu_uuid(1)}"}


def test_devices_are_mounts_that_only_the_container_runtime_reads() -> None:
    assert answer(gpu_uuid(0), gpu_uuid(1), list_strategies=(VOLUME_MOUNTS,)) == ContainerResponse(
        env={"NVIDIA_VISIBLE_DEVICES": "/var/run/nvidia-container-devices"},
        mounts=(
            mount(f"/var/run/nvidia-container-devices/{gpu_uuid(0)}"),
            mount(f"/var/run/nvidia-container-devices/{gpu_uuid(1)}"),
        ),
    )


def test_devices_are_cdi_devices_of_the_container() -> None:
    assert answer(gpu_uuid(0), gpu_uuid(1), list_strategies=(CDI_CRI,)) == ContainerResponse(
        cdi_devices=(f"{PREFIX}/gpu={gpu_uuid(0)}", f"{PREFIX}/gpu={gpu_uuid(1)}")
    )


def test_devices_are_an_annotation_whose_key_follows_from_them() -> None:
    found = answer(gpu_uuid(0), list_strategies=(CDI_ANNOTATIONS,))
    other = answer(gpu_uuid(1), list_strategies=(CDI_ANNOTATIONS,), cdi_annotation_prefix="example.com/")

    assert found == ContainerResponse(
        annotations={"cdi.k8s.io/nvidia-device-plugin_a3afa947e6ecbe062fbdcdb785a05379": f"{PREFIX}/gpu={gpu_uuid(0)}"}
    )
    (key,) = other.annotations
    assert re.fullmatch(r"example\.com/nvidia-device-plugin_[0-9a-f]{32}", key)
    assert key.partition("/")[2] not in next(iter(found.annotations))


def test_all_strategies_together_give_all_of_it() -> None:
    found = answer(gpu_uuid(0), list_strategies=(CDI_CRI, CDI_ANNOTATIONS, VOLUME_MOUNTS, ENVVAR))

    assert found.env == {"NVIDIA_VISIBLE_DEVICES": "/var/run/nvidia-container-devices"}
    assert found.mounts == (mount(f"/var/run/nvidia-container-devices/{gpu_uuid(0)}"),)
    assert list(found.annotations.values()) == [f"{PREFIX}/gpu={gpu_uuid(0)}"]
    assert found.cdi_devices == (f"{PREFIX}/gpu={gpu_uuid(0)}",)


def test_device_nodes_are_passed_where_the_settings_ask_each_once() -> None:
    two = replace(MIG, uuid="MIG-5e5a3bb1-7d0c-4d58-9c1a-0000000003a1", index=1)
    gpu = replace(MIG_INVENTORY.gpus[3], mig_devices=(MIG, two))
    caps = FILES.driver.caps_by_mig | {two.uuid: (node("nvidia-caps/nvidia-cap12"), node("nvidia-caps/nvidia-cap13"))}
    files = replace(FILES, driver=replace(FILES.driver, caps_by_mig=caps))

    found = answer(MIG.uuid, two.uuid, resource=replace(MIGS, devices=mig_devices(gpu)), files=files, passes_device_nodes=True)

    assert [device_node.path for device_node in found.device_nodes] == [
        "/dev/nvidiactl",
        "/dev/nvidia-uvm",
        "/dev/nvidia-modeset",
        "/dev/nvidia3",
        "/dev/nvidia-caps/nvidia-cap3",
        "/dev/nvidia-caps/nvidia-cap4",
        "/dev/nvidia-caps/nvidia-cap12",
        "/dev/nvidia-caps/nvidia-cap13",
    ]


def test_device_nodes_are_not_passed_beside_cdi_alone() -> None:
    assert answer(gpu_uuid(0), list_strategies=(CDI_CRI,), passes_device_nodes=True).device_nodes == ()
    assert answer(gpu_uuid(0), list_strategies=(CDI_CRI, ENVVAR), passes_device_nodes=True).device_nodes != ()


def test_other_technologies_are_turned_on_for_the_runtime_and_given_through_cdi_where_they_exist() -> None:
    files = replace(FILES, extras={Extra.GDS: ExtraFiles(nodes=(node("nvidia-fs0"),))})

    found = answer(gpu_uuid(0), files=files, list_strategies=(ENVVAR, CDI_CRI), extras=frozenset(Extra))

    assert found.env == {
        "NVIDIA_VISIBLE_DEVICES": gpu_uuid(0),
        "NVIDIA_GDRCOPY": "enabled",
        "NVIDIA_GDS": "enabled",
        "NVIDIA_MOFED": "enabled",
    }
    assert found.cdi_devices == (f"{PREFIX}/gpu={gpu_uuid(0)}", f"{PREFIX}/gds=all")


def test_imex_channel_comes_in_the_way_of_the_devices() -> None:
    files = replace(FILES, imex_channels={0: CHANNEL})

    by_env = answer(gpu_uuid(0), files=files, imex_channels=(0,), passes_device_nodes=True)
    by_mount = answer(gpu_uuid(0), files=files, imex_channels=(0,), list_strategies=(VOLUME_MOUNTS,))
    by_cdi = answer(gpu_uuid(0), files=files, imex_channels=(0,), list_strategies=(CDI_CRI,))

    assert by_env.env == {"NVIDIA_VISIBLE_DEVICES": gpu_uuid(0), "NVIDIA_IMEX_CHANNELS": "0"}
    assert by_env.device_nodes[-1] == CHANNEL
    assert by_mount.mounts[1:] == (mount("/var/run/nvidia-container-devices/imex/0"),)
    assert by_cdi.cdi_devices[1:] == (f"{PREFIX}/imex-channel=0",)


def test_a_missing_imex_channel_is_left_out_unless_it_is_required() -> None:
    assert answer(gpu_uuid(0), imex_channels=(0,)).env == {"NVIDIA_VISIBLE_DEVICES": gpu_uuid(0)}
    with pytest.raises(PreconditionFailed) as rejected:
        answer(gpu_uuid(0), imex_channels=(0,), requires_imex=True)
    assert str(rejected.value) == (
        "the node has no /dev/nvidia-caps-imex-channels/channel0, and imex.required is true; load the kernel module nvidia with "
        "NVreg_CreateImexChannel0=1, or set imex.required to false"
    )


def test_a_client_of_mps_gets_the_way_to_the_daemon_of_its_resource() -> None:
    found = answer(f"{gpu_uuid(0)}::1", resource=BY_MPS, mps_root=PurePosixPath("/run/nvidia/mps"), list_strategies=(CDI_CRI,))

    assert found == ContainerResponse(
        env={"CUDA_MPS_PIPE_DIRECTORY": "/mps/nvidia.com/gpu/pipe"},
        mounts=(
            ContainerMount(
                container_path="/mps/nvidia.com/gpu/pipe", host_path="/run/nvidia/mps/nvidia.com/gpu/pipe", is_read_only=True
            ),
            ContainerMount(container_path="/dev/shm", host_path="/run/nvidia/mps/shm"),
        ),
        cdi_devices=(f"{PREFIX}/gpu={gpu_uuid(0)}",),
    )


@pytest.mark.parametrize(
    ("resource", "ids", "kind", "reason"),
    [
        (GPUS, [], MalformedInput, "the request lists no device of nvidia.com/gpu; expected at least one"),
        (
            GPUS,
            [gpu_uuid(0), f"{gpu_uuid(0)}::0", "\x1b"],
            PreconditionFailed,
            f"nvidia.com/gpu no longer has device '{gpu_uuid(0)}::0', '\\x1b': the GPUs or their settings changed after kubelet "
            "selected it; delete the pod so that its replacement gets other devices",
        ),
        (
            replace(SHARED, fails_above_one=True),
            [f"{gpu_uuid(0)}::0", f"{gpu_uuid(1)}::0"],
            MalformedInput,
            "the container requests 2 of nvidia.com/gpu, but the maximum is 1: each is a replica of a shared GPU, and more "
            "replicas do not give a larger share; request 1, or set failRequestsGreaterThanOne to false",
        ),
    ],
)
def test_requests_that_cannot_be_satisfied_are_rejected(
    resource: Resource, ids: list[str], kind: type[VgpuError], reason: str
) -> None:
    with pytest.raises(kind) as rejected:
        answer(*ids, resource=resource)

    assert str(rejected.value) == reason


@pytest.mark.parametrize("settings", [{"list_strategies": (CDI_CRI,)}, {"passes_device_nodes": True}])
def test_device_without_its_node_is_rejected_if_the_response_needs_the_node(settings: dict[str, Any]) -> None:
    no_gpu = replace(FILES, driver=replace(FILES.driver, node_by_gpu={}))
    no_caps = replace(FILES, driver=replace(FILES.driver, caps_by_mig={}))

    assert answer(gpu_uuid(0), files=no_gpu).env == {"NVIDIA_VISIBLE_DEVICES": gpu_uuid(0)}
    with pytest.raises(PreconditionFailed, match="GPU 0 has no device node /dev/nvidia0; run `nvidia-modprobe -c=0` on the node"):
        answer(gpu_uuid(0), files=no_gpu, **settings)
    with pytest.raises(PreconditionFailed, match="MIG device 3:0 lacks a device node in /dev/nvidia-caps; run"):
        answer(MIG.uuid, resource=MIGS, files=no_caps, **settings)


def test_cdi_needs_the_whole_driver() -> None:
    files = replace(FILES, why_cuda_fails="the driver is not complete")

    assert answer(gpu_uuid(0), files=files).env == {"NVIDIA_VISIBLE_DEVICES": gpu_uuid(0)}
    with pytest.raises(PreconditionFailed, match="the driver is not complete"):
        answer(gpu_uuid(0), files=files, list_strategies=(ENVVAR, CDI_CRI))


def test_time_sliced_container_is_no_mps_client_although_an_mps_root_is_set() -> None:
    found = answer(f"{gpu_uuid(0)}::0", resource=SHARED, mps_root=PurePosixPath("/run/nvidia/mps"))

    assert found == ContainerResponse(env={"NVIDIA_VISIBLE_DEVICES": gpu_uuid(0)})


def test_one_replica_is_allocated_where_more_than_one_is_forbidden() -> None:
    found = answer(f"{gpu_uuid(0)}::0", resource=replace(SHARED, fails_above_one=True))

    assert found.env == {"NVIDIA_VISIBLE_DEVICES": gpu_uuid(0)}


def test_missing_device_node_is_noticed_for_any_of_the_gpus() -> None:
    files = replace(FILES, driver=replace(FILES.driver, node_by_gpu={gpu_uuid(0): node("nvidia0")}))

    with pytest.raises(PreconditionFailed, match="/dev/nvidia1"):
        answer(gpu_uuid(0), gpu_uuid(1), files=files, passes_device_nodes=True)


def test_several_cdi_devices_and_imex_channels_are_separated_by_commas() -> None:
    annotated = answer(gpu_uuid(0), gpu_uuid(1), list_strategies=(CDI_ANNOTATIONS,), id_strategy=IdStrategy.INDEX)
    with_channels = answer(gpu_uuid(0), files=replace(FILES, imex_channels={0: CHANNEL, 1: CHANNEL}))

    assert list(annotated.annotations.values()) == [f"{PREFIX}/gpu=0,{PREFIX}/gpu=1"]
    assert with_channels.env["NVIDIA_IMEX_CHANNELS"] == "0,1"
