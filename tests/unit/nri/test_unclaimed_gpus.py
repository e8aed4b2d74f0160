"""A container that names GPUs in its environment keeps them only if it has requested one, or is a node agent."""

import pytest

from vgpu_nri.containers import Pod, UnclaimedGpus
from vgpu_nri.ledger.files import ContainerFiles
from vgpu_nri.ledger.ledger import Ledger
from vgpu_proto import nri
from vgpu_state.errors import NotReady
from vgpu_testkit.messages import Mentions
from vgpu_testkit.nri import messages
from vgpu_testkit.nri.fake_partitions import FakePartitions
from vgpu_testkit.nri.runtime_end import PluginConnection, RuntimeEnd

pytestmark = pytest.mark.usefixtures("virtual_time", "plugin")

CHECK = "CheckVisibleDevices"
ALL = "NVIDIA_VISIBLE_DEVICES=all"
VOID = {"NVIDIA_VISIBLE_DEVICES": "void"}


@pytest.fixture
async def attached(runtime: RuntimeEnd, dra: FakePartitions) -> PluginConnection:
    connection = await runtime.accept()
    await connection.attach()
    return connection


async def added_env(connection: PluginConnection, request: nri.CreateContainerRequest) -> dict[str, str]:
    answer = await connection.call("CreateContainer", request)
    assert (answer.code, answer.message) == (0, "")
    return {entry.key: entry.value for entry in nri.CreateContainerResponse.FromString(answer.payload).adjust.env}


@pytest.mark.parametrize(
    ("env", "devices"),
    [
        ((ALL,), "all"),
        (("NVIDIA_VISIBLE_DEVICES=0",), "0"),
        (("NVIDIA_VISIBLE_DEVICES=GPU-2070c4d1,1:0",), "GPU-2070c4d1,1:0"),
        (("NVIDIA_VISIBLE_DEVICES=nvidia.com/gpu=0",), "nvidia.com/gpu=0"),
        (("NVIDIA_VISIBLE_DEVICES=0, all",), "all"),
        (("NVIDIA_VISIBLE_DEVICES=void", ALL), "all"),
        (("CUDA_VERSION=8.0",), "all"),
    ],
)
async def test_container_without_a_request_loses_its_gpus(attached, dra, env, devices) -> None:
    assert await added_env(attached, messages.create(env=env)) == VOID
    assert [(asked.pod.name, asked.container, asked.devices) for asked in dra.asked(CHECK)] == [("train-0", "train", devices)]


@pytest.mark.parametrize(
    "env",
    [
        (),
        ("NVIDIA_VISIBLE_DEVICES=",),
        ("NVIDIA_VISIBLE_DEVICES=none",),
        ("NVIDIA_VISIBLE_DEVICES=0,void",),
        ("NVIDIA_VISIBLE_DEVICES=", "CUDA_VERSION=8.0"),
        ("CUDA_VERSION=12.4.1", "NVIDIA_REQUIRE_CUDA=cuda>=12.4"),
        (f"OLD_{ALL}",),
    ],
)
async def test_container_that_names_no_gpu_does_not_wait_for_dra_plugin(attached, dra, env) -> None:
    assert await added_env(attached, messages.create(env=env)) == {}
    assert dra.asked(CHECK) == []


async def test_container_keeps_the_gpu_of_a_device_plugin(attached, dra) -> None:
    dra.has_plugin_gpu = True

    assert await added_env(attached, messages.create(env=(ALL,))) == {}


async def test_privileged_container_keeps_its_gpus(attached) -> None:
    request = messages.create(env=(ALL,))
    request.container.linux.resources.devices.add(allow=True, access="rwm")

    assert await added_env(attached, request) == {}


@pytest.mark.parametrize(
    ("source", "added"),
    [
        ("/var/lib/kubelet/pod-resources", {}),
        ("/var/lib/k0s/kubelet/pod-resources/kubelet.sock", {}),
        ("/var/lib/kubelet/device-plugins/", {}),
        (f"/var/lib/kubelet/pods/{messages.POD_UID}/volumes/kubernetes.io~empty-dir/pod-resources", VOID),
    ],
)
async def test_only_kubelets_own_sockets_make_a_container_an_agent(attached, source, added) -> None:
    request = messages.create(env=(ALL,))
    request.container.mounts.add(source=source, destination="/var/lib/kubelet/pod-resources")

    assert await added_env(attached, request) == added


@pytest.mark.parametrize(("handler", "devices"), [("", "all"), ("nvidia", "GPU-2070c4d1")])
async def test_pods_start_unchanged_without_dra_plugin_and_are_checked_later(attached, dra, handler, devices) -> None:
    request = messages.create(env=(f"NVIDIA_VISIBLE_DEVICES={devices}",))
    request.pod.runtime_handler = handler
    dra.faults = {CHECK: NotReady("starting")}

    assert await added_env(attached, request) == {}
    assert (await attached.call("StartContainer", start_with(devices, handler))).code == 0

    dra.faults = {}
    reported = (await dra.wait_for(CHECK, len(dra.asked(CHECK)) + 1))[-1]
    assert (reported.devices, reported.is_too_late) == (devices, True)


