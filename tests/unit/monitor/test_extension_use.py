"""The monitor and `vgpuctl` count an extension's record for its target, once."""

import json
from dataclasses import replace

import pytest

from vgpu_gpus.use import GpuSample, ProcessUsage
from vgpu_kubectl.model.pod_parts import GpuAmount
from vgpu_kubectl.model.use import gpus_of
from vgpu_kubectl.sources.node.claims_tree import KnownClaim, cluster_of, parts_in, with_holders
from vgpu_monitor.metrics import make_registry
from vgpu_monitor.policy.container_use import container_usage
from vgpu_monitor.policy.facts import ClaimFacts, Facts, GpuFacts
from vgpu_monitor.policy.gpu_use import gpu_usage
from vgpu_state.claims import ComputePolicy, Consumed, PreparedHotplug
from vgpu_state.objects.extensions import Extension, ExtensionState, Target
from vgpu_state.usage import NodeUsage, PhysicalGpuUsage, decode_usage, encode_usage
from vgpu_testkit.dra.values import BINDING, GIB, OTHER_POD, POD, RECORD, RUNTIME_ID, TRAINER, gpu_uuid

OWN = ClaimFacts(record=replace(RECORD, results=(TRAINER,)), bindings=(BINDING,))  # 40 GiB and 50 % of GPU 5
_SAME = {name: getattr(TRAINER, name) for name in ("request", "pool", "share_id", "cdi_device", "grant")}
_HOTPLUG = PreparedHotplug(**_SAME, device="hotplug", gpus=(gpu_uuid(5), gpu_uuid(6)))
OPT_IN = replace(OWN, record=replace(RECORD, claim=replace(RECORD.claim, name="plug"), results=(_HOTPLUG,)))
TARGET = Target(pod=POD, container=BINDING.container)


def extension(gpu: int = 5, state: str = "active", target: Target = TARGET) -> ClaimFacts:
    """8 GiB and 10 % more."""
    share = replace(
        TRAINER, device=f"vgpu-{gpu}", gpu_uuid=gpu_uuid(gpu), consumed=Consumed(cores_percent=10, memory_bytes=8 * GIB)
    )
    added = Extension(target=target, home=RECORD.claim.uid, state=ExtensionState(state))
    record = replace(RECORD, claim=replace(RECORD.claim, name=f"more-{gpu}"), extension=added, results=(share,))
    return ClaimFacts(record=record, bindings=())


def usage(*claims: ClaimFacts) -> NodeUsage:
    """The target uses 3 GiB of each GPU."""
    sizes = [
        PhysicalGpuUsage(index=index, number=index, uuid=gpu_uuid(index), model="H100", memory_bytes=80 * GIB) for index in (5, 6)
    ]
    processes = (ProcessUsage(pid=1, memory_bytes=3 * GIB, compute_percent=7),)
    gpus = GpuFacts(gpus=tuple(GpuSample(use=usage, processes=processes) for usage in sizes), container_by_pid={1: RUNTIME_ID})
    facts = Facts(
        gpus=gpus, claims=claims, health=None, listed=(), names={}, virtual_memory=None, advertised=None, driver_memory=None
    )
    return decode_usage(encode_usage(NodeUsage(node="node-a", gpus=gpu_usage(facts), containers=container_usage(facts))))


def gib(metric: str, *claims: ClaimFacts) -> list[tuple[str, str, float]]:
    """The GPU, the claim and the value of each series."""
    families = make_registry(lambda: usage(*claims), lambda: {"health": False}, stuck=dict).collect()
    samples = [sample for family in families for sample in family.samples if sample.name == f"vgpu_{metric}_bytes"]
    return [(sample.labels["gpu"], sample.labels.get("claim", ""), sample.value / GIB) for sample in samples]


def known(*claims: ClaimFacts) -> list[KnownClaim]:
    return [KnownClaim(record=claim.record, holders=claim.bindings) for claim in claims]


