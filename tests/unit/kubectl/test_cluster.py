"""How slices, claims, nodes and pods add up to allocations and budgets."""

import json
from typing import Any

import pytest

from vgpu_kubectl.model.cluster import DevicePluginNode, build_cluster, read_cluster
from vgpu_kubectl.model.documents import read_claims, read_slices, slices_in
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_testkit.kubectl.documents import (
    Object,
    claim,
    classic_node,
    classic_pod,
    share_device,
    slice_of,
)

GIB = 1 << 30
MIGS = [{"name": f"gpu-1-mig-14-{start}-2", "capacity": {"memory": {"value": "20Gi"}}} for start in (0, 2, 4)]
SLICE = slice_of("node-a", share_device(0), *MIGS)


def results_of(document: Object) -> Any:
    return document["status"]["allocation"]["devices"]["results"]


def test_whole_gpu_leaves_nothing_free_unless_it_has_admin_access() -> None:
    whole = claim("a", device="gpu-0")
    taken, _ = read_cluster([SLICE], [whole]).gpus
    results_of(whole)[0]["adminAccess"] = True
    watched, _ = read_cluster([SLICE], [whole]).gpus

    assert [(gpu.free_bytes, gpu.free_percent) for gpu in (taken, watched)] == [(0, 0), (80 * GIB, 100)]


def test_oversubscribed_compute_is_free() -> None:
    device = share_device(0)
    device["capacity"]["cores"]["value"] = "200"

    (gpu,) = read_cluster([slice_of("node-a", device)], [claim("a", device="vgpu-0", gib=1, cores=30)]).gpus

    assert gpu.free_percent == 170


def test_mig_devices_and_claims_of_one_gpu_are_joined_across_pages() -> None:
    slices = [read_slices([slice_of("node-a", *devices)]) for devices in (MIGS[:2], MIGS[2:])]
    claims = [read_claims([claim("a", device=str(device["name"]))]) for device in MIGS[:2]]

    (gpu,) = build_cluster(slices, claims, (), ()).gpus

    assert (gpu.mig_devices, gpu.memory_bytes, gpu.given_bytes, gpu.given_percent) == (3, 60 * GIB, 40 * GIB, 66)


def test_foreign_devices_are_skipped_without_hiding_those_after_them() -> None:
    mixed = claim("a", device="vgpu-0", gib=8, cores=10)
    results_of(mixed).insert(0, {"driver": "gpu.nvidia.com", "pool": "node-a", "device": "gpu-0"})

    (gpu,) = read_cluster([slice_of("node-a", {"name": "future"}, share_device(0))], [mixed]).gpus

    assert (gpu.memory_bytes, gpu.given_bytes) == (80 * GIB, 8 * GIB)


@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
def test_terminated_pods_and_cpu_nodes_have_no_device_plugin_gpus(phase: str) -> None:
    nodes = [{"metadata": {"name": "cpu"}}, classic_node("node-c", 2)]
    pods = [classic_pod("done", 1, node="node-c") | {"status": {"phase": phase}}]

    assert read_cluster((), (), nodes, pods).classic == (DevicePluginNode(node="node-c", count=2),)


def gpus(count: int, **fields: str) -> Object:
    return {"resources": {"limits": {"nvidia.com/gpu": str(count)}}, **fields}


SIDECAR = gpus(1, restartPolicy="Always")


@pytest.mark.parametrize(
    ("init", "count"), [([gpus(4), gpus(3)], 4), ([SIDECAR], 3), ([SIDECAR, gpus(4)], 5), ([gpus(4), SIDECAR], 4)]
)
def test_pod_requests_the_most_gpus_that_its_containers_use_at_once(init: list[Object], count: int) -> None:
    assert plugin_resources.requested({"spec": {"initContainers": init, "containers": [gpus(1), gpus(1)]}}) == {
        "nvidia.com/gpu": count
    }


def test_slice_of_another_driver_does_not_hide_the_rest_of_a_page() -> None:
    items = [{"metadata": {"name": "nics"}, "spec": {"driver": "dra.net"}}, slice_of("node-a", {"name": "gpu-0"})]
    page = json.dumps({"kind": "List", "metadata": {}, "items": items}, separators=(",", ":")).encode()

    assert list(slices_in(page)) == [("node-a", 0)]


@pytest.mark.parametrize(("tainted", "taints"), [(["gpu-0"], ()), (["vgpu-0"], ("xid",)), (["gpu-0", "vgpu-0"], ("xid",))])
def test_gpu_is_unschedulable_only_if_its_shares_are_tainted(tainted: list[str], taints: tuple[str, ...]) -> None:
    xid = [{"key": "manager.nvidia.com/xid", "effect": "NoSchedule"}]
    devices = [share_device(0) | {"name": name, "taints": xid * (name in tainted)} for name in ("gpu-0", "vgpu-0")]

    assert [read_cluster([slice_of("node-a", *order)], []).gpus[0].taints for order in (devices, devices[::-1])] == [taints] * 2
