"""A pod with more than two converted claims lists those first that are most likely to fail, and has no topology preference."""

import pytest

from vgpu_state.errors import MalformedInput
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.conversions import convert, converted, other_warnings
from vgpu_testkit.webhook.legacy import box, pod
from vgpu_testkit.webhook.slices import Object

_SMALL, _PAIR, _EIGHT = {"gpumem": 1000}, {"gpu": 2, "gpumem": 1000}, {"gpu": 8, "gpumem": 500}
_LINKED = {"nvidia.com/device-topology-mode": "link"}


def _pod(*limits: Object, **fields: object) -> Object:
    return pod(*(box(name, **amounts) for name, amounts in zip("abcd", limits, strict=False)), **fields)


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        pytest.param((_SMALL, _EIGHT), "ab", id="two claims keep their order"),
        pytest.param((_SMALL, _SMALL, _SMALL), "abc", id="so do equal ones"),
        pytest.param((_SMALL, _SMALL, _SMALL, _EIGHT), "dabc", id="most GPUs"),
        pytest.param((_SMALL, {"gpumem": 2000}, {"gpumem_percentage": 50}), "cba", id="most memory"),
        pytest.param((_SMALL, _SMALL, _SMALL | {"gpucores": 90}), "cab", id="most compute"),
        pytest.param((_PAIR, _PAIR, _PAIR, {"gpumem": 70000}), "adbc", id="large share before the second pair"),
        pytest.param((_SMALL, _SMALL, _SMALL, {"gpumem": 500, "gpucores": 90}), "adbc", id="busy share before the second one"),
    ],
)
def test_claims_that_no_other_covers_come_first(limits: tuple[Object, ...], expected: str) -> None:
    spec = converted(_pod(*limits))["spec"]

    assert "".join(entry["name"] for entry in spec["resourceClaims"]) == expected
    assert all(container["resources"]["claims"] == [{"name": container["name"]}] for container in spec["containers"])


def test_own_claims_stay_first_and_each_container_keeps_its_template() -> None:
    own = {"name": "nic", "resourceClaimName": "nic"}
    alone = [converted(_pod(limits))["spec"]["resourceClaims"][0]["resourceClaimTemplateName"] for limits in (_SMALL, _EIGHT)]

    entries = converted(_pod(_SMALL, _SMALL, _EIGHT, resourceClaims=[own]))["spec"]["resourceClaims"]

    assert [list(entry.values()) for entry in entries] == [["nic", "nic"], ["c", alone[1]], ["a", alone[0]], ["b", alone[0]]]


@pytest.mark.parametrize(
    ("counts", "alternatives", "warnings"),
    [((2, 2), 3, ()), ((2, 2, 2), 0, (Mentions("topology preference", "more than 2"),)), ((1, 1, 1), 0, ())],
)
def test_legacy_topology_preference_ends_above_two_claims(counts: tuple[int, ...], alternatives: int, warnings: object) -> None:
    changes = convert(_pod(*({"vgpu_number": count, "vgpu_memory": 1000} for count in counts), annotations=_LINKED))

    (template,) = changes.templates
    (request,) = template["spec"]["spec"]["devices"]["requests"]
    assert (len(request.get("firstAvailable", ())), other_warnings(changes)) == (alternatives, warnings)


def test_required_topology_stays_in_any_number_of_claims() -> None:
    changes = convert(_pod(_PAIR, _PAIR, _PAIR, annotations={"nvidia.com/numa-bind": "true"}))

    (template,) = changes.templates
    assert template["spec"]["spec"]["devices"]["constraints"][0]["matchAttribute"] == "resource.kubernetes.io/numaNode"
    assert other_warnings(changes) == ()


@pytest.mark.parametrize("init_containers", [0, 30])
def test_pod_has_at_most_64_gpu_containers(init_containers: int) -> None:
    def pod_with(count: int) -> Object:
        boxes = [box(f"c{number}", **_SMALL) for number in range(count)]
        return pod(*boxes[init_containers:], {"name": "no-gpu"}, initContainers=boxes[:init_containers])

    assert len(converted(pod_with(64))["spec"]["resourceClaims"]) == 64 - init_containers
    with pytest.raises(MalformedInput) as denial:
        convert(pod_with(65))
    assert str(denial.value) == "65 containers of this pod request GPUs, and the limit is 64; divide them among several pods"
