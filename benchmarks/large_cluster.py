"""How long `kubectl vgpu top` takes in a large cluster, and how much memory: with simulated documents, and the real kubectl.

    python large_cluster.py [--nodes 5000] [--rounds 5]

Each node has eight H100 as dra-plugin publishes them, and a claim on each GPU.
"""

import argparse
import json
import multiprocessing
import subprocess
import sys
import tempfile
import time
from functools import cache, partial
from pathlib import Path
from socketserver import TCPServer, ThreadingMixIn

from vgpu_benchmark.samples import pss_bytes
from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import devices, pool
from vgpu_dra.slices.policy.features import Features
from vgpu_testkit.dra.values import INVENTORY
from vgpu_testkit.kubectl.api_server import ApiHandler, ApiServer, Object
from vgpu_testkit.kubectl.documents import claim

_UID = "b5b1db6b-d7cd-4439-9544-40a50c4423d7"


class SimulatedServer(ThreadingMixIn, TCPServer):
    daemon_threads = True
    request_queue_size = 128


class _Ready(ApiServer):
    """Keeps its answers, so that making them costs nothing while something else is measured."""

    @cache  # noqa: B019 - it lives as long as the program
    def compressed(self, path: str) -> tuple[int, bytes, bool]:
        return super().compressed(path)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, default=5000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("arguments", nargs="*", default=["top"], help="of kubectl vgpu")
    options = parser.parse_args()
    # A process of its own: a program that is started by a large one counts as large too.
    server = multiprocessing.get_context("spawn")
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "config")
        serving = server.Process(target=_serve, args=(options.nodes, config), daemon=True)
        serving.start()
        while not config.exists():
            time.sleep(0.1)
        for number in range(options.rounds + 1):
            _measure([*options.arguments, f"--kubeconfig={config}"], is_shown=number > 0)  # the first one fills the server
        serving.kill()


def _serve(nodes: int, config: Path) -> None:
    api = _Ready(documents(nodes))
    with SimulatedServer(("127.0.0.1", 0), partial(ApiHandler, api=api)) as server:
        host = f"127.0.0.1:{server.server_address[1]}"
        config.with_suffix(".new").write_text(json.dumps(kubeconfig(host)))
        config.with_suffix(".new").rename(config)
        server.serve_forever()


def _measure(arguments: list[str], *, is_shown: bool) -> None:
    """Runs the program once. Memory is that of all its processes together, kubectl's too."""
    command = [sys.executable, "-m", "vgpu_kubectl", *arguments]
    began, most = time.monotonic(), 0
    with tempfile.TemporaryFile("w+") as said, subprocess.Popen(command, stdout=said) as process:
        while process.poll() is None:
            most = max(most, _memory_bytes(process.pid))
            time.sleep(0.05)
        took = time.monotonic() - began
        said.seek(0)
        lines = len(said.readlines())
    if process.returncode:
        sys.exit(f"the command exited with {process.returncode}, so the figure would be wrong")
    if is_shown:
        print(f"{took:.2f} s, {most >> 20} MiB; {lines} lines")


def _memory_bytes(pid: int) -> int:
    """What a process and its children have in memory. What they share counts once."""
    try:
        own_bytes = pss_bytes(pid)
        children = [child for one in Path(f"/proc/{pid}/task").glob("*/children") for child in one.read_text().split()]
    except OSError:  # it has ended
        return 0
    return own_bytes + sum(_memory_bytes(int(child)) for child in children)


def documents(nodes: int) -> Object:
    """What the API server of such a cluster has."""
    features = Features(has_counters=True, has_taints=True, has_informing_taints=True)
    offer = devices.plan_devices(INVENTORY, settings=PublishSettings(), features=features, taints={}, used=())
    contents = [dict(one) for one in pool.contents(offer.gpus, offer.counter_sets)]
    names = [f"node-{number}" for number in range(nodes)]
    slices = [_slice(name, place, content, len(contents)) for place, content in enumerate(contents) for name in names]
    claims = [_claim(name, gpu) for gpu in range(len(INVENTORY.gpus)) for name in names]
    objects = {
        "resourceslices": slices,
        "resourceclaims": claims,
        "nodes": [_node(name) for name in names],
        "namespaces": [],
        "pods": [],
        "events": [],
    }
    return {"objects": {**objects, "deviceclasses": []}}


def _slice(node: str, place: int, content: Object, count: int) -> Object:
    owner = {"apiVersion": "v1", "kind": "Node", "name": node, "uid": _UID, "controller": True}
    pool = {"name": node, "generation": 1, "resourceSliceCount": count}
    return {
        "metadata": _metadata(f"{place:05}-manager.nvidia.com-{node}-x7k2p", owner, "generateName", "ownerReferences"),
        "spec": {"driver": "manager.nvidia.com", "nodeName": node, "pool": pool, **content},
    }


def _claim(node: str, gpu: int) -> Object:
    name = f"trainer-{node}-{gpu}"
    document = claim(f"{name}-gpu-x7k2p", name, node=node, device=f"vgpu-{gpu}", gib=8 * (1 + gpu % 4), cores=30)
    requests = {"cores": "30", "memory": "8Gi"}
    exactly = {"deviceClassName": "vgpu-manager", "allocationMode": "ExactCount", "count": 1, "capacity": {"requests": requests}}
    owner = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": _UID, "controller": True, "blockOwnerDeletion": True}
    fields = "annotations", "finalizers", "ownerReferences", "allocation", "reservedFor"
    document["metadata"] |= _metadata(document["metadata"]["name"], owner, *fields)
    return {**document, "spec": {"devices": {"requests": [{"name": "gpu", "exactly": exactly}]}}}


def _node(name: str) -> Object:
    sizes = {"cpu": "128", "memory": "2113654672Ki", "pods": "110", "ephemeral-storage": "1874384600Ki", "hugepages-1Gi": "0"}
    images = [
        {"names": [f"registry.example.com/team/image-{n}@sha256:{n:064}", f"image-{n}:1"], "sizeBytes": n} for n in range(50)
    ]
    conditions = [
        {
            "type": kind,
            "status": "False",
            "lastHeartbeatTime": "2026-12-22T10:00:00Z",
            "reason": "KubeletHas",
            "message": "kubelet",
        }
        for kind in ("MemoryPressure", "DiskPressure", "PIDPressure", "Ready")
    ]
    status = {"allocatable": sizes, "capacity": sizes, "conditions": conditions, "images": images}
    labels = {f"feature.node.kubernetes.io/cpu-cpuid.{n}": "true" for n in range(30)}
    return {"metadata": {**_metadata(name, {}, "labels", "annotations"), "labels": labels}, "spec": {}, "status": status}


def _metadata(name: str, owner: Object, *fields: str) -> Object:
    """As the API server keeps it, with the fields that each writer owns."""
    managed = {
        "manager": "vgpu",
        "operation": "Update",
        "apiVersion": "v1",
        "time": "2026-12-22T10:00:00Z",
        "fieldsType": "FieldsV1",
    }
    owned = {"f:metadata": {f"f:{field}": {".": {}} for field in fields}, "f:spec": {f"f:{n}": {} for n in range(8)}}
    return {
        "name": name,
        "uid": _UID,
        "resourceVersion": "123456",
        "creationTimestamp": "2026-12-22T10:00:00Z",
        "ownerReferences": [owner],
        "managedFields": [{**managed, "fieldsV1": owned}],
    }


def kubeconfig(host: str) -> Object:
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "a", "cluster": {"server": f"http://{host}"}}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "users": [{"name": "a", "user": {}}],
        "current-context": "a",
    }


if __name__ == "__main__":
    main()
