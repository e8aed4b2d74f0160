"""Applies some of the chart's admission policies to a cluster, without the services."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.polling import wait_until
from vgpu_testkit.helm import template


@contextmanager
def applied(cluster: Cluster, values: Object, *names: str, is_in_force: Callable[[], object]) -> Iterator[None]:
    """In the block, the chart's objects whose names contain one of `names` are in force. The API server learns that late."""
    objects = template(values, namespace="vgpu-manager")
    manifest = {"apiVersion": "v1", "kind": "List", "items": [objects[key] for key in objects if any(map(key.count, names))]}
    run_kubectl(cluster, manifest, "create").check_returncode()
    try:
        wait_until(is_in_force, "the policies apply")
        yield
    finally:
        run_kubectl(cluster, manifest, "delete").check_returncode()
        wait_until(lambda: not is_in_force(), "the policies no longer apply")


def run_kubectl(cluster: Cluster, document: Object, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs kubectl with the document as its file. Standard error has the warnings."""
    command = [str(cluster.kubectl), f"--kubeconfig={cluster.admin_kubeconfig}", *arguments, "--filename=-"]
    return subprocess.run(command, input=json.dumps(document), capture_output=True, text=True, check=False)
