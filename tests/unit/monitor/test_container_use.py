"""What containers may use of their GPUs, and what they use."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_gpus.use import GpuSample, MigSample, ProcessUsage
from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_monitor.policy.container_use import container_usage
from vgpu_monitor.policy.facts import ClaimFacts, Facts, GpuFacts, NamedContainer
from vgpu_state.claims import ClaimRecord, ComputePolicy, Consumed, HolderState
from vgpu_state.files.vgpu_config import Limits, Slot
from vgpu_state.ids import ClaimUid, ContainerName
from vgpu_state.usage import ContainerUsage, DeviceUsage, PhysicalGpuUsage
from vgpu_testkit.dra.values import (
    BINDING,
    EAGER_RECORD,
    GIB,
    LISTED,
    MIG,
    NEXT_RUNTIME_ID,
    OTHER_ID,
    OTHER_POD,
    POD,
    RECORD,
    RUNTIME_ID,
    SERVER,
    SLICE,
    TRAINER,
    WHOLE,
    gpu_uuid,
)

HOLDS_TRAINER = ClaimFacts(record=RECORD, bindings=(BINDING,))


def on_gpu(index: int, *processes: ProcessUsage) -> GpuSample:
    use = PhysicalGpuUsage(index=index, number=index, uuid=gpu_uuid(index), model="H100", memory_bytes=80 * GIB)
    return GpuSample(use=use, processes=processes)


def process(pid: int, *, gib: int | None = 1, percent: int | None = 10) -> ProcessUsage:
    return ProcessUsage(pid=pid, memory_bytes=None if gib is None else gib * GIB, compute_percent=percent)


def containers(*claims: ClaimFacts, gpus: GpuFacts | None = None, **others: Any) -> tuple[ContainerUsage, ...]:
    others = {"advertised": None, "driver_memory": None} | others
    known = {"claims": claims, "health": None, "listed": (), "names": {}, "virtual_memory": None} | others
    return container_usage(Facts(gpus=gpus or GpuFacts(gpus=()), **known))


def part_with_policy(policy: ComputePolicy, consumed: Consumed = TRAINER.consumed) -> DeviceUsage:
    record = replace(RECORD, policy=policy, results=(replace(TRAINER, consumed=consumed),))
    ((part,),) = (container.parts for container in containers(ClaimFacts(record=record, bindings=(BINDING,))))
    return part


def test_a_container_uses_what_its_processes_use() -> None:
    gpus = GpuFacts(
        gpus=(on_gpu(5, process(1), process(2, gib=3, percent=25), process(3, gib=50), process(4, gib=9)),),
        container_by_pid={1: RUNTIME_ID, 2: RUNTIME_ID, 3: OTHER_ID},
    )

    assert containers(HOLDS_TRAINER, gpus=gpus) == (
        ContainerUsage(
            namespace="research",
            pod="two-workers-0",
            pod_uid="0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11",
            container="train",
            parts=(
                DeviceUsage(
                    gpu_uuid=gpu_uuid(5),
                    device="vgpu-5",
                    claim="two-workers",
                    memory_limit_bytes=40 * GIB,
                    memory_used_bytes=4 * GIB,
                    compute_limit_percent=50,
                    compute_used_percent=35,
                    processes=2,
                ),
            ),
        ),
    )


def test_use_is_not_known_where_the_driver_does_not_tell_it() -> None:
    silent = GpuFacts(gpus=(replace(on_gpu(5), processes=None),))
    partly = GpuFacts(
        gpus=(on_gpu(5, process(1), process(2, gib=None, percent=None)),), container_by_pid={1: RUNTIME_ID, 2: RUNTIME_ID}
    )

    for gpus, processes in ((None, None), (silent, None), (partly, 2)):
        ((part,),) = (container.parts for container in containers(HOLDS_TRAINER, gpus=gpus))
        assert (part.memory_used_bytes, part.compute_used_percent, part.processes) == (None, None, processes)
        assert part.memory_limit_bytes == 40 * GIB


def test_the_limits_are_those_that_the_library_reads() -> None:
    slot = Slot(uuid=gpu_uuid(5), memory_bytes=20 * GIB, real_memory_bytes=20 * GIB, cores_percent=0, ceiling_percent=0)
    head = {
        "pod_uid": "",
        "pod_name": "",
        "pod_namespace": "",
        "container_name": "",
        "driver_version": "",
        "cuda_version": (12, 4),
    }
    other = Limits(**head, slots={5: replace(slot, memory_bytes=GIB)})
    held = replace(HOLDS_TRAINER, limits={OTHER_ID: other, RUNTIME_ID: Limits(**head, slots={5: slot})})

    ((part,),) = (container.parts for container in containers(held))

    assert (part.memory_limit_bytes, part.compute_limit_percent) == (20 * GIB, 100)


def test_shares_of_one_gpu_are_one_part() -> None:
    """The enforcement library adds them up, so a process's usage cannot be attributed to one of them."""
    other = replace(
        RECORD,
        claim=replace(RECORD.claim, name="more", uid=ClaimUid("4f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10")),
        results=(replace(SERVER, gpu_uuid=gpu_uuid(5)),),
    )
    further = replace(BINDING, grants=(SERVER.grant.key,), home=RECORD.claim.uid)

    ((part,),) = (container.parts for container in containers(HOLDS_TRAINER, ClaimFacts(record=other, bindings=(further,))))

    assert (part.claim, part.memory_limit_bytes, part.compute_limit_percent) == ("two-workers,more", 48 * GIB, 70)


