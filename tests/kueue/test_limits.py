"""What docs/operate/queues.md says that Kueue counts, and cannot count."""

import pytest

from vgpu_simulator.cluster.api import Object
from vgpu_testkit.cluster.kueue import QUEUED, Kueue
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import SLEEP, Box, Namespace, claim_spec, only, pod, request

_MEMORY = "manager.nvidia.com/gpu-memory"
_SHARE = request("gpu", memory="8Gi", cores="10")
_SLEEPER = Box(script=SLEEP)


def _exactly(device_class: str, **more: object) -> Object:
    return {"name": "gpu", "exactly": {"deviceClassName": device_class, **more}}


def _legacy_pod() -> Object:
    document = pod({}, _SLEEPER)
    del document["spec"]["resourceClaims"]
    document["spec"]["containers"][0]["resources"] = {"limits": {"nvidia.com/gpumem": 4096}}
    return document


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        (only(_SHARE, "minor == 3"), {_MEMORY: "8Gi"}),
        (request("gpu", memory="8Gi", cores="10", count=2), {_MEMORY: "16Gi"}),
        (_exactly("vgpu-manager", capacity={"requests": {"cores": "10"}}), {_MEMORY: "81079Mi"}),
    ],
    ids=["selector", "count", "no-memory"],
)
def test_share_is_charged_by_its_memory(namespace: Namespace, kueue: Kueue, asked: Object, expected: Object) -> None:
    kueue.submit("job", pod(namespace.template(claim_spec(asked)), _SLEEPER))

    assert kueue.usage("job") == expected


@pytest.mark.parametrize(
    ("asked", "words"),
    [
        ({"name": "gpu", "firstAvailable": [{"name": "a", **_SHARE["exactly"]}]}, "FirstAvailable device selection is not"),
        (_exactly("gpu-manager", allocationMode="All"), "AllocationMode 'All' is not supported"),
        (_exactly("vgpu-hotplug"), "DeviceClass vgpu-hotplug is not mapped"),
    ],
    ids=["firstAvailable", "All", "unmapped"],
)
def test_job_with_an_unsupported_request_is_not_admitted(namespace: Namespace, kueue: Kueue, asked: Object, words: str) -> None:
    kueue.submit("job", pod(namespace.template(claim_spec(asked)), _SLEEPER))

    kueue.wait_condition("job", "QuotaReserved", words)


def test_job_with_a_direct_claim_is_not_admitted(namespace: Namespace, kueue: Kueue) -> None:
    kueue.submit("job", pod(namespace.claim(claim_spec(_SHARE)), _SLEEPER))

    kueue.wait_condition("job", "QuotaReserved", "does not support use of resource claims")


def test_legacy_names_count_as_a_share_in_a_pod_but_not_in_a_job(namespace: Namespace, kueue: Kueue) -> None:
    plain = _legacy_pod()
    plain["metadata"]["labels"] = QUEUED

    kueue.submit("job", _legacy_pod())
    name = namespace.run(plain)

    assert kueue.usage(name) == {_MEMORY: "4Gi"}
    kueue.wait_condition("job", "QuotaReserved", "resource nvidia.com/gpumem unavailable in ClusterQueue")


def test_admitted_job_stays_pending_if_uncounted_cores_are_used_up(namespace: Namespace, kueue: Kueue) -> None:
    all_cores = namespace.template(claim_spec(request("gpu", memory="1Gi", cores="100", count=8)))
    kueue.submit("first", pod(all_cores, _SLEEPER))
    (first,) = kueue.wait_pods("first")
    namespace.wait_running(first)

    kueue.submit("second", pod(namespace.template(claim_spec(_SHARE)), _SLEEPER))

    (second,) = kueue.wait_pods("second")
    namespace.wait_event(second, "cannot allocate all claims")
    assert f"without default/{first}" in kubectl_vgpu(kueue.cluster, "why", second)


def test_resize_is_not_charged(namespace: Namespace, kueue: Kueue) -> None:
    kueue.submit("job", pod(namespace.template(claim_spec(_SHARE)), _SLEEPER))
    (name,) = kueue.wait_pods("job")
    namespace.wait_running(name)

    assert "has 16Gi" in kubectl_vgpu(kueue.cluster, "resize", name, "--memory=16Gi")
    assert kueue.usage("job") == {_MEMORY: "8Gi"}
