"""Resizes keep the extensions of a share few."""

import json
import random

import pytest

from vgpu_kube.budgets import Amount
from vgpu_kubectl.transport.errors import Forbidden, Rejected
from vgpu_testkit.advice.resizing_user import User, budget_of
from vgpu_testkit.kubectl.api_server import Object, StatusError
from vgpu_testkit.kubectl.crowded_gpu import GIB, CrowdedGpu


def test_manifests_of_a_growth_need_no_deletion(user: User) -> None:
    user.grow(9, 10, 11)

    added, _ = json.loads(user.run("--memory 12Gi --dry-run -o json"))["items"]

    assert added["spec"]["devices"]["requests"][0]["exactly"]["capacity"]["requests"] == {"memory": "1Gi", "cores": "1"}


def test_denied_deletion_rolls_a_merge_back(user: User, gpu: CrowdedGpu, monkeypatch: pytest.MonkeyPatch) -> None:
    user.grow(9, 10, 11)
    protected, write = {pod["metadata"]["name"] for pod in gpu.objects("pods")}, gpu.write

    def protect(method: str, path: str, body: Object) -> Object:
        if method == "DELETE" and path.rpartition("/")[2] in protected:
            raise StatusError(403, "Forbidden", "denied by a policy")
        return write(method, path, body)

    monkeypatch.setattr(gpu, "write", protect)

    with pytest.raises(Forbidden):
        user.run("--memory 12Gi")
    assert (gpu.size.memory_bytes, gpu.companions) == (11 * GIB, 3)


@pytest.mark.parametrize("obstacle", ["budget", "GPU"])
def test_extensions_are_bounded_without_room_and_merged_with_it(user: User, gpu: CrowdedGpu, obstacle: str) -> None:
    def leave(gib: int) -> None:
        gpu.budget = budget_of(gpu.size.memory_bytes / GIB + gib if obstacle == "budget" else None)
        gpu.leave_free((gib if obstacle == "GPU" else 40) * GIB)

    for gib in range(9, 17):
        leave(1)
        user.grow(gib)
    leave(1)

    assert gpu.companions == 8
    assert "at most 8 extensions" in user.rejected("--memory 17Gi")
    leave(20)
    user.grow(17)
    assert (gpu.size, gpu.companions) == (Amount(memory_bytes=17 * GIB, cores_percent=13), 3)


@pytest.mark.parametrize(("obstacle", "most"), [("none", 3), ("budget", 8), ("GPU", 8), ("visible GPU", 8)])
def test_random_resizes_keep_few_extensions_and_all_advice_works(user: User, gpu: CrowdedGpu, obstacle: str, most: int) -> None:
    chance, counts = random.Random(obstacle), []
    if obstacle == "budget":
        gpu.budget = budget_of(20, 40)
    elif obstacle != "none":
        gpu.leave_free(12 * GIB)
    if obstacle == "visible GPU":
        gpu.show_capacity()

    for _ in range(30):
        before, gpu.limits = gpu.size.memory_bytes, []
        mib = min(max((before >> 20) + chance.choice([-4096, -1280, 256, 512, 1024, 1024, 3072]), 8448), 30720)
        cores = f" --cores {chance.randint(14, 24)}" if chance.random() < 0.25 else ""
        try:
            user.run(f"--memory {mib}Mi{cores}")
            assert gpu.size.memory_bytes == mib << 20
            assert min(gpu.limits) >= min(before, mib << 20)
        except Rejected as error:
            assert min(gpu.limits) == gpu.size.memory_bytes == before
            lines = [line for line in str(error).splitlines() if "size that fits" in line]
            if lines and not (obstacle == "GPU" and "if the GPU has room" in lines[0]):
                user.follow(lines[0], "`--")
        counts.append(gpu.companions)

    assert 3 <= max(counts) <= most
