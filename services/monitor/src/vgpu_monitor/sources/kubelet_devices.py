"""Reads from kubelet which devices each container has, without disturbing another project's device plugin."""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.kernel.procfs import Procfs
from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_kube.kubelet.pod_resources import get_containers, list_advertised, list_containers
from vgpu_monitor.policy.holdings import count_by_uuid
from vgpu_monitor.sources.container_names import ContainerNames
from vgpu_monitor.sources.source import READ_TIMEOUT_S
from vgpu_state.errors import VgpuError
from vgpu_state.ids import RuntimeId

_PAUSE_S = 0.025  # kubelet answers 100 calls a second for all its clients together, and rejects the others.


class _Pod(NamedTuple):
    """A running pod. Its devices can change only when one of its containers starts."""

    namespace: str
    name: str
    containers: frozenset[RuntimeId]


class KubeletDevices:
    """The PodResources API of one kubelet.

    A `List` can make kubelet allocate a device plugin's device twice. So on a node that none of our plugins serves, each
    running pod is requested by name instead. The health files show whether one of them has run.

    `advertised` has the number of devices that device plugins advertise for each GPU, and is None while that is unknown.
    `has_foreign_plugin` means that another program than device-plugin advertises them.
    """

    def __init__(
        self, kubelet: PeerSocket, names: ContainerNames, procfs: Procfs, *, dra_health: Path, device_plugin_health: Path
    ) -> None:
        self.advertised: Mapping[str, int] | None = None
        self.has_foreign_plugin = False
        self._kubelet = kubelet
        self._names = names
        self._procfs = procfs
        self._health_files = dra_health, device_plugin_health
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="pod_resources")
        self._by_pod: dict[_Pod, tuple[ContainerDevices, ...]] = {}

    async def read(self) -> tuple[ContainerDevices, ...]:
        """Returns the containers of the node.

        Raises:
            VgpuError: kubelet is unavailable, timed out, or rejected a call.
            OSError: the names of the containers cannot be read.
        """
        has_dra_plugin, has_device_plugin = await asyncio.wrap_future(self._executor.submit(self._find_plugins))
        try:
            self.advertised = count_by_uuid(await list_advertised(self._kubelet, deadline_s=READ_TIMEOUT_S / 2))
            self.has_foreign_plugin = bool(self.advertised) and not has_device_plugin
        except VgpuError:  # the allocations are still valid
            self.advertised = None
        # dra-plugin's file outlasts the node's switch back to another plugin.
        if (has_dra_plugin or has_device_plugin) and not self.has_foreign_plugin:
            return await list_containers(self._kubelet, deadline_s=READ_TIMEOUT_S)
        return await self._read_each_pod()

    async def _read_each_pod(self) -> tuple[ContainerDevices, ...]:
        pods = await asyncio.wrap_future(self._executor.submit(self._find_running_pods))
        self._by_pod = {pod: self._by_pod[pod] for pod in pods if pod in self._by_pod}
        for pod in (pod for pod in pods if pod not in self._by_pod):
            await asyncio.sleep(_PAUSE_S)
            if containers := await get_containers(
                self._kubelet, namespace=pod.namespace, pod=pod.name, deadline_s=READ_TIMEOUT_S
            ):
                self._by_pod[pod] = containers  # A kubelet that has just restarted may not know the pod yet.
        return tuple(container for containers in self._by_pod.values() for container in containers)

    def _find_plugins(self) -> list[bool]:
        return [file.exists() for file in self._health_files]

    def _find_running_pods(self) -> list[_Pod]:
        """Returns the pods that have a process. kubelet's `Get` also reports the devices of a pod that has finished."""
        running = {pod_uid for pod_uid, _ in self._procfs.first_processes()}
        containers: defaultdict[tuple[str, str], set[RuntimeId]] = defaultdict(set)
        for runtime_id, named in self._names.read().items():
            if named.pod_uid in running:
                containers[named.namespace, named.pod].add(runtime_id)
        return [_Pod(namespace, name, frozenset(runtime_ids)) for (namespace, name), runtime_ids in containers.items()]
