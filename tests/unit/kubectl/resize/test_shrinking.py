"""A shrink respects the container's usage, also if it borrows."""

import re

import pytest

from vgpu_kube.budgets import Amount
from vgpu_testkit.advice.resizing_user import User
from vgpu_testkit.kubectl.api_server import Object
from vgpu_testkit.kubectl.crowded_gpu import GIB, CrowdedGpu
from vgpu_testkit.kubectl.documents import claim
from vgpu_testkit.kubectl.resizing import extension_of_notebook
from vgpu_testkit.messages import Mentions


@pytest.mark.parametrize("flags", ["--memory 16Gi", "--memory 12Gi", "--reset", "--reset --dry-run", "--memory 16Gi --dry-run"])
def test_shrink_below_usage_needs_force(user: User, gpu: CrowdedGpu, flags: str, capsys: pytest.CaptureFixture[str]) -> None:
    user.grow(24)
    gpu.report(memory_used_bytes=15 * GIB, virtual_memory_used_bytes=5 * GIB, memory_peak_bytes=22 * GIB, age_s=180)

    assert user.rejected(flags) == Mentions("uses 20Gi of GPU 3 (measured 3m ago, peak 22Gi), more than", "add --force")
    assert "resized" in user.run(f"{flags} --force")
    assert "warning: container main of pod notebook uses 20Gi" in capsys.readouterr().err


def test_detach_of_a_gpu_in_use_needs_force(user: User, gpu: CrowdedGpu) -> None:
    attached, companion = extension_of_notebook("notebook-vgpu-1", gib=4, cores=5)
    gpu.objects("resourceclaims")[:] = [claim("small", "notebook", device="vgpu-1", gib=8, cores=10), attached]
    gpu.objects("pods").append(companion)
    gpu.report(memory_used_bytes=GIB)

    assert user.rejected("", "detach") == Mentions("uses 1Gi of GPU 3", "stop its processes", "--force")
    assert "no longer has GPU 3" in user.run("--force", "detach")


@pytest.mark.parametrize(
    ("values", "warning"),
    [
        (None, "the usage of GPU 3 is unknown, so it was not checked"),
        ({"memory_used_bytes": 8 * GIB, "memory_peak_bytes": 9 * GIB}, "the peak of container main of pod notebook is 9Gi"),
        ({"is_running": False, "memory_used_bytes": 9 * GIB, "memory_peak_bytes": 9 * GIB}, "the peak of container main"),
        ({"memory_used_bytes": 8 * GIB, "memory_peak_bytes": 8 * GIB}, ""),
    ],
)
def test_other_shrinks_go_ahead(user: User, values: Object | None, warning: str, capsys: pytest.CaptureFixture[str]) -> None:
    user.grow(24)
    if values:
        user.gpu.report(**values)

    user.run("--reset")

    assert re.findall("warning: (.*)", capsys.readouterr().err) == ([Mentions(warning)] if warning else [])
    assert user.gpu.size == Amount(memory_bytes=8 * GIB, cores_percent=10)


def _borrow(gpu: CrowdedGpu, *, used_gib: int) -> None:
    gpu.objects("resourceclaims")[0]["metadata"]["annotations"] = {"manager.nvidia.com/max-memory": "30Gi"}
    gpu.report(memory_used_bytes=used_gib * GIB, memory_peak_bytes=28 * GIB, memory_max_bytes=30 * GIB)


def test_borrower_grows_while_it_uses_more_and_releases_nothing(user: User, gpu: CrowdedGpu, capsys) -> None:
    _borrow(gpu, used_gib=25)

    user.grow(9, 10, 11, 12)

    assert (gpu.size.memory_bytes, gpu.companions, "warning" in capsys.readouterr().err) == (12 * GIB, 4, False)


def test_borrower_does_not_trade_what_it_uses_for_a_loan_without_force(user: User, gpu: CrowdedGpu) -> None:
    user.grow(24)
    _borrow(gpu, used_gib=20)

    assert user.rejected("--reset") == Mentions("uses 20Gi", "--force", "can then only borrow the rest")


def test_borrowed_peak_is_no_prediction_of_a_failure(user: User, gpu: CrowdedGpu, capsys) -> None:
    user.grow(24)
    _borrow(gpu, used_gib=1)

    user.run("--reset")

    assert capsys.readouterr().err == Mentions("is 28Gi, so the same work depends on borrowed memory with 8Gi")


@pytest.mark.parametrize(("gib", "is_beyond"), [(29, False), (32, True)])
def test_share_beyond_its_maximum_stops_borrowing_and_needs_another_maximum(user, gpu, capsys, gib, is_beyond) -> None:
    _borrow(gpu, used_gib=1)
    gpu.notebook["metadata"]["ownerReferences"] = [{"kind": "Notebook", "name": "lab", "controller": True}]

    user.grow(gib)

    errors = capsys.readouterr().err
    assert [words in errors for words in (f"memory: {gib}Gi", "no longer borrows", "max-memory")] == [True, is_beyond, is_beyond]
