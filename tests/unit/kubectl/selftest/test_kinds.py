"""Which kind of GPU the self-test chooses, and how its pod and its claim request it."""

import subprocess
from argparse import ArgumentTypeError
from pathlib import Path
from typing import Any

import pytest

from vgpu_kubectl.commands.selftest import offers
from vgpu_kubectl.commands.selftest.policy import kinds as policy_kinds
from vgpu_kubectl.commands.selftest.policy import manifests, pod_check
from vgpu_kubectl.commands.selftest.policy.kinds import Scope
from vgpu_testkit.kubectl.documents import Object, claim, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.terminal import Terminal

_LIMIT = 2 << 30
_SHARE = share_device(0)
_MEMORY_ONLY = _SHARE | {"attributes": _SHARE["attributes"] | {"memoryOnly": {"bool": True}}}
_RETIRED = share_device(0, taints=({"key": "manager.nvidia.com/retired-kind", "effect": "NoSchedule"},))
_UNENFORCED = share_device(0, taints=({"key": "manager.nvidia.com/limits-not-kept", "effect": "NoSchedule"},))
_GPU = {"name": "gpu-0", "attributes": {"type": {"string": "gpu"}}}
_MIG = {"name": "gpu-1-mig-19-0-1", "attributes": {"type": {"string": "mig"}}}
_HOTPLUG = {"name": "hotplug", "attributes": {"type": {"string": "hotplug"}}}
_INSTALLED = {
    "containers": [{"name": "device-plugin", "image": "example.com/device:7"}],
    "runtimeClassName": "nvidia",
    "nodeSelector": {"manager.nvidia.com/vgpu": "true"},
}


def _node(name: str, **allocatable: str) -> Object:
    return {"metadata": {"name": name}, "status": {"allocatable": allocatable, "capacity": dict.fromkeys(allocatable, "8")}}


def _chosen(terminal: Terminal, node: Object | None = None) -> str:
    with opened_api(terminal) as api:
        return offers.choose_kind(api, node, "")


@pytest.mark.parametrize(
    ("devices", "kinds"),
    [
        ([_MIG, _GPU, _SHARE, _HOTPLUG], ["share", "gpu", "mig"]),
        ([_GPU, _MEMORY_ONLY], ["memory-only", "gpu"]),
        ([_GPU, _RETIRED], ["gpu"]),
        ([_GPU, _UNENFORCED], ["share", "gpu"]),
        ([_HOTPLUG], []),
    ],
)
def test_shares_are_preferred_even_if_they_are_broken(devices: list[Object], kinds: list[str]) -> None:
    assert policy_kinds.published([slice_of("node-a", *devices)]) == kinds


def test_a_named_node_is_tested_with_its_own_kind(terminal: Terminal) -> None:
    terminal.objects["resourceslices"] = [slice_of("node-a", _SHARE), slice_of("node-b", _GPU)]

    assert (_chosen(terminal), _chosen(terminal, _node("node-b"))) == ("share", "gpu")


@pytest.mark.parametrize(
    ("resources", "kind"),
    [
        ({"nvidia.com/gpu": "8", "nvidia.com/mig-1g.10gb": "7"}, "nvidia.com/gpu"),
        ({"nvidia.com/gpu": "0", "nvidia.com/gpu.shared": "8"}, "nvidia.com/gpu.shared"),
        (None, "nvidia.com/gpu"),
    ],
)
def test_device_plugin_alone_is_tested_with_what_it_advertises(
    terminal: Terminal, resources: dict[str, str] | None, kind: str
) -> None:
    """Without resources, the user cannot list Nodes. Another plugin serves node-b."""
    nodes = resources and [_node("node-a", **resources), _node("node-b", **{"nvidia.com/gpu": "8"})]
    terminal.objects |= {"resourceslices": [], "nodes": nodes, "pods": [our_pod("device-plugin", node="node-a", port=9405)]}

    assert _chosen(terminal) == kind


