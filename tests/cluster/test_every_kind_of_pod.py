"""`kubectl vgpu` beside twenty pods of every kind: it has an answer for each, and agrees with the other sources."""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath
from typing import Any

import pytest

from vgpu_kube.quantity import parse_quantity
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.polling import wait_until
from vgpu_state.claims import PreparedVgpu
from vgpu_state.layout import Layout
from vgpu_state.reader import ClaimsReader
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.device_plugin import GPU, DeviceCluster, applied, gpu_pod, offer_as_resource
from vgpu_testkit.cluster.vgpu.monitor import usage
from vgpu_testkit.cluster.vgpu.pods import CLAIMS, SLEEP, Box, Namespace, claim_spec, only, opened, pod, request
from vgpu_testkit.cluster.vgpu.services import VgpuCluster

Share = tuple[str, str, int, int]
"""A claim, its device, and the bytes and percent that it has of that."""

_GPU6 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000006"

# By the pods of a claim and the number of the GPU: MiB and percent of the compute that they have, and MiB that they use.
_HELD: dict[str, dict[int, tuple[int, int, int]]] = {
    "share": {0: (8192, 30, 100)},
    "two-gpus": {0: (4096, 20, 200), 1: (4096, 20, 300)},
    "two-shares": {1: (12288, 40, 400)},
    "two-containers": {2: (45056, 80, 500)},
    "init-and-app": {3: (8192, 30, 600)},
    "sidecar-and-app": {3: (6144, 30, 700)},
    "cache model": {4: (18432, 50, 800)},
    "whole": {5: (81559, 100, 900)},
    "large-mig": {6: (40448, 42, 1000)},
    "small-mig": {6: (9984, 14, 1100)},
    "classic": {7: (81559, 100, 1200)},
}
_MIG_INSTANCES = {"large-mig": 1, "small-mig": 11}
# By pod, container and number of the GPU: MiB and percent in the container's limits file.
_ENFORCED: dict[str, dict[tuple[str, int], tuple[int, int]]] = {
    "share": {("main", 0): (8192, 30)},
    "two-gpus": {("main", 0): (4096, 20), ("main", 1): (4096, 20)},
    "two-shares": {("main", 1): (12288, 40)},
    "two-containers": {("a", 2): (40960, 60), ("b", 2): (4096, 20)},
    "init-and-app": {("main", 3): (8192, 30)},
    "sidecar-and-app": {("main", 3): (2048, 10), ("b", 3): (4096, 20)},
    "model": {("main", 4): (16384, 40)},
    "cache": {("main", 4): (2048, 10)},
}
# By pod, what `why` says among other things. NODE stands for the node's name.
_REASONS = {
    "ended": ("Succeeded",),
    "too-large": ("200Gi", "81079Mi (NODE, GPU 0)"),
    "too-many": ("6 times 60Gi and 40 %", "at most 4"),
    "no-room": (("68791Mi and 50 %", "NODE, GPU 0", "without default/share")),
    "no-mig": ("MIG device", "all 2"),
    "no-classic": ("0 of 1", "NODE", "default/classic"),
    "no-template": ("ResourceClaimTemplate forgotten",),
    "elsewhere": ("NODE", "zone=b", "nodeSelector"),
}


@pytest.fixture(scope="module")
def vgpu(disposable: VgpuCluster) -> VgpuCluster:
    return disposable


@pytest.fixture(scope="module")
def everyone(vgpu: VgpuCluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Namespace]:
    """The namespace with the twenty pods. Those that can run do so, and the driver says that they use memory."""
    node = vgpu.stack.node
    with applied(vgpu.cluster, tmp_path_factory.mktemp("device-plugin"), "device-plugin"):
        offer_as_resource(vgpu.cluster, "7")
        DeviceCluster(cluster=vgpu.cluster, node=node).wait_allocatable(1)
        node.partition_gpu(_GPU6, (9, 0), (19, 4))
        wait_until(lambda: "gpu-6-mig-19-4-1" in [device["name"] for device in vgpu.devices()], "the MIG devices are published")
        with opened(vgpu) as namespace:
            _create(namespace, _holding(namespace))
            namespace.wait_running(*(name for pods in _HELD for name in pods.split()))
            _create(namespace, _others(namespace))
            wait_until(lambda: namespace.pod("ended")["status"]["phase"] == "Succeeded", "a pod has ended")
            wait_until(
                lambda: not any(allocation[0].startswith("ended-") for allocation in _allocated(namespace)),
                "its claim is deallocated",
            )
            _use_memory(namespace)
            yield namespace


