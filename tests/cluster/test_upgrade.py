"""An upgrade from the last release and a rollback, as docs/operate/upgrade.md describes them, under running pods."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu import rollout
from vgpu_simulator.cluster.vgpu.rollout import PODS, kubectl
from vgpu_simulator.node.manifests import GIB
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.vgpu import deployment
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pod_daemons import pod_stack
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SCRIPT, SLEEP, Box, Namespace, claim_spec, only, pod, request, slices_in
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.compatibility import release
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import Slice

SHARE = request("gpu", memory="4Gi", cores="20")
SMALL = Slice(memory_bytes=4 * GIB, cores_percent=20)
WHOLE = {"name": "gpu", "exactly": {"deviceClassName": "gpu-manager"}}
# The release publishes all the memory that NVML reports. Today's code subtracts the driver's reserve.
REPORTED, ALLOCATABLE = "81559Mi", "81000Mi"


@pytest.fixture
def old_overlay(short_dir: Path) -> Path:
    release.write_overlay(short_dir)
    return short_dir


@pytest.fixture
def empty_node(old_overlay: Path, cluster: Cluster, native: Path) -> Iterator[Namespace]:
    """The default namespace, on a labelled GPU node where nothing is installed yet."""
    with deployment.gpu_node(cluster, native) as node:
        node.update_nvml(lambda state: state["gpus"][1].update(reserved_mib=559))
        vgpu_node.import_demo_image(cluster.containerd, native, node.root / "image.tar")
        release.import_library_image(cluster, native, node.root / "library.tar")
        kubectl(cluster, "label", "--overwrite", "node", cluster.node_name, rollout.LABEL)
        namespace = Namespace(vgpu=VgpuCluster(cluster=cluster, stack=pod_stack(cluster, node)))
        try:
            yield namespace
            namespace.clear()
        finally:
            deployment.uninstall(cluster)
            kubectl(cluster, "label", "node", cluster.node_name, rollout.LABEL.replace("=true", "-"))


@pytest.mark.timeout(900)
def test_running_pods_lose_nothing_in_an_upgrade_and_a_rollback(empty_node: Namespace, old_overlay: Path) -> None:
    namespace, vgpu = empty_node, empty_node.vgpu
    _apply(vgpu, old_overlay, publishes=REPORTED)
    share, leaving, resized = (_create(namespace, SHARE, gpu=0) for _ in range(3))
    full = _create(namespace, request("gpu", memory=REPORTED, cores="50"), gpu=1)
    whole = _create(namespace, WHOLE, gpu=2)
    namespace.wait_running(share, leaving, resized, full, whole)
    limits = {share: {0: SMALL}, full: {1: Slice(memory_bytes=81559 << 20, cores_percent=50)}}
    assert {name: namespace.slices(name) for name in limits} == limits
    before = {name: _state(namespace, name) for name in (share, full, whole)}

    _apply(vgpu, rollout.PLAYGROUND, publishes=ALLOCATABLE)

    new = _create(namespace, SHARE, gpu=0)
    assert {name: _state(namespace, name) for name in before} == before
    assert {name: _register(namespace, name) for name in limits} == limits
    assert _faults(namespace) == set()
    _delete(namespace, leaving)
    namespace.wait_running(new)
    assert namespace.slices(new) == {0: SMALL}
    before[new], limits[new] = _state(namespace, new), {0: SMALL}
    kubectl_vgpu(vgpu.cluster, "resize", resized, "--memory", "8Gi", "--cores", "30")
    limits[resized] = {0: Slice(memory_bytes=8 * GIB, cores_percent=30)}
    assert namespace.slices_now(resized) == limits[resized]
    (extension,) = [
        one["metadata"]["name"] for one in vgpu.cluster.api.get(CLAIMS)["items"] if "config" in one["spec"]["devices"]
    ]

    _apply(vgpu, old_overlay, publishes=REPORTED)
    kubectl(vgpu.cluster, "delete", "daemonset/vgpu-library", "-n", rollout.NAMESPACE)

    last = _create(namespace, SHARE, gpu=0)
    assert {name: _state(namespace, name) for name in before} == before
    assert {name: _register(namespace, name) for name in limits} == limits
    assert _faults(namespace) == {("quarantined", extension), ("drifted", resized)}
    namespace.wait_running(last)
    assert namespace.slices(last) == {0: SMALL}
    assert vgpu.denied_writes() == []


def _apply(vgpu: VgpuCluster, overlay: Path, *, publishes: str) -> None:
    """Rolls out every workload. The published memory of GPU 1 proves which version is active."""
    rollout.install(vgpu.cluster, overlay)
    for workload in ("daemonset/vgpu-monitor", "deployment/vgpu-webhook"):
        kubectl(vgpu.cluster, "rollout", "status", workload, "-n", rollout.NAMESPACE, "--timeout=120s")
    vgpu.settle()
    wait_until(
        lambda: [one["capacity"]["memory"]["value"] for one in vgpu.devices() if one["name"] == "vgpu-1"] == [publishes],
        f"vgpu-1 is published with {publishes}",
    )
    (services,) = vgpu.cluster.api.get(PODS)["items"]
    assert {one["restartCount"] for one in services["status"]["containerStatuses"]} == {0}


def _create(namespace: Namespace, requested: Object, *, gpu: int) -> str:
    template = namespace.template(claim_spec(only(requested, f"minor == {gpu}")))
    return namespace.create(pod(template, Box(script=SLEEP) if requested is WHOLE else Box()))


def _delete(namespace: Namespace, name: str) -> None:
    uid = namespace.claim_of(name)["metadata"]["uid"]
    namespace.delete(name, grace_s=1)
    wait_until(lambda: uid not in str(namespace.vgpu.leftovers()), f"the claim of {name} is unprepared")


def _state(namespace: Namespace, name: str) -> Object:
    """What must not change for a pod. Inodes count, because processes keep the limits file mapped."""
    claim, stack = namespace.claim_of(name), namespace.vgpu.stack
    uid = claim["metadata"]["uid"]
    folder = stack.node.manager_dir / "claims" / uid
    (status,) = namespace.pod(name)["status"]["containerStatuses"]
    files = [folder / "claim.json", *folder.glob("*/binding.json"), *folder.glob("*/config/vgpu.config")]
    (cdi_spec,) = stack.node.cdi_dir.glob(f"*{uid}.json")
    return {
        "container": (status["containerID"], status["restartCount"], status["state"]),
        "allocation": claim["status"]["allocation"],
        "state": asyncio.run(stack.dra.debug("claims"))[uid]["state"],
        "files": {file.name: (file.stat().st_ino, file.read_bytes()) for file in files},
        "cdi devices": [device["name"] for device in json.loads(cdi_spec.read_text())["devices"]],
        "device nodes": namespace.inside(name, "sh", "-c", "ls /dev/nvidia*"),
    }


def _register(namespace: Namespace, name: str) -> dict[int, Slice]:
    """The limits that a new process in the pod sees after it has registered."""
    known = namespace.recorded(name)
    seen = json.loads(namespace.inside(name, "sh", "-c", f"{SCRIPT}true").splitlines()[-1])
    assert set(seen["pids"]) - set(known)
    return slices_in(seen)


def _faults(namespace: Namespace) -> set[tuple[str, str]]:
    """The claims and pods, by name, in which the active dra-plugin found a fault when it took over."""
    dra = namespace.vgpu.stack.dra
    claims = {one["metadata"]["uid"]: one["metadata"]["name"] for one in namespace.vgpu.cluster.api.get(CLAIMS)["items"]}
    pods = {
        status.get("containerID", "").removeprefix("containerd://"): name
        for name, one in namespace.pods().items()
        for status in one["status"].get("containerStatuses", ())
    }
    reports = [call for call in asyncio.run(dra.debug("calls")) if "drifted" in call]
    assert reports
    found = {(kind, pods[one]) for report in reports for kind in ("drifted", "unbound", "released") for one in report[kind]}
    states = asyncio.run(dra.debug("claims"))
    return found | {("quarantined", claims[uid]) for uid, one in states.items() if one["state"] == "quarantined"}
