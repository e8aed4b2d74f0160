"""What `doctor`, `bundle` and `selftest` report about dynamic MIG and admin access."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_kubectl.commands.bundle.contents import collect
from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.commands.selftest.policy import kinds
from vgpu_kubectl.commands.selftest.policy.verdicts import instance
from vgpu_kubectl.commands.selftest.policy.verdicts.device import validate_device
from vgpu_kubectl.model.cluster import read_cluster
from vgpu_state.files.selftest_trials import DeviceResult, encode_trial
from vgpu_testkit.dra.values import MIB, gpu_uuid
from vgpu_testkit.dynamic_mig import dynamic_gpu, pool_settings, with_instance
from vgpu_testkit.kubectl.documents import Object, device_class, dra_metrics, our_pod
from vgpu_testkit.kubectl.in_process import json_output, opened_api
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.scenes.fragmented import CLAIMS, SLICES, USE
from vgpu_testkit.kubectl.scheduling import published, with_mig
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

WEBHOOK_OBJECTS = (
    "deployments",
    "services",
    "endpointslices",
    "validatingwebhookconfigurations",
    "mutatingwebhookconfigurations",
)
NO_WEBHOOK = Mentions("wrong:", "on node-a, but the webhook is not installed", "add components/webhook")


def gpu_setup(*, is_ready: bool = True) -> Object:
    pod = our_pod("gpu-setup", node="node-a", port=0, is_ready=is_ready)
    pod["metadata"]["labels"]["app.kubernetes.io/name"] = "vgpu-gpu-setup"
    del pod["spec"]["containers"][0]["ports"]
    return pod


@pytest.fixture
def node(terminal: Terminal) -> Terminal:
    """A working node with dynamic MIG and a static instance."""
    terminal.objects |= {"resourceslices": SLICES, "resourceclaims": CLAIMS, "nodes": [{"metadata": {"name": "node-a"}}]}
    terminal.objects["pods"] = [our_pod("dra-plugin", node="node-a", port=9401), gpu_setup()]
    terminal.answers[proxied("dra-plugin", 9401, "metrics")] = dra_metrics()
    return terminal


def findings(terminal: Terminal, *words: str) -> list[str]:
    found = (
        finding
        for finding in json_output(terminal, doctor, node="")["findings"]
        if any(word in finding["said"] for word in words)
    )
    return [f"{finding['verdict']}: {finding['said']} → {finding['advice']}" for finding in found]


def test_a_working_node_has_no_failure(node: Terminal) -> None:
    assert findings(node, "MIG", "schedulable", "hold a GPU, but dra-plugin") == [
        Mentions("ok: all published GPUs are schedulable (2)"),
        "ok: MIG placements are published on node-a → ",
    ]


@pytest.mark.parametrize(
    ("reason", "fact"),
    [
        ("mig-mode", "no GPU is in MIG mode → drain the node"),
        ("gpu-setup", "add components/gpu-setup"),
        ("mig-manager", "nvidia.com/mig.config"),
        ("profiles", "migProfiles"),
        ("cluster", "DRAPartitionableDevices"),
        ("from-a-later-release", "from-a-later-release"),
    ],
)
def test_a_pool_without_placements_is_reported_with_the_cause(node: Terminal, reason: str, fact: str) -> None:
    node.objects["resourceslices"] = published("node-a", with_mig(2))
    node.answers[proxied("dra-plugin", 9401, "metrics")] += f'vgpu_dra_dynamic_mig_unavailable{{reason="{reason}"}} 1.0\n'

    assert findings(node, "MIG") == [Mentions("wrong: dynamic MIG is enabled on node-a, but placements are missing", fact)]


@pytest.mark.parametrize(
    ("pods", "facts"),
    [([], ("no gpu-setup pod runs on node-a", "add components/gpu-setup")), ([gpu_setup(is_ready=False)], ("is not ready",))],
)
def test_an_unavailable_gpu_setup_is_reported(node: Terminal, pods: list[Object], facts: tuple[str, ...]) -> None:
    node.objects["pods"][1:] = pods

    assert findings(node, "gpu-setup") == [Mentions("wrong:", *facts)]


@pytest.mark.parametrize(("slices", "expected"), [(SLICES, [NO_WEBHOOK]), (published("node-a", with_mig(2)), [])])
def test_only_placements_require_the_webhook(node: Terminal, slices: list[Object], expected: list[str]) -> None:
    node.objects |= {"resourceslices": slices, "clusterroles": []} | {key: [] for key in WEBHOOK_OBJECTS}

    assert findings(node, "webhook") == expected


def test_a_webhook_that_the_user_cannot_see_is_not_called_missing(node: Terminal) -> None:
    assert findings(node, "webhook") == [Mentions("note:", "were not checked")]


@pytest.mark.parametrize(("blocked", "fact"), [(1, "some MIG placements of these GPUs"), (8, "these GPUs are unschedulable")])
def test_an_instance_that_is_not_published_is_reported(node: Terminal, blocked: int, fact: str) -> None:
    stuck = replace(dynamic_gpu(2), blocked_slices=frozenset(range(blocked)))
    node.objects["resourceslices"] = published("node-a", stuck, settings=pool_settings())

    assert findings(node, "unschedulable") == [Mentions("wrong:", fact, "(mig-blocked): node-a/2", "nvidia-smi mig -lgi")]


def test_the_admin_device_requires_its_class(node: Terminal) -> None:
    assert findings(node, "gpu-admin") == [Mentions("wrong: the device class gpu-admin is missing")]

    node.objects["deviceclasses"].append(device_class("gpu-admin", "admin"))

    assert findings(node, "gpu-admin") == []


def test_the_bundle_has_the_log_of_gpu_setup(node: Terminal) -> None:
    node.answers["/api/v1/namespaces/vgpu-manager/pods/gpu-setup/log"] = "instance created"

    with opened_api(node) as api:
        assert dict(collect(api, ""))["services/node-a/gpu-setup/gpu-setup/log.txt"] == b"instance created"


def test_selftest_requests_a_placement_only_if_one_is_open() -> None:
    full = published("node-a", with_instance(dynamic_gpu(0), "7g.80gb", 0), settings=pool_settings())

    assert [kinds.has_placements(slices) for slices in (SLICES, full, published("node-a", with_mig(0)))] == [True, False, False]


@pytest.mark.parametrize(
    ("changes", "failures"),
    [
        ({}, []),
        ({"uuid": gpu_uuid(2)[4:].replace("-", "")}, [Mentions("not that of the whole GPU")]),
        ({"total_bytes": 20096 * MIB}, [Mentions("has 9984 MiB")]),
        ({"multiprocessors": 32}, [Mentions("has 16 multiprocessors")]),
    ],
)
def test_selftest_compares_the_instance_with_its_placement(changes: dict[str, Any], failures: list[str]) -> None:
    device = next(
        device
        for resource_slice in SLICES
        for device in resource_slice["spec"].get("devices", ())
        if device["name"] == "gpu-2-mig-19-6-1"
    )
    result = DeviceResult(count=1, uuid="ab" * 16, total_bytes=9984 * MIB, multiprocessors=16, largest_bytes=9600 * MIB)

    checks = validate_device(encode_trial(replace(result, **changes)), "mig", device=device, node=None)

    assert [check.message for check in checks if check.name == "device" and check.result != "pass"] == failures


def test_selftest_requires_that_the_monitor_sees_the_instance() -> None:
    assert instance.validate_created(USE, "left").message == "reports the instance gpu-2-mig-19-2-1 with 9984 MiB"
    assert instance.validate_created(USE, "other").result == "fail"


def test_selftest_finds_an_instance_that_no_claim_accounts_for() -> None:
    def results(claims: list[Object]) -> list[str]:
        return [instance.validate_destroyed(USE, gpu).result for gpu in read_cluster(SLICES, claims).gpus]

    assert (results(CLAIMS), results(CLAIMS[1:])) == (["pass", "pass"], ["fail", "pass"])