def test_compute_has_no_limit_where_none_is_enforced() -> None:
    assert part_with_policy(ComputePolicy.NONE).compute_limit_percent is None
    assert part_with_policy(ComputePolicy.FIXED, Consumed(cores_percent=0, memory_bytes=GIB)).compute_limit_percent is None
    assert part_with_policy(ComputePolicy.BALANCE).compute_limit_percent == 50


def test_only_containers_that_hold_a_share_now_are_shown() -> None:
    record: ClaimRecord = RECORD
    stopped = replace(BINDING, state=HolderState.STOPPED)
    server = replace(BINDING, pod=OTHER_POD, runtime_id=OTHER_ID, container=ContainerName("serve"), grants=(SERVER.grant.key,))

    assert [container.container for container in containers(ClaimFacts(record=record, bindings=(stopped, server)))] == ["serve"]
    assert containers(claims=None, listed=None, names=None) == ()


# What kubelet says of a container, and the link to its log.
TRAIN = NamedContainer(namespace=POD.namespace, pod=POD.name, pod_uid=POD.uid, container="train", attempt=1)


def listed(*devices: str, plugin: str = "") -> ContainerDevices:
    return ContainerDevices(
        namespace=POD.namespace,
        pod=POD.name,
        container="train",
        claimed=frozenset(replace(LISTED, device=device, share_id=None) for device in devices),
        plugin_devices={"nvidia.com/gpu": frozenset({plugin})} if plugin else {},
    )


def test_a_whole_gpu_belongs_to_the_container_that_kubelet_names() -> None:
    claim = ClaimFacts(record=replace(RECORD, results=(WHOLE, SLICE)), bindings=())
    gpus = GpuFacts(gpus=(on_gpu(2, process(1, gib=30), process(2)),), container_by_pid={1: RUNTIME_ID, 2: OTHER_ID})
    names = {RUNTIME_ID: TRAIN, NEXT_RUNTIME_ID: replace(TRAIN, attempt=0)}

    (train,) = containers(claim, gpus=gpus, listed=(listed("gpu-2", "nic-0"),), names=names)

    assert (train.pod, train.pod_uid, train.container) == ("two-workers-0", POD.uid, "train")
    assert train.parts == (
        DeviceUsage(
            gpu_uuid=gpu_uuid(2),
            device="gpu-2",
            claim="two-workers",
            memory_used_bytes=30 * GIB,
            compute_used_percent=10,
            processes=1,
        ),
    )