@pytest.mark.parametrize(("state", "limit"), [("active", 48), ("releasing", 40), ("orphaned", 40)])
def test_a_resize_changes_the_limit_in_the_same_series(state: str, limit: int) -> None:
    claims = extension(5, state), OPT_IN, OWN

    assert gib("container_memory_limit", *claims) == [("5", "two-workers", limit)]
    assert gib("container_memory_used", *claims) == [("5", "two-workers", 3)]
    assert gib("gpu_memory_given", *claims) == [("5", "", 48), ("6", "", 0)]


@pytest.mark.parametrize(("state", "limit"), [("active", 8), ("releasing", 0)])
def test_an_attached_gpu_has_a_series_until_it_is_released(state: str, limit: int) -> None:
    assert gib("container_memory_limit", OPT_IN, extension(6, state)) == [("6", "plug", limit)]
    assert gib("container_memory_used", OPT_IN, extension(6, state)) == [("6", "plug", 3)]


def test_an_opt_in_alone_is_no_gpu() -> None:
    assert usage(OPT_IN).containers == ()
    assert cluster_of(known(OPT_IN)).gpus == ()


@pytest.mark.parametrize("target", [replace(TARGET, pod=OTHER_POD), replace(TARGET, container="other")])
def test_an_extension_of_another_container_adds_nothing(target: Target) -> None:
    assert gib("container_memory_limit", OWN, extension(target=target)) == [("5", "two-workers", 40)]


@pytest.mark.parametrize(("policy", "percent"), [(ComputePolicy.FIXED, 60), (ComputePolicy.NONE, None)])
def test_the_compute_policy_of_the_target_applies(policy: ComputePolicy, percent: int | None) -> None:
    (part,) = usage(replace(OWN, record=replace(OWN.record, policy=policy)), extension()).containers[0].parts

    assert (part.compute_limit_percent, part.extensions) == (percent, ("more-5",))


def test_the_document_of_an_older_monitor_has_no_extensions() -> None:
    document = json.loads(encode_usage(usage(OWN)))
    del document["containers"][0]["parts"][0]["extensions"]

    assert decode_usage(json.dumps(document).encode()).containers[0].parts[0].extensions == ()


@pytest.mark.parametrize("state", ["active", "releasing"])
def test_vgpuctl_shows_what_is_allocated_with_and_without_the_monitor(state: str) -> None:
    claims = extension(5, state), extension(6, state), OPT_IN, OWN
    recorded = cluster_of(known(*claims))

    for cluster, used in ((recorded, None), (with_holders(gpus_of(usage(*claims)), recorded), 3 * GIB)):
        assert [
            (holder.pods, holder.claim, holder.memory_bytes, holder.memory_used_bytes)
            for gpu in cluster.gpus
            for holder in gpu.holders
        ] == [
            (("two-workers-0",), "two-workers", 48 * GIB, used),
            (("two-workers-0",), "more-6", 8 * GIB, used),
        ]


def test_vgpuctl_shows_the_reserved_cores_of_a_share_without_a_compute_limit() -> None:
    unthrottled = replace(OWN, record=replace(OWN.record, policy=ComputePolicy.NONE))

    cluster = with_holders(gpus_of(usage(unthrottled)), cluster_of(known(unthrottled)))

    assert [(holder.cores_percent, holder.memory_used_bytes) for gpu in cluster.gpus for holder in gpu.holders] == [(50, 3 * GIB)]


def test_vgpuctl_describes_the_totals() -> None:
    parts = parts_in(known(extension(5), extension(6), OPT_IN, OWN), pod="research/two-workers-0")

    assert [(part.device, part.given, list(part.extensions)) for part in parts] == [
        ("vgpu-5", GpuAmount(memory_bytes=48 * GIB, cores_percent=60), ["more-5"]),
        ("vgpu-6", GpuAmount(memory_bytes=8 * GIB, cores_percent=10), ["more-6"]),
    ]
