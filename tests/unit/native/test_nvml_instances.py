"""Creating and destroying MIG instances in the mock NVML. Expected values are from nvml.h and NVIDIA's MIG User Guide."""

import json
import subprocess
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from vgpu_simulator.node.folders import Node, build_node
from vgpu_testkit.faults.crash_control import CrashControl
from vgpu_testkit.node.mig_driver import PRIVILEGED, UNPRIVILEGED, MigDriver
from vgpu_testkit.node.nvml_scenario import PRELUDE, Program
from vgpu_testkit.nvidia.mig_layouts import LAYOUTS, PROFILE_IDS

Start = Callable[[Node, str], Program]

GPU0 = "GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000000"
INVALID_ARGUMENT, NOT_SUPPORTED, NO_PERMISSION, NOT_FOUND, IN_USE, INSUFFICIENT_RESOURCES = 2, 3, 4, 6, 19, 23

_CALLS = """
n.nvmlInit()
gpu = n.nvmlDeviceGetHandleByIndex(0)
def placements(profile):
    found, count = (n.c_nvmlGpuInstancePlacement_t * 8)(), ctypes.c_uint()
    n.nvmlDeviceGetGpuInstancePossiblePlacements(gpu, profile, found, ctypes.byref(count))
    return [(one.start, one.size) for one in found[: count.value]]
def create(profile, start, size):
    return n.nvmlDeviceCreateGpuInstanceWithPlacement(gpu, profile, ctypes.byref(n.c_nvmlGpuInstancePlacement_t(start, size)))
def listed(function, parent, profile, kind):
    found, count = (kind * 7)(), ctypes.c_uint()
    function(parent, profile, found, ctypes.byref(count))
    return found[: count.value]
def instances(profile):
    return listed(n.nvmlDeviceGetGpuInstances, gpu, profile, n.c_nvmlGpuInstance_t)
def computes(instance, profile):
    return listed(n.nvmlGpuInstanceGetComputeInstances, instance, profile, n.c_nvmlComputeInstance_t)
def compute_profiles(instance):
    info = n.nvmlGpuInstanceGetComputeInstanceProfileInfo
    found = [info(instance, one, 0, 1) for one in range(9) if code(info, instance, one, 0, 1) == 0]
    return [(one.id, one.sliceCount, one.instanceCount, one.multiprocessorCount) for one in found]
def fill(instance):
    return n.nvmlGpuInstanceCreateComputeInstance(instance, max(compute_profiles(instance), key=lambda one: one[3])[0])
def devices(function=n.nvmlDeviceGetUUID):
    at = n.nvmlDeviceGetMigDeviceHandleByIndex
    return [function(at(gpu, index)) for index in range(7) if code(at, gpu, index) == 0]
"""


def scenario(text: str, environment: dict[str, str] = PRIVILEGED) -> str:
    return f"import os; os.environ.update({environment})\n{_CALLS}{textwrap.dedent(text)}"


def board(fixture: str, tmp_path: Path, native: Path) -> Node:
    node = build_node(tmp_path / fixture, fixture=fixture, native=native)
    node.partition_gpu(MigDriver(node).gpus[0])
    return node


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return board("h100x8", tmp_path, native)


def capabilities(node: Node) -> dict[str, str]:
    folder = node.proc_root / "driver/nvidia/capabilities/gpu0/mig"
    return {str(path.relative_to(folder)): (path / "access").read_text().split()[1] for path in folder.rglob("[gc]i*")}


def state_in_containers(node: Node) -> Any:
    return json.loads(node.smi.read_bytes().rpartition(b"\0")[2])


_SEVEN = """
    19 {0,1,2,3,4,5,6}:1
    20 {0,1,2,3,4,5,6}:1
    15 {0,2,4,6}:2
    14 {0,2,4}:2
    9 {0,4}:4
    5 {0}:4
    0 {0}:8"""
