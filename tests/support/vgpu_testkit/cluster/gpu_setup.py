"""The product with gpu-setup and MPS, on a node of eight A100 with 40 GB. GPUs 4 to 7 are in MIG mode, without instances."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from vgpu_simulator.cluster.api import ApiError
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import NAMESPACE, kubectl
from vgpu_simulator.node.folders import FIXTURES, Node
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu.deployment import UNASKED, deployed
from vgpu_testkit.cluster.vgpu.pods import CLAIMS
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.cluster.vgpu.webhook import validates_claims
from vgpu_testkit.node.mig_driver import MigDriver

_DAEMON_SETS = f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets"
_MODEL = ("name", "memory_mib", "reserved_mib", "pci_device_id", "compute_capability", "architecture")
_WHOLE_GPUS = 4


@contextmanager
def deployed_with_gpu_setup(cluster: Cluster, native: Path, kustomization: Path) -> Iterator[VgpuCluster]:
    """Like `deployed`, but the webhook serves the default namespace, and only privileged pods can read MIG devices."""
    with deployed(cluster, native, kustomization, set_up_gpus=_set_up_gpus, shares=_WHOLE_GPUS) as running:
        for name in ("vgpu-gpu-setup", "vgpu-mps", "vgpu-monitor"):
            cluster.api.wait_for(
                f"{_DAEMON_SETS}/{name}", lambda daemon_set: daemon_set["status"]["numberReady"] == 1, timeout_s=120
            )
        wait_until(lambda: _gpus_with_placements(running) == {4, 5, 6, 7}, "the placements are published")
        enable_webhook(cluster)
        yield running


def enable_webhook(cluster: Cluster) -> None:
    """Returns when the API server sends the default namespace's claims to the mutator and the validator."""
    kubectl(cluster, "label", "namespace", "default", f"{UNASKED}-")
    wait_until(lambda: _translates_claims(cluster) and validates_claims(cluster, "asked"), "the webhook gets claims")


def _set_up_gpus(node: Node) -> None:
    a100 = json.loads((FIXTURES / "a100x4.json").read_text())

    def change_model(state: dict[str, Any]) -> None:
        state["mig_profiles"] = a100["mig_profiles"]
        for gpu in state["gpus"]:
            gpu.update({key: a100["gpus"][0][key] for key in _MODEL})

    node.update_nvml(change_model)
    driver = MigDriver(node)
    for gpu in driver.gpus[_WHOLE_GPUS:]:
        node.partition_gpu(gpu)
    driver.hide_from_unprivileged()


def _gpus_with_placements(vgpu: VgpuCluster) -> set[int]:
    return {device["attributes"]["minor"]["int"] for device in vgpu.devices() if "-mig-" in device["name"]}


def _translates_claims(cluster: Cluster) -> bool:
    selector = {"cel": {"expression": "device.driver == 'gpu.nvidia.com'"}}
    request = {"name": "gpu", "exactly": {"deviceClassName": "gpu.nvidia.com", "selectors": [selector]}}
    try:
        claim = cluster.api.create(
            f"{CLAIMS}?dryRun=All", {"metadata": {"name": "asked"}, "spec": {"devices": {"requests": [request]}}}
        )
    except ApiError:
        return False
    return bool(claim["spec"]["devices"]["requests"][0]["exactly"]["selectors"] != [selector])
