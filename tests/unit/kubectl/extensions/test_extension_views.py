"""`top`, `who`, `describe` and the web page count an extension for its target, once."""

import json
from dataclasses import replace
from itertools import permutations

import pytest

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kubectl.advice.budgets import sum_charges
from vgpu_kubectl.model.cluster import build_cluster, read_cluster
from vgpu_kubectl.model.documents import claims_in, slices_in
from vgpu_kubectl.model.requests import read_listed_classes
from vgpu_kubectl.model.use import with_use
from vgpu_state.usage import encode_usage
from vgpu_testkit.kubectl import program
from vgpu_testkit.kubectl.documents import Object, claim, share_device, slice_of, waiting_claim
from vgpu_testkit.kubectl.extended import HOTPLUG_CLASS, HOTPLUG_DEVICE, extension_claim, pod_with
from vgpu_testkit.kubectl.terminal import USE, Terminal
from vgpu_testkit.kubectl.ui.watched import describe_cluster

GIB = 1 << 30
SLICES = [slice_of("node-a", share_device(3), HOTPLUG_DEVICE, share_device(4))]
OWN = claim("small", "notebook", device="vgpu-3", gib=8, cores=30) | {"spec": waiting_claim(memory="8Gi", cores="30")["spec"]}
OPT_IN = claim("plug", "notebook", device="hotplug")
MORE, ATTACHED = extension_claim("more"), extension_claim("second", gpu=4, gib=20, cores=10)
_PART = replace(USE.containers[0].parts[0], memory_limit_bytes=12 * GIB, compute_limit_percent=35, extensions=("more",))
_SECOND = replace(_PART, gpu_uuid="GPU-0004", device="vgpu-4", claim="plug", extensions=("second",), memory_used_bytes=GIB)
USAGE = replace(
    USE,
    gpus=(*USE.gpus, replace(USE.gpus[0], index=1, number=4, uuid="GPU-0004")),
    containers=(
        replace(USE.containers[0], parts=(_PART, replace(_SECOND, memory_limit_bytes=20 * GIB, compute_limit_percent=10))),
    ),
)


@pytest.fixture
def extended(terminal: Terminal) -> Terminal:
    terminal.objects |= {"resourceslices": SLICES, "resourceclaims": [MORE, OPT_IN, ATTACHED, OWN]}
    terminal.objects["pods"][:2] = [pod_with("notebook", "small", "plug"), pod_with("more", "more")]
    terminal.answers[program.proxied("monitor", 9405, "usage")] = encode_usage(USAGE).decode()
    return terminal


def _lines(terminal: Terminal, *arguments: str) -> list[str]:
    shown = terminal.type(*arguments)
    assert shown.returncode == 0, shown.stderr
    return [" ".join(word for word in line.split() if word.strip("█▒·")) for line in shown.stdout.splitlines() if line]


