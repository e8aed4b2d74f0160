"""Which devices are preferred. The best group of GPUs is compared with one that is found by trying all, on known machines."""

import time
from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vgpu_device.preference.preferred import PreferenceRequest, prefer
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import SharedPolicy, SharingKind
from vgpu_gpus.topology import PairScores, pair_score
from vgpu_state.ids import MigUuid
from vgpu_testkit.dra.values import MIG, gpu_uuid, h100
from vgpu_testkit.node.topologies import DGX1_VOLTA, DGX2, HGX_H100, MACHINES, PCIE_TWO_SOCKETS, Machine

LEVEL_SCORES = {10: 50, 20: 40, 30: 30, 40: 20, 50: 10}


def gpus_of(machine: Machine) -> Resource:
    gpus = [h100(index) for index in range(len(machine.levels))]
    return Resource(
        name="nvidia.com/gpu",
        devices=tuple(
            Device(gpu=replace(gpu, traits=replace(gpu.traits, numa_node=numa)), index=str(gpu.index))
            for gpu, numa in zip(gpus, machine.numa_nodes, strict=True)
        ),
    )


def scores_of(machine: Machine) -> PairScores:
    return PairScores(
        by_pair={
            frozenset((gpu_uuid(first), gpu_uuid(second))): pair_score(
                machine.levels[first][second], nvlinks=machine.nvlinks.get((first, second), 0)
            )
            for first, second in combinations(range(len(machine.levels)), 2)
        }
    )


def no_scores() -> PairScores:
    raise AssertionError("NVML is asked although the answer does not depend on it")


def preferred(machine: Machine, size: int, *, available: Sequence[int] = (), required: Sequence[int] = ()) -> list[int]:
    question = PreferenceRequest(
        available=[gpu_uuid(index) for index in available or range(len(machine.levels))],
        required=[gpu_uuid(index) for index in required],
        size=size,
    )
    found = prefer(gpus_of(machine), question, scores=lambda: scores_of(machine), policy=SharedPolicy.DISTRIBUTED)
    return [int(uuid[-12:]) for uuid in found]


def best_of_all(machine: Machine, size: int, *, available: Sequence[int] = (), required: Sequence[int] = ()) -> list[int]:
    """The best group by trying all of them."""

    def badness(group: tuple[int, ...]) -> tuple[int, int, tuple[int, ...]]:
        pairs = list(combinations(group, 2))
        score = sum(
            LEVEL_SCORES[machine.levels[first][second]] + 100 * machine.nvlinks.get((first, second), 0) for first, second in pairs
        )
        return -score, len({machine.numa_nodes[index] for index in group}), group

    groups = combinations(sorted(available or range(len(machine.levels))), size)
    return list(min((group for group in groups if set(required) <= set(group)), key=badness))


@pytest.mark.parametrize(
    ("name", "size"), [(name, size) for name, machine in MACHINES.items() for size in range(1, len(machine.levels) + 1)]
)
def test_preferred_group_is_the_best_of_all(name: str, size: int) -> None:
    assert preferred(MACHINES[name], size) == best_of_all(MACHINES[name], size)


@given(data=st.data(), name=st.sampled_from(["DGX-1 Volta", "HGX H100", "PCIe, two sockets", "asymmetric"]))
def test_preferred_group_is_the_best_of_what_is_available_with_what_is_required(data: st.DataObject, name: str) -> None:
    machine = MACHINES[name]
    available = data.draw(st.lists(st.sampled_from(range(len(machine.levels))), unique=True, min_size=2))
    required = data.draw(st.lists(st.sampled_from(available), unique=True))
    size = data.draw(st.integers(max(1, len(required)), len(available)))

    found = preferred(machine, size, available=available, required=required)

    assert found == best_of_all(machine, size, available=available, required=required)


@pytest.mark.parametrize(
    ("machine", "size", "available", "required", "group"),
    [
        (DGX1_VOLTA, 2, (), (), [2, 3]),
        (DGX1_VOLTA, 2, (0, 2, 4, 5), (), [0, 4]),
        (DGX1_VOLTA, 2, (), (4,), [4, 7]),
        (DGX1_VOLTA, 4, (), (4,), [4, 5, 6, 7]),
        (DGX1_VOLTA, 4, (), (0, 2, 4, 6), [0, 2, 4, 6]),
        (HGX_H100, 2, (1, 3, 4, 5), (), [1, 3]),
        (HGX_H100, 4, (), (), [0, 1, 2, 3]),
        (HGX_H100, 4, (), (6,), [4, 5, 6, 7]),
        (PCIE_TWO_SOCKETS, 2, (0, 2, 4, 5), (), [4, 5]),
        (DGX2, 8, (), (15,), [8, 9, 10, 11, 12, 13, 14, 15]),
    ],
)
def test_preferred_groups_of_known_machines(
    machine: Machine, size: int, available: tuple[int, ...], required: tuple[int, ...], group: list[int]
) -> None:
    assert preferred(machine, size, available=available, required=required) == group


def test_without_scores_the_gpus_are_on_one_numa_node() -> None:
    available = [gpu_uuid(index) for index in (1, 3, 4, 5, 6)]

    found = prefer(
        gpus_of(HGX_H100), PreferenceRequest(available=available, size=3), scores=PairScores, policy=SharedPolicy.DISTRIBUTED
    )

    assert found == (gpu_uuid(4), gpu_uuid(5), gpu_uuid(6))


