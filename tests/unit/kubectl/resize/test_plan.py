"""Which extensions a command creates and deletes, and why it is rejected."""

from dataclasses import replace

import pytest

from vgpu_kubectl.extensions.choice import StepChooser
from vgpu_kubectl.extensions.plan import Plan, choose_share, plan_attach, plan_choice, plan_detach, plan_reset
from vgpu_kubectl.extensions.target import Target, read_target
from vgpu_kubectl.model.sizes import RequestedTotals, Size
from vgpu_kubectl.transport.errors import Rejected
from vgpu_state.units import GIB
from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.resizing import extension_of_notebook, notebook

_A, _B = extension_of_notebook("a", gib=4, cores=1), extension_of_notebook("b", gib=8, cores=10)
_ATTACHED = extension_of_notebook("c", gib=2, cores=5, gpu=6)
_PENDING = _A[0] | {"status": {}}, _A[1] | {"status": {"phase": "Pending"}}


def _target(*extensions: tuple[Object, Object], device: str = "vgpu-3", cores: int = 20, policy: str = "fixed") -> Target:
    own = claim("small", "notebook", device=device, gib=4, cores=cores)
    own["metadata"]["annotations"] = {"nvidia.com/vgpu-compute-policy": policy}
    return read_target(notebook(), None, claims=[own, *(pod for pod, _ in extensions)], pods=[claim for _, claim in extensions])


def _resize(target: Target, gib: float | None, cores: int | None = None, *, free: Size | None = None) -> Plan:
    memory_bytes = int(gib * GIB) if gib else None
    choice = StepChooser(share=choose_share(target, None), wanted=RequestedTotals(memory_bytes, cores))
    return plan_choice(target, {3: free} if free else None, choice)


def _summary(plan: Plan) -> tuple[str, str, str]:
    return (
        str(plan.add.size) if plan.add else "",
        "".join(extension.claim for extension in plan.remove),
        str(plan.changes[0].after),
    )


@pytest.mark.parametrize(
    ("gib", "cores", "expected"),
    [
        (24, 50, ("8Gi and 19 % of the compute", "", "24Gi and 50 % of the compute")),
        (24, None, ("8Gi and 1 % of the compute", "", "24Gi and 32 % of the compute")),
        (None, 50, ("256Mi and 19 % of the compute", "", "16640Mi and 50 % of the compute")),
        (16, 31, ("", "", "16Gi and 31 % of the compute")),
        (16, None, ("", "", "16Gi and 31 % of the compute")),
        (12, None, ("", "a", "12Gi and 30 % of the compute")),
        (8, 21, ("", "b", "8Gi and 21 % of the compute")),
        (4, 20, ("", "ab", "4Gi and 20 % of the compute")),
        (14, None, ("2Gi and 1 % of the compute", "a", "14Gi and 31 % of the compute")),
        (8, None, ("4Gi and 10 % of the compute", "ab", "8Gi and 30 % of the compute")),
        (None, 25, ("8Gi and 4 % of the compute", "b", "16Gi and 25 % of the compute")),
        (24, 31, ("12Gi and 1 % of the compute", "a", "24Gi and 31 % of the compute")),
    ],
)
def test_resize_reaches_the_totals_with_the_smallest_addition(gib: int | None, cores: int | None, expected: object) -> None:
    assert _summary(_resize(_target(_A, _B), gib, cores)) == expected


def test_resize_uses_a_larger_addition_if_only_that_fits() -> None:
    target = _target(extension_of_notebook("a", gib=2, cores=30), _B)

    assert _summary(_resize(target, 13, free=Size(20 * GIB, 10))) == (
        "7Gi and 10 % of the compute",
        "b",
        "13Gi and 60 % of the compute",
    )


def test_resize_handles_as_many_extensions_as_a_gpu_has_cores() -> None:
    target = _target(*(extension_of_notebook(f"e{number}", gib=1, cores=1) for number in range(80)))

    assert [len(_resize(target, gib).remove) for gib in (83, 4)] == [1, 80]