def _holders(*claims: Object) -> list[tuple[tuple[str, ...], str, int, int]]:
    holders = [holder for gpu in read_cluster(SLICES, claims).gpus for holder in gpu.holders]
    return sorted((holder.names, holder.claim, holder.memory_bytes // GIB, holder.cores_percent) for holder in holders)


def test_who_has_one_row_for_the_target_on_each_gpu(extended: Terminal) -> None:
    assert _lines(extended, "who", "node-a")[1:] == [
        "node-a 3 default/notebook 2.0 ? 12.0 GiB 11 % 35 % small (resized)",
        "node-a 4 default/notebook 1.0 ? 20.0 GiB 11 % 10 % second (attached)",
    ]


def test_top_names_no_companion(extended: Terminal) -> None:
    assert _lines(extended, "top")[1:3] == [
        "node-a 3 H100 80GB HBM3 3.0 12.0 80.0 GiB 12 % 35 % default/notebook",
        "node-a 4 H100 80GB HBM3 3.0 20.0 80.0 GiB 12 % 10 % default/notebook",
    ]


def test_describe_lists_the_additions_of_this_pod_and_not_of_its_predecessor(extended: Terminal) -> None:
    extended.objects["resourceclaims"].append(extension_claim("old", podUID="11111111-54f1-4c86-9b57-2f1d2b8f4c11"))

    assert [line for line in _lines(extended, "describe", "notebook") if not line.startswith(("MEMORY", "used"))] == [
        "Pod default/notebook on node-a",
        "Container main: GPU 3 of node-a, as vgpu-3 by claim small",
        "requested 8.0 GiB 30 % request gpu of the claim",
        "added 4.0 GiB 5 % extension more",
        "allocated 12.0 GiB 35 % the scheduler, in the claim's status",
        "enforced 12.0 GiB 35 % the container's limits file, via the node's monitor",
        "Container main: GPU 4 of node-a, attached as vgpu-4",
        "added 20.0 GiB 10 % extension second",
        "allocated 20.0 GiB 10 % the scheduler, in the claim's status",
        "enforced 20.0 GiB 10 % the container's limits file, via the node's monitor",
        "Its claim plug allows `kubectl vgpu attach`.",
    ]


def test_describe_gives_a_companion_no_gpu(extended: Terminal) -> None:
    assert _lines(extended, "describe", "more")[1:] == [
        "No GPU is allocated to it.",
        "It is a companion pod: its claim more extends container main of pod default/notebook.",
    ]


def test_the_order_of_the_claims_does_not_matter() -> None:
    namesake = OWN | {"metadata": {"namespace": "other", "name": "small"}}
    neighbour = claim("large", "trainer", device="vgpu-3", gib=40, cores=20)

    for claims in permutations([OWN, MORE, extension_claim("again", gib=1, cores=1), namesake, neighbour]):
        assert _holders(*claims) == [
            (("default/notebook",), "small", 13, 36),
            (("default/trainer",), "large", 40, 20),
            (("other/notebook",), "small", 8, 30),
        ]


def test_extensions_of_an_attached_gpu_add_up() -> None:
    assert _holders(ATTACHED, extension_claim("third", gpu=4)) == [(("default/notebook",), "second", 24, 15)]


def test_an_invalid_extension_stays_with_its_companion() -> None:
    assert _holders(extension_claim("bad", podUID=7)) == [(("default/bad",), "bad", 4, 5)]


def test_two_claims_of_the_target_on_one_gpu_are_shown_together() -> None:
    sidecar = replace(USE.containers[0], container="side", parts=(replace(_PART, claim="side", extensions=()),))
    cluster = read_cluster(SLICES, [claim("side", "notebook", device="vgpu-3", gib=3, cores=1), MORE, OWN])

    (holder,) = with_use(cluster, [replace(USAGE, containers=(*USAGE.containers, sidecar))]).gpus[0].holders

    assert (holder.claim, holder.memory_bytes, holder.memory_used_bytes) == ("side,small", 15 * GIB, 4 * GIB)


def test_the_web_page_gets_one_piece_from_claims_on_different_pages() -> None:
    def page(*items: Object) -> bytes:
        return json.dumps({"metadata": {}, "items": items}, separators=(",", ":")).encode()

    cluster = build_cluster([slices_in(page(*SLICES))], [claims_in(page(MORE, OPT_IN)), claims_in(page(OWN))], [], [])

    (part,) = [part for gpu in describe_cluster(cluster)["nodes"][0]["gpus"] for part in gpu["parts"]]
    assert (part["names"], part["memory_mib"], part["extensions"]) == (("default/notebook",), 12288, ("more",))


def test_a_budget_counts_extensions_and_no_hotplug_claim() -> None:
    claims = [OWN, MORE, ATTACHED, OPT_IN, waiting_claim(device_class="vgpu-hotplug")]

    (use,) = sum_charges(
        [GpuBudget(namespace="default")], claims, read_cluster(SLICES, claims).gpus, read_listed_classes([HOTPLUG_CLASS]), SLICES
    )

    assert use.taken == Amount(memory_bytes=32 * GIB, cores_percent=45)


@pytest.mark.parametrize("gpu", [3, 4])
def test_extension_of_an_earlier_pod_with_the_same_name_counts_for_its_companion(gpu: int) -> None:
    stale = extension_claim("more", gpu=gpu, podUID="99999999-2222-3333-4444-555555555555")

    assert _holders(stale, OWN) == [(("default/more",), "more", 4, 5), (("default/notebook",), "small", 8, 30)]
