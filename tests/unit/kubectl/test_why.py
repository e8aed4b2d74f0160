"""Why a pod waits for a GPU, in a sentence that names the number that does not fit."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_kube.requests.selectors import explain_selector
from vgpu_kube.scheduling.nodes import obstacle
from vgpu_kubectl.model.events import container_symptoms, explain_known_messages, latest_warnings
from vgpu_kubectl.model.requests import DEFAULT_CLASSES, read_listed_classes
from vgpu_kubectl.model.snapshot import Snapshot
from vgpu_kubectl.output.prose import as_text
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import (
    claim,
    classic_node,
    classic_pod,
    share_device,
    slice_of,
    waiting_claim,
)
from vgpu_testkit.kubectl.scheduling import published, snapshot_of, verdict
from vgpu_testkit.messages import Mentions

XID = {"key": "manager.nvidia.com/xid", "value": "79", "effect": "NoSchedule"}
INFORMS = {"key": "manager.nvidia.com/xid", "value": "13", "effect": "None"}

_OURS = "device.attributes['manager.nvidia.com']"
_SHARES = f"device.driver == 'manager.nvidia.com' && {_OURS}.type == 'vgpu'"


def _needs(key: str, operator: str, value: str) -> dict[str, Any]:
    term = {"matchExpressions": [{"key": key, "operator": operator, "values": [value]}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    return {"affinity": {"nodeAffinity": required}}


# GPU 0 has 30 GiB left, GPU 1 has 60. Two of three pods would have to go for 70 GiB.
BUSY = snapshot_of(
    [slice_of("node-a", share_device(0), share_device(1))],
    [
        claim("a", "big", device="vgpu-0", gib=40, cores=10),
        claim("b", "small", device="vgpu-0", gib=10, cores=10),
        claim("c", "one", "two", device="vgpu-1", gib=20, cores=60),
    ],
)


def why(cluster: Snapshot = BUSY, **asked: Any) -> list[str]:
    return list(verdict(cluster, waiting_claim(**asked)).reasons)


@pytest.mark.parametrize(
    ("asked", "sentence"),
    [
        pytest.param(
            {"memory": "200Gi", "cores": "10"},
            Mentions("request gpu needs 200Gi", "largest", "80Gi (node-a, GPU 0); request at most 80Gi"),
            id="more than any GPU has",
        ),
        pytest.param(
            {"memory": "1Gi", "cores": "300"},
            "request gpu needs 300 cores; cores are a percentage of one GPU, and the maximum is 100",
            id="cores of several GPUs",
        ),
        pytest.param(
            {"mem": "8Gi"},
            "request gpu specifies `mem`, which a GPU does not have; it has `cores` and `memory`; did you mean `memory`?",
            id="a misspelt capacity",
        ),
        pytest.param(
            {"memory": "70Gi", "cores": "10"},
            "request gpu needs 70Gi and 10 % of the compute of a GPU, but none has that much allocatable; "
            "the least allocated GPU has 60Gi and 40 % left "
            "(node-a, GPU 1); it would fit on node-a, GPU 0, without default/big",
            id="too little is free",
        ),
        pytest.param(
            {"memory": "1Gi"},
            "request gpu needs 1Gi and all of the compute of a GPU, but none has that much allocatable; "
            "the least allocated GPU has 60Gi and 40 % left "
            "(node-a, GPU 1); it would fit on node-a, GPU 1, without default/one, default/two",
            id="no compute was asked for, so all of it",
        ),
        pytest.param(
            {"memory": "35Gi", "cores": "1", "count": 2},
            "request gpu needs 2 times 35Gi and 1 % of the compute of a GPU on one node, but at most 1 are allocatable there; it "
            "would fit on node-a without default/small",
            id="several GPUs",
        ),
    ],
)
def test_the_sentence_names_the_number_that_does_not_fit(asked: dict[str, Any], sentence: str) -> None:
    assert why(**asked) == [sentence]


def test_what_fits_is_no_reason() -> None:
    assert why(memory="60Gi", cores="40") == []


def test_unhealthy_gpus_are_named_and_those_with_a_remark_are_not() -> None:
    cluster = snapshot_of([slice_of("node-a", share_device(0, taints=(XID,)), share_device(1, gib=10, taints=(INFORMS,)))], [])

    assert why(cluster, memory="20Gi", cores="10") == [
        "request gpu needs 20Gi and 10 % of the compute of a GPU, but no GPU that could serve it is schedulable",
        "these GPUs are unschedulable: node-a, GPU 0 (xid 79)",
    ]


def test_node_with_a_full_disk_is_named() -> None:
    full = {"key": "manager.nvidia.com/disk-unwritable", "value": "ENOSPC", "effect": "NoSchedule"}

    assert why(snapshot_of([slice_of("node-a", share_device(0, taints=(full,)))], []), memory="20Gi", cores="10")[1:] == [
        "these GPUs are unschedulable: node-a, GPU 0 (disk-unwritable ENOSPC)",
        "the disk is full or read-only on node-a; `kubectl vgpu doctor node-a` names the directory",
    ]


def test_a_cluster_without_gpus_is_said_to_have_none() -> None:
    assert why(snapshot_of([]), memory="8Gi", cores="10") == [
        "request gpu needs 8Gi and 10 % of the compute of a GPU, but no node publishes any; run `kubectl vgpu doctor`"
    ]


def test_whole_gpu_request_needs_a_gpu_without_shares() -> None:
    cluster = snapshot_of(published("node-a", h100(0)), [claim("c", "one", "two", device="vgpu-0", gib=1, cores=1)])

    assert why(cluster, device_class="gpu-manager") == [
        "request gpu needs a whole GPU, but the only one is in use (node-a, GPU 0); it would fit on node-a, GPU 0, without "
        "default/one, default/two"
    ]


TWO_FREE = snapshot_of([slice_of("node-a", share_device(0), share_device(1)), slice_of("node-b", share_device(0))], [])


def _claim(*requests: dict[str, Any], distinct: bool = False) -> dict[str, Any]:
    """A claim of several requests. Each says its count and its memory."""
    wanted = [
        {
            "name": f"r{place}",
            "exactly": {
                "deviceClassName": "vgpu-manager",
                "count": request.get("count", 1),
                "capacity": {"requests": {"cores": "10", "memory": request["memory"]}},
            },
        }
        for place, request in enumerate(requests)
    ]
    constraints = [{"distinctAttribute": "manager.nvidia.com/uuid"}] if distinct else []
    return waiting_claim() | {"spec": {"devices": {"requests": wanted, "constraints": constraints}}}


def test_requests_that_fit_alone_but_not_together_are_told_as_one() -> None:
    asked = _claim({"memory": "60Gi", "count": 2}, {"memory": "30Gi"})

    assert verdict(TWO_FREE, asked).reasons == [
        "each request fits alone, but no node has room for all of them at once (r0: 2 times 60Gi and 10 % of the compute "
        "of a GPU; r1: 30Gi and 10 % of the compute of a GPU); even an idle node is too small for them; "
        "request at most 50Gi for each share, or split them across pods"
    ]
    assert verdict(TWO_FREE, _claim({"memory": "60Gi", "count": 2}, {"memory": "20Gi"})).reasons == []


def test_parts_on_different_gpus_need_as_many_gpus() -> None:
    two = _claim({"memory": "1Gi", "count": 2}, {"memory": "1Gi"}, distinct=True)

    assert "each request fits alone" in verdict(TWO_FREE, two).reasons[0]
    assert verdict(TWO_FREE, _claim({"memory": "1Gi", "count": 3}, distinct=True)).reasons == [
        "request r0 needs 3 GPUs on one node, but no node has more than 2; request at most 2"
    ]


def test_one_alternative_that_fits_is_enough() -> None:
    def alternative(name: str, memory: str) -> dict[str, Any]:
        return {"name": name, "deviceClassName": "vgpu-manager", "capacity": {"requests": {"memory": memory, "cores": "10"}}}

    def claim_of(*alternatives: dict[str, Any]) -> dict[str, Any]:
        return waiting_claim() | {"spec": {"devices": {"requests": [{"name": "gpu", "firstAvailable": list(alternatives)}]}}}

    large, small = alternative("large", "200Gi"), alternative("small", "8Gi")

    assert verdict(TWO_FREE, claim_of(large, small)).reasons == []
    assert verdict(TWO_FREE, claim_of(large)).reasons[0].startswith("request gpu/large needs 200Gi")


def test_an_unknown_device_class_is_named_with_those_that_exist() -> None:
    classes = read_listed_classes(
        [
            {"metadata": {"name": "shares"}, "spec": {"selectors": [{"cel": {"expression": _SHARES}}]}},
            {"metadata": {"name": "other"}},
        ]
    )

    cluster = snapshot_of([], classes=classes)

    assert why(cluster, device_class="vgpu") == [
        "request gpu names the device class vgpu, which does not exist; available classes: other, shares"
    ]
    assert why(cluster, device_class="shares") == [Mentions("no node publishes any")]
    assert why(cluster, device_class="mig.nvidia.com") == [Mentions("mig-manager", "components/nvidia-device-classes")]
    assert why(replace(cluster, classes=DEFAULT_CLASSES), device_class="vgpu-manger") == [
        "request gpu names the device class vgpu-manger, which you lack permission to read; the usual ones are gpu-admin, "
        "gpu-manager, mig-manager, vgpu-hotplug, vgpu-manager"
    ]


@pytest.mark.parametrize(
    ("expression", "sentences"),
    [
        (
            f"{_OURS}.productName == 'A100'",
            ["its selector requires `productName` to be `A100`; the GPUs have `NVIDIA H100 80GB HBM3`"],
        ),
        (
            f"{_OURS}.product == 'A100'",
            ["its selector names the attribute `product`, which no GPU has; did you mean `productName`?"],
        ),
        (
            "device.attributes['gpu.nvidia.com'].productName == 'A100'",
            ["its selector uses attributes of `gpu.nvidia.com`; this driver's attributes are in `manager.nvidia.com`"],
        ),
        (
            "device.capacity['manager.nvidia.com'].memory.compareTo(quantity('81Gi')) >= 0",
            ["its selector requires a GPU with 81Gi, but the largest has 80Gi"],
        ),
        (f"{_OURS}.productName == 'NVIDIA H100 80GB HBM3'", []),
        (f"{_OURS}.productName == 'A100' || true", []),
        (f"true // {_OURS}.productName == 'A100'", []),
        (f"({_OURS}.productName == 'A100') == false", []),
        (f"{_OURS}.productName == 'NVIDIA ' + 'H100 80GB HBM3'", []),
        (f"{_OURS}.minor in [0, 1]", []),
        (f"!false && -1 == {_OURS}['minor']", [Mentions("`minor`", "`-1`", "`0`")]),
        (f"{_OURS}.minor in [1, 2]", [Mentions("`1` or `2`")]),
        (f"{_OURS}.productName.startsWith('A100')", []),
    ],
)
def test_a_selector_that_matches_nothing_is_explained(expression: str, sentences: list[str]) -> None:
    found = {"productName": {"NVIDIA H100 80GB HBM3"}, "minor": {"0"}}

    assert list(explain_selector(expression, found, largest_bytes=80 << 30)) == sentences


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        ({}, "the pod does not tolerate its taint gpu=only"),
        ({"tolerations": [{"operator": "Exists"}]}, None),
        (
            {"tolerations": [{"key": "gpu", "value": "only"}], "nodeSelector": {"disk": "ssd"}},
            "it lacks the label disk=ssd of the pod's nodeSelector",
        ),
        ({"tolerations": [{"key": "gpu", "value": "only"}], "nodeSelector": {"zone": "a"}}, None),
        ({"tolerations": [{"operator": "Exists"}], **_needs("zone", "In", "b")}, "the pod's node affinity excludes it"),
        ({"tolerations": [{"operator": "Exists"}], **_needs("gpus", "Gt", "7")}, None),
        ({"tolerations": [{"operator": "Exists"}], **_needs("zone", "Gt", "7")}, "the pod's node affinity excludes it"),
    ],
)
def test_a_node_that_the_pod_may_not_use_has_a_reason(spec: dict[str, Any], reason: str | None) -> None:
    taint = {"key": "gpu", "value": "only", "effect": "NoSchedule"}
    node = {"metadata": {"name": "node-a", "labels": {"zone": "a", "gpus": "8"}}, "spec": {"taints": [taint]}}

    assert obstacle({"spec": spec}, node) == reason
    assert obstacle({"spec": {}}, {"metadata": {"name": "a"}, "spec": {"unschedulable": True}}) == "it is cordoned"


def test_containers_that_wait_or_fail_are_told_with_what_it_means() -> None:
    waiting = {"reason": "CreateContainerError", "message": "stat created-without-nri: no such file or directory"}
    statuses = [
        {"name": "main", "state": {"waiting": waiting}, "lastState": {"terminated": {"exitCode": 1}}},
        {"name": "new", "state": {"waiting": {"reason": "ContainerCreating"}}},
    ]
    troubles = [as_text(symptom.explanation) for symptom in container_symptoms({"status": {"containerStatuses": statuses}})]

    assert troubles == [
        "container main is waiting: CreateContainerError: stat created-without-nri: no such file or directory",
        "container main exited with code 1; if that was at its first CUDA call, see its log or registry's log",
    ]
    assert list(map(as_text, explain_known_messages(troubles))) == [
        "nri-plugin was unavailable when the container was created; kubelet will retry; "
        "if that lasts, an administrator finds the cause with `kubectl vgpu doctor`"
    ]


def test_pods_that_ask_the_classic_way_wait_for_a_node_with_enough() -> None:
    pods = [classic_pod("a", 6, node="node-a"), classic_pod("b", 1, node="node-b"), classic_pod("waits", 4)]
    cluster = snapshot_of([], [], [classic_node("node-a", 8), classic_node("node-b", 4)], pods)

    assert verdict(cluster, limits={"nvidia.com/gpu": "4"}).reasons == [
        "it requests 4 nvidia.com/gpu, but the most that a node has left is 3 of 4, on node-b; it would fit on node-a without "
        "default/a"
    ]
    assert verdict(cluster, limits={"nvidia.com/gpu": "3"}).fits
    assert verdict(snapshot_of([]), limits={"nvidia.com/gpu": "0"}).reasons == []
    assert verdict(snapshot_of([]), limits={"nvidia.com/gpu": "1"}).reasons == [Mentions("no node has any", "device-plugin")]


def test_the_latest_warning_is_told() -> None:
    events = [
        {"type": "Warning", "reason": "Old", "message": "before", "lastTimestamp": "2026-12-22T10:00:00Z"},
        {"type": "Warning", "reason": "New", "message": "now\n", "series": {"lastObservedTime": "2026-12-22T10:00:02Z"}},
        {"type": "Normal", "reason": "Pulled", "message": "fine", "lastTimestamp": "2026-12-22T10:00:03Z"},
    ]

    assert latest_warnings(events) == ["New: now", "Old: before"]
    assert latest_warnings([]) == []