@pytest.mark.parametrize("policy", ["balance", "none"])
def test_only_memory_changes_without_a_fixed_compute_limit(policy: str) -> None:
    assert _summary(_resize(_target(policy=policy), 8, 20)) == ("4Gi and 1 % of the compute", "", "8Gi and 20 % of the compute")
    with pytest.raises(Rejected, match=f"cores cannot change under the compute policy {policy}; omit --cores"):
        _resize(_target(policy=policy), 8, 40)


def test_cores_of_a_memory_only_share_cannot_change() -> None:
    own = claim("small", "notebook", device="vgpu-3", gib=4, cores=1)
    own["spec"] = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "vgpu-memory-only"}}]}}

    with pytest.raises(Rejected, match="cores cannot change under the compute policy none"):
        _resize(read_target(notebook(), None, claims=[own], pods=[]), 8, 40)


@pytest.mark.parametrize(
    ("target", "gib", "cores", "message"),
    [
        (_target(), 2, None, "2Gi and 20 % of the compute is below the pod's own claim of 4Gi and 20 % of the compute"),
        (_target(), 8, 19, "is below"),
        (_target(), 4.125, None, "the closest size with an extension is `--memory 4352Mi`$"),
        (_target(), 8, 20, "the closest size with an extension is `--memory 8Gi --cores 21`$"),
        (_target(_B), 4, None, "an extension adds at least 256Mi and 1 % of the compute"),
        (_target(_ATTACHED), 8, None, "has several GPUs; use --gpu with one of: 3, 6"),
        (_target(device="hotplug"), 8, None, "has no GPU share; use `kubectl vgpu attach`"),
        (replace(_target(device="hotplug"), allows_attach=False), 8, None, "has no GPU share; recreate the pod with a claim"),
        (_target(_PENDING), 8, None, "is pending; wait, or delete its companion pod a"),
    ],
)
def test_impossible_resize_is_rejected(target: Target, gib: float, cores: int | None, message: str) -> None:
    with pytest.raises(Rejected, match=message):
        _resize(target, gib, cores)


@pytest.mark.parametrize(
    ("target", "free", "message"),
    [
        (_target(), Size(GIB, 30), "only 1Gi and 30 % of the compute are unallocated.*closest size that fits is `--memory 5Gi`$"),
        (_target(_A, _B), Size(0, 9), "no size that only deletes extensions is known to be enough"),
        (_target(cores=100), Size(70 * GIB, 0), "the pod's own claim has all of the compute"),
    ],
)
def test_no_room_names_the_sizes_that_fit(target: Target, free: Size, message: str) -> None:
    with pytest.raises(Rejected, match=f"(?s)no room on GPU 3 .*{message}"):
        _resize(target, 14, free=free)


def test_limit_stays_at_100_cores_with_oversubscription() -> None:
    assert _summary(_resize(_target(cores=100), 8, free=Size(4 * GIB, 100))) == (
        "4Gi and 1 % of the compute",
        "",
        "8Gi and 100 % of the compute",
    )


def test_extensions_of_an_earlier_pod_with_the_same_name_do_not_count() -> None:
    assert _target(extension_of_notebook("a", gib=4, cores=1, uid="99999999-2222-3333-4444-555555555555")).extensions == ()


def test_releasing_extension_does_not_count_but_is_awaited() -> None:
    target = _target((_A[0], _A[1] | {"metadata": {"name": "a", "deletionTimestamp": "2026-01-01T00:00:00Z"}}))

    assert _summary(_resize(target, 8)) == ("4Gi and 1 % of the compute", "", "8Gi and 21 % of the compute")
    assert _summary(_resize(target, 4)) == _summary(plan_reset(target, gpu=None)) == ("", "a", "4Gi and 20 % of the compute")


def test_reset_cancels_pending_extensions_and_keeps_attached_gpus() -> None:
    assert _summary(plan_reset(_target(_PENDING, _B, _ATTACHED), gpu=None)) == ("", "ba", "4Gi and 20 % of the compute")
    with pytest.raises(Rejected, match="GPU 6 is attached"):
        plan_reset(_target(_ATTACHED), gpu=6)


def test_detach_removes_only_the_attached_gpu() -> None:
    assert [extension.claim for extension in plan_detach(_target(_A, _ATTACHED), gpu=None).remove] == ["c"]


