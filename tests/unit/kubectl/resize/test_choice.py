"""How many extensions a resize leaves, and which sizes it advises if there is no room. The pod's own claim has 4Gi and 20 %."""

from dataclasses import replace

import pytest

from vgpu_kubectl.extensions.capacity import Unavailable, no_room_to_resize
from vgpu_kubectl.extensions.choice import StepChooser
from vgpu_kubectl.extensions.obstacles import Obstacle, unavoidable
from vgpu_kubectl.extensions.plan import NeedsNewPod, NoRoom, plan_attach, plan_choice, plan_detach, plan_reset
from vgpu_kubectl.extensions.target import Extension, Phase, Share, Target
from vgpu_kubectl.extensions.usage import MemoryUse
from vgpu_kubectl.model.sizes import RequestedTotals, Size
from vgpu_kubectl.transport.errors import Rejected
from vgpu_state.units import GIB
from vgpu_testkit.kubectl.resizing import notebook
from vgpu_testkit.messages import Mentions

PENDING = Extension(claim="pending", companions=("pending",))
FULL = Obstacle(cause="no room on GPU 3 for an extension of this size", rejected=Size(0, 0), is_gpu_full=True)
BUDGET = Obstacle(cause="budget", rejected=Size(8 * GIB, 0), room=Size(6 * GIB, 100))


def _size(gib, cores):
    return Size(int(gib * GIB), cores)


def _extension(name, gib=1, *, gpu=3, phase=Phase.ALLOCATED):
    return Extension(claim=name, companions=(name,), phase=phase, gpu=gpu, size=_size(gib, 1))


def _share(*gib, cores=20):
    return Share(gpu=3, own=_size(4, cores), extensions=tuple(map(_extension, "abcdefghijkl", gib, strict=False)))


def _target(*shares, others=()):
    extensions = (*(extension for share in shares for extension in share.extensions), *others)
    return Target(pod=notebook(), container="main", shares=shares, extensions=extensions, allows_attach=True)


def _resize(share, gib, cores=None, *, free=None, others=(), **options):
    choice = StepChooser(share=share, wanted=RequestedTotals(gib and int(gib * GIB), cores), **options)
    return plan_choice(_target(share, others=others), free and {3: free}, choice)


def _no_room(*arguments, **options):
    with pytest.raises(NoRoom) as raised:
        _resize(*arguments, **options)
    return raised.value


def _attach(free, *obstacles, gpu=None, others=()):
    return plan_attach(_target(_share(), others=others), free, obstacles, gpu=gpu, size=_size(8, 20))


def _claims(extensions):
    return "".join(extension.claim for extension in extensions)


def _rejections(count):
    return (Obstacle(cause="too large", rejected=_size(70, 1)),) * count


@pytest.mark.parametrize(
    ("before", "options", "after"),
    [
        (2, {}, 3),
        (5, {}, 3),
        (5, {"merges": False}, 6),
        (5, {"obstacles": _rejections(1)}, 5),
        (5, {"obstacles": _rejections(2)}, 6),
        (5, {"obstacles": _rejections(3)}, 6),
        (8, {"obstacles": _rejections(2)}, 8),
    ],
)
def test_growth_merges_fewer_extensions_after_each_rejection(before, options, after):
    plan = _resize(_share(*[1] * before), 5 + before, **options)

    assert (len(plan.keep) + 1, len(plan.keep) + len(plan.remove)) == (after, before)


def test_resize_gives_up_after_four_rejections():
    with pytest.raises(NoRoom, match="too large"):
        _resize(_share(), 5, obstacles=_rejections(4))


def test_deleting_extensions_needs_no_room():
    assert _claims(_resize(_share(1, 2), 5, obstacles=(unavoidable("tainted"),)).remove) == "b"


def test_force_shrinks_below_the_usage():
    assert _claims(_resize(_share(4), 4, 20, use=MemoryUse(used_bytes=6 * GIB), is_forced=True).remove) == "a"


def test_change_of_cores_does_not_keep_the_padding_of_an_earlier_one():
    share = Share(gpu=3, own=_size(4, 20), extensions=(replace(_extension("a"), size=_size(0.25, 10)),))

    assert _resize(share, None, 20).changes[0].after == _size(4, 20)


@pytest.mark.parametrize(
    ("gib", "cores", "flags", "advised"),
    [(20, None, "--memory 6Gi", _size(2, 1)), (None, 90, "--cores 30", _size(0.25, 10))],
)
def test_closest_size_changes_only_the_requested_amount(gib, cores, flags, advised):
    error = _no_room(_share(), gib, cores, free=_size(2, 10))

    assert (str(error).splitlines()[-1], error.advised.size) == (Mentions(f"fits is `{flags}`"), advised)


@pytest.mark.parametrize(
    ("share", "gib", "cores", "flags"), [(_share(4), None, 20, "--cores 21"), (_share(cores=100), 4.125, 100, "--memory 4352Mi")]
)
def test_size_that_leaves_too_little_for_an_extension_is_rounded_up(share, gib, cores, flags):
    assert str(_no_room(share, gib, cores)).splitlines()[1].endswith(f"`{flags}`")


@pytest.mark.parametrize(("extensions", "advised"), [(7, _size(6, 1)), (8, None)])
def test_closest_size_is_not_advised_if_replacing_an_extension_exceeds_the_budget(extensions, advised):
    error = _no_room(_share(*[1] * extensions), 30, obstacles=(BUDGET,))

    assert (error.advised and error.advised.size) == advised


