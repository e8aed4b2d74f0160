"""The manual's commands add the driver to a cluster that runs NVIDIA's device plugin, and remove it again.

They replace the device plugin. The tests that switch a node wait the five minutes for which kubelet keeps a stopped
device plugin.
"""

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit import manual
from vgpu_testkit.cluster.shell import CommandFailed, paste, type_commands
from vgpu_testkit.cluster.vgpu.nvidia_plugin import (
    GPU,
    OTHER_NODE,
    Site,
    plain_pod,
    plugin_cluster,
    site_in_use,
    wait_allocatable,
)
from vgpu_testkit.cluster.vgpu.services import SLICES
from vgpu_testkit.kubectl.live import wait_for_doctor, wait_for_output, wait_for_why

pytestmark = pytest.mark.timeout(1200)

SETUP = "docs/operate/setup.md"
PATCH = manual.step_with(SETUP, "kubectl patch daemonset").commands
RELEASE, LABEL, _, TEST, EXAMPLE = manual.step_with(SETUP, "make release").commands
(INSTALL,) = manual.step_with("docs/migrate/node-by-node.md", "helm install").commands
SWITCH_IN, SWITCH_BACK = manual.steps_of("docs/migrate/node-by-node.md")[:2]
UNINSTALL = manual.step_with("docs/operate/uninstall.md", "helm uninstall")


@pytest.fixture
def site(cluster_with: Callable[..., Cluster], native: Path) -> Iterator[Site]:
    with site_in_use(cluster_with, native) as running:
        yield running


def test_the_preflight_warns_of_the_plugin_and_of_older_pods(cluster_with: Callable[..., Cluster], native: Path) -> None:
    with plugin_cluster(cluster_with, native) as site:
        cluster, node, dry_run = site.cluster, site.cluster.node_name, f"{INSTALL} --dry-run=server"
        site.create(plain_pod("plain", ""))
        unlabelled = type_commands(cluster, dry_run).partition("NOTES:")[2]
        labelled = type_commands(cluster, LABEL, EXAMPLE, dry_run).partition("NOTES:")[2]
        type_commands(cluster, *PATCH)
        wait_allocatable(cluster, node, "0")
        stopped = type_commands(cluster, dry_run).partition("NOTES:")[2]

    assert [notes.count("WARNING") for notes in (unlabelled, labelled, stopped)] == [2, 3, 3]
    assert f"{node} runs a device plugin: label the node, and stop that plugin once the driver is Ready" in unlabelled
    assert f"a device plugin advertises the GPUs of {node}, so the driver cannot use them: stop that plugin" in labelled
    assert f"only {node} can run the webhook" in labelled
    assert "older than the webhook, so they stay Pending: default/first. Recreate each" in labelled
    assert f"the device plugin on {node} has stopped: the GPUs become available within six minutes" in stopped


def test_a_service_keeps_running_while_a_node_is_switched_in_and_back(site: Site) -> None:
    cluster, node = site.cluster, site.cluster.node_name
    with site.watched() as holders:
        type_commands(cluster, *PATCH, RELEASE, INSTALL)
        paste(cluster, SWITCH_IN)
        report = type_commands(cluster, TEST, EXAMPLE)
        site.create(plain_pod("beside", node))

        assert "PASS  short-form" in report
        assert site.wait_ready("first")["spec"]["nodeName"] == node
        assert "0MiB /   4096MiB" in kubectl(cluster, "exec", "first", "--", "nvidia-smi")
        assert "extendedResourceClaimStatus" in site.wait_ready("beside")["status"]
        assert kubectl(cluster, "exec", "beside", "--", "nvidia-smi", "-L").count("GPU-") == 1
        _check_preemption(site)
        with pytest.raises(CommandFailed) as failure:
            paste(cluster, UNINSTALL)
        assert re.findall(r"pod/(\w+) in default", str(failure.value)) == ["beside", "first"]

        kubectl(cluster, "delete", "pod", "first", "beside")  # they have no controller
        _restart_a_replica_on(site, node)
        paste(cluster, SWITCH_BACK)

        paste(cluster, UNINSTALL)
        wait_allocatable(cluster, node, "8")
        site.create(plain_pod("all-gpus", node, gpus=8))

        assert "extendedResourceClaimStatus" not in site.wait_ready("all-gpus")["status"]
        wait_until(lambda: len(site.replicas()) == 2, "both replicas are Ready")
        site.wait_none_terminating()
    assert holders == {"plugin", "gpu", "vgpu"}