@pytest.mark.parametrize(
    ("target", "gpu", "message"),
    [(_target(_A), None, "has no attached GPU"), (_target(_A), 3, "cannot be detached"), (_target(_ATTACHED), 0, "has no GPU 0")],
)
def test_impossible_detach_is_rejected(target: Target, gpu: int | None, message: str) -> None:
    with pytest.raises(Rejected, match=message):
        plan_detach(target, gpu=gpu)


@pytest.mark.parametrize(
    ("opted_in", "gpu", "message"),
    [
        (False, None, "has not opted in to attach"),
        (True, 3, "already has GPU 3"),
        (True, 9, "node node-a has no shares of GPU 9; use --gpu with one of: 0, 3, 6"),
        (True, None, "no room on another GPU .*; the closest sizes that fit: `--gpu 6 --memory 2Gi --cores 20`$"),
        (True, 0, "no room on GPU 0 of node node-a for 8Gi and 20 % of the compute"),
    ],
)
def test_impossible_attach_is_rejected(opted_in: bool, gpu: int | None, message: str) -> None:
    free = {0: Size(9 * GIB, 0), 3: Size(70 * GIB, 80), 6: Size(2 * GIB, 50)}

    with pytest.raises(Rejected, match=message):
        plan_attach(replace(_target(), allows_attach=opted_in), free, (), gpu=gpu, size=Size(8 * GIB, 20))


@pytest.mark.parametrize(("device", "message"), [("gpu-3", "has a whole GPU"), ("gpu-3-mig-19-0-1", "has a MIG device")])
def test_only_shares_can_change(device: str, message: str) -> None:
    with pytest.raises(Rejected, match=message):
        _target(device=device)


@pytest.mark.parametrize(
    ("pod", "container", "message"),
    [
        (notebook() | {"status": {"phase": "Succeeded"}}, None, "pod notebook is Succeeded"),
        (notebook(), "side", "has no running container 'side'; use -c with one of: main"),
        (notebook(), None, "has no GPU share and has not opted in"),
        (_A[1], None, "pod a is a companion; name its target, pod notebook"),
    ],
)
def test_unsuitable_target_is_rejected(pod: Object, container: str | None, message: str) -> None:
    with pytest.raises(Rejected, match=message):
        read_target(pod, container, claims=[_A[0]], pods=[])


def test_one_of_several_containers_is_chosen_by_flag_or_annotation() -> None:
    pod, (own, other) = notebook(), (claim("small", device=f"vgpu-{gpu}", gib=4, cores=20) for gpu in (3, 5))
    own["status"]["allocation"]["devices"]["results"] += [
        other["status"]["allocation"]["devices"]["results"][0] | {"request": "b/x"}
    ]
    pod["spec"]["containers"][0]["resources"]["claims"][0]["request"] = "gpu"
    sidecar = {"name": "side", "restartPolicy": "Always", "resources": {"claims": [{"name": "gpu", "request": "b"}]}}
    pod["spec"]["initContainers"] = [sidecar]

    with pytest.raises(Rejected, match="several containers with GPUs; use -c with one of: main, side"):
        read_target(pod, None, claims=[own], pods=[])
    pod["metadata"]["annotations"] = {"kubectl.kubernetes.io/default-container": "side"}
    targets = [read_target(pod, name, claims=[own, _A[0]], pods=[_A[1]]) for name in ("main", None)]

    assert [[(share.gpu, share.limit.memory_bytes >> 30) for share in target.shares] for target in targets] == [
        [(3, 8)],
        [(5, 4)],
    ]


@pytest.mark.parametrize(("gib", "cores", "flag"), [(16, 30, "--memory 16Gi"), (12, 40, "--cores 40")])
def test_no_room_for_a_replacement_suggests_an_addition(gib: int, cores: int, flag: str) -> None:
    with pytest.raises(Rejected, match=f"the closest size that fits is `{flag}`$"):
        _resize(_target(_B), gib, cores, free=Size(5 * GIB, 50))


def test_no_room_names_the_own_extension_that_is_still_releasing() -> None:
    target = _target((_B[0], _B[1] | {"status": {"phase": "Failed"}}))

    with pytest.raises(Rejected, match="extension b still holds 8Gi and 10 % of the compute until the container's usage fits"):
        _resize(target, 12, free=Size(GIB, 50))
