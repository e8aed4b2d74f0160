"""What the chart's check of the headroom adds to `helm upgrade` in a large cluster.

    PYTHONPATH=tests/support:benchmarks .venv/bin/python benchmarks/preflight.py [NODES [PODS_PER_NODE [OTHER_CHART]]]

Helm and the control plane are real. Each node has our three pods, and others in 100 sizes and 50 namespaces. An upgrade that
replaces no pod runs all other checks, and is the control. OTHER_CHART, such as that of a release, also gets an upgrade. Needs
`make cluster helm`.
"""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from vgpu_placement.control_plane import control_plane
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, find_programs
from vgpu_testkit.helm import CHART, Object, find_helm, helm, template

_NAMESPACES = 50
_OPTIONS = ("--namespace=vgpu-manager", "--no-hooks", "--set=runtimeClassName=")
_CASES = {
    "No pod is replaced": "preflight=true",
    "All nodes have room": "image.tag=next",
    "No node has room": "image.tag=next,draPlugin.resources.requests.cpu=100",
}


def main(nodes: int = 1000, pods_per_node: int = 15, *, other_chart: str = "") -> None:
    with control_plane(find_programs()[DEFAULT_RELEASE], _objects(nodes, pods_per_node)) as plane:
        kubeconfig = plane.kubeconfig("admin")
        for number in range(_NAMESPACES):
            plane.api.create("/api/v1/namespaces", {"metadata": {"name": f"team-{number}"}})
        helm("install", "vgpu", CHART, *_OPTIONS, "--create-namespace", "--set=preflight=false", kubeconfig=kubeconfig)
        print(f"{nodes} nodes, {nodes * pods_per_node} pods")
        for name, values in _CASES.items():
            print(f"{name}: {_measure(kubeconfig, CHART, values)}", flush=True)
        if other_chart:
            print(f"{other_chart}: {_measure(kubeconfig, Path(other_chart), 'image.tag=next')}")


def _objects(nodes: int, pods_per_node: int) -> Iterator[Object]:
    chart = template({})
    ours = {name: chart[f"DaemonSet/{name}"]["spec"]["template"]["spec"] for name in ("vgpu-manager", "vgpu-monitor")}
    for number in range(nodes):
        node, labels = f"node-{number}", {"manager.nvidia.com/vgpu": "true", "kubernetes.io/os": "linux"}
        status = {"allocatable": {"cpu": "96", "memory": "384Gi", "pods": "110"}}
        yield {"apiVersion": "v1", "kind": "Node", "metadata": {"name": node, "uid": node, "labels": labels}, "status": status}
        yield from (_pod("vgpu-manager", name, node, spec) for name, spec in ours.items())
        for index in range(pods_per_node - len(ours)):
            spec = ours["vgpu-monitor"]  # a pod of ordinary size
            resources = {"requests": {"cpu": "500m", "memory": f"{1000 + (number + index) % 100}Mi"}}
            yield _pod(
                f"team-{(number + index) % _NAMESPACES}",
                f"job-{index}",
                node,
                spec | {"containers": [spec["containers"][0] | {"resources": resources}]},
            )


def _pod(namespace: str, owner: str, node: str, spec: Object) -> Object:
    owners = [{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": owner, "uid": owner}]
    metadata = {"namespace": namespace, "name": f"{owner}-{node}", "uid": f"{owner}-{node}", "ownerReferences": owners}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": spec | {"nodeName": node},
        "status": {"phase": "Running"},
    }


def _measure(kubeconfig: Path, chart: Path, values: str) -> str:
    command = [
        find_helm(4),
        "upgrade",
        "vgpu",
        str(chart),
        *_OPTIONS,
        f"--kubeconfig={kubeconfig}",
        "--dry-run=server",
        f"--set={values}",
    ]
    started_s = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    return (
        f"{'fails' if status else 'passes'} after {time.monotonic() - started_s:.0f} s; Helm takes "
        f"{usage.ru_utime + usage.ru_stime:.1f} s of CPU and {usage.ru_maxrss // 1024} MiB"
    )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:3]), other_chart=sys.argv[3] if sys.argv[3:] else "")
