"""Following the advice of `kubectl vgpu resize` works."""

import re

import pytest

from vgpu_testkit.advice.resizing_user import User, budget_of
from vgpu_testkit.kubectl.api_server import Object
from vgpu_testkit.kubectl.crowded_gpu import GIB, CrowdedGpu
from vgpu_testkit.kubectl.documents import claim
from vgpu_testkit.messages import Mentions


@pytest.mark.parametrize("has_causes", [True, False], ids=["causes", "quoted message"])
def test_budget_advice_is_a_total(user: User, gpu: CrowdedGpu, has_causes: bool) -> None:
    user.grow(24)
    gpu.budget, gpu.has_causes = budget_of(40), has_causes

    message = re.sub("-vgpu-[0-9a-f]{8}", "-vgpu-1", user.rejected("--memory 44Gi"))

    assert message.splitlines() == [
        "cannot resize container main of pod notebook from 24Gi and 11 % of the compute to 44Gi and 12 % of the compute",
        "- namespace default is limited to 40Gi of GPU memory; its claims have 24Gi (notebook-vgpu-1 16Gi, small 8Gi); "
        "delete a claim, or ask an administrator to raise the budget",
        "- the closest size that fits is `--memory 40Gi`, if the GPU has room",
    ]


@pytest.mark.parametrize(
    ("budget", "free_gib", "flags", "advice"),
    [
        (budget_of(40), None, "--memory 44Gi", "--memory 40Gi"),
        (budget_of(40), None, "--memory 79Gi --dry-run=server", "--memory 40Gi"),
        (budget_of(24.25), None, "--memory 44Gi", "--memory 24832Mi"),
        (budget_of(39.9), None, "--memory 44Gi", "--memory 40704Mi"),
        (budget_of(cores=30), None, "--cores 60", "--cores 30"),
        (budget_of(40, 30), None, "--memory 44Gi --cores 60", "--memory 40Gi --cores 30"),
        (budget_of(), 6, "--memory 44Gi --cores 60", "--memory 30Gi --cores 41"),
        (budget_of(28), 6, "--memory 44Gi", "--memory 28Gi"),
        (budget_of(40), 6, "--memory 44Gi", "--memory 30Gi"),
    ],
)
@pytest.mark.parametrize("has_causes", [True, False], ids=["causes", "quoted message"])
def test_advised_growth_works(user, budget, free_gib, flags, advice, has_causes) -> None:
    user.grow(24)
    user.gpu.budget, user.gpu.has_causes = budget, has_causes
    if free_gib:
        user.gpu.show_capacity()
        user.gpu.leave_free(free_gib * GIB)

    message = user.rejected(flags)

    assert "request at most" not in message
    assert user.follow(message, "closest size") == [advice]


@pytest.mark.parametrize("obstacle", ["budget", "quota", "GPU"])
def test_no_size_is_advised_if_none_can_be_added(user: User, gpu: CrowdedGpu, obstacle: str) -> None:
    user.grow(24)
    _block(gpu, obstacle)

    assert "`--" not in user.rejected("--memory 44Gi")


def test_free_capacity_is_not_advised_if_a_quota_is_full(user: User, gpu: CrowdedGpu) -> None:
    gpu.show_capacity()
    gpu.leave_free(6 * GIB)
    gpu.pod_quota = 1

    message = user.rejected("--memory 44Gi")

    assert message == Mentions("no room on GPU 3", "ResourceQuota team", "whatever their GPU share")
    assert "`--" not in message


def test_advised_attach_works(user: User, gpu: CrowdedGpu) -> None:
    gpu.objects("resourceclaims")[0] = claim("small", "notebook", device="hotplug")
    gpu.budget = budget_of(10, 15)

    message = user.rejected("--memory 20Gi --cores 20", "attach")

    assert user.follow(message, "closest size", "attach") == ["--memory 10Gi --cores 15"]


