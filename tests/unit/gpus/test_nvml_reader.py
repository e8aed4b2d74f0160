"""What is read of a GPU: from NVML, and from the kernel where NVML means something else."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from vgpu_gpus.nvml import pci
from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.node.nvml_scenario import Program, hear_once

READ = """
    import dataclasses, pathlib
    from vgpu_gpus.nvml.reader import NvmlReader
    from vgpu_gpus.nvml.library import NvmlLibrary
    node = pathlib.Path(sys.argv[1]).parents[4]
    gpu = NvmlReader(NvmlLibrary(node / "driver"), sys_root=node / "sys").poll().inventory.gpus[0]
    tell([gpu.name, dataclasses.asdict(gpu.traits)])
"""
READ_ABILITIES = """
    import pathlib
    from vgpu_gpus.nvml.reader import NvmlReader
    from vgpu_gpus.nvml.library import NvmlLibrary
    node = pathlib.Path(sys.argv[1]).parents[4]
    gpus = NvmlReader(NvmlLibrary(node / "driver"), sys_root=node / "sys").poll().inventory.gpus
    tell([[gpu.has_mig_mode, gpu.is_mig, gpu.fabric] for gpu in gpus[:2]])
"""
READ_ALL = """
    import pathlib
    from vgpu_gpus.nvml.reader import NvmlReader
    from vgpu_gpus.nvml.library import NvmlLibrary
    node = pathlib.Path(sys.argv[1]).parents[4]
    found = NvmlReader(NvmlLibrary(node / "driver"), sys_root=node / "sys").poll().inventory
    tell([[gpu.index for gpu in found.gpus], found.unreadable])
"""
READ_USERS = """
    import pathlib
    from vgpu_gpus.nvml.reader import NvmlReader
    from vgpu_gpus.nvml.library import NvmlLibrary
    node = pathlib.Path(sys.argv[1]).parents[4]
    tell(sorted(NvmlReader(NvmlLibrary(node / "driver"), sys_root=node / "sys").poll().users))
"""
# Polls when the test says so, and reports the GPUs that it found, the number of sessions, and what is missing.
WATCH = """
    import contextlib, os, pathlib
    from vgpu_gpus.nvml.reader import NvmlReader
    from vgpu_gpus.nvml.library import NvmlLibrary
    from vgpu_state.errors import NotReady
    node = pathlib.Path(sys.argv[1]).parents[4]
    library = NvmlLibrary(node / "driver")
    reader = NvmlReader(library, sys_root=node / "sys")
    sessions, init = [], n.nvmlInit
    n.nvmlInit = lambda: sessions.append(1) or init()
    while True:
        try:
            found = reader.poll()
            with contextlib.suppress(ChildProcessError):  # a search has exited by the next poll
                os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)
            tell([len(found.readings), len(sessions), found.shortfall])
        except NotReady as refusal:
            tell([0, len(sessions), str(refusal)])
        wait()
