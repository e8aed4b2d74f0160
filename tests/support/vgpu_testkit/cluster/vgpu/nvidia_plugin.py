"""A cluster as its operator has it before the installation: NVIDIA's real device plugin serves the mock GPUs of two nodes."""

import json
import shutil
import subprocess
import tempfile
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster, is_ready
from vgpu_simulator.cluster.machine import Machine
from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_simulator.cluster.vgpu.rollout import LABEL, PLAYGROUND, import_images, kubectl
from vgpu_simulator.containerd import image
from vgpu_simulator.node.folders import build_node
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.shell import paste
from vgpu_testkit.cluster.vgpu import releases
from vgpu_testkit.cluster.vgpu.pods import CLAIMS
from vgpu_testkit.node.topologies import HGX_H100
from vgpu_testkit.nvidia import parts, real_driver

GPU = "nvidia.com/gpu"
OTHER_NODE = "node-b"
DAEMON_SETS = "/apis/apps/v1/namespaces/kube-system/daemonsets"
_SAMPLE_S = 0.5


def wait_allocatable(cluster: Cluster, node: str, count: str) -> None:
    cluster.api.wait_for(f"/api/v1/nodes/{node}", lambda found: found["status"]["allocatable"].get(GPU) == count, timeout_s=120)


def plain_pod(name: str, node: str, *, gpus: int = 1, **spec: object) -> Object:
    """A pod with `nvidia.com/gpu`, for this node or, with "", for any."""
    container = {"name": "main", "image": "docker.io/library/debian:12-slim", "command": ["sleep", "infinity"]}
    spec |= {
        "terminationGracePeriodSeconds": 1,
        "nodeSelector": {"kubernetes.io/hostname": node} if node else {},
        "containers": [container | {"resources": {"limits": {GPU: gpus}}}],
    }
    return {"metadata": {"name": name}, "spec": spec}


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """The cluster, and the pods of its default namespace."""

    cluster: Cluster
    machines: list[Machine]

    def pods(self) -> dict[str, Object]:
        return {pod["metadata"]["name"]: pod for pod in self.cluster.api.get(PODS)["items"]}

    def replicas(self) -> dict[str, Object]:
        """The Ready replicas by name."""
        pods = self.pods().items()
        return {name: pod for name, pod in pods if name.startswith("service-") and is_ready(pod) and not _is_deleted(pod)}

    def create(self, pod: Object) -> None:
        create_retrying(self.cluster.api, PODS, pod)

    def wait_ready(self, name: str) -> Object:
        return self.cluster.api.wait_for(f"{PODS}/{name}", is_ready, timeout_s=150)

    def holders(self) -> dict[tuple[str, int], list[str]]:
        """Who holds each GPU, by node and number: "plugin" for each pod of the device plugin, and the device of each claim."""
        before = self.pods().values()
        claims = self.cluster.api.get(CLAIMS)["items"]
        entries = [(machine.settings.node_name, entry) for machine in self.machines for entry in _checkpoint(machine)]
        # Only pods that existed during all reads count. The checkpoint keeps deleted ones until the next allocation.
        uids = {pod["metadata"]["uid"] for pod in before} & {pod["metadata"]["uid"] for pod in self.pods().values()}
        holders = defaultdict(list)
        for node, entry in entries:
            for uuid in (uuid for ids in entry["DeviceIDs"].values() for uuid in ids if entry["PodUID"] in uids):
                holders[node, int(uuid[-1])].append("plugin")
        for status in (claim.get("status", {}) for claim in claims):
            if any(consumer["uid"] in uids for consumer in status.get("reservedFor", ())):
                for result in status["allocation"]["devices"]["results"]:
                    holders[result["pool"], int(result["device"][-1])].append(result["device"].partition("-")[0])
        return dict(holders)

    @contextmanager
    def watched(self) -> Iterator[set[str]]:
        """Fails if, during the block, no replica is Ready or a GPU is allocated twice. Yields the kinds of holder seen."""
        stop, faults, kinds = threading.Event(), set[str](), set[str]()

        def watch() -> None:
            while not stop.wait(_SAMPLE_S):
                if not self.replicas():
                    faults.add("no replica is Ready")
                for gpu, holders in self.holders().items():
                    kinds.update(holders)
                    if len(holders) > 1 and set(holders) != {"vgpu"}:
                        faults.add(f"{gpu} is held as {holders}")

        with ThreadPoolExecutor(1) as threads:
            watching = threads.submit(watch)
            try:
                yield kinds
            finally:
                stop.set()
            watching.result()
        assert faults == set()

    def wait_none_terminating(self) -> None:
        wait_until(lambda: not any(map(_is_deleted, self.cluster.api.get("/api/v1/pods")["items"])), "no pod is Terminating")


class PluginProcess:
    """The plugin as a process on the cluster's node. Unlike a pod, it can start while kubelet or the API server is down."""

    def __init__(self, cluster: Cluster, *, time_slices: int) -> None:
        config = cluster.root / "nvidia-plugin.json"
        sharing = {"timeSlicing": {"resources": [{"name": GPU, "replicas": time_slices}]}}
        config.write_text(json.dumps({"version": "v1", "sharing": sharing}))
        self._command = [*cluster.command_prefix, parts.device_plugin_dir() / "nvidia-device-plugin", f"--config-file={config}"]
        self._log = cluster.log("nvidia-device-plugin")
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        """Returns when the plugin has registered with kubelet."""
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until(
            lambda: "Registered device plugin" in self._log.read_text(), f"the plugin registers: {self._log}", timeout_s=90
        )

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()