def _block(gpu: CrowdedGpu, obstacle: str) -> None:
    if obstacle == "budget":
        gpu.budget = budget_of(gpu.size.memory_bytes / GIB)
    elif obstacle == "quota":
        gpu.pod_quota = gpu.companions + 1
    else:
        gpu.leave_free(0)
    if obstacle == "visible GPU":
        gpu.show_capacity()


@pytest.mark.parametrize("obstacle", ["budget", "quota", "GPU", "visible GPU"])
def test_way_down_works_without_room(user: User, obstacle: str) -> None:
    user.grow(16, 24)
    user.gpu.report(memory_used_bytes=10 * GIB)
    _block(user.gpu, obstacle)

    assert user.follow(user.rejected("--memory 20Gi"), "only delete") == ["--memory 16Gi --cores 11"]


def test_only_a_growth_is_told_to_try_a_smaller_size(user: User, gpu: CrowdedGpu) -> None:
    user.grow(24)
    gpu.leave_free(0)

    assert ["try a smaller size" in user.rejected(f"--memory {gib}Gi") for gib in (30, 20)] == [True, False]


@pytest.mark.parametrize(
    "usage", [{"memory_used_bytes": 18 * GIB}, {"memory_used_bytes": GIB, "memory_peak_bytes": 15 * GIB}, None]
)
def test_no_way_down_passes_below_the_peak_and_its_margin(user: User, gpu: CrowdedGpu, usage: Object | None) -> None:
    user.grow(16, 24)
    if usage:
        gpu.report(**usage)
    gpu.leave_free(0)

    message = user.rejected("--memory 20Gi")

    assert message.endswith("no size that only deletes extensions is known to be enough for the container's peak usage")
    assert "`--" not in message


def _short_form(gpu: CrowdedGpu) -> None:
    gpu.notebook["metadata"]["annotations"] = {"manager.nvidia.com/short-form": '{"main": {"manager.nvidia.com/memory": "8Gi"}}'}
    gpu.objects("resourceclaims")[0]["metadata"]["annotations"] = {"nvidia.com/vgpu-compute-policy": "balance"}


def test_controller_that_would_undo_the_size_is_named(user: User, gpu: CrowdedGpu, capsys: pytest.CaptureFixture[str]) -> None:
    _short_form(gpu)
    gpu.show_capacity()
    gpu.notebook["metadata"]["ownerReferences"] = [{"kind": "Notebook", "name": "lab", "controller": True}]

    user.grow(24)
    grown = capsys.readouterr().err
    user.run("--reset")

    assert grown == Mentions(
        "warning: notebook/lab replaces a pod at its original size\n  to keep this size, in notebook/lab, set "
        "`manager.nvidia.com/memory: 24Gi` in the limits of container main\n  risk"
    )
    assert "notebook/lab" not in capsys.readouterr().err


def test_short_form_grows_and_names_the_manifest_change_for_the_rest(user: User, gpu: CrowdedGpu) -> None:
    _short_form(gpu)

    assert user.run("--memory 24Gi") == Mentions("has 24Gi and 10 % of the compute")
    assert user.rejected("--memory 4Gi") == Mentions("below the pod's own claim", "peak usage of pod notebook is not known")
    gpu.report(memory_used_bytes=GIB, memory_peak_bytes=GIB, compute_used_percent=9, compute_peak_percent=9, observed_s=3600)
    assert user.rejected("--cores 50") == Mentions("sets no manager.nvidia.com/cores", "set `manager.nvidia.com/cores: 50`")
    assert user.rejected("--memory 4Gi") == Mentions("below the pod's own claim", "set `manager.nvidia.com/memory: 4Gi`")


@pytest.mark.parametrize("is_visible", [True, False])
def test_gpu_with_memory_but_no_compute_names_the_ratio(user: User, gpu: CrowdedGpu, is_visible: bool) -> None:
    gpu.leave_free(20 * GIB, cores=0)
    if is_visible:
        gpu.show_capacity()

    message = user.rejected("--memory 12Gi")

    assert ("deviceCoresRatio" in message, "if the GPU has allocatable memory" in message) == (True, not is_visible)