_FOUR = "14 {0,1,2,3}:1 21 {0,1,2,3}:1 5 {0,2}:2 6 {0,2}:2 0 {0}:4"


@pytest.mark.parametrize(
    ("fixture", "lgipp"), [("a100x4", _SEVEN), ("a100-80gbx1", _SEVEN), ("h100x8", _SEVEN), ("a30x1", _FOUR)]
)
def test_placements_are_those_that_nvidia_smi_lists(start: Start, tmp_path: Path, native: Path, fixture: str, lgipp: str) -> None:
    node = build_node(tmp_path / "node", fixture=fixture, native=native)  # not in MIG mode

    found = start(node, scenario("tell({one: placements(one) for one in range(99) if code(placements, one) == 0})")).hear()

    shown = {profile: f"{{{','.join(str(place[0]) for place in places)}}}:{places[0][1]}" for profile, places in found.items()}
    assert shown == dict(zip(lgipp.split()[::2], lgipp.split()[1::2], strict=True))


def test_an_a100_has_the_19_maximal_layouts_of_the_guide(start: Start, tmp_path: Path, native: Path) -> None:
    search = """
        SLICES = {0: "7", 5: "4", 9: "3", 14: "2", 19: "1"}
        options = sorted((start, size, profile) for profile in SLICES for start, size in placements(profile))
        def maximal(first, layout):
            is_full = True
            for start, size, profile in options:
                try:
                    instance = create(profile, start, size)
                except n.NVMLError_InsufficientResources:
                    continue
                is_full = False
                if start == first:
                    yield from maximal(start + size, layout + SLICES[profile])
                n.nvmlGpuInstanceDestroy(instance)
            if is_full:
                yield layout
        tell(list(maximal(0, "")))
    """

    layouts = start(board("a100x4", tmp_path, native), scenario(search)).hear()

    # The compute slices of each instance, in the order of their memory.
    assert sorted(layouts, reverse=True) == [
        *("7", "43", "421", "4111", "33", "321", "3111", "223", "2221", "22111", "2113", "21121", "211111"),
        *("1123", "11221", "112111", "11113", "111121", "1111111"),
    ]


@pytest.mark.parametrize("fixture", LAYOUTS)
def test_each_default_layout_of_mig_parted_can_be_created(start: Start, tmp_path: Path, native: Path, fixture: str) -> None:
    wanted = {
        name: [profile for profile, count in layout.items() for _ in range(count)] for name, layout in LAYOUTS[fixture].items()
    }
    creation = f"""
        def place(profile):
            for start, size in reversed(placements(profile)):
                try:
                    return create(profile, start, size)
                except n.NVMLError_InsufficientResources:
                    pass
        for profiles in {list(wanted.values())}:
            made = [place({PROFILE_IDS[fixture]}[name]) for name in reversed(profiles)]
            filled = list(map(fill, made))
            tell(sorted(name.partition(" MIG ")[2] for name in devices(n.nvmlDeviceGetName)))
            list(map(n.nvmlComputeInstanceDestroy, filled)), list(map(n.nvmlGpuInstanceDestroy, made))
    """

    program = start(board(fixture, tmp_path, native), scenario(creation))

    assert {name: program.hear() for name in wanted} == wanted