def test_without_the_drain_the_node_attracts_no_plain_pod_and_the_old_pod_is_named(site: Site) -> None:
    cluster, node = site.cluster, site.cluster.node_name
    (old,) = (name for name, pod in site.replicas().items() if pod["spec"]["nodeName"] == node)
    _, label, wait, _ = SWITCH_IN.commands
    with site.watched() as holders:
        type_commands(cluster, *PATCH, label)
        wait_allocatable(cluster, node, "0")

        type_commands(cluster, INSTALL)
        site.create(plain_pod("pinned", node))
        wait_for_doctor(cluster, "within six minutes", f"default/{old}", is_good=False)
        wait_for_why(cluster, "pinned", "within six minutes")

        type_commands(cluster, wait, EXAMPLE)

        assert site.wait_ready("first")["spec"]["nodeName"] == node
        (held,) = (number for (name, number), kinds in site.holders().items() if (name, kinds) == (node, ["plugin"]))
        assert _tainted(cluster) == {f"vgpu-{held}", *(f"gpu-{number}" for number in range(8))}
        site.create(plain_pod("anywhere", ""))
        assert site.wait_ready("anywhere")["spec"]["nodeName"] == OTHER_NODE
        assert "nodeName" not in site.pods()["pinned"]["spec"]
        wait_for_why(cluster, "pinned", f"kubectl delete pod/{old}")
        wait_for_doctor(cluster, f"kubectl delete pod/{old}", is_good=False)
        wait_for_output(cluster, ["top"], [f"plugin for {GPU} was removed", old], config=None, expected=0)

        kubectl(cluster, "delete", "pod", old)

        assert "extendedResourceClaimStatus" in site.wait_ready("pinned")["status"]
        assert _tainted(cluster) == set()
        wait_until(lambda: len(site.replicas()) == 2, "both replicas are Ready")
    assert holders >= {"plugin", "vgpu"}


def _check_preemption(site: Site) -> None:
    """The other node has six free GPUs beside the replicas."""
    kubectl(site.cluster, "create", "priorityclass", "low", "--value=-10")
    site.create(plain_pod("low", OTHER_NODE, gpus=6, priorityClassName="low"))
    site.wait_ready("low")

    site.create(plain_pod("urgent", OTHER_NODE, gpus=6))

    site.wait_ready("urgent")
    # The scheduler stops counting a pod once it has ended. kubelet deletes the object later.
    if victim := site.pods().get("low"):
        assert "deletionTimestamp" in victim["metadata"]
        assert victim["status"]["phase"] in {"Failed", "Succeeded"}
    wait_until(lambda: "low" not in site.pods(), "the victim is removed")
    kubectl(site.cluster, "delete", "pod", "urgent")


def _restart_a_replica_on(site: Site, node: str) -> None:
    """The replicas spread, so the new one gets its GPU from the driver. The next drain must evict it."""
    kubectl(site.cluster, "delete", "pod", min(site.replicas()))
    wait_until(lambda: node in {pod["spec"]["nodeName"] for pod in site.replicas().values()}, f"a replica runs on {node}")


def _tainted(cluster: Cluster) -> set[str]:
    devices = (device for found in cluster.api.get(SLICES)["items"] for device in found["spec"].get("devices", ()))
    return {device["name"] for device in devices if device.get("taints")}
