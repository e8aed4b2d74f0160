"""The CDI files that define our devices: their content by the runtime's own rules, and how they are written."""

import json
import stat
from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_device.answers.cdi_file import encode_files
from vgpu_device.answers.cdi_writer import ensure_cdi_files
from vgpu_device.answers.host_files import ExtraFiles, HostFiles
from vgpu_device.settings.values import Extra
from vgpu_gpus.edits import DeviceNode, NodeFiles
from vgpu_gpus.inventory import Inventory
from vgpu_simulator.oci.cdi_apply import read_folder
from vgpu_simulator.oci.cdi_spec import KNOWN_TO_0_7, parse_json
from vgpu_state.container_abi import Mount
from vgpu_state.errors import StorageFailed
from vgpu_testkit.dra.values import MIG, MIG_INVENTORY, gpu_uuid, h100

GPU_FILE = "k8s.device-plugin.nvidia.com-gpu.json"


def node(name: str) -> DeviceNode:
    return DeviceNode(path=f"/dev/{name}", host_path=f"/dev/{name}")


FILES = HostFiles(
    driver=NodeFiles(
        control_nodes=(node("nvidiactl"),),
        node_by_gpu={gpu_uuid(index): node(f"nvidia{index}") for index in range(8)},
        caps_by_mig={MIG.uuid: (node("nvidia-caps/nvidia-cap3"), node("nvidia-caps/nvidia-cap4"))},
        libraries=(Mount(destination="/usr/lib64/libcuda.so.1", source="/driver/libcuda.so.550.90.07"),),
    ),
    why_cuda_fails=None,
    why_nodes_missing=None,
    display_nodes=(),
    extras={},
    imex_channels={},
)


def test_every_device_has_its_nodes_by_uuid_and_by_index() -> None:
    files = encode_files(MIG_INVENTORY, FILES)

    spec = parse_json(files[GPU_FILE].decode(), versions=KNOWN_TO_0_7)
    nodes = {name: [device_node.path for device_node in edits.device_nodes] for name, edits in spec.devices.items()}
    assert list(files) == [GPU_FILE]
    assert spec.kind == "k8s.device-plugin.nvidia.com/gpu"
    assert len(nodes) == 2 * (8 + 1)
    assert nodes[gpu_uuid(7)] == nodes["7"] == ["/dev/nvidia7"]
    assert nodes[MIG.uuid] == nodes["3:0"] == ["/dev/nvidia3", "/dev/nvidia-caps/nvidia-cap3", "/dev/nvidia-caps/nvidia-cap4"]


def test_every_device_comes_with_the_driver() -> None:
    spec = parse_json(encode_files(MIG_INVENTORY, FILES)[GPU_FILE].decode())

    assert [device_node.path for device_node in spec.edits.device_nodes] == ["/dev/nvidiactl"]
    assert [(mount.host_path, mount.container_path) for mount in spec.edits.mounts] == [
        ("/driver/libcuda.so.550.90.07", "/usr/lib64/libcuda.so.1")
    ]
    assert spec.edits.env == ("NVIDIA_VISIBLE_DEVICES=void", "TRITON_LIBCUDA_PATH=/usr/lib64")


def test_version_is_the_lowest_that_fits() -> None:
    document = json.loads(encode_files(MIG_INVENTORY, FILES)[GPU_FILE])

    assert document["cdiVersion"] == "0.5.0"  # parse_json rejects a lower one


def test_a_device_without_its_nodes_is_left_out() -> None:
    driver = replace(FILES.driver, caps_by_mig={}, node_by_gpu={gpu_uuid(3): node("nvidia3")})

    spec = parse_json(encode_files(MIG_INVENTORY, replace(FILES, driver=driver))[GPU_FILE].decode())

    assert list(spec.devices) == [gpu_uuid(3), "3"]


def test_without_gpus_there_is_no_file() -> None:
    assert encode_files(Inventory(gpus=(), driver_version="550.90.07", cuda_version=(12, 4)), FILES) == {}


def test_index_of_a_lost_gpu_is_that_of_the_gpu_that_has_it_now() -> None:
    moved = replace(h100(3), index=2)
    inventory = Inventory(gpus=(h100(2), moved), lost=frozenset({gpu_uuid(2)}), driver_version="550.90.07", cuda_version=(12, 4))

    spec = parse_json(encode_files(inventory, FILES)[GPU_FILE].decode())

    assert [device_node.path for device_node in spec.devices["2"].device_nodes] == ["/dev/nvidia3"]
    assert list(spec.devices) == [gpu_uuid(2), "2", gpu_uuid(3)]


def test_each_other_class_has_a_file() -> None:
    mount = Mount(destination="/etc/cufile.json", source="/etc/cufile.json")
    extras = {Extra.GDS: ExtraFiles(nodes=(node("nvidia-fs0"), node("nvidia-fs1")), mounts=(mount,))}
    channels = {0: node("nvidia-caps-imex-channels/channel0")}

    files = encode_files(MIG_INVENTORY, replace(FILES, extras=extras, imex_channels=channels))

    specs = {name: parse_json(content.decode()) for name, content in files.items()}
    assert [(name, spec.kind, list(spec.devices)) for name, spec in specs.items()][1:] == [
        ("k8s.device-plugin.nvidia.com-imex-channel.json", "k8s.device-plugin.nvidia.com/imex-channel", ["0"]),
        ("k8s.device-plugin.nvidia.com-gds.json", "k8s.device-plugin.nvidia.com/gds", ["all"]),
    ]
    gds = specs["k8s.device-plugin.nvidia.com-gds.json"].devices["all"]
    assert [device_node.path for device_node in gds.device_nodes] == ["/dev/nvidia-fs0", "/dev/nvidia-fs1"]
    assert [mount.container_path for mount in gds.mounts] == ["/etc/cufile.json"]


def test_files_are_written_for_the_runtime_and_only_when_they_differ(tmp_path: Path) -> None:
    directory, files = tmp_path / "cdi", encode_files(MIG_INVENTORY, FILES)
    ensure_cdi_files(directory, files)
    first = (directory / GPU_FILE).stat()
    ensure_cdi_files(directory, files)
    second = (directory / GPU_FILE).stat()

    assert second == first
    assert stat.S_IMODE(first.st_mode) == 0o644
    assert f"k8s.device-plugin.nvidia.com/gpu={gpu_uuid(0)}" in read_folder(directory).devices
    assert [path.name for path in directory.iterdir()] == [GPU_FILE]


def test_changed_or_removed_file_is_rewritten(tmp_path: Path) -> None:
    files = encode_files(MIG_INVENTORY, FILES)
    for spoil in (lambda path: path.write_text("{}"), lambda path: path.unlink()):
        ensure_cdi_files(tmp_path, files)
        spoil(tmp_path / GPU_FILE)

        ensure_cdi_files(tmp_path, files)

        assert (tmp_path / GPU_FILE).read_bytes() == files[GPU_FILE]


def test_a_directory_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    (tmp_path / "cdi").write_text("no directory")

    with pytest.raises(StorageFailed, match=f"{tmp_path}/cdi"):
        ensure_cdi_files(tmp_path / "cdi", encode_files(MIG_INVENTORY, FILES))


def test_imex_channel_does_not_inject_the_driver_a_second_time() -> None:
    files = encode_files(MIG_INVENTORY, replace(FILES, imex_channels={0: node("nvidia-caps-imex-channels/channel0")}))

    assert json.loads(files["k8s.device-plugin.nvidia.com-imex-channel.json"])["containerEdits"] == {}
