"""`kubectl vgpu` and `vgpuctl` agree with a real monitor, for every way in which a pod can hold a GPU.

The ResourceSlices are a real dra-plugin's. The pod uses 1 GiB of GPU 5, or of a MIG device on it.
"""

import asyncio
import io
from argparse import Namespace
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from rich.console import Console

from vgpu_kubectl.commands.bundle.contents import collect
from vgpu_kubectl.commands.describe import describe
from vgpu_kubectl.commands.top import top
from vgpu_kubectl.commands.who import who
from vgpu_kubectl.extensions.lookup import find_target
from vgpu_kubectl.model import services
from vgpu_kubectl.model.cluster import Cluster
from vgpu_kubectl.model.source import GpuSource
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.parser import cluster_parser
from vgpu_kubectl.sources.cluster import ApiSource
from vgpu_kubectl.sources.node import source as node_source
from vgpu_kubectl.sources.node.source import NodeSource
from vgpu_kubectl.transport.errors import Rejected
from vgpu_simulator import polling
from vgpu_simulator.kubelet.pod_resources import KubeletPod
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.manifests import Manifest, Share, whole
from vgpu_state.usage import decode_usage
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench
from vgpu_testkit.kubectl.documents import Object, our_pod
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

GPU5 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000005"
JOB = Container(name="main")
NAMESPACE, POD = "research", "two-workers-0"


@dataclass(frozen=True, kw_only=True)
class Mode:
    """How the pod holds the GPU: by a claim on `device`, as `resource`, or both if the scheduler converts the resource.

    `allocated` is the expected MiB and percent of the GPU. With `is_replica`, another pod shares the device.
    """

    device: str = ""
    resource: str = ""
    is_mig: bool = False
    is_replica: bool = False
    has_dra: bool = False
    allocated: tuple[int, int] = (81559, 100)
    enforced: str = "no limit no limit"


MIG = Mode(is_mig=True, allocated=(40448, 42), enforced="39.5 GiB 42 %")
MODES = {
    "share": Mode(device="vgpu-5", allocated=(8192, 50), enforced="8.0 GiB 50 %"),  # also what legacy names are converted to
    "whole": Mode(device="gpu-5"),
    "mig": replace(MIG, device="gpu-5-mig-9-0-4"),
    "extended-resource": Mode(device="gpu-5", resource="nvidia.com/gpu"),
    "device-plugin": Mode(resource="nvidia.com/gpu"),
    "replicas": Mode(resource="nvidia.com/gpu", is_replica=True, enforced="? ?"),  # kubelet lists time-slicing and MPS alike
    "renamed-replicas": Mode(resource="nvidia.com/gpu.shared", is_replica=True, enforced="? ?"),
    "mig-single": replace(MIG, resource="nvidia.com/gpu"),
    "mig-mixed": replace(MIG, resource="nvidia.com/mig-3g.40gb"),
    "mig-replicas": replace(MIG, resource="nvidia.com/mig-3g.40gb.shared", is_replica=True),
    "both-plugins": Mode(resource="nvidia.com/gpu", has_dra=True),
}


@pytest.fixture(autouse=True)
def without_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(services, "_QUERY_TIMEOUT_S", 600.0)
    monkeypatch.setattr(node_source, "_REQUEST_TIMEOUT_S", 600.0)


def pod_of(name: str, mode: Mode) -> Object:
    resources = {"limits": {mode.resource: "1"}} if mode.resource else {"claims": [{"name": "gpu"}]}
    spec: Object = {"nodeName": "node-a", "containers": [{"name": "main", "resources": resources}]}
    status: Object = {"phase": "Running"}
    if not mode.resource:
        spec["resourceClaims"] = [{"name": "gpu", "resourceClaimName": "gpu"}]
    elif mode.device:
        mapping = {"containerName": "main", "resourceName": mode.resource, "requestName": "gpu"}
        status["extendedResourceClaimStatus"] = {"resourceClaimName": "gpu", "requestMappings": [mapping]}
    return {"metadata": {"namespace": NAMESPACE, "name": name, "uid": JOB.pod_uid}, "spec": spec, "status": status}


async def allocate_claim(mode: Mode, bench: DraBench, server: ApiServer) -> Object:
    """Returns the objects of the API server."""
    assert bench.kubelet
    is_share = mode.device.startswith("vgpu-")
    claim = Manifest(name="gpu", shares=(Share(request="gpu", device=mode.device) if is_share else whole("gpu", mode.device),))
    server.claims.put(claim.document())
    await bench.prepare(claim)
    if is_share:
        await bench.ensure(claim, JOB)
    bench.kubelet.pod_resources.note(KubeletPod(namespace=NAMESPACE, name=POD, containers={"main": ("gpu",)}))
    document = claim.document()
    document["status"]["reservedFor"] = [{"resource": "pods", "name": POD}]
    return {"resourceclaims": [document], "pods": [pod_of(POD, mode)]}


def allocate_resource(mode: Mode, bench: DraBench, uuid: str) -> Object:
    assert bench.kubelet
    held = {POD: f"{uuid}::0", "other": f"{uuid}::1"} if mode.is_replica else {POD: uuid}
    bench.kubelet.pod_resources.allocatable = {mode.resource: tuple(held.values()), "example.com/nic": ("eth1",)}
    for name, held_claim in held.items():
        pod = KubeletPod(namespace=NAMESPACE, name=name, containers={"main": ()}, plugin_devices={mode.resource: (held_claim,)})
        bench.kubelet.pod_resources.note(pod)
    node = {"metadata": {"name": "node-a"}, "status": {"allocatable": {mode.resource: "4"}}}
    return {"resourceclaims": [], "nodes": [node], "pods": [pod_of(name, mode) for name in held]}