def test_a_share_is_tested_if_the_user_cannot_see_what_dra_plugin_publishes(terminal: Terminal) -> None:
    pods = [our_pod(service, node="node-a", port=9405) for service in ("dra-plugin", "device-plugin")]
    terminal.objects |= {"resourceslices": None, "nodes": [_node("node-a", **{"nvidia.com/gpu": "1"})], "pods": pods}

    assert _chosen(terminal) == "share"


def test_a_kind_that_is_not_published_fails_at_once(terminal: Terminal) -> None:
    terminal.objects["resourceslices"] = [slice_of("node-a", _SHARE, _GPU)]

    shown = terminal.type("selftest", "--kind", "mig")

    lines = shown.stdout.splitlines()
    assert (shown.returncode, lines[0]) == (1, "FAIL  pod      the cluster publishes no device of the kind mig")
    assert lines[-1] == "→ name another node, or use --kind share or gpu"


@pytest.mark.parametrize(
    ("scope", "request_"),
    [
        (Scope(kind="share"), {"deviceClassName": "vgpu-manager", "cores": "1", "memory": "2048Mi"}),
        (Scope(kind="share", has_compute=True), {"deviceClassName": "vgpu-manager", "cores": "30", "memory": "2048Mi"}),
        (Scope(kind="memory-only", has_compute=True), {"deviceClassName": "vgpu-memory-only", "cores": "1", "memory": "2048Mi"}),
        (Scope(kind="gpu", has_compute=True), {"deviceClassName": "gpu-manager"}),
        (Scope(kind="mig"), {"deviceClassName": "mig-manager"}),
    ],
)
def test_the_claim_requests_its_kind(scope: Scope, request_: Object) -> None:
    planned = policy_kinds.adapt_claim(manifests.plan_claim({"metadata": {"name": "test", "uid": "7"}}, _LIMIT), scope)

    exactly = planned["spec"]["devices"]["requests"][0]["exactly"]
    assert {"deviceClassName": exactly["deviceClassName"], **exactly.get("capacity", {}).get("requests", {})} == request_


def test_a_pod_with_an_extended_resource_runs_like_device_plugin_and_has_no_claim() -> None:
    scope = Scope(kind="nvidia.com/gpu")
    pod = manifests.plan_pod(_INSTALLED, None, claim="c", limit_bytes=_LIMIT, namespace=None)

    spec = policy_kinds.adapt_pod(pod, _INSTALLED, scope, policy_kinds.plan_trials(scope, 60))

    (container,) = spec["containers"]
    assert (spec["runtimeClassName"], spec["nodeSelector"]) == ("nvidia", {"manager.nvidia.com/vgpu": "true"})
    assert ("resourceClaims" in spec, container["image"]) == (False, "example.com/device:7")
    assert container["resources"] == {
        "requests": {"cpu": "100m", "memory": "256Mi", "nvidia.com/gpu": "1"},
        "limits": {"cpu": "1", "memory": "2Gi", "nvidia.com/gpu": "1"},
    }


def test_pod_with_a_share_keeps_its_claim() -> None:
    pod, scope = manifests.plan_pod(_INSTALLED, None, claim="c", limit_bytes=_LIMIT, namespace=None), Scope(kind="share")

    spec = policy_kinds.adapt_pod(pod, _INSTALLED, scope, policy_kinds.plan_trials(scope, 60))

    assert ("resourceClaims" in spec, spec["containers"][0]["resources"]["claims"]) == (True, [{"name": "gpu"}])


def test_pod_with_an_extended_resource_needs_no_runtime_class() -> None:
    installed, scope = {"containers": _INSTALLED["containers"]}, Scope(kind="nvidia.com/gpu")
    pod = manifests.plan_pod(installed, None, claim="c", limit_bytes=_LIMIT, namespace=None)

    assert "runtimeClassName" not in policy_kinds.adapt_pod(pod, installed, scope, policy_kinds.plan_trials(scope, 60))


