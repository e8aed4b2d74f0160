"""Which pods `why` names if the holders of the GPUs differ in priority."""

import pytest

from vgpu_testkit.kubectl.documents import claim, share_device, slice_of, waiting_claim
from vgpu_testkit.kubectl.scheduling import Verdict, pod_for, snapshot_of, verdict
from vgpu_testkit.messages import Mentions


def advice(*gpus: dict[str, int], on_one_node: bool = True) -> Verdict:
    """Each GPU is divided evenly among pods of these priorities. A pod of priority 1000 waits for half a GPU."""
    nodes = ["node-a" if on_one_node else f"node-{number}" for number in range(len(gpus))]
    slices = [slice_of(name, *(share_device(at) for at, node in enumerate(nodes) if node == name)) for name in set(nodes)]
    held = [(number, name, priority) for number, gpu in enumerate(gpus) for name, priority in gpu.items()]
    claims = [claim(name, name, node=nodes[at], device=f"vgpu-{at}", gib=80 // len(gpus[at]), cores=10) for at, name, _ in held]
    pods = [pod_for(name, nodeName=nodes[at], priority=priority) for at, name, priority in held]
    return verdict(snapshot_of(slices, claims, pods=pods), waiting_claim(memory="40Gi", cores="10"), priority=1000)


@pytest.mark.parametrize("on_one_node", [True, False])
@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize("other", [2000, 1000, 500])
@pytest.mark.parametrize(("lesser", "named"), [({"a": 0}, "a"), ({"a": 0, "b": 0, "c": 0, "d": 0}, "cd")])
def test_least_important_pods_are_named(lesser: dict[str, int], named: str, other: int, step: int, on_one_node: bool) -> None:
    found = advice(*({"important": other}, lesser)[::step], on_one_node=on_one_node)

    assert found.fits_without == tuple(f"default/{name}" for name in named)
    assert "more important" not in " ".join(found.reasons)


def test_more_important_pod_is_marked_if_no_others_would_do() -> None:
    found = advice({"top": 3000}, {"a": 0, "b": 2000, "c": 2000, "d": 3000})

    assert found.fits_without == ("default/a", "default/c")
    assert found.reasons[1] == "that includes more important pods than this one, whose priority is 1000: default/c (2000)"


def test_pod_of_the_same_priority_goes_before_a_more_important_one() -> None:
    assert advice({"top": 2000}, {"a": 1000, "b": 1000}).reasons == [Mentions("without default/a")]