def test_a_new_instance_is_visible_to_other_processes_until_it_is_destroyed(start: Start, node: Node) -> None:
    uuid = "MIG-5e5a3bb1-7d0c-4d58-9c1a-000900040000"
    reader = start(node, scenario("while True: tell([devices(), len(instances(9))]); wait()"))
    steps = """
        instance = create(9, 4, 4); tell(n.nvmlGpuInstanceGetInfo(instance).id); wait()
        compute = fill(instance); tell(n.nvmlComputeInstanceGetInfo(compute).profileId); wait()
        tell(code(n.nvmlComputeInstanceDestroy, compute)); wait()
        tell(code(n.nvmlGpuInstanceDestroy, instance)); wait()
    """
    assert reader.hear() == [[], 0]
    creator = start(node, scenario(steps))

    seen = []
    for _ in range(4):
        result = creator.hear()
        reader.go_on()
        seen.append((result, reader.hear(), capabilities(node), len(state_in_containers(node)["gpus"][0]["mig_devices"])))
        creator.go_on()

    assert seen == [
        (2, [[], 1], {"gi2": "21"}, 0),
        (2, [[uuid], 1], {"gi2": "21", "gi2/ci0": "22"}, 1),
        (0, [[], 1], {"gi2": "21"}, 0),
        (0, [[], 0], {}, 0),
    ]


def test_the_host_gets_no_device_nodes_for_a_new_instance(start: Start, node: Node) -> None:
    start(node, scenario("fill(create(9, 4, 4)); tell(0)")).hear()

    assert sorted(path.name for path in (node.dev_root / "nvidia-caps").iterdir()) == ["nvidia-cap1", "nvidia-cap2"]


def test_creation_fails_on_overlap_exhaustion_and_invalid_placements(start: Start, node: Node) -> None:
    program = start(
        node,
        scenario("""
        create(9, 4, 4), create(20, 0, 1)
        tell([code(create, 19, 6, 1), code(create, 14, 0, 2), code(create, 0, 0, 8), code(create, 20, 1, 1)])
        tell([code(create, *one) for one in ((14, 1, 2), (14, 2, 1), (19, 7, 1), (19, 99, 1), (3, 1, 1))])
        """),
    )

    assert program.hear() == [INSUFFICIENT_RESOURCES] * 4
    assert program.hear() == [INVALID_ARGUMENT] * 5
    assert MigDriver(node).placements() == [(20, 0), (9, 4)]


def test_an_a30_has_media_engines_for_one_instance(start: Start, tmp_path: Path, native: Path) -> None:
    program = start(board("a30x1", tmp_path, native), scenario("create(21, 0, 1); tell([code(create, i, 2, 2) for i in (6, 5)])"))

    assert program.hear() == [INSUFFICIENT_RESOURCES, 0]


def test_compute_profiles_depend_on_the_gpu_instance(start: Start, node: Node) -> None:
    program = start(node, scenario("tell([compute_profiles(create(*one)) for one in ((5, 0, 4), (19, 4, 1), (15, 6, 2))])"))

    # ID, slices, instances and multiprocessors.
    assert program.hear() == [[[0, 1, 4, 16], [1, 2, 2, 32], [3, 4, 1, 64]], [[0, 1, 1, 16]], [[0, 1, 1, 16], [7, 1, 1, 26]]]


def test_compute_instances_share_the_slices_of_their_gpu_instance(start: Start, node: Node) -> None:
    program = start(
        node,
        scenario("""
        instance, add = create(9, 0, 4), n.nvmlGpuInstanceCreateComputeInstance
        tell([code(add, instance, profile) for profile in (1, 1, 0, 0, 3, 9)])
        tell([[n.nvmlComputeInstanceGetInfo(one).id for one in computes(instance, profile)] for profile in (0, 1, 2)])
        tell([code(n.nvmlGpuInstanceGetComputeInstanceById, instance, one) for one in (1, 2)] + [len(set(devices()))])
        """),
    )

    assert program.hear() == [0, INSUFFICIENT_RESOURCES, 0, INSUFFICIENT_RESOURCES, NOT_SUPPORTED, INVALID_ARGUMENT]
    assert program.hear() == [[1], [0], []]
    assert program.hear() == [0, NOT_FOUND, 2]


