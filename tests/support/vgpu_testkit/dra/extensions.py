"""Claims that resize a container or attach a GPU to it, for `DraBench` and `VgpuNode`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vgpu_testkit.dra.bench import DRIVER, Container, DraBench, kubelet_claim
from vgpu_testkit.node.manifests import Manifest, Share
from vgpu_testkit.pods import Pod

if TYPE_CHECKING:
    from vgpu_testkit.containerd.vgpu_node import VgpuNode

HOTPLUG_ON = {"VGPU_FEATURE_GATES": "GPUHotplug=true"}
HOTPLUG = Share(request="hotplug", device="hotplug", cores=None, memory=None, share_id="8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c77")
# The fields of ContainerSpec that a container with HOTPLUG needs, and its /proc/<pid>/status.
UNPRIVILEGED: Mapping[str, Any] = {"run_as_user": 1000, "drop_capabilities": ("ALL",), "no_new_privileges": True}
UNPRIVILEGED_STATUS = "Uid:\t1000\t1000\t1000\t1000\nCapBnd:\t0000000000000000\nNoNewPrivs:\t1\n"


@dataclass(frozen=True, kw_only=True)
class ExtensionManifest(Manifest):
    """An allocated claim that extends a container. By default that is `Container()` of `DraBench`."""

    pod: str = "two-workers-0"
    pod_uid: str = Container().pod_uid
    container: str = Container().name

    def document(self) -> dict[str, Any]:
        target = {"pod": self.pod, "podUID": self.pod_uid, "container": self.container}
        opaque = {"driver": DRIVER, "parameters": {"apiVersion": "manager.nvidia.com/v1", "kind": "Extension", **target}}
        document = super().document()
        document["spec"]["devices"]["config"] = [{"opaque": opaque}]
        document["status"]["allocation"]["devices"]["config"] = [{"source": "FromClaim", "opaque": opaque}]
        return document


def extension(
    name: str = "more", *, device: str = "vgpu-5", memory: str = "4Gi", cores: str = "10", **fields: Any
) -> ExtensionManifest:
    """An extension of one share. `fields` are those of `ExtensionManifest`."""
    share = Share(request="more", device=device, memory=memory, cores=cores, share_id="8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c78")
    return ExtensionManifest(name=name, shares=(share,), **fields)


async def extend(node: VgpuNode, pod: Pod, container: str = "main", **share: Any) -> ExtensionManifest:
    """Prepares an extension of a container. `share` are arguments of `extension`. `node.unprepare` releases it."""
    claim = extension(pod=pod.spec.name, pod_uid=pod.spec.uid, namespace=pod.spec.namespace, container=container, **share)
    claim.write(node.manifests)
    await node.kubelet.prepare(DRIVER, [kubelet_claim(claim)])
    return claim


def run_unprivileged(bench: DraBench, container: Container) -> None:
    """`DraBench.run`, for a container with HOTPLUG."""
    bench.run(container)
    bench.host.write_process(container.pid, cgroup=container.cgroup, files={"status": UNPRIVILEGED_STATUS})