@contextmanager
def plugin_cluster(start_cluster: Callable[[ExitStack], Cluster], native: Path, *more_nodes: str) -> Iterator[Site]:
    """Starts a cluster of its own, on whose nodes the plugin runs. Nothing of ours is installed."""
    with _gpu_cluster(start_cluster, native, *more_nodes) as site:
        _install_plugin(site, running_on=site.machines)
        yield site


@contextmanager
def site_in_use(start_cluster: Callable[[ExitStack], Cluster], native: Path) -> Iterator[Site]:
    """The same with two nodes that have our images. The Deployment `service` has a plain replica on each."""
    with plugin_cluster(start_cluster, native, OTHER_NODE) as site:
        _import_images(site)
        _start_service(site)
        yield site


@contextmanager
def site_with_new_pool(start_cluster: Callable[[ExitStack], Cluster], native: Path) -> Iterator[Site]:
    """Three nodes that have our images. The first has our label, and has never run the plugin, which setup.md has patched."""
    with _gpu_cluster(start_cluster, native, OTHER_NODE, "node-c") as site:
        cluster, (_, *others) = site.cluster, site.machines
        kubectl(cluster, "taint", "node", cluster.node_name, "not-created-yet:NoSchedule")
        _install_plugin(site, running_on=others)
        paste(cluster, manual.step_with("docs/operate/setup.md", "kubectl patch daemonset"))
        _import_images(site)
        kubectl(cluster, "rollout", "status", "daemonset", "--namespace=kube-system", "--timeout=120s")
        kubectl(cluster, "label", "node", cluster.node_name, LABEL)
        kubectl(cluster, "taint", "node", cluster.node_name, "not-created-yet-")
        for machine in others:
            wait_allocatable(cluster, machine.settings.node_name, "8")
        yield site


def write_plugin_image(archive: Path, config: Object) -> Object:
    """Writes an image of the plugin with this configuration file. Returns NVIDIA's static manifest, which runs it."""
    daemon_set: Object = yaml.safe_load((parts.device_plugin_dir() / "nvidia-device-plugin.yml").read_text())
    pod = daemon_set["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    program = parts.device_plugin_dir() / "nvidia-device-plugin"
    files = real_driver.needed_libraries(program) | {"/bin/plugin": program}
    image.write_image(archive, name=container["image"], files=files | {"/etc/plugin.json": json.dumps(config).encode()})
    container["command"] = ["/bin/plugin", "--config-file=/etc/plugin.json"]
    # On a real node, NVIDIA's container runtime adds NVML.
    container["env"] = [{"name": "LD_LIBRARY_PATH", "value": "/driver"}]
    container["volumeMounts"].append({"name": "driver", "mountPath": "/driver", "readOnly": True})
    pod["volumes"].append({"name": "driver", "hostPath": {"path": "/usr/lib64"}})
    return daemon_set


@contextmanager
def _gpu_cluster(start_cluster: Callable[[ExitStack], Cluster], native: Path, *more_nodes: str) -> Iterator[Site]:
    with ExitStack() as stack:
        root = Path(tempfile.mkdtemp(prefix="vn"))
        stack.callback(shutil.rmtree, root)
        cluster = start_cluster(stack)
        machines = [cluster.machine, *map(cluster.add_node, more_nodes)]
        for number, machine in enumerate(machines):
            node = build_node(root / str(number), native=native)
            node = replace(node, kubelet_dir=machine.settings.kubelet_root, cdi_dir=machine.cdi_dir)
            node.update_nvml(HGX_H100.connect)  # the plugin fails an allocation unless NVML reports the topology
            stack.enter_context(gpu_host.furnished(machine, node))
        kubectl(cluster, "apply", "-f", str(PLAYGROUND / "runtime-class.yaml"))
        yield Site(cluster=cluster, machines=machines)


def _import_images(site: Site) -> None:
    def import_into(machine: Machine) -> None:
        import_images(machine)
        releases.tag_images(machine)

    with ThreadPoolExecutor() as threads:
        list(threads.map(import_into, site.machines))


def _install_plugin(site: Site, *, running_on: list[Machine]) -> None:
    """Applies NVIDIA's static manifest, and returns when these nodes advertise eight GPUs. All nodes get the image."""
    cluster = site.cluster
    archive = cluster.root / "nvidia-plugin.tar"
    daemon_set = write_plugin_image(archive, {"version": "v1"})
    for machine in site.machines:
        machine.containerd.import_image(archive)
    archive.unlink()
    cluster.api.create(DAEMON_SETS, daemon_set)
    for machine in running_on:
        wait_allocatable(cluster, machine.settings.node_name, "8")


def _start_service(site: Site) -> None:
    selector = {"matchLabels": {"app": "service"}}
    spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule"}
    spec = plain_pod("", "", topologySpreadConstraints=[spread | {"labelSelector": selector, "nodeTaintsPolicy": "Honor"}])[
        "spec"
    ]
    template = {"metadata": {"labels": selector["matchLabels"]}, "spec": spec}
    deployment = {"metadata": {"name": "service"}, "spec": {"replicas": 2, "selector": selector, "template": template}}
    site.cluster.api.create("/apis/apps/v1/namespaces/default/deployments", deployment)
    wait_until(lambda: len(site.replicas()) == 2, "both replicas are Ready", timeout_s=120)


def _checkpoint(machine: Machine) -> list[Object]:
    """The devices that kubelet has allocated through device plugins."""
    text = (machine.settings.kubelet_root / "device-plugins/kubelet_internal_checkpoint").read_text()
    entries: list[Object] = json.loads(text)["Data"]["PodDeviceEntries"] or []
    return entries


def _is_deleted(pod: Object) -> bool:
    return "deletionTimestamp" in pod["metadata"]
