"""A one-node cluster with our driver or NVIDIA's plugin, and what their containers use. It knows no targets."""

import itertools
import shutil
import time
from dataclasses import dataclass, replace
from pathlib import Path

from vgpu_benchmark.samples import cpu_ms, pss_bytes, written_bytes
from vgpu_simulator.cluster import cgroups
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.one_node import installed
from vgpu_testkit.cluster.one_node.node import OneNode
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu import nvidia_plugin
from vgpu_testkit.helm import helm
from vgpu_testkit.used_machine.scene import IMAGE, NODE

_MOUNT = "/nvml"
_MOCK_OPTIONS = {"VGPU_MOCK_NVML_CALLS": f"{_MOUNT}/log/calls", "VGPU_MOCK_NVML_NO_POLL": "true"}
_EVENT_WAIT = "nvmlEventSetWait_v2"
_SAMPLE_S = 0.2
_BURST_S = 2.0  # queries that are closer together count as one wakeup of the GPU


@dataclass(frozen=True, slots=True, kw_only=True)
class Queries:
    """The NVML queries of a period. The pause is the shortest between two bursts, or None with fewer than two."""

    per_minute: float
    pause_s: float | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """What one container has used in a period."""

    cpu_s_per_hour: float
    pss_mib: float
    written_mb_per_day: float


class IdleNode:
    """Installs one product on the node, and measures it."""

    def __init__(self, node: OneNode) -> None:
        self._node = node
        self._api = node.cluster.api
        self._volume = node.checkout / "nvml"
        self._log = self._volume / "log/calls"
        self._log.parent.mkdir(parents=True)
        self._limits: Object = {}

    def install_driver(self, *, images: Path, chart: Path) -> None:
        """Installs as docs/operate/one-node.md does."""
        node, install = self._node, manual.step_with(installed.PAGE, "helm upgrade --install")
        node.ctr("images", "import", "--label=io.cri-containerd.pinned=pinned", images)
        helm("package", chart, "--destination", node.checkout / "dist", major=3)
        node.paste(manual.step_with(installed.PAGE, "RuntimeClass"))
        # dra-plugin's first entries are those of the simulated node.
        values = ",".join([*self._mock_values("draPlugin", first=1), *self._mock_values("monitor", first=0)])
        script = install.script.replace("--wait", f"--wait --set-string '{values}'")
        node.paste(replace(install, script=script))
        self._limits = {"manager.nvidia.com/memory": "1536Mi"}

    def install_nvidia_plugin(self) -> None:
        """Installs NVIDIA's device plugin, with four time slices."""
        node, archive = self._node, self._node.checkout / "plugin.tar"
        sharing = {"timeSlicing": {"resources": [{"name": nvidia_plugin.GPU, "replicas": 4}]}}
        daemon_set = nvidia_plugin.write_plugin_image(archive, {"version": "v1", "sharing": sharing})
        pod = daemon_set["spec"]["template"]["spec"]
        pod["volumes"].append({"name": "nvml", "hostPath": {"path": str(self._volume)}})
        pod["containers"][0]["volumeMounts"].append({"name": "nvml", "mountPath": _MOUNT})
        pod["containers"][0]["env"] += [{"name": name, "value": value} for name, value in _MOCK_OPTIONS.items()]
        node.preload(archive)
        installed.preload_workload_image(node)
        self._api.create(nvidia_plugin.DAEMON_SETS, daemon_set)
        nvidia_plugin.wait_allocatable(node.cluster, NODE, "4")
        self._limits = {nvidia_plugin.GPU: 1}

    def count_queries(self, seconds: float) -> Queries:
        """Follows the mock's log of calls. Then removes it, because it would add to the CPU time and the written bytes."""
        seen_s: list[float] = []
        with self._log.open() as log:
            assert "nvmlInit" in log.read(), "the mock logs no calls"
            end_s = time.monotonic() + seconds
            while time.monotonic() < end_s:
                time.sleep(_SAMPLE_S)
                seen_s += [time.monotonic() for call in log.read().split() if call != _EVENT_WAIT]
        shutil.rmtree(self._log.parent.rename(self._volume / "closed"))
        pauses_s = [after - before for before, after in itertools.pairwise(seen_s) if after - before > _BURST_S]
        return Queries(per_minute=60 * len(seen_s) / seconds, pause_s=min(pauses_s, default=None))

    def measure_usage(self, seconds: float) -> dict[str, Usage]:
        """Returns the usage of each of the product's containers. Raises OSError if one of their processes exits meanwhile."""
        processes = self._processes()
        before = {name: (sum(map(cpu_ms, pids)), sum(map(written_bytes, pids))) for name, pids in processes.items()}
        time.sleep(seconds)
        return {
            name: Usage(
                cpu_s_per_hour=(sum(map(cpu_ms, processes[name])) - before_ms) / 1000 * 3600 / seconds,
                pss_mib=sum(map(pss_bytes, processes[name])) / (1 << 20),
                written_mb_per_day=(sum(map(written_bytes, processes[name])) - before_bytes) / 1e6 * 86400 / seconds,
            )
            for name, (before_ms, before_bytes) in before.items()
        }

    def start_pod(self, name: str) -> float:
        """Starts a pod with a part of the GPU. Returns the seconds from its creation to its first instruction."""
        command = ["sh", "-c", "date +%s.%N; exec sleep infinity"]
        container = {"name": "main", "image": IMAGE, "command": command, "resources": {"limits": self._limits}}
        created_s = time.time()
        self._api.create(
            PODS, {"metadata": {"name": name}, "spec": {"containers": [container], "terminationGracePeriodSeconds": 1}}
        )
        self._node.wait_ready(name)
        wait_until(lambda: self._api.log("default", name), "the container has printed the time")
        return float(self._api.log("default", name)) - created_s

    def delete_pod(self, name: str) -> None:
        self._api.delete(f"{PODS}/{name}")
        wait_until(lambda: not self._api.exists(f"{PODS}/{name}"), "the pod is deleted")

    def _mock_values(self, service: str, *, first: int) -> list[str]:
        values = [f"extraVolumes[{first}].name=nvml", f"extraVolumes[{first}].hostPath.path={self._volume}"]
        values += [f"extraVolumeMounts[{first}].name=nvml", f"extraVolumeMounts[{first}].mountPath={_MOUNT}"]
        for index, (name, value) in enumerate(_MOCK_OPTIONS.items(), first):
            values += [f"extraEnv[{index}].name={name}", f"extraEnv[{index}].value={value}"]
        return [f"{service}.{value}" for value in values]

    def _processes(self) -> dict[str, list[int]]:
        pods = self._api.get("/api/v1/pods?fieldSelector=status.phase=Running,metadata.namespace!=default")["items"]
        cgroup = self._node.cluster.machine.settings.cgroup
        return {
            status["name"]: cgroups.container_processes(cgroup, status["containerID"].partition("://")[2])
            for pod in pods
            for status in pod["status"]["containerStatuses"]
        }