def test_an_instance_in_use_cannot_be_destroyed(start: Start, node: Node) -> None:
    program = start(
        node,
        scenario("""
        instance = create(14, 2, 2); compute = fill(instance); tell(0)
        while True:
            wait(); tell([code(n.nvmlGpuInstanceDestroy, instance), code(n.nvmlComputeInstanceDestroy, compute)])
        """),
    )
    program.hear()

    with MigDriver(node).in_use(GPU0, 2):
        program.go_on()
        assert program.hear() == [IN_USE, IN_USE]
    program.go_on()
    assert program.hear() == [IN_USE, 0]


def test_a_cuda_context_keeps_its_instance_in_use_until_the_process_exits(start: Start, node: Node) -> None:
    steps = """
        made = [fill(create(19, start, 1)) for start in (0, 1)]; tell(0)
        while True:
            wait(); tell([code(n.nvmlComputeInstanceDestroy, one) for one in made])
    """
    context = """
        cuda = ctypes.CDLL(sys.argv[1].replace("libnvidia-ml", "libcuda"))
        tell([cuda.cuInit(0), cuda.cuDevicePrimaryCtxRetain(ctypes.byref(ctypes.c_void_p()), 0)]); wait()
    """
    creator = start(node, scenario(steps))
    creator.hear()
    user = start(node, context)
    assert user.hear() == [0, 0]

    creator.go_on()
    assert creator.hear() == [IN_USE, 0]
    user.complaint()
    creator.go_on()
    assert creator.hear() == [0, INVALID_ARGUMENT]


def test_handles_stay_invalid_when_a_successor_has_the_same_id_and_uuid(start: Start, node: Node) -> None:
    program = start(
        node,
        scenario("""
        instance = create(19, 3, 1); compute = fill(instance); before = devices()
        n.nvmlComputeInstanceDestroy(compute), n.nvmlGpuInstanceDestroy(instance), fill(create(19, 3, 1))
        tell([code(n.nvmlComputeInstanceDestroy, compute), code(n.nvmlGpuInstanceDestroy, instance),
              code(n.nvmlGpuInstanceGetInfo, instance), code(computes, instance, 0), devices() == before])
        """),
    )

    assert program.hear() == [*[INVALID_ARGUMENT] * 4, True]


def test_instances_need_mig_mode(start: Start, node: Node) -> None:
    node.unite_gpu(GPU0)

    program = start(
        node, scenario("tell([code(create, 19, 0, 1), code(instances, 19), code(n.nvmlDeviceGetGpuInstanceById, gpu, 7)])")
    )

    assert program.hear() == [NOT_SUPPORTED] * 3


def test_only_a_privileged_process_sees_and_changes_instances(start: Start, node: Node) -> None:
    MigDriver(node).create(GPU0, 9, 4)
    calls = """
        tell([len(devices()), code(placements, 9), code(instances, 9), code(n.nvmlDeviceGetGpuInstanceById, gpu, 2),
              code(n.nvmlDeviceGetMemoryInfo, gpu), code(create, 19, 0, 1)])
    """

    assert start(node, scenario(calls, UNPRIVILEGED)).hear() == [0, *[NO_PERMISSION] * 5]
    assert start(node, scenario(calls, PRIVILEGED)).hear() == [1, *[0] * 5]


def test_a_process_without_cap_sys_admin_is_unprivileged(start: Start, node: Node) -> None:
    MigDriver(node).create(GPU0, 9, 4)
    calls = """
        assert ctypes.CDLL(None).capset((ctypes.c_uint * 2)(0x20080522, 0), (ctypes.c_uint * 6)()) == 0
        while True:
            tell([len(devices()), code(create, 19, 0, 1)]); wait()
    """
    program = start(node, scenario(calls, {}))
    assert program.hear() == [1, NO_PERMISSION]

    MigDriver(node).hide_from_unprivileged()

    program.go_on()
    assert program.hear() == [0, NO_PERMISSION]


