"""The sizes that `kubectl vgpu recommend` may put into a resize command."""

from __future__ import annotations

import pytest

from vgpu_kubectl.resize.policy._reachable import Wanted, smallest_growth, smallest_reachable
from vgpu_kubectl.resize.policy.plan import plan_resize
from vgpu_kubectl.resize.policy.size import GIB, MIB, ZERO, Size
from vgpu_kubectl.resize.policy.target import read_target
from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.resizing import extension_of_notebook, notebook

_OWN = claim("small", "notebook", device="vgpu-3", gib=4, cores=20)
(_A, _A_POD), (_B, _B_POD) = extension_of_notebook("a", gib=4, cores=1), extension_of_notebook("b", gib=8, cores=10)


@pytest.mark.parametrize(
    ("gib", "cores", "flags"),
    [
        (1, 0, "--memory 4Gi --cores 20"),
        (5, 0, "--memory 8Gi --cores 21"),
        (5, 25, "--memory 12Gi --cores 30"),
        (13, 0, "--memory 16Gi --cores 31"),
    ],
)
def test_smallest_reachable_size_is_accepted_on_a_full_gpu(gib: int, cores: int, flags: str) -> None:
    size = smallest_reachable(notebook(), [_OWN, _A, _B], container="main", gpu=3, memory_bytes=gib * GIB, cores_percent=cores)

    assert size is not None
    assert str(Wanted(size.memory_bytes, size.cores_percent)) == flags
    target = read_target(notebook(), None, claims=[_OWN, _A, _B], pods=[_A_POD, _B_POD])
    plan = plan_resize(target, {3: ZERO}, gpu=3, memory_bytes=size.memory_bytes, cores_percent=size.cores_percent)
    assert (plan.add, plan.changes[0].after) == (None, size)


def test_extension_that_is_being_deleted_is_not_counted_on() -> None:
    deleted = _A | {"metadata": _A["metadata"] | {"deletionTimestamp": "2026-01-01T00:00:00Z"}}

    size = smallest_reachable(notebook(), [_OWN, deleted, _B], container="main", gpu=3, memory_bytes=5 * GIB)

    assert size == Size(12 * GIB, 30)


@pytest.mark.parametrize(
    ("pod", "claims"),
    [
        (notebook() | {"status": {"phase": "Pending"}}, [_OWN]),
        (notebook(), [claim("small", "notebook", device="gpu-3")]),
        (notebook(), [claim("small", "notebook", device="vgpu-5", gib=4, cores=20)]),
        (notebook(), [_OWN, _A | {"status": {}, "metadata": _A["metadata"] | {"ownerReferences": [{"name": "a"}]}}]),
    ],
    ids=["not running", "whole GPU", "another GPU", "pending change"],
)
def test_pod_that_cannot_be_resized_has_no_size(pod: Object, claims: list[Object]) -> None:
    assert smallest_reachable(pod, claims, container="main", gpu=3, memory_bytes=GIB) is None
    assert smallest_growth(pod, claims, container="main", gpu=3, memory_bytes=9 * GIB) is None


@pytest.mark.parametrize(("cores", "expected"), [(20, 4352 * MIB), (100, None)])
def test_growth_is_at_least_one_extension_and_needs_a_core(cores: int, expected: int | None) -> None:
    claims = [claim("small", "notebook", device="vgpu-3", gib=4, cores=cores)]

    assert smallest_growth(notebook(), claims, container="main", gpu=3, memory_bytes=4 * GIB + 1) == expected
    assert smallest_reachable(notebook(), claims, container="main", gpu=3, memory_bytes=4 * GIB + 1) is None