def test_a_mig_device_has_its_size_as_limit_and_its_own_processes() -> None:
    claim = ClaimFacts(record=replace(RECORD, results=(SLICE,)), bindings=())
    mig = MigSample(uuid=MIG.uuid, memory_bytes=10 * GIB, cores_percent=14, processes=(process(1, percent=None),))
    gpus = GpuFacts(gpus=(replace(on_gpu(3), migs=(mig,)),), container_by_pid={1: RUNTIME_ID})
    expected = DeviceUsage(
        gpu_uuid=gpu_uuid(3),
        device="gpu-3-mig-19-2-1",
        claim="two-workers",
        memory_limit_bytes=10 * GIB,
        memory_used_bytes=GIB,
        compute_limit_percent=14,
        processes=1,
    )

    for devices, part in (
        (listed("gpu-3-mig-19-2-1"), expected),
        (listed(plugin=MIG.uuid), replace(expected, device=MIG.uuid, claim="", resource="nvidia.com/gpu")),
    ):
        ((shown,),) = (
            container.parts for container in containers(claim, gpus=gpus, listed=(devices,), names={RUNTIME_ID: TRAIN})
        )
        assert shown == part


def test_a_gpu_of_a_device_plugin_is_shown_by_its_uuid() -> None:
    ((part,),) = (container.parts for container in containers(listed=(listed(plugin=f"{gpu_uuid(2)}::0"),), names=None))

    assert part == DeviceUsage(gpu_uuid=gpu_uuid(2), device=gpu_uuid(2), resource="nvidia.com/gpu", replicas=1)


def test_kubelets_listing_attributes_a_share_only_if_it_has_no_binding() -> None:
    for record, bindings, expected in ((RECORD, (), 0), (EAGER_RECORD, (), 1), (EAGER_RECORD, (BINDING,), 1)):
        claim = ClaimFacts(record=record, bindings=bindings)
        found = containers(claim, listed=(listed("vgpu-5"),), names={RUNTIME_ID: TRAIN})
        assert [(container.container, container.parts[0].memory_limit_bytes) for container in found] == [
            ("train", 40 * GIB)
        ] * expected


def test_a_container_that_did_not_say_its_name_has_it_from_kubelet() -> None:
    claim = ClaimFacts(record=RECORD, bindings=(replace(BINDING, container=ContainerName("")),))

    assert [container.container for container in containers(claim, names={RUNTIME_ID: TRAIN})] == ["train"]


def test_memory_beside_the_gpu_is_that_of_the_container_on_this_gpu() -> None:
    gpus = GpuFacts(gpus=(on_gpu(5),))
    for virtual_memory, expected in (
        ({(RUNTIME_ID, 5): GIB, (RUNTIME_ID, 1): 7, (OTHER_ID, 5): 8}, GIB),
        ({}, None),
        (None, None),
    ):
        ((part,),) = (container.parts for container in containers(HOLDS_TRAINER, gpus=gpus, virtual_memory=virtual_memory))
        assert part.virtual_memory_used_bytes == expected


def test_containers_are_sorted_by_name() -> None:
    server = replace(BINDING, runtime_id=OTHER_ID, container=ContainerName("serve"), grants=(SERVER.grant.key,))

    assert [container.container for container in containers(ClaimFacts(record=RECORD, bindings=(BINDING, server)))] == [
        "serve",
        "train",
    ]


def test_enforced_compute_limit_takes_precedence_over_the_allocated_one() -> None:
    slot = Slot(uuid=gpu_uuid(5), memory_bytes=GIB, real_memory_bytes=GIB, cores_percent=30, ceiling_percent=30)
    names = {"pod_uid": "", "pod_name": "", "pod_namespace": "", "container_name": ""}
    limits = Limits(**names, driver_version="", cuda_version=(12, 4), slots={5: slot})

    (found,) = containers(replace(HOLDS_TRAINER, limits={RUNTIME_ID: limits}))

    assert found.parts[0].compute_limit_percent == 30


def test_smallest_compute_share_has_a_limit() -> None:
    assert part_with_policy(ComputePolicy.FIXED, Consumed(cores_percent=1, memory_bytes=GIB)).compute_limit_percent == 1