def test_cuda_image_gives_the_probe_its_runtime_and_gets_no_gpu(tmp_path: Path) -> None:
    scope = Scope(kind="share", cuda_image="example.com/cuda:12")
    pod = manifests.plan_pod(_INSTALLED, None, claim="c", limit_bytes=_LIMIT, namespace=None)
    (image := tmp_path / "image/lib").mkdir(parents=True)
    (image / "libcudart.so.12.4.127").touch()
    (image / "libcudart.so.12").symlink_to("libcudart.so.12.4.127")
    (volume := tmp_path / "volume").mkdir()

    spec = policy_kinds.adapt_pod(pod, _INSTALLED, scope, policy_kinds.plan_trials(scope, 60))

    (copier,), (probe,) = spec["initContainers"], spec["containers"]
    assert (copier["image"], "claims" in copier["resources"]) == ("example.com/cuda:12", False)
    assert copier["volumeMounts"] == probe["volumeMounts"] == [{"name": "cuda-runtime", "mountPath": "/opt/cuda-runtime"}]
    script = copier["command"][2].replace("find / ", "find image ").replace("/opt/cuda-runtime", "volume")
    subprocess.run([*copier["command"][:2], script], cwd=tmp_path, check=True)
    assert [file.name for file in volume.iterdir()] == ["libcudart.so.12.4.127"]


def test_cuda_image_that_does_not_work_is_named() -> None:
    def pod(**state: Any) -> dict[str, Any]:
        return {"status": {"initContainerStatuses": [{"name": "cuda-runtime", "image": "cuda:12", "state": state}]}}

    assert "--cuda-image" in pod_check.remedy_if_blocked(pod(waiting={"reason": "ErrImagePull"}))
    assert pod_check.explain_terminated(pod(terminated={"exitCode": 128}), "").message == "cannot copy libcudart from cuda:12"


def test_claim_selects_a_placement_and_configures_its_strategy() -> None:
    planned = manifests.plan_claim({"metadata": {"name": "test", "uid": "7"}}, _LIMIT)

    dynamic = policy_kinds.adapt_claim(planned, Scope(kind="mig", is_dynamic=True))["spec"]["devices"]
    sliced = policy_kinds.adapt_claim(planned, Scope(kind="gpu", strategy="time-slice"))["spec"]["devices"]

    assert dynamic["requests"][0]["exactly"]["selectors"] == [
        {"cel": {"expression": "device.attributes['manager.nvidia.com'].uuid == ''"}}
    ]
    assert sliced["config"][0]["opaque"]["parameters"]["sharing"]["timeSlicingConfig"] == {"interval": "Long"}


@pytest.mark.parametrize(("kind", "duration_s"), [("share", 150), ("memory-only", 0)])
def test_compute_trials_are_planned_only_for_a_share_with_a_compute_limit(kind: str, duration_s: int) -> None:
    assert policy_kinds.compute_duration_s(policy_kinds.plan_trials(Scope(kind=kind, has_compute=True), 60)) == duration_s


def test_kind_is_a_class_or_an_extended_resource() -> None:
    assert [policy_kinds.parse_kind(kind) for kind in ("mig", "nvidia.com/gpu")] == ["mig", "nvidia.com/gpu"]
    with pytest.raises(ArgumentTypeError, match="is not a valid kind"):
        policy_kinds.parse_kind("vgpu")


def test_devices_of_another_driver_are_not_tested() -> None:
    foreign = slice_of("node-a", _GPU)
    foreign["spec"]["driver"] = "gpu.nvidia.com"

    assert policy_kinds.published([foreign, slice_of("node-a", _MIG)]) == ["mig"]


def test_the_allocated_device_is_found_on_its_own_node() -> None:
    slices = [slice_of("node-a", _MEMORY_ONLY), slice_of("node-b", share_device(1), _SHARE)]

    assert policy_kinds.find_allocated(claim("test", node="node-b", device="vgpu-0"), slices) == _SHARE
