"""Claims that resize a container or attach a GPU to it, for `DraBench` and `VgpuNode`."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vgpu_simulator.node.manifests import ExtensionManifest, Share
from vgpu_simulator.pods import Pod
from vgpu_testkit.dra.bench import DRIVER, Container, DraBench, kubelet_claim

if TYPE_CHECKING:
    from vgpu_testkit.containerd.vgpu_node import VgpuNode

HOTPLUG_ON = {"VGPU_FEATURE_GATES": "GPUHotplug=true"}
HOTPLUG = Share(request="hotplug", device="hotplug", cores=None, memory=None, share_id="8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c77")
# The fields of ContainerSpec that a container with HOTPLUG needs, and its /proc/<pid>/status.
UNPRIVILEGED: Mapping[str, Any] = {"run_as_user": 1000, "drop_capabilities": ("ALL",), "no_new_privileges": True}
UNPRIVILEGED_STATUS = "Uid:\t1000\t1000\t1000\t1000\nCapBnd:\t0000000000000000\nNoNewPrivs:\t1\n"


def extension(
    name: str = "more", *, device: str = "vgpu-5", memory: str = "4Gi", cores: str = "10", **fields: Any
) -> ExtensionManifest:
    """An extension of one share. `fields` are those of `ExtensionManifest`; by default it extends `Container()`."""
    share = Share(request="more", device=device, memory=memory, cores=cores, share_id="8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c78")
    fields = {"pod": "two-workers-0", "pod_uid": Container().pod_uid, "container": Container().name, **fields}
    return ExtensionManifest(name=name, shares=(share,), **fields)


async def extend(node: VgpuNode, pod: Pod, container: str = "main", **share: Any) -> ExtensionManifest:
    """Prepares an extension of a container. `share` are arguments of `extension`. `node.unprepare` releases it."""
    claim = extension(pod=pod.spec.name, pod_uid=pod.spec.uid, namespace=pod.spec.namespace, container=container, **share)
    claim.write(node.manifests)
    await node.kubelet.prepare(DRIVER, [kubelet_claim(claim)])
    return claim


def run_unprivileged(bench: DraBench, container: Container) -> None:
    """Like `DraBench.run`, for a container with HOTPLUG."""
    bench.run(container)
    bench.host.write_process(container.pid, cgroup=container.cgroup, files={"status": UNPRIVILEGED_STATUS})