@pytest.mark.parametrize(
    ("available", "required", "size", "answer"),
    [
        ([5, 2], [], 2, [2, 5]),
        ([5, 2, 7], [], 1, [2]),
        ([5, 2, 7], [7], 1, [7]),
        ([5, 2, 7], [7, 2], 2, [2, 7]),
        ([5, 2], [], 0, []),
        ([5, 2], [], -1, []),
        ([5, 2], [], 3, []),
        ([5, 2], [5, 2], 1, []),
        ([5, 2], [3], 2, []),
        ([5, 9], [], 2, []),
        ([], [], 1, []),
    ],
)
def test_scores_are_not_requested_where_there_is_no_choice(
    available: list[int], required: list[int], size: int, answer: list[int]
) -> None:
    question = PreferenceRequest(available=[gpu_uuid(i) for i in available], required=[gpu_uuid(i) for i in required], size=size)

    found = prefer(gpus_of(HGX_H100), question, scores=no_scores, policy=SharedPolicy.DISTRIBUTED)

    assert found == tuple(gpu_uuid(index) for index in answer)


@pytest.mark.parametrize("name", ["DGX-2", "uneven"])
def test_half_of_16_gpus_takes_less_than_50_ms(name: str) -> None:
    links = {(first, second): (first * 7 + second * 5) % 4 for first, second in combinations(range(16), 2)}
    machine = DGX2 if name == "DGX-2" else replace(DGX2, nvlinks=links)
    resource, scores = gpus_of(machine), scores_of(machine)
    question = PreferenceRequest(available=list(resource.device_of), size=8)

    def took_ms() -> float:
        start = time.thread_time()
        prefer(resource, question, scores=lambda: scores, policy=SharedPolicy.DISTRIBUTED)
        return (time.thread_time() - start) * 1000

    assert min(took_ms() for _ in range(5)) < 50


def test_more_than_16_gpus_are_answered_in_time_too() -> None:
    machine = Machine(numa_nodes=(0,) * 16 + (1,) * 16, levels=tuple((50,) * 32 for _ in range(32)), nvlinks={(3, 30): 2})

    assert preferred(machine, 2) == [3, 30]
    assert len(preferred(machine, 16)) == 16


def shared(replicas: int = 4, gpus: int = 3) -> Resource:
    devices = tuple(Device(gpu=h100(index), index=str(index)) for index in range(gpus))
    return Resource(name="nvidia.com/gpu", devices=devices, replicas=replicas, shared_by=SharingKind.TIME_SLICING)


def ids(*replicas: str) -> list[str]:
    """kubelet's ids for texts such as "2:0": the first replica of GPU 2."""
    return [f"{gpu_uuid(int(gpu))}::{number}" for gpu, number in (replica.split(":") for replica in replicas)]


@pytest.mark.parametrize(
    ("policy", "available", "required", "size", "answer"),
    [
        # on as many GPUs as there are, the emptiest first
        ("distributed", ["0:0", "0:1", "1:0", "1:1", "1:2", "2:3"], [], 1, ["1:0"]),
        ("distributed", ["0:0", "0:1", "1:0", "1:1", "1:2", "2:3"], [], 3, ["0:0", "1:0", "2:3"]),
        ("distributed", ["0:0", "0:1", "1:0", "1:1", "1:2", "2:3"], [], 4, ["0:0", "1:0", "1:1", "2:3"]),
        ("distributed", ["0:0", "0:1", "1:0", "1:1", "1:2", "2:3"], ["1:2"], 2, ["0:0", "1:2"]),
        # on as few as possible, the fullest that has room first
        ("packed", ["0:0", "0:1", "1:0", "1:1", "1:2", "2:3"], [], 1, ["2:3"]),
        ("packed", ["0:0", "0:1", "1:0", "1:1", "1:2", "2:3"], [], 2, ["0:0", "0:1"]),
        ("packed", ["0:0", "0:1", "1:0", "1:1", "1:2", "2:3"], [], 4, ["1:0", "1:1", "1:2", "2:3"]),
        ("packed", ["0:0", "0:1", "1:0", "1:1", "1:2", "2:3"], ["1:2"], 2, ["1:0", "1:2"]),
    ],
)
def test_replicas_are_chosen_by_policy(
    policy: str, available: list[str], required: list[str], size: int, answer: list[str]
) -> None:
    question = PreferenceRequest(available=ids(*available), required=ids(*required), size=size)

    found = prefer(shared(), question, scores=no_scores, policy=SharedPolicy(policy))

    assert list(found) == ids(*answer)


def test_mig_devices_come_from_one_gpu_where_it_has_enough() -> None:
    def mig(gpu: int, index: int) -> Device:
        uuid = MigUuid(f"MIG-5e5a3bb1-7d0c-4d58-9c1a-0000000{gpu:02d}{index:03d}")
        return Device(gpu=h100(gpu), index=f"{gpu}:{index}", mig=replace(MIG, uuid=uuid, index=index))

    resource = Resource(name="nvidia.com/mig-1g.10gb", devices=(mig(0, 0), mig(1, 0), mig(1, 1), mig(1, 2), mig(2, 0), mig(2, 1)))
    question = PreferenceRequest(available=list(resource.device_of), size=2)

    found = prefer(resource, question, scores=no_scores, policy=SharedPolicy.DISTRIBUTED)

    assert [resource.device_of[device_id].index for device_id in found] == ["2:0", "2:1"]
