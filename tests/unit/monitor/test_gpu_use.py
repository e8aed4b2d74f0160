"""How much of each GPU is allocated, and which GPUs are shown."""

from dataclasses import replace
from typing import Any

from vgpu_gpus.health.values import DeviceHealth, NodeHealth
from vgpu_gpus.use import GpuSample, MigSample, ProcessUsage
from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_monitor.policy.facts import ClaimFacts, Facts, GpuFacts
from vgpu_monitor.policy.gpu_use import gpu_usage, idle_gpus, with_lost
from vgpu_state.ids import RuntimeId
from vgpu_state.usage import PhysicalGpuUsage
from vgpu_testkit.dra.values import BOOT_ID, GIB, MIG, RECORD, SLICE, WHOLE, gpu_uuid

WELL = NodeHealth(boot_id=BOOT_ID, gpus={})


def gpu(index: int, *, number: int | None = None) -> GpuSample:
    use = PhysicalGpuUsage(
        index=index,
        number=index if number is None else number,
        uuid=gpu_uuid(index),
        model="H100",
        memory_bytes=80 * GIB,
        memory_used_bytes=GIB,
        power_watts=300,
    )
    return GpuSample(use=use, processes=(ProcessUsage(pid=7, memory_bytes=GIB, compute_percent=20),))


def facts(*gpus: GpuSample, **others: Any) -> Facts:
    others = {"advertised": None, "driver_memory": None} | others
    known = {"claims": (), "health": WELL, "listed": (), "names": {}, "virtual_memory": None} | others
    return Facts(gpus=GpuFacts(gpus=gpus), **known)


def given(*gpus: GpuSample, results: tuple[object, ...] = (), listed: str = "") -> list[tuple[int | None, int | None]]:
    claim = ClaimFacts(record=replace(RECORD, results=results), bindings=())
    plugin = ContainerDevices(
        namespace="a", pod="b", container="c", claimed=frozenset(), plugin_devices={"nvidia.com/gpu": frozenset({listed})}
    )
    shown = gpu_usage(facts(*gpus, claims=(claim,), listed=(plugin, replace(plugin, pod="d"))))
    return [(gpu.memory_given_bytes, gpu.compute_given_percent) for gpu in shown]


def test_shares_are_given_of_their_gpus() -> None:
    assert given(gpu(0), gpu(1), gpu(5), results=RECORD.results) == [(0, 0), (8 * GIB, 20), (40 * GIB, 50)]


def test_a_whole_gpu_is_given_unless_it_is_only_watched() -> None:
    assert given(gpu(2), results=(WHOLE,)) == [(80 * GIB, 100)]
    assert given(gpu(2), results=(replace(WHOLE, has_admin_access=True),)) == [(0, 0)]


def test_a_mig_device_is_given_with_its_size() -> None:
    mig = MigSample(uuid=MIG.uuid, memory_bytes=10 * GIB, cores_percent=14, processes=())
    assert given(replace(gpu(3), migs=(mig,)), results=(SLICE,)) == [(10 * GIB, 14)]


def test_a_dynamic_mig_device_counts_only_once_its_instance_exists() -> None:
    assert given(gpu(3), results=(replace(SLICE, mig_uuid="", is_dynamic=True),)) == [(0, 0)]


def test_a_mig_device_that_nvml_hides_has_no_size() -> None:
    assert given(gpu(3), results=(SLICE,)) == [(None, None)]


def test_a_gpu_of_a_device_plugin_is_given_once_also_if_pods_take_turns() -> None:
    assert given(gpu(2), listed=f"{gpu_uuid(2)}::1") == [(80 * GIB, 100)]
    assert given(gpu(2), listed="nic-7") == [(0, 0)]


def test_what_is_given_is_not_known_without_the_claims() -> None:
    (shown,) = gpu_usage(facts(gpu(0), claims=None))

    assert (shown.memory_given_bytes, shown.compute_given_percent, shown.memory_used_bytes) == (None, None, GIB)


def test_faults_are_those_that_block_new_work() -> None:
    health = NodeHealth(
        boot_id=BOOT_ID, gpus={gpu_uuid(0): DeviceHealth(benign_xid=31), gpu_uuid(1): DeviceHealth(critical_xid=95)}
    )

    shown = gpu_usage(facts(gpu(0), gpu(1), gpu(2), health=health))

    assert [gpu.faults for gpu in shown] == [(), ("XID 95 was reported",), ()]


def test_a_gpu_that_does_not_answer_keeps_its_name_and_size() -> None:
    before = GpuFacts(gpus=(gpu(0), gpu(1)))
    now = GpuFacts(gpus=(gpu(1),), container_by_pid={7: RuntimeId("a" * 64)})

    lost, well = with_lost(now, before).gpus

    assert lost == GpuSample(
        use=PhysicalGpuUsage(index=0, number=0, uuid=gpu_uuid(0), model="H100", memory_bytes=80 * GIB), processes=None
    )
    assert well == gpu(1)
    assert with_lost(now, before).container_by_pid == {7: "a" * 64}
    assert [gpu.use.memory_used_bytes for gpu in with_lost(None, before).gpus] == [None, None]


def test_a_gpu_that_was_replaced_is_forgotten() -> None:
    assert with_lost(GpuFacts(gpus=(gpu(1, number=0),)), GpuFacts(gpus=(gpu(0),))).gpus == (gpu(1, number=0),)


def test_mig_devices_of_a_lost_gpu_keep_their_size_but_not_their_processes() -> None:
    mig = MigSample(uuid=MIG.uuid, memory_bytes=10 * GIB, cores_percent=14, processes=gpu(3).processes)

    (lost,) = with_lost(None, GpuFacts(gpus=(replace(gpu(3), migs=(mig,)),))).gpus

    assert lost.migs == (MigSample(uuid=MIG.uuid, memory_bytes=10 * GIB, cores_percent=14, processes=None),)


def test_gpus_are_shown_before_their_health_is_known() -> None:
    assert [gpu.faults for gpu in gpu_usage(facts(gpu(0), health=None))] == [()]


def test_advertised_devices_are_unknown_if_an_id_names_no_known_device() -> None:
    def counts(advertised: dict[str, int] | None) -> list[int | None]:
        return [gpu.advertised_devices for gpu in gpu_usage(facts(gpu(0), gpu(1), advertised=advertised))]

    assert counts({gpu_uuid(1): 4}) == [0, 4]
    assert counts({}) == [0, 0]
    assert counts({gpu_uuid(1): 4, "nvidia0": 1}) == counts(None) == [None, None]


def test_gpu_is_idle_only_if_no_pod_is_known_to_hold_or_use_it():
    in_pod = replace(gpu(3), processes=(ProcessUsage(pid=8, memory_bytes=GIB, compute_percent=0),))
    with_mig = replace(gpu(4), migs=(MigSample(uuid=MIG.uuid, memory_bytes=10 * GIB, cores_percent=14, processes=()),))
    replica = {"nvidia.com/gpu": frozenset({f"{gpu_uuid(2)}::1"})}
    listed = ContainerDevices(namespace="a", pod="b", container="c", claimed=frozenset(), plugin_devices=replica)
    gpus = GpuFacts(gpus=(gpu(0), gpu(1), gpu(2), in_pod, with_mig), container_by_pid={8: RuntimeId("a" * 64)})
    known = replace(facts(claims=(ClaimFacts(record=RECORD, bindings=()),), listed=(listed,)), gpus=gpus)

    assert idle_gpus(known) == {gpu_uuid(0)}
    assert idle_gpus(replace(known, claims=None)) == idle_gpus(replace(known, listed=None)) == set()
