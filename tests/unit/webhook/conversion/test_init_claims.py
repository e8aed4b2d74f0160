"""An init container uses the claim of a container that never runs beside it."""

from typing import Any

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.conversions import claims, convert, other_warnings
from vgpu_testkit.webhook.legacy import box, patched, pod
from vgpu_testkit.webhook.slices import Object

SMALL = box(gpumem=3000)


@pytest.mark.parametrize(
    ("inits", "apps", "expected", "warning"),
    [
        ([box("i", gpumem=12000)], [box(gpumem=16000)], ["1 16000Mi 10"], "init container i requests 12000 MiB"),
        ([box("i", gpumem=3000)], [SMALL], ["1 3000Mi 10"], None),
        ([box("i", vgpu_memory=900), box("j", vgpu_memory=3000)], [box(vgpu_memory=3000)], ["1 3000Mi 10"], "i requests 900"),
        ([box("i", gpumem=5000)], [SMALL, box("b", gpumem=6000)], ["1 3000Mi 10", "1 6000Mi 10"], "container b and gets 6000"),
        ([box("i", gpumem=16000)], [box(gpumem=12000)], ["1 16000Mi 10"], "container main gets 16000 MiB and 10 %"),
        ([box("i", gpumem=1000, gpucores=80)], [SMALL], ["1 3000Mi 80"], "80 % of the compute|i requests 1000 MiB and 80 %"),
        ([box("i", gpu=1)], [SMALL], ["1 all 100"], "all memory"),
        ([box("i", gpumem=1000)], [box(gpucores=10)], ["1 all 10"], "but no memory|i requests 1000 MiB"),
        ([box("i", gpumem_percentage=50)], [box(gpucores=10)], ["1 all 10"], "but no memory|i requests 50 %"),
        ([box("i", gpumem=3000, gpucores=10)], [SMALL], ["1 3000Mi 10"], "with no compute limit"),
        (
            [box("i", gpumem=1000)],
            [box(gpu=2, gpumem=3000), box("b", gpumem=3000)],
            ["2 3000Mi 10", "1 3000Mi 10"],
            "container b",
        ),
        ([box("i", gpumem=1000), box("j", gpumem=500)], [box()], ["1 1000Mi 10"], "stays reserved|j requests 500"),
        ([box("i", gpumem_percentage=50)], [SMALL], ["1 40000Mi 10"], "50 % of the memory|gets 3000 MiB or 50 %"),
        ([box("i", gpumem=1000)], [box(gpu=2, gpumem=3000)], ["2 3000Mi 10"], "of each of 2 GPUs"),
        ([box("i", gpu=4, gpumem=500)], [SMALL], ["1 3000Mi 10", "4 500Mi 10"], "stays reserved"),
        ([box("i", gpumem=1000), box("j", gpumem=2000)], [box()], ["1 2000Mi 10"], "stays reserved|i requests 1000"),
        ([box("i", gpumem=1000), box("s", restart="Always", gpumem=2000)], [box()], ["1 2000Mi 10"], "container s and gets 2000"),
        ([box("s", restart="Always", gpumem=900), box("i", gpumem=500)], [box()], ["1 900Mi 10", "1 500Mi 10"], "stays reserved"),
    ],
)
def test_init_containers_do_not_add_to_the_claims(inits: Any, apps: Any, expected: list[str], warning: str | None) -> None:
    found = convert(pod(*apps, initContainers=inits))

    assert claims(found) == expected
    assert other_warnings(found) == (tuple(map(Mentions, warning.split("|"))) if warning else ())
    assert [len(container["resources"]["claims"]) for container in found.patch[-1]["value"]["initContainers"]] == [1] * len(inits)


def test_init_container_joins_the_claim_that_grows_least_on_the_largest_gpu() -> None:
    document = pod(SMALL, box("b", gpumem_percentage=25), initContainers=[box("i", gpumem=10000)])

    spec = patched(document, convert(document, gpus_mib=(8000, 80000)).patch)["spec"]

    assert spec["initContainers"][0]["resources"]["claims"] == [{"name": "b"}]


def test_init_container_joins_the_claim_whose_compute_grows_least() -> None:
    apps = box(gpumem=3000, gpucores=10), box("b", gpumem=3000, gpucores=60)

    assert claims(convert(pod(*apps, initContainers=[box("i", gpumem=3000, gpucores=50)]))) == ["1 3000Mi 10", "1 3000Mi 60"]


@pytest.mark.parametrize(
    ("init", "requested"),
    [
        (box("warm", vgpu_memory=12000, vgpu_cores=30), "12000 MiB and 30 % of the compute of 1 GPU"),
        (box("warm", vgpu_memory=16000, vgpu_cores=20), "16000 MiB and 20 % of the compute of 1 GPU"),
        (box("warm", vgpu_memory=16000), "16000 MiB of 1 GPU"),
    ],
)
def test_smaller_init_container_is_told_what_it_requests_and_gets(init: Object, requested: str) -> None:
    found = convert(pod(box(vgpu_memory=16000, vgpu_cores=30), initContainers=[init]))

    assert found.remarks == (
        f"init container warm requests {requested}, but uses the claim of container main and gets 16000 MiB and 30 % of the "
        "compute of 1 GPU, with the compute policy fixed",
    )


@pytest.mark.parametrize(
    ("init", "app", "expected"),
    [
        (box("i", gpucores=10), box(gpu=2, gpumem=3000), ["2 3000Mi 10", "1 all 10"]),
        (box("i", gpu=3, gpumem=1000), box(gpumem=2000), ["1 2000Mi 10", "3 1000Mi 10"]),
    ],
    ids=["all memory", "more GPUs"],
)
def test_init_container_gets_its_own_claim_if_sharing_would_reserve_more(init: Object, app: Object, expected: list[str]) -> None:
    assert claims(convert(pod(app, initContainers=[init]))) == expected