def test_a_reset_removes_instances_and_changes_later_uuids(start: Start, node: Node) -> None:
    program = start(node, scenario("while True: fill(create(0, 0, 8)); tell(devices()); wait()"))
    before = program.hear()

    MigDriver(node).reset(GPU0)

    assert capabilities(node) == {}
    program.go_on()
    assert (before, program.hear()) == (
        ["MIG-5e5a3bb1-7d0c-4d58-9c1a-000000000000"],
        ["MIG-5e5a3bb1-7d0c-4d58-9c1a-010000000000"],
    )


def test_a_caller_that_is_killed_leaves_a_gpu_instance_without_a_compute_instance(start: Start, node: Node) -> None:
    MigDriver(node).kill_caller_of("nvmlGpuInstanceCreateComputeInstance")

    assert start(node, scenario("fill(create(14, 4, 2))")).complaint() == ""

    assert [(instance.profile_id, instance.start, instance.uuid) for instance in MigDriver(node).instances()] == [(14, 4, None)]
    assert start(node, scenario("tell([devices(), len(instances(14)), code(create, 19, 5, 1)])")).hear() == [[], 1, 23]


def test_changes_leave_the_capabilities_of_other_instances_alone(start: Start, node: Node) -> None:
    driver, folder = MigDriver(node), node.proc_root / "driver/nvidia/capabilities/gpu0/mig/gi2"
    start(node, scenario("fill(create(9, 4, 4)); tell(0)")).hear()
    folder.chmod(0o1755)

    driver.create(GPU0, 14, 0)
    driver.create(GPU0, 19, 2, has_compute_instance=False)
    start(node, scenario("n.nvmlGpuInstanceDestroy(*instances(19)); tell(0)")).hear()
    driver.destroy(GPU0, 0)

    assert (folder.stat().st_mode & 0o7777, sorted(capabilities(node))) == (0o1755, ["gi2", "gi2/ci0"])


def test_concurrent_writers_lose_no_change(start: Start, node: Node) -> None:
    churn = "wait()\nfor _ in range(10): n.nvmlGpuInstanceDestroy(create(19, {0}, 1))\nfill(create(19, {0}, 1)); tell(0)"
    programs = [start(node, scenario(churn.format(slot))) for slot in range(3)]

    for program in programs:
        program.go_on()
    for _ in range(30):
        node.inject_event(GPU0, 8, 13)

    assert [program.hear() for program in programs] == [0, 0, 0]
    assert MigDriver(node).placements() == [(19, 0), (19, 1), (19, 2)]
    assert len(json.loads(node.nvml_state.read_text())["events"]) == 30


def test_a_kill_at_any_write_leaves_a_consistent_driver(node: Node, tmp_path: Path, native: Path) -> None:
    control, driver = CrashControl(tmp_path / "control"), MigDriver(node)
    steps = "made = create(9, 4, 4); n.nvmlComputeInstanceDestroy(fill(made)); n.nvmlGpuInstanceDestroy(made)"
    loop = f"""
        while sys.stdin.readline():
            if (child := os.fork()) == 0:
                {steps}; os._exit(0)
            status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
            tell([status, len(instances(9)), len(devices())])
    """
    command = [sys.executable, "-c", PRELUDE + scenario(loop), str(node.nvml_library)]
    outcomes = set()
    with subprocess.Popen(command, stdin=-1, stdout=-1, env=control.environment(native, [node.root])) as process:
        assert process.stdin
        assert process.stdout
        for number in range(1, 200):
            control.kill_before(number)
            process.stdin.write(b"\n")
            process.stdin.flush()
            status, gpu_instances, mig_devices = json.loads(process.stdout.readline())
            outcomes.add((status, gpu_instances, mig_devices, *sorted(capabilities(node))))
            assert len(state_in_containers(node)["gpus"][0].get("mig_devices")) == mig_devices
            driver.reset()
            if status == 0:
                break

    assert outcomes == {(-9, 0, 0), (-9, 1, 0, "gi2"), (-9, 1, 1, "gi2", "gi2/ci0"), (0, 0, 0)}
