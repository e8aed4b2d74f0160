"""A machine that is small, nearly full and used for other things, as values and as its owner's manifests.

`documents` shows it to `kubectl vgpu`, `driver` gives it a simulated driver, and `cluster.one_node.node` runs it as a cluster.
"""

from dataclasses import dataclass

from vgpu_gpus.inventory import Gpu, GpuAttributes
from vgpu_state.ids import GpuUuid
from vgpu_state.units import MIB
from vgpu_testkit.kubectl.documents import Object

NODE = "ip-192-168-143-217.ap-southeast-2.compute.internal"
IMAGE = "docker.io/library/python:3.14-slim"


def geforce(index: int, model: str, *, total_mib: int, reserved_mib: int, capability: tuple[int, int] = (7, 5)) -> Gpu:
    return Gpu(
        index=index,
        minor=index,
        uuid=GpuUuid(f"GPU-2070c4d1-8a36-4f0e-9b57-{index:012}"),
        name=f"NVIDIA GeForce {model}",
        memory_bytes=total_mib * MIB,
        reserved_bytes=reserved_mib * MIB,
        traits=GpuAttributes(
            brand="GeForce",
            architecture={6: "Pascal", 7: "Turing", 8: "Ampere"}[capability[0]],
            compute_capability=capability,
            pci_bus_id=f"0000:{index + 1:02x}:00.0",
            pcie_root=None,
            numa_node=None,
        ),
    )


# The first follows github.com/influxdata/telegraf, plugins/inputs/nvidia_smi/testdata/dual_2070-v13.xml, and publishes 7786Mi.
RTX_2070 = geforce(0, "RTX 2070", total_mib=8192, reserved_mib=406)
GTX_1660 = geforce(1, "GTX 1660 SUPER", total_mib=6144, reserved_mib=392)  # its reserve is assumed


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """A Deployment with the container `main` and a one-line share. `used_mib` and `gpu_index` are not part of its manifest."""

    name: str
    share_mib: int
    used_mib: int
    max_mib: int | None = None
    gpu_index: int = 0
    replicas: int = 1
    strategy: str = "Recreate"
    has_volume: bool = True

    def deployment(self) -> Object:
        limits = {"manager.nvidia.com/memory": f"{self.share_mib}Mi"}
        if self.max_mib:
            limits["manager.nvidia.com/max-memory"] = f"{self.max_mib}Mi"
        resources = {"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": limits}
        container: Object = {"name": "main", "image": IMAGE, "command": ["sleep", "infinity"], "resources": resources}
        pod: Object = {"containers": [container], "terminationGracePeriodSeconds": 1}
        if self.has_volume:
            container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
            pod["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": self.name}}]
        spec = {
            "replicas": self.replicas,
            "strategy": {"type": self.strategy},
            "selector": {"matchLabels": {"app": self.name}},
            "template": {"metadata": {"labels": {"app": self.name}}, "spec": pod},
        }
        return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": self._metadata(), "spec": spec}

    def volumes(self, folder: str = "/var/lib/storage") -> list[Object]:
        """Returns a PersistentVolume in this folder of the node and its claim, as k3s provisions them. Empty without a volume."""
        if not self.has_volume:
            return []
        on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}]}
        common, size = {"accessModes": ["ReadWriteOnce"], "storageClassName": "local-path"}, {"storage": "1Gi"}
        volume = {
            "capacity": size,
            "claimRef": self._metadata(),
            "hostPath": {"path": f"{folder}/{self.name}", "type": "DirectoryOrCreate"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
        }
        claim = {"resources": {"requests": size}, "volumeName": self.name}
        return [
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": self.name}, "spec": common | volume},
            {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": self._metadata(), "spec": common | claim},
        ]

    def _metadata(self) -> Object:
        return {"namespace": "default", "name": self.name}


LLM = Workload(name="llm-inference-server", share_mib=4096, used_mib=3500)
PHOTOS = Workload(name="photos-machine-learning", share_mib=2048, used_mib=2040)
MEDIA = Workload(name="media-server-transcoder", share_mib=1536, used_mib=400)


@dataclass(frozen=True, slots=True, kw_only=True)
class UsedMachine:
    """The node `NODE`. By default its shares leave 106 MiB of the card, which is less than the desktop takes.

    The desktop runs on the first GPU. `memory_percent` is dra-plugin's `deviceMemoryRatio`. A pod without a GPU requests all of
    the node's CPU and main memory, except the amounts `unrequested_*`.
    """

    gpus: tuple[Gpu, ...] = (RTX_2070,)
    desktop_mib: int = 600
    held_back_mib: int = 0  # only in `documents`, because a running dra-plugin measures it
    workloads: tuple[Workload, ...] = (LLM, PHOTOS, MEDIA)
    memory_percent: int = 100
    has_borrowing: bool = False  # the component
    unrequested_mib: int = 200
    unrequested_millicores: int = 300


TWO_CARDS = UsedMachine(gpus=(RTX_2070, GTX_1660))
# For the one-node page's examples, with room for an upgrade. The card publishes 7018 MiB beside the desktop.
TAKING_TURNS = UsedMachine(workloads=(), has_borrowing=True, unrequested_mib=4096, unrequested_millicores=1000)