def start_process(mode: Mode, bench: DraBench, monitor: Daemon) -> None:
    link = Path(monitor.environment["VGPU_CONTAINER_LOGS"], f"{POD}_{NAMESPACE}_main-{JOB.runtime_id}.log")
    link.symlink_to(f"/var/log/pods/{NAMESPACE}_{POD}_{JOB.pod_uid}/main/0.log")
    bench.host.show_process(JOB.pid, cgroup=JOB.cgroup)
    process = {"pid": JOB.pid, "used_mib": 1024} | ({"gpu_instance": 1, "compute_instance": 0} if mode.is_mig else {})
    bench.node.update_nvml(lambda state: state["gpus"][5].update(used_mib=1024, processes=[process]))


async def usage_document(monitor: Daemon) -> str:
    monitor.start()
    await monitor.ready()
    documents: list[str] = []

    async def is_complete() -> bool:
        documents.append((await monitor.answer("/usage"))[1])
        usage = decode_usage(documents[-1].encode())
        is_read = len(usage.gpus) == 8 and usage.gpus[5].memory_given_bytes is not None and not usage.unknown
        is_read = is_read and usage.gpus[5].advertised_devices is not None
        return is_read and any(part.processes for container in usage.containers for part in container.parts)

    await polling.until(is_complete)
    return documents[-1]


@pytest.mark.parametrize("mode", MODES.values(), ids=MODES)
async def test_commands_agree_with_the_monitor(
    mode: Mode, bench: DraBench, server: ApiServer, monitor: Daemon, tmp_path: Path
) -> None:
    uuid = bench.node.partition_gpu(GPU5, (9, 0), (19, 4))[0] if mode.is_mig else GPU5
    bench.dra.environment |= {"VGPU_DEVICE_PLUGIN_GPUS": "none" if mode.device else "5", "VGPU_DEVICE_MEMORY_RATIO": "200"}
    await bench.start()
    await server.until(lambda: 0 < len(server.slices) == server.slices[0]["spec"]["pool"]["resourceSliceCount"])
    terminal = Terminal(tmp_path)
    terminal.objects["resourceslices"] = list(server.slices) if mode.device or mode.has_dra else []
    terminal.objects |= await allocate_claim(mode, bench, server) if mode.device else allocate_resource(mode, bench, uuid)
    terminal.objects["pods"].append(our_pod("monitor", node="node-a", port=9405))
    start_process(mode, bench, monitor)
    document = terminal.answers[proxied("monitor", 9405, "usage")] = await usage_document(monitor)
    on_node = NodeSource(manager_dir=str(bench.node.manager_dir), run_dir=str(bench.node.run_dir), namespace="")

    reported = decode_usage(document.encode()).gpus[5]
    assert (reported.memory_given_bytes, reported.compute_given_percent) == (mode.allocated[0] << 20, mode.allocated[1])
    await asyncio.to_thread(check_views, mode, on_node)
    await asyncio.to_thread(check_cluster, mode, terminal)


def check_cluster(mode: Mode, terminal: Terminal) -> None:
    with opened_api(terminal) as api:
        api.namespace = NAMESPACE
        cluster = check_views(mode, ApiSource(api))
        counts = [] if mode.device else [(mode.resource, 2 if mode.is_replica else 3)]
        assert [(resource.resource, resource.free) for resource in cluster.classic] == counts
        assert cluster.gpus[0].has_room == bool(mode.device or mode.has_dra)  # device-plugin advertises only GPU 5
        assert POD.encode() in dict(collect(api, ""))["pods.json"]
        if not mode.device.startswith("vgpu-"):
            kind = "MIG device" if mode.is_mig else "whole GPU"
            with pytest.raises(Rejected, match=kind if mode.device else mode.resource):
                find_target(api, POD, None)


def check_views(mode: Mode, source: GpuSource) -> Cluster:
    cluster, _ = source.add_use(source.read(), ["node-a"])
    gpu = cluster.gpus[5]
    assert [gpu.number for gpu in cluster.gpus] == [0, 1, 2, 3, 4, 5, 6, 7]
    assert (gpu.given_bytes >> 20, gpu.given_percent) == mode.allocated
    assert gpu.has_room == (mode.allocated[1] < 100)
    assert [holder.memory_used_bytes for holder in gpu.holders if holder.pods == (POD,)] == [1 << 30]
    assert f"{mode.allocated[1]} % {NAMESPACE}/{POD}" in printed(top(cluster_parser().parse_args(["top"]), source))
    for reference in ("node/node-a", "node-a/5", GPU5, f"pod/{POD}"):
        assert f"node-a 5 {NAMESPACE}/{POD}" in printed(who(cluster_parser().parse_args(["who", reference]), source))
    described = printed(describe(Namespace(pod=POD), source))
    assert described == Mentions(f"as {mode.device or mode.resource}", f"enforced {mode.enforced}", "used 1.0 GiB")
    assert described.count("Container main") == 1
    return cluster


def printed(answer: CommandResult) -> str:
    output = io.StringIO()
    Console(file=output, width=250).print(*answer.shown, sep="\n")
    return " ".join(output.getvalue().split())
