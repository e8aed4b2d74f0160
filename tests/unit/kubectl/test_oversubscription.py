"""Every view marks capacity that exceeds the hardware."""

from dataclasses import replace

import pytest
from rich.console import Console

from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_kubectl.model.cluster import Cluster, read_cluster
from vgpu_kubectl.model.summary import by_node, fullness
from vgpu_kubectl.model.use import gpus_of, with_use
from vgpu_kubectl.output import tables
from vgpu_kubectl.sources.node.availability import read_dra_state, with_unavailable
from vgpu_state.claims import DeviceKind
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import Object, claim
from vgpu_testkit.kubectl.scheduling import published, with_mig
from vgpu_testkit.kubectl.terminal import USE, Terminal
from vgpu_testkit.messages import Mentions

GIB = 1 << 30
NOTE = "* oversubscribed: a GPU with 79.6 GiB has 118.8 GiB allocatable"


def slices(node: str = "node-a", *, memory: int = 150, cores: int = 100, kind: DeviceKind | None = None) -> list[Object]:
    return published(
        node, h100(3), settings=PublishSettings(ratios=Ratios(memory_percent=memory, cores_percent=cores), kind=kind)
    )


@pytest.mark.parametrize(("kind", "gib"), [(None, "79.6"), (DeviceKind.VGPU, "79.2")], ids=["both kinds", "shares only"])
def test_top_marks_oversubscribed_memory(terminal: Terminal, kind: DeviceKind | None, gib: str) -> None:
    """Only the whole GPU's capacity includes the driver's reserve."""
    terminal.objects |= {"resourceslices": slices(kind=kind), "pods": []}

    assert terminal.type("top").stdout == Mentions("8.0  *118.8 GiB", f"a GPU with {gib} GiB has 118.8 GiB allocatable")


def test_top_marks_oversubscribed_compute(terminal: Terminal) -> None:
    terminal.objects |= {"resourceslices": slices(memory=100, cores=200), "pods": []}

    assert terminal.type("top").stdout == Mentions(
        "8.0  79.2 GiB", "*30 %", "* oversubscribed: a GPU has 200 % compute allocatable"
    )


@pytest.mark.parametrize("command", [("who", "node-a/3"), ("top", "pods")])
def test_tables_of_pods_mark_shares_of_an_oversubscribed_gpu(terminal: Terminal, command: tuple[str, str]) -> None:
    terminal.objects |= {"resourceslices": slices(), "pods": []}

    assert terminal.type(*command).stdout == Mentions("*8.0 GiB", NOTE)


def test_totals_of_models_and_nodes_are_marked(terminal: Terminal) -> None:
    terminal.objects |= {
        "resourceslices": [resource_slice for number in range(65) for resource_slice in slices(f"node-{number}")],
        "pods": [],
    }
    terminal.objects["resourceclaims"] = []

    lines = terminal.type("top").stdout.splitlines()

    assert lines[1] == Mentions("H100 80GB HBM3", "65", "*0 %", "*118.8 GiB")
    assert lines[4] == Mentions("node-0", "*118.8 GiB")
    assert NOTE in lines


@pytest.mark.parametrize(
    ("published_slices", "claims"),
    [
        (slices(memory=100), []),
        (slices(memory=80, cores=80), []),
        (slices(cores=200), [claim("whole", "job", device="gpu-3")]),
        (published("node-a", with_mig(3), settings=PublishSettings(ratios=Ratios(memory_percent=150))), []),
        ([], [claim("mine", "job", device="vgpu-3", gib=8, cores=30)]),
    ],
    ids=["ratio 100", "held back", "allocated whole", "MIG", "hidden"],
)
def test_other_gpus_are_not_marked(terminal: Terminal, published_slices: list[Object], claims: list[Object]) -> None:
    terminal.objects |= {"resourceslices": published_slices, "resourceclaims": claims, "pods": []}

    shown = terminal.type("top").stdout

    assert "node-a" in shown
    assert "*" not in shown


def test_node_marks_allocations_beyond_the_hardware_without_knowing_the_ratio() -> None:
    (container,) = USE.containers
    large = replace(container, parts=(replace(container.parts[0], memory_limit_bytes=100 * GIB),))
    gpus, console = gpus_of(replace(USE, containers=(large,))), Console(width=120)

    with console.capture() as shown:
        console.print(tables.GpuTable(gpus), tables.legend(gpus))

    assert shown.get() == Mentions("*100.0", "* oversubscribed: a GPU with 80.0 GiB has 100.0 GiB allocated")


def test_node_learns_the_allocatable_amounts_from_dra_plugin() -> None:
    devices = [device for resource_slice in slices(cores=200) for device in resource_slice["spec"].get("devices", ())]
    state = {
        "published_devices": {device["name"]: [] for device in devices},
        "published_capacities": {device["name"]: device["capacity"] for device in devices},
    }

    gpus = with_unavailable(Cluster(gpus=gpus_of(USE)), read_dra_state(state), {}).gpus

    assert tables.legend(gpus).splitlines()[1:] == [
        "* oversubscribed: a GPU has 200 % compute allocatable",
        "* oversubscribed: a GPU with 80.0 GiB has 118.8 GiB allocatable",
    ]


def test_usage_is_measured_against_the_physical_memory() -> None:
    use = replace(USE, gpus=(replace(USE.gpus[0], uuid=h100(3).uuid, memory_used_bytes=60 * GIB),))

    (node,) = by_node(with_use(read_cluster(slices(kind=DeviceKind.VGPU), []), [use]).gpus)

    assert (node.physical_memory_bytes, fullness(node)[0]) == (80 * GIB, 0.75)