"""
NOT_SUPPORTED, FUNCTION_NOT_FOUND, GPU_IS_LOST = 3, 13, 15
GPU1 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001"


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path / "node", native=native)


def make_sysfs(root: Path, *, numa: str) -> None:
    device = root / "devices/pci0000:15/0000:15:01.0/0000:1b:00.0"
    device.mkdir(parents=True)
    (device / "numa_node").write_text(numa)
    (root / "bus/pci/devices").mkdir(parents=True)
    (root / "bus/pci/devices/0000:1b:00.0").symlink_to("../../../devices/pci0000:15/0000:15:01.0/0000:1b:00.0")


def test_traits_are_those_of_the_driver_and_the_kernel(node: Node) -> None:
    make_sysfs(node.root / "sys", numa="1\n")

    assert hear_once(node, READ) == [
        "NVIDIA H100 80GB HBM3",
        {
            "brand": "Nvidia",
            "architecture": "Hopper",
            "compute_capability": [9, 0],
            "pci_bus_id": "0000:1b:00.0",
            "pcie_root": "pci0000:15",
            "numa_node": 1,
        },
    ]


def test_unreported_trait_is_missing(node: Node) -> None:
    for function in ("nvmlDeviceGetBrand", "nvmlDeviceGetArchitecture", "nvmlDeviceGetCudaComputeCapability"):
        node.fail(function, NOT_SUPPORTED)

    assert hear_once(node, READ) == [
        "NVIDIA H100 80GB HBM3",
        {
            "brand": None,
            "architecture": None,
            "compute_capability": None,
            "pci_bus_id": "0000:1b:00.0",
            "pcie_root": None,
            "numa_node": None,
        },
    ]


def test_users_are_the_processes_on_all_gpus_that_tell_them(node: Node) -> None:
    def run(state: dict[str, Any]) -> None:
        state["gpus"][1]["processes"] = [{"pid": 4711, "used_mib": 1000}, {"pid": 4712, "used_mib": 24}]
        state["gpus"][2]["processes"] = [{"pid": 4711, "used_mib": 1000}, {"pid": 12, "used_mib": 24}]

    node.update_nvml(run)
    assert hear_once(node, READ_USERS) == [12, 4711, 4712]

    node.fail("nvmlDeviceGetComputeRunningProcesses_v3", NOT_SUPPORTED)
    assert hear_once(node, READ_USERS) == []


def test_a_gpu_tells_whether_it_can_be_partitioned_and_which_fabric_it_is_in(node: Node) -> None:
    def differ(state: dict[str, Any]) -> None:
        state["gpus"][0].update(mig_mode=None)
        state["gpus"][1].update(mig_mode=0, fabric_clique=7)

    node.update_nvml(differ)

    assert hear_once(node, READ_ABILITIES) == [
        [False, False, None],
        [True, False, ["3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10", 7]],
    ]


def test_a_driver_that_knows_no_fabric_says_that_there_is_none(node: Node) -> None:
    node.fail("nvmlDeviceGetGpuFabricInfo", FUNCTION_NOT_FOUND)

    assert [fabric for _, _, fabric in hear_once(node, READ_ABILITIES)] == [None, None]


def test_a_lost_gpu_is_not_one_without_traits(node: Node) -> None:
    node.fail("nvmlDeviceGetBrand", GPU_IS_LOST)

    program = Program(node, READ)

    assert "NotReady: NVML error: GPU at NVML index 0: GPU is lost; GPU at NVML index 1" in program.complaint()


def test_a_lost_gpu_leaves_the_others_at_their_own_indexes(node: Node) -> None:
    node.lose_gpu("GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000001")
    node.update_nvml(lambda state: state["gpus"][4].update(uuid="no uuid"))

    indexes, unreadable = hear_once(node, READ_ALL)

    assert indexes == [0, 2, 3, 5, 6, 7]
    assert unreadable[0] == "GPU at NVML index 1: GPU is lost"
    assert unreadable[1].startswith("GPU at NVML index 4: ")
    assert len(unreadable) == 2


def drive(node: Node, count: int) -> None:
    """The kernel driver has this many GPUs, and a link that is none of them."""
    driver = node.root / "sys/bus/pci/drivers/nvidia"
    driver.mkdir(parents=True)
    for name in ("module", *(f"0000:{number:02x}:00.0" for number in range(count))):
        (driver / name).touch()


def watch(program: Program, *, until: int) -> Any:
    """What the program tells when it has found this many GPUs."""
    while (told := program.hear())[0] != until:
        program.go_on()
    return told


@pytest.fixture
def watching(node: Node) -> Iterator[Callable[[], Program]]:
    started: list[Program] = []

    def start() -> Program:
        started.append(Program(node, WATCH))
        return started[0]

    yield start
    for program in started:
        program.end()


def test_a_gpu_that_appears_late_is_found_in_a_new_session(node: Node, watching: Callable[[], Program]) -> None:
    drive(node, 8)
    late: list[Any] = []
    node.update_nvml(lambda state: late.append(state["gpus"].pop()))
    program = watching()
    missing = "NVML finds 7 GPUs, but the kernel driver has 8; check `dmesg` on the node"
    assert program.hear() == [7, 1, missing]

    node.update_nvml(lambda state: state["gpus"].append(late[0]))
    program.go_on()

    assert watch(program, until=8) == [8, 2, ""]


def test_a_gpu_that_never_appears_costs_the_others_no_session(node: Node, watching: Callable[[], Program]) -> None:
    drive(node, 9)
    program = watching()

    for _ in range(14):  # two searches
        assert program.hear()[:2] == [8, 1]
        program.go_on()


def test_a_lost_gpu_is_searched_for_beside_the_session_until_it_is_back(node: Node, watching: Callable[[], Program]) -> None:
    program = watching()
    assert program.hear() == [8, 1, ""]
    node.lose_gpu(GPU1)
    for _ in range(8):  # one search
        program.go_on()
        assert program.hear() == [7, 1, ""]

    node.heal()
    program.go_on()

    assert watch(program, until=8)[0] == 8


@pytest.mark.parametrize("driven", [0, 1])
def test_no_gpu_at_all_is_not_ready_and_each_poll_queries_again(node: Node, watching: Callable[[], Program], driven: int) -> None:
    drive(node, driven)
    gpus: list[Any] = []
    node.update_nvml(lambda state: gpus.extend(state["gpus"]) or state.update(gpus=[]))
    program = watching()
    reason = program.hear()[2]
    assert reason.startswith(
        ("NVML finds no GPU, and the kernel driver has none", "NVML finds 0 GPUs, but the kernel driver has 1")[driven]
    )

    node.update_nvml(lambda state: state.update(gpus=gpus))
    program.go_on()

    assert program.hear() == [8, 2, ""]


def test_the_only_gpu_that_was_lost_is_found_again(node: Node, watching: Callable[[], Program]) -> None:
    node.update_nvml(lambda state: state.update(gpus=state["gpus"][1:2]))
    program = watching()
    program.hear()
    node.lose_gpu(GPU1)
    program.go_on()
    assert program.hear() == [0, 1, "NVML error: GPU at NVML index 0: GPU is lost"]

    node.heal()
    program.go_on()

    assert program.hear() == [1, 2, ""]


def test_each_load_of_the_driver_has_a_number_of_its_own(tmp_path: Path) -> None:
    assert pci.driver_load(sys_root=tmp_path) is None
    (tmp_path / "module/nvidia").mkdir(parents=True)
    first = pci.driver_load(sys_root=tmp_path)

    (tmp_path / "module/nvidia").rename(tmp_path / "module/before")  # else the file system might give its number again
    (tmp_path / "module/nvidia").mkdir()

    assert pci.driver_load(sys_root=tmp_path) not in (None, first)


@pytest.mark.parametrize(
    ("nvml", "kernel"),
    [
        ("00000000:1B:00.0", "0000:1b:00.0"),
        ("0000FFFF:C3:1F.7", "ffff:c3:1f.7"),
        ("00010000:1B:00.0", None),
        ("0000:1B:00.0", None),
        ("", None),
    ],
)
def test_a_bus_address_is_spelt_as_the_kernel_does(nvml: str, kernel: str | None) -> None:
    assert pci.bus_id(nvml) == kernel


def test_a_slot_without_numa_node_has_none(tmp_path: Path) -> None:
    make_sysfs(tmp_path, numa="-1\n")

    assert pci.numa_node("0000:1b:00.0", sys_root=tmp_path) is None
