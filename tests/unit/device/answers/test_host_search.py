"""Which files of a node are found for containers, and under which paths the container runtime is told them."""

from pathlib import Path, PurePosixPath

from vgpu_device.answers.host_files import ExtraFiles
from vgpu_device.answers.host_search import find_host_files, node_paths
from vgpu_device.settings.values import Extra, Settings
from vgpu_gpus.edits import DeviceNode
from vgpu_state.container_abi import Mount
from vgpu_testkit.dra.values import INVENTORY, gpu_uuid

IN_CONTAINER = Settings(driver_root=PurePosixPath("/run/nvidia/driver"), dev_root=PurePosixPath("/run/nvidia/driver"))


def make(root: Path, *names: str) -> None:
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).touch()


def test_driver_of_the_host_is_found_where_it_is_mounted(tmp_path: Path) -> None:
    make(tmp_path, "driver-root/dev/nvidia0", "driver-root/dev/nvidiactl", "driver-root/dev/nvidia-modeset")
    make(tmp_path, "driver-root/usr/lib64/libcuda.so.550.90.07")

    paths = node_paths(IN_CONTAINER, own_root=tmp_path, proc_root=Path("/proc"))
    found = find_host_files(INVENTORY, IN_CONTAINER, paths, dev=tmp_path / "dev")

    assert paths.driver_root == tmp_path / "driver-root"
    assert found.driver.node_by_gpu == {gpu_uuid(0): DeviceNode(path="/dev/nvidia0", host_path="/run/nvidia/driver/dev/nvidia0")}
    assert found.display_nodes == (DeviceNode(path="/dev/nvidia-modeset", host_path="/run/nvidia/driver/dev/nvidia-modeset"),)
    assert {mount.source for mount in found.driver.libraries} == {"/run/nvidia/driver/usr/lib64/libcuda.so.550.90.07"}
    assert found.why_cuda_fails is not None  # there is no nvidia-uvm
    assert "nvidia-uvm must exist" in found.why_cuda_fails


def test_without_a_mounted_driver_our_own_root_has_it(tmp_path: Path) -> None:
    make(tmp_path, "dev/nvidia0")

    paths = node_paths(Settings(), own_root=tmp_path, proc_root=Path("/proc"))

    assert (paths.driver_root, paths.dev_root) == (tmp_path, tmp_path / "dev")
    assert paths.device_node("nvidia0") == DeviceNode(path="/dev/nvidia0", host_path="/dev/nvidia0")


def test_a_driver_root_without_device_nodes_leaves_them_to_our_own_root(tmp_path: Path) -> None:
    make(tmp_path, "driver-root/usr/lib64/libcuda.so.550.90.07", "dev/nvidia0")

    assert node_paths(IN_CONTAINER, own_root=tmp_path, proc_root=Path("/proc")).dev_root == tmp_path / "dev"


def test_other_technologies_are_found_if_they_are_turned_on(tmp_path: Path) -> None:
    make(tmp_path, "driver-root/dev/gdrdrv", "driver-root/etc/cufile.json")
    make(tmp_path, "dev/nvidia-fs0", "dev/nvidia-fs1", "dev/infiniband/uverbs0", "dev/infiniband/rdma_cm", "dev/infiniband/umad0")
    settings = Settings(
        driver_root=PurePosixPath("/run/nvidia/driver"), dev_root=PurePosixPath("/run/nvidia/driver"), extras=frozenset(Extra)
    )
    paths = node_paths(settings, own_root=tmp_path, proc_root=Path("/proc"))

    def nodes(*names: str) -> tuple[DeviceNode, ...]:
        return tuple(DeviceNode(path=f"/dev/{name}", host_path=f"/dev/{name}") for name in names)

    assert find_host_files(INVENTORY, settings, paths, dev=tmp_path / "dev").extras == {
        Extra.GDRCOPY: ExtraFiles(nodes=(DeviceNode(path="/dev/gdrdrv", host_path="/run/nvidia/driver/dev/gdrdrv"),)),
        Extra.GDS: ExtraFiles(
            nodes=nodes("nvidia-fs0", "nvidia-fs1"),
            mounts=(Mount(destination="/etc/cufile.json", source="/run/nvidia/driver/etc/cufile.json"),),
        ),
        Extra.MOFED: ExtraFiles(nodes=nodes("infiniband/uverbs0", "infiniband/rdma_cm")),
    }
    assert find_host_files(INVENTORY, IN_CONTAINER, paths, dev=tmp_path / "dev").extras == {}


def test_imex_channels_are_found_if_they_are_requested(tmp_path: Path) -> None:
    make(tmp_path, "dev/nvidia-caps-imex-channels/channel0")
    settings = Settings(imex_channels=(0, 1))

    found = find_host_files(
        INVENTORY, settings, node_paths(settings, own_root=tmp_path, proc_root=Path("/proc")), dev=tmp_path / "dev"
    )

    name = "/dev/nvidia-caps-imex-channels/channel0"
    assert found.imex_channels == {0: DeviceNode(path=name, host_path=name)}
