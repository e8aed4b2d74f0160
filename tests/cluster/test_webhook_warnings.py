"""What the webhook only warns of, since a claim may wait for it: what `kubectl create` prints, and then creates."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.vgpu.account import RESOURCES
from vgpu_testkit.cluster.vgpu.pods import claim_spec, request
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.webhook.slices import gpu, slice_of

_CLASSES, _SLICES = f"{RESOURCES}/deviceclasses", f"{RESOURCES}/resourceslices"


@pytest.fixture(scope="module", autouse=True)
def asked(running_cluster: Cluster) -> Iterator[None]:
    """The webhook of a cluster with one GPU, whose autoscaler can bring larger ones."""
    offered = slice_of("large", gpu(0))
    running_cluster.api.create(_SLICES, offered)
    with webhook(running_cluster, "--larger-gpus-may-come=true"):
        yield
    running_cluster.api.delete(f"{_SLICES}/{offered['metadata']['name']}")


def _warnings(cluster: Cluster, folder: Path, asked: Object) -> list[str]:
    claim = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": {"name": "any"}, "spec": claim_spec(asked)}
    file = folder / "claim.json"
    file.write_text(json.dumps(claim))
    create = [cluster.kubectl, f"--kubeconfig={cluster.admin_kubeconfig}", "create", "--dry-run=server", f"--filename={file}"]
    return subprocess.run(create, capture_output=True, text=True, check=True).stderr.splitlines()


def test_a_claim_that_waits_for_a_larger_gpu_gets_a_warning(cluster: Cluster, tmp_path: Path) -> None:
    (warning,) = _warnings(cluster, tmp_path, request("gpu", memory="100Gi", cores="30"))

    assert re.match(r"Warning: request gpu .*100\.0 GiB.*79\.6 GiB \(large, GPU 0\)", warning)


def test_a_claim_that_waits_for_its_device_class_gets_a_warning(cluster: Cluster, tmp_path: Path) -> None:
    (warning,) = _warnings(cluster, tmp_path, {"name": "gpu", "exactly": {"deviceClassName": "vgpu"}})

    assert re.match(r"Warning: request gpu .*class vgpu\b.*gpu-manager, mig-manager, vgpu-manager", warning)


def test_a_class_that_was_made_a_moment_ago_is_known(cluster: Cluster, tmp_path: Path) -> None:
    for number in range(5):
        name = f"new-{number}"
        cluster.api.create(_CLASSES, {"metadata": {"name": name}, "spec": {}})
        assert _warnings(cluster, tmp_path, {"name": "gpu", "exactly": {"deviceClassName": name}}) == []
        cluster.api.delete(f"{_CLASSES}/{name}")