def test_top_agrees_with_the_api_server_the_claims_tree_and_the_driver(everyone: Namespace) -> None:
    gpus = json.loads(kubectl_vgpu(everyone.vgpu.cluster, "top", "-o", "json"))["gpus"]

    held: defaultdict[str, dict[int, tuple[int, int, int]]] = defaultdict(dict)
    for gpu in gpus:
        for holder in gpu["holders"]:
            amounts = holder["memory_bytes"] >> 20, holder["cores_percent"], holder["memory_used_bytes"] >> 20
            held[" ".join(sorted(holder["pods"]))][gpu["number"]] = amounts
    assert held == _HELD
    used = [sum(gpu.get(number, (0, 0, 0))[2] for gpu in _HELD.values()) for number in range(8)]
    assert [gpu["memory_used_bytes"] >> 20 for gpu in gpus] == used
    holders = [holder for gpu in gpus for holder in gpu["holders"] if holder["device"].startswith("vgpu-")]
    shares = [(holder["claim"], holder["device"], holder["memory_bytes"], holder["cores_percent"]) for holder in holders]
    assert _summed(_allocated(everyone)) == _summed(shares)
    assert _summed(_recorded(everyone)) == _summed(shares)


def test_describe_shows_what_each_container_is_held_to(everyone: Namespace) -> None:
    found: dict[str, dict[tuple[str, int], tuple[int, int]]] = {}
    for name in _ENFORCED:
        parts = json.loads(kubectl_vgpu(everyone.vgpu.cluster, "describe", name, "-o", "json"))["parts"]
        found[name] = {
            (part["container"], int(part["device"].removeprefix("vgpu-"))): (
                part["use"]["memory_limit_bytes"] >> 20,
                part["use"]["compute_limit_percent"],
            )
            for part in parts
            if part["use"] and not part["has_exited"]
        }

    assert found == _ENFORCED
    assert "No GPU" in kubectl_vgpu(everyone.vgpu.cluster, "describe", "ended")


def test_who_names_the_pods_of_a_node_and_of_a_gpu(everyone: Namespace) -> None:
    cluster = everyone.vgpu.cluster
    of_node, of_gpu = (kubectl_vgpu(cluster, "who", f"{cluster.node_name}{gpu}") for gpu in ("", "/4"))

    assert set(re.findall(r"default/([\w-]+)", of_node)) == {name for pods in _HELD for name in pods.split()}
    assert set(re.findall(r"default/([\w-]+)", of_gpu)) == {"cache", "model"}


def test_why_has_the_reason_of_each_pod_that_does_not_run(everyone: Namespace) -> None:
    cluster = everyone.vgpu.cluster
    said = {name: kubectl_vgpu(cluster, "why", name).replace(cluster.node_name, "NODE") for name in _REASONS}

    assert {name: text for name, text in said.items() if any(fact not in text for fact in _REASONS[name])} == {}


def _create(namespace: Namespace, pods: dict[str, Object]) -> None:
    for name, document in pods.items():
        document["metadata"]["name"] = name
        namespace.create(document)


def _holding(namespace: Namespace) -> dict[str, Object]:
    """The pods of `_HELD`."""
    a, b = (Box(name=name, uses=(name,), script=SLEEP) for name in ("a", "b"))
    main, first = Box(uses=("a",), script=SLEEP), Box(name="first", uses=("a",), script="true")
    beside = Box(name="b", uses=("b",), script=SLEEP, restart="Always")
    shared = namespace.claim(claim_spec(_share(4, "16Gi", "40", "a"), _share(4, "2Gi", "10", "b")))
    return {
        "share": _pod(namespace, _share(0, "8Gi", "30")),
        "two-gpus": _pod(namespace, _share(0, "4Gi", "20", "a"), _share(1, "4Gi", "20", "b")),
        "two-shares": _pod(namespace, _share(1, "8Gi", "30", "a"), _share(1, "4Gi", "10", "b")),
        "two-containers": _pod(namespace, _share(2, "40Gi", "60", "a"), _share(2, "4Gi", "20", "b"), boxes=(a, b)),
        "init-and-app": _pod(namespace, _share(3, "8Gi", "30", "a"), boxes=(main,), init=(first,)),
        "sidecar-and-app": _pod(
            namespace, _share(3, "2Gi", "10", "a"), _share(3, "4Gi", "20", "b"), boxes=(main,), init=(beside,)
        ),
        "model": pod(shared, main),
        "cache": pod(shared, Box(uses=("b",), script=SLEEP)),
        "whole": _pod(namespace, only(_device("gpu-manager"), "minor == 5")),
        "large-mig": _pod(namespace, only(_device("mig-manager"), "profile == '3g.40gb'")),
        "small-mig": _pod(namespace, only(_device("mig-manager"), "profile == '1g.10gb'")),
        "classic": gpu_pod(SLEEP, limits={GPU: 1}),
    }


