"""A node with one device-plugin process, on which a test starts a stand-in for kubelet's device manager."""

from dataclasses import dataclass
from pathlib import Path

import yaml

from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.folders import Node, build_node

GPU = "nvidia.com/gpu"


@dataclass(frozen=True, kw_only=True)
class DeviceBench:
    """The node, its device-plugin, and the plugin's configuration file."""

    node: Node
    plugin: Daemon
    config: Path

    def configure(self, **document: object) -> None:
        """Writes the configuration file, in place of the one before."""
        staged = self.config.with_suffix(".new")
        staged.write_text(yaml.safe_dump({"version": "v1", **document}))
        staged.rename(self.config)


def make_device_bench(root: Path, *, native: Path, fixture: str = "h100x8") -> DeviceBench:
    """All GPUs of the node are device-plugin's. Containers get them by CDI."""
    node = build_node(root, fixture=fixture, native=native)
    (node.driver_root / "dev").symlink_to(node.dev_root)
    for folder in (node.kubelet_dir / "device-plugins", node.manager_dir, node.run_dir, root / "logs"):
        folder.mkdir(parents=True, exist_ok=True)
    plugin = Daemon(
        name="device-plugin",
        module="vgpu_device",
        debug_socket=node.run_dir / "device-plugin/device.sock",
        log=root / "logs/device-plugin.log",
        arguments=[],
        environment={
            "VGPU_MANAGER_DIR": str(node.manager_dir),
            "VGPU_RUN_DIR": str(node.run_dir),
            "VGPU_KUBELET_DIR": str(node.kubelet_dir),
            "VGPU_CDI_DIR": str(node.cdi_dir),
            "VGPU_PROC_ROOT": str(node.proc_root),
            "VGPU_NODE_NAME": "node-a",
            "VGPU_DEVICE_PLUGIN_GPUS": "all",
            "CONFIG_FILE": str(root / "config.yaml"),
            "NVIDIA_DRIVER_ROOT": str(node.driver_root),
            "CONTAINER_DRIVER_ROOT": str(node.driver_root),
            "NVIDIA_DEV_ROOT": str(root),
            "DEVICE_LIST_STRATEGY": "cdi-cri",
        },
    )
    bench = DeviceBench(node=node, plugin=plugin, config=root / "config.yaml")
    bench.configure()
    return bench