def test_mig_device_that_nvml_hides_is_shown_without_usage_in_a_claim_with_a_share() -> None:
    claim = ClaimFacts(record=replace(RECORD, results=(TRAINER, SLICE)), bindings=())

    (found,) = containers(claim, listed=(listed("gpu-3-mig-19-2-1"),))

    assert (found.pod_uid, found.parts) == (
        "",
        (DeviceUsage(gpu_uuid=gpu_uuid(3), device="gpu-3-mig-19-2-1", claim="two-workers"),),
    )


def test_container_whose_name_is_unknown_is_still_shown() -> None:
    claim = ClaimFacts(record=RECORD, bindings=(replace(BINDING, container=ContainerName("")),))

    assert [(container.pod, container.container) for container in containers(claim)] == [("two-workers-0", "")]


def test_recreated_pod_is_not_mistaken_for_its_predecessor_with_more_restarts() -> None:
    names = {RUNTIME_ID: TRAIN, OTHER_ID: replace(TRAIN, pod_uid=OTHER_POD.uid, attempt=7)}
    gpus = GpuFacts(gpus=(on_gpu(2, process(1)),), container_by_pid={1: RUNTIME_ID})

    (found,) = containers(gpus=gpus, listed=(listed(plugin=gpu_uuid(2)),), names=names)

    assert (found.pod_uid, found.parts[0].memory_used_bytes) == (POD.uid, GIB)


def test_whole_gpu_with_admin_access_is_marked() -> None:
    claim = ClaimFacts(record=replace(RECORD, results=(replace(WHOLE, has_admin_access=True),)), bindings=())

    (train,) = containers(claim, listed=(listed("gpu-2"),))

    assert [part.has_admin_access for part in train.parts] == [True]


def percents_under_mps(*processes: ProcessUsage, gpu_percent: int | None, replicas: int) -> list[int | None]:
    """Process 1 is in the first container, process 2 in the second, and any other in none."""
    gpu = on_gpu(2, *processes)
    gpu = replace(gpu, use=replace(gpu.use, compute_used_percent=gpu_percent), is_exclusive=True)
    first = listed(plugin=f"{gpu_uuid(2)}::0")
    found = containers(
        gpus=GpuFacts(gpus=(gpu,), container_by_pid={1: RUNTIME_ID, 2: OTHER_ID}),
        listed=(first, replace(first, container="worker"))[:replicas],
        names={RUNTIME_ID: TRAIN, OTHER_ID: replace(TRAIN, container="worker")},
    )
    return [container.parts[0].compute_used_percent for container in found]


def test_utilization_of_mps_clients_that_share_a_gpu_is_unknown() -> None:
    clients, server = (process(1, percent=0), process(2, percent=0)), process(9, percent=90)

    assert percents_under_mps(*clients, server, gpu_percent=90, replicas=2) == [None, None]
    assert percents_under_mps(clients[0], server, gpu_percent=90, replicas=2) == [None, 0]


@pytest.mark.parametrize(
    ("server", "gpu", "expected"), [(90, 70, 90), (3, 0, 3), (0, 90, 90), (None, 90, 90), (0, 0, 0), (0, None, None)]
)
def test_only_mps_client_of_a_gpu_has_its_utilization(server: int | None, gpu: int | None, expected: int | None) -> None:
    assert percents_under_mps(process(1, percent=0), process(9, percent=server), gpu_percent=gpu, replicas=1) == [expected]


def test_process_with_its_own_samples_on_an_exclusive_gpu_is_no_mps_client() -> None:
    assert percents_under_mps(process(1, percent=40), gpu_percent=55, replicas=2) == [40, 0]


def test_utilization_of_an_mps_claim_that_two_pods_share_is_unknown() -> None:
    gpu = replace(on_gpu(int(WHOLE.device.removeprefix("gpu-")), process(1, percent=0)), is_exclusive=True)
    found = containers(
        ClaimFacts(record=replace(RECORD, results=(WHOLE,)), bindings=()),
        gpus=GpuFacts(gpus=(gpu,), container_by_pid={1: RUNTIME_ID}),
        listed=(listed(WHOLE.device), replace(listed(WHOLE.device), pod="two-workers-1")),
        names={RUNTIME_ID: TRAIN},
    )

    assert [(part.memory_used_bytes, part.compute_used_percent) for part in found[0].parts] == [(GIB, None)]