def _others(namespace: Namespace) -> dict[str, Object]:
    """The pods of `_REASONS`."""
    small = request("gpu", memory="1Gi", cores="1")
    elsewhere = _pod(namespace, small)
    elsewhere["spec"]["nodeSelector"] = {"zone": "b"}
    return {
        "ended": _pod(namespace, small, boxes=(Box(script="true"),)),
        "too-large": _pod(namespace, request("gpu", memory="200Gi", cores="30")),
        "too-many": _pod(namespace, request("gpu", memory="60Gi", cores="40", count=6)),
        "no-room": _pod(namespace, request("gpu", memory="70Gi", cores="10")),
        "no-mig": _pod(namespace, _device("mig-manager")),
        "no-classic": gpu_pod(SLEEP, limits={GPU: 1}),
        "no-template": pod({"resourceClaimTemplateName": "forgotten"}),
        "elsewhere": elsewhere,
    }


def _pod(
    namespace: Namespace, *requests: Object, boxes: tuple[Box, ...] = (Box(script=SLEEP),), init: tuple[Box, ...] = ()
) -> Object:
    return pod(namespace.template(claim_spec(*requests)), *boxes, init=init)


def _share(gpu: int, memory: str, cores: str, name: str = "gpu") -> Object:
    return only(request(name, memory=memory, cores=cores), f"minor == {gpu}")


def _device(device_class: str) -> Object:
    return {"name": "gpu", "exactly": {"deviceClassName": device_class}}


def _use_memory(namespace: Namespace) -> None:
    """Has the driver say that the first process of each claim uses what `_HELD` says, and waits until the monitor knows."""
    processes: defaultdict[int, list[dict[str, Any]]] = defaultdict(list)
    for pods, gpus in _HELD.items():
        pid, *_ = namespace.processes(pods.split()[-1])
        for number, (_, _, used_mib) in gpus.items():
            instance = {"gpu_instance": _MIG_INSTANCES[pods], "compute_instance": 0} if pods in _MIG_INSTANCES else {}
            processes[number].append({"pid": pid, "used_mib": used_mib, **instance})

    def compute(state: dict[str, Any]) -> None:
        for number, found in processes.items():
            state["gpus"][number] |= {"processes": found, "used_mib": sum(process["used_mib"] for process in found)}

    namespace.vgpu.stack.node.update_nvml(compute)
    count = sum(map(len, processes.values()))

    def are_known() -> bool:
        return (
            sum(part.processes or 0 for container in usage(namespace.vgpu.cluster).containers for part in container.parts)
            == count
        )

    wait_until(are_known, f"the monitor knows {count} processes")


def _allocated(namespace: Namespace) -> Iterator[Share]:
    """The shares by the API server."""
    for claim in namespace.vgpu.cluster.api.get(CLAIMS)["items"]:
        for result in claim.get("status", {}).get("allocation", {}).get("devices", {}).get("results", []):
            if given := result.get("consumedCapacity"):
                memory, cores = (parse_quantity(given[name], field=name) for name in ("memory", "cores"))
                yield claim["metadata"]["name"], result["device"], memory, cores


def _recorded(namespace: Namespace) -> Iterator[Share]:
    """The shares by the `claims/` tree."""
    reader = ClaimsReader(Layout(PurePosixPath(namespace.vgpu.stack.node.manager_dir)))
    for record in map(reader.record, reader.claim_uids()):
        if not record:
            continue
        for result in record.results:
            if isinstance(result, PreparedVgpu):
                yield record.claim.name, result.device, result.consumed.memory_bytes, result.consumed.cores_percent


def _summed(shares: Iterable[Share]) -> dict[tuple[str, str], tuple[int, int]]:
    """What each claim has of each GPU."""
    found: dict[tuple[str, str], tuple[int, int]] = {}
    for claim, device, memory_bytes, cores_percent in shares:
        memory, cores = found.get((claim, device), (0, 0))
        found[claim, device] = memory + memory_bytes, cores + cores_percent
    return found
