"""Gives the used machine's cluster its images and pods, and installs the driver as docs/operate/one-node.md does."""

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from vgpu_kube.documents import JsonObject
from vgpu_simulator.cluster.api import Object
from vgpu_state import __version__
from vgpu_state.units import MIB
from vgpu_testkit import manual
from vgpu_testkit.cluster.one_node import builds
from vgpu_testkit.cluster.one_node.node import OneNode, running_node
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.used_machine.scene import IMAGE, NODE, UsedMachine

PAGE = "docs/operate/one-node.md"


@contextmanager
def used_cluster(containerd: Path, native: Path, folder: Path, machine: UsedMachine) -> Iterator[OneNode]:
    """Starts the machine with the driver installed, its workloads Ready, and the node filled. They hold no GPU memory yet."""
    install = manual.step_with(PAGE, "helm upgrade --install")
    with running_node(containerd, native, machine) as node:
        preload_workload_image(node)
        node.paste(manual.step_with(PAGE, "RuntimeClass"))
        import_build(node, builds.assemble(folder / "dist", __version__))
        values = f"components.borrowing={json.dumps(machine.has_borrowing)}"
        if machine.memory_percent != UsedMachine().memory_percent:
            values += f",draPlugin.config.map.default.deviceMemoryRatio={machine.memory_percent}"
        node.paste(replace(install, script=install.script.replace("--wait", f"--set {values} --wait")))
        for workload in machine.workloads:
            apply(node, [*workload.volumes(), workload.deployment()])
        node.shell("kubectl rollout status deployments --timeout=5m")
        fill_node(node)
        yield node


def preload_workload_image(node: OneNode) -> None:
    builds.copy_images(node.checkout / "python.tar", {IMAGE: IMAGE})
    node.preload(node.checkout / "python.tar")


def import_build(node: OneNode, build: Path) -> None:
    """Makes this folder the checkout's `dist`, and imports its images."""
    (node.checkout / "dist").unlink(missing_ok=True)
    (node.checkout / "dist").symlink_to(build)
    node.paste(manual.step_with(PAGE, "k8s.io images import"))


def apply(node: OneNode, objects: Iterable[Object]) -> None:
    (node.checkout / "objects.json").write_text("\n".join(map(json.dumps, objects)))
    node.shell("kubectl apply -f objects.json")


def fill_node(node: OneNode) -> None:
    """Starts the pod `database`, which requests all CPU and memory except the machine's unrequested amounts."""
    api = node.cluster.api
    allocatable = JsonObject(doc=api.get(f"/api/v1/nodes/{NODE}")["status"]["allocatable"])
    pods = api.get("/api/v1/pods?fieldSelector=status.phase=Running")["items"]
    containers = (JsonObject(doc=container) for pod in pods for container in pod["spec"]["containers"])
    requests = [container.inner("resources").inner("requests") for container in containers]
    cores, memory_bytes = (
        allocatable.exact_quantity(name) - sum(request.exact_quantity(name) for request in requests if request.has(name))
        for name in ("cpu", "memory")
    )
    rest = {
        "cpu": f"{int(cores * 1000) - node.machine.unrequested_millicores}m",
        "memory": str(int(memory_bytes) - node.machine.unrequested_mib * MIB),
    }
    container = {"name": "main", "image": IMAGE, "command": ["sleep", "infinity"], "resources": {"requests": rest}}
    api.create(PODS, {"metadata": {"name": "database"}, "spec": {"containers": [container], "terminationGracePeriodSeconds": 1}})
    node.wait_ready("database")
