"""Preferred allocation where the first criterion does not decide."""

from vgpu_device.preference.groups import best_group
from vgpu_device.preference.replicas import distribute, pack


def free(**counts: int) -> dict[str, str]:
    return {f"{gpu}{number}": gpu for gpu, count in counts.items() for number in range(count)}


def test_packing_starts_with_the_emptiest_gpu_if_none_has_enough_replicas() -> None:
    assert pack(free(a=1, b=2, c=3), required=[], size=5) == {"b0", "b1", "c0", "c1", "c2"}


def test_distribution_stays_even_with_several_replicas_per_gpu() -> None:
    assert distribute(free(a=8, b=2), required=[], size=4) == {"a0", "a1", "b0", "b1"}
    assert distribute(free(a=2, b=8), required=["a0"], size=3) == {"a0", "b0", "b1"}


def test_equally_connected_gpus_are_taken_from_the_numa_node_of_the_required_one() -> None:
    assert best_group([[10] * 3] * 3, required=[2], size=2, places=[0, 1, 1]) == (1, 2)


def test_best_connected_group_is_found_among_more_than_16_gpus() -> None:
    scores = [[100 if {gpu, other} <= {1, 2, 3} and gpu != other else 10 for other in range(32)] for gpu in range(32)]

    assert best_group(scores, required=[], size=3, places=range(32)) == (1, 2, 3)


def test_gpus_of_one_numa_node_are_not_interchangeable_if_their_links_differ() -> None:
    assert best_group([[0, 10, 20], [10, 0, 30], [20, 30, 0]], required=[], size=2, places=[0, 0, 0]) == (1, 2)