async def test_all_gpus_under_nvidias_runtime_wait_for_dra_plugin(attached, dra) -> None:
    dra.faults = {CHECK: NotReady("starting")}

    answer = await attached.call("CreateContainer", messages.create(env=(ALL,)))

    assert answer.message == Mentions("cannot check whether train has requested a GPU; kubelet retries", "starting")


async def test_container_that_started_before_nri_plugin_is_reported(runtime: RuntimeEnd, dra: FakePartitions) -> None:
    containers = [
        messages.container("a" * 64, env=("NVIDIA_VISIBLE_DEVICES=1",), state=nri.CONTAINER_STOPPED),
        messages.container("b" * 64, env=("NVIDIA_VISIBLE_DEVICES=void",), state=nri.CONTAINER_RUNNING),
        messages.container("c" * 64, env=(ALL,), state=nri.CONTAINER_RUNNING),
    ]

    await (await runtime.accept()).attach(containers, [messages.pod()])

    await dra.wait_for("RenewSession", 3)
    assert [(asked.devices, asked.is_too_late) for asked in dra.asked(CHECK)] == [("all", True)]


async def test_container_that_keeps_its_gpus_is_reported_until_it_has_none(runtime, dra, virtual_time) -> None:
    dra.keeps_gpus = True
    env = (ALL, "NVIDIA_DRIVER_CAPABILITIES=utility")
    await (await runtime.accept()).attach([messages.container("c" * 64, env=env, state=nri.CONTAINER_RUNNING)], [messages.pod()])
    await virtual_time.advance(4)

    dra.keeps_gpus = False
    await virtual_time.advance(6)

    assert [(asked.runtime_id, asked.only_monitors) for asked in dra.asked(CHECK)] == [("c" * 64, True)] * 3


def test_check_without_a_verdict_is_repeated_ever_more_rarely(tmp_path) -> None:
    container = UnclaimedGpus(runtime_id="a" * 64, pod=Pod(name="web"), container="main", devices="all", is_too_late=True)
    waiting, checked_at_s = Ledger(ContainerFiles(tmp_path)).unclaimed, []
    waiting.add([container])

    for now_s in range(100):
        if waiting.due(now_s):
            checked_at_s.append(now_s)
            waiting.back_off(container, now_s=now_s)

    assert checked_at_s == [0, 1, 3, 7, 15, 31, 61, 91]


def test_next_instance_reports_what_its_predecessor_could_not(tmp_path) -> None:
    first, second = (
        UnclaimedGpus(runtime_id=letter * 64, pod=Pod(name="web"), container="main", devices="all", is_too_late=True)
        for letter in "ab"
    )
    predecessor, successor = Ledger(ContainerFiles(tmp_path)), Ledger(ContainerFiles(tmp_path))
    predecessor.unclaimed.add([first, second])
    predecessor.unclaimed.remove(first)

    successor.restore(session_id=7)

    assert successor.unclaimed.due(0) == [second]


def start_with(devices="all", handler="nvidia"):
    request = messages.start(env=(f"NVIDIA_VISIBLE_DEVICES={devices}",))
    request.pod.runtime_handler = handler
    return request


@pytest.mark.parametrize("as_event", [False, True], ids=["own method", "StateChange"])
async def test_container_that_was_created_before_nri_plugin_is_checked_before_it_starts(attached, dra, as_event) -> None:
    event = messages.state_change(nri.START_CONTAINER, start_with().container)

    answer = await (attached.call("StateChange", event) if as_event else attached.call("StartContainer", start_with()))

    assert (answer.code, dra.asked(CHECK)[0].is_too_late) == (0, True)  # dra-plugin has stopped it, if it may


@pytest.mark.parametrize("is_created_here", [True, False])
async def test_gpu_of_a_device_plugin_is_checked_once_and_starts(attached, dra, is_created_here) -> None:
    dra.has_plugin_gpu = True
    if is_created_here:
        await added_env(attached, messages.create(env=(ALL,)))

    answer = await attached.call("StartContainer", start_with())

    assert (answer.code, len(dra.asked(CHECK))) == (0, 1)


async def test_start_is_not_rejected_without_dra_plugin_because_a_pod_could_fail_for_good(attached, dra) -> None:
    dra.faults = {CHECK: NotReady("starting")}

    answers = [await attached.call("StartContainer", start_with(devices)) for devices in ("all", "GPU-2070c4d1")]

    assert [answer.message for answer in answers] == ["", ""]
    assert [asked.devices for asked in await dra.wait_for(CHECK, 4)][:4] == ["all", "GPU-2070c4d1"] * 2


async def test_unchecked_cuda_image_without_nvidias_runtime_starts_and_is_reported(attached, dra) -> None:
    answer = await attached.call("StartContainer", start_with(handler=""))

    (reported,) = await dra.wait_for(CHECK)
    assert (answer.code, reported.is_too_late) == (0, True)