def test_tainted_gpu_gets_the_sizes_that_need_no_room():
    error = _no_room(_share(4), 6, free=Unavailable(0, 0, "it has a taint"), use=MemoryUse(used_bytes=GIB))

    assert str(error) == Mentions("it has a taint", "they need no room: `--memory 4Gi --cores 20`")


def test_no_smaller_size_is_advised_if_the_own_claim_has_all_compute():
    share = _share(cores=100)
    full = replace(FULL, cause=no_room_to_resize(share, None))

    assert str(_no_room(share, 20, obstacles=(full,))).splitlines()[1:] == [Mentions("recreate the pod")]


def test_only_the_obstacles_that_exclude_the_size_are_named():
    assert str(_no_room(_share(), 20, free=_size(2, 10), obstacles=_rejections(1))).splitlines()[1:] == [
        Mentions("only 2Gi"),
        Mentions("--memory 6Gi"),
    ]


@pytest.mark.parametrize(
    ("share", "gib", "obstacle", "lines"),
    [
        (_share(1), 20, FULL, ["no room", "deviceCoresRatio", "try a smaller size"]),
        (_share(1), 20, unavoidable("denied"), ["denied"]),
        (_share(4), 6, FULL, ["no room", "cannot be modified", "only deletes"]),
        (_share(*[1] * 8), 13, unavoidable("denied"), ["denied", "at most 8 extensions", "only deletes"]),
    ],
    ids=["growth", "policy", "shrink", "most extensions"],
)
def test_advice_without_room_suits_the_change(share, gib, obstacle, lines):
    error = _no_room(share, gib, obstacles=(obstacle,))

    assert (str(error).splitlines()[1:], error.advised) == (list(map(Mentions, lines)), None)


@pytest.mark.parametrize(
    ("use", "smallest"),
    [
        (MemoryUse(used_bytes=GIB), "--memory 11Gi --cores 23"),
        (MemoryUse(used_bytes=12 * GIB), "--memory 15Gi --cores 23"),
        (MemoryUse(used_bytes=GIB, peak_bytes=12 * GIB), "--memory 15Gi --cores 23"),
        (MemoryUse(), "--memory 18Gi --cores 23"),
    ],
)
def test_sizes_that_only_delete_are_the_eight_nearest_that_cover_the_peak_with_its_margin(use, smallest):
    choice = StepChooser(share=_share(1, 2, 4, 8), wanted=RequestedTotals(18 * GIB, 23), use=use)

    (advice,) = choice.explain_smaller_sizes(_size(18, 23))

    assert advice.split("`")[1] == smallest


@pytest.mark.parametrize(("cores", "wanted"), [(20, RequestedTotals(2 * GIB, None)), (10, RequestedTotals(2 * GIB, 10))])
def test_size_below_the_own_claim_needs_a_manifest_change_of_only_what_differs(cores, wanted):
    with pytest.raises(NeedsNewPod) as raised:
        _resize(_share(), 2, cores)

    assert raised.value.wanted == wanted


def test_resize_does_not_wait_for_the_release_of_another_gpu():
    releasing = [_extension(name, gpu=gpu, phase=Phase.RELEASING) for name, gpu in (("x", 3), ("y", 6))]

    assert _claims(_resize(_share(), 4, others=releasing).remove) == "x"


@pytest.mark.parametrize("shares", [(), (Share(gpu=6, extensions=(_extension("a", gpu=6),)),)], ids=["no GPU", "attached"])
def test_reset_cancels_a_pending_attach(shares):
    assert _claims(plan_reset(_target(*shares, others=[PENDING]), gpu=None).remove) == "pending"


def test_reset_without_a_gpu_changes_nothing():
    assert plan_reset(_target(), gpu=None).remove == ()


def test_detach_ignores_a_pending_extension():
    assert _claims(plan_detach(_target(_share(), others=[PENDING, _extension("x", gpu=6)]), gpu=None).remove) == "x"


def test_attach_is_rejected_while_another_change_is_pending():
    with pytest.raises(Rejected, match="is pending"):
        _attach(None, others=[PENDING])


@pytest.mark.parametrize("free", [None, {0: _size(1, 50), 6: _size(8, 20)}], ids=["hidden", "visible"])
@pytest.mark.parametrize("gpu", [None, 6])
def test_attach_needs_room_on_only_one_gpu(free, gpu):
    addition = _attach(free, gpu=gpu).add

    assert (addition.gpu, addition.size) == (gpu, _size(8, 20))


@pytest.mark.parametrize(
    ("free", "gpu", "obstacles", "ending", "advised"),
    [
        (None, None, [BUDGET], "`--memory 6Gi --cores 20`, if a GPU has room", _size(6, 20)),
        ({6: _size(9, 50)}, None, [BUDGET], "`--memory 6Gi --cores 20`", _size(6, 20)),
        (None, None, [replace(BUDGET, room=_size(0.125, 100))], "budget", None),
        ({0: _size(1, 50), 6: _size(9, 50)}, 0, [], "`--gpu 6 --memory 8Gi --cores 20`", _size(8, 20)),
        ({0: _size(1, 50), 6: _size(7, 5)}, None, [], "`--gpu 6 --memory 7Gi --cores 5`", _size(7, 20)),
        ({6: _size(7, 5)}, None, [unavoidable("denied")], "none", None),
        ({6: Unavailable(0, 0, "it has a taint")}, None, [], "GPU 6: it has a taint; the closest sizes that fit: none", None),
    ],
)
def test_attach_without_room_advises_only_sizes_that_pass_every_obstacle(free, gpu, obstacles, ending, advised):
    with pytest.raises(NoRoom) as raised:
        _attach(free, *obstacles, gpu=gpu)

    assert str(raised.value).endswith(ending)
    assert (raised.value.advised and raised.value.advised.size) == advised
