"""The plugin between a runtime and a dra-plugin, over real sockets: what each hook requests, returns and rejects."""

import asyncio
import time

import pytest
from structlog.testing import capture_logs

from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_nri.protocol.ttrpc.envelope import Response
from vgpu_proto import nri, partitions
from vgpu_state import errors
from vgpu_testkit.messages import Mentions
from vgpu_testkit.nri import messages
from vgpu_testkit.nri.fake_partitions import Bug, FakePartitions
from vgpu_testkit.nri.messages import CLAIM, ID, NONCE, POD_UID
from vgpu_testkit.nri.runtime_end import PluginConnection, RuntimeEnd
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time", "plugin")

_ADJUSTED = nri.CreateContainerResponse(
    adjust=nri.ContainerAdjustment(
        mounts=[
            nri.Mount(
                destination="/etc/vgpu-manager/config",
                source="/host/claims/partition/config",
                type="bind",
                options=["ro", "nosuid", "nodev", "bind"],
            )
        ],
        env=[nri.KeyValue(key="VGPU_POD_NAME", value="train-0")],
    )
)
_WHO = f"of claim {CLAIM} for container team-a/train-0/train"


@pytest.fixture
async def attached(runtime: RuntimeEnd, dra: FakePartitions) -> PluginConnection:
    connection = await runtime.accept()
    await connection.attach()
    return connection


@pytest.fixture
async def without_dra(runtime: RuntimeEnd) -> PluginConnection:
    connection = await runtime.accept()
    await connection.attach()
    return connection


async def test_plugin_registers_under_its_name_and_index(runtime: RuntimeEnd) -> None:
    connection = await runtime.accept()

    assert await connection.accept_registration() == nri.RegisterPluginRequest(plugin_name="manager.nvidia.com", plugin_idx="00")


async def test_created_container_gets_the_mounts_and_env_of_its_partition(
    attached: PluginConnection, dra: FakePartitions
) -> None:
    answer = await attached.call("CreateContainer", messages.create())

    assert answer.code == 0
    assert nri.CreateContainerResponse.FromString(answer.payload) == _ADJUSTED


@pytest.mark.parametrize(
    ("own", "added"),
    [
        ("OMP_TOOL_LIBRARIES=a.so", ["VGPU_POD_NAME", "OMP_TOOL"]),
        ("VGPU_POD_NAME=forged", ["VGPU_POD_NAME", "OMP_TOOL"]),
        ("OMP_TOOL=enabled", ["VGPU_POD_NAME"]),
        ("OMP_TOOL=", ["VGPU_POD_NAME"]),
    ],
)
async def test_workaround_is_added_unless_the_container_sets_its_variable(
    attached: PluginConnection, dra: FakePartitions, own: str, added: list[str]
) -> None:
    dra.more_env = [partitions.EnvVar(name="OMP_TOOL", value="disabled")]

    answer = await attached.call("CreateContainer", messages.create(env=(messages.GRANT, own)))

    assert [entry.key for entry in nri.CreateContainerResponse.FromString(answer.payload).adjust.env] == added


async def test_partition_request_has_all_that_dra_plugin_must_validate(attached: PluginConnection, dra: FakePartitions) -> None:
    before_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)

    await attached.call("CreateContainer", messages.create())

    (request,) = dra.asked("EnsurePartition")
    assert 0 < request.session < before_ns
    assert request.container == partitions.Container(
        runtime_id=ID,
        name="train",
        pod=partitions.Pod(uid=POD_UID, namespace="team-a", name="train-0", runtime_handler="nvidia"),
        grants=[partitions.Grant(key="0123456789abcdef", value=f"{CLAIM}/gpu/{NONCE}")],
        mounts=[partitions.Mount(destination="/data", source="/srv/data", type="bind", options=["rbind", "rw"])],
        devices=[partitions.Device(path="/dev/nvidia0", type="c", major=195, minor=0)],
        cgroup_path=f"/kubepods/pod{POD_UID}/{ID}",
    )


async def test_foreign_container_lives_without_a_call_to_dra_plugin(attached: PluginConnection, dra: FakePartitions) -> None:
    foreign = messages.container(env=("A=b",), pid=5)
    await dra.wait_for("RenewSession")

    answers = [
        await attached.call("CreateContainer", messages.create(env=("A=b",))),
        await attached.call("StartContainer", messages.start(env=("A=b",))),
        await attached.call("StopContainer", messages.stop()),
        await attached.call("RemoveContainer", messages.remove()),
        await attached.call("StateChange", messages.state_change(nri.START_CONTAINER, foreign)),
        await attached.call("StateChange", messages.state_change(nri.REMOVE_CONTAINER, foreign)),
    ]

    assert answers == [Response()] * 6
    assert {name for name, _ in dra.calls} == {"Synchronize", "RenewSession"}


async def test_foreign_containers_are_created_while_dra_plugin_is_unavailable(without_dra: PluginConnection) -> None:
    assert await without_dra.call("CreateContainer", messages.create(env=())) == Response()


async def test_unavailable_dra_plugin_causes_an_immediate_error_reply(
    without_dra: PluginConnection, config: Config, virtual_time: VirtualTime
) -> None:
    begun_s = virtual_time.now_s
    answer = await without_dra.call("CreateContainer", messages.create())

    assert virtual_time.since(begun_s) == 0
    assert answer.code == 14
    assert answer.payload == b""
    assert answer.message.startswith(f"EnsurePartition {_WHO}: dra-plugin is unavailable")
    assert str(config.partitions_socket) in answer.message


async def test_hung_dra_plugin_is_an_error_reply_before_the_timeout(
    attached: PluginConnection, dra: FakePartitions, virtual_time: VirtualTime
) -> None:
    dra.hung["EnsurePartition"] = asyncio.Event()

    begun_s = virtual_time.now_s
    answer = await attached.call("CreateContainer", messages.create(), timeout_ns=1_000_000_000)

    assert virtual_time.since(begun_s) == 0.75
    assert answer.code == 14
    assert answer.message.startswith(f"EnsurePartition {_WHO}: dra-plugin did not respond within 0.75 s")


@pytest.mark.parametrize("timing", [app.Timing()], ids=["shipped"])
@pytest.mark.parametrize(
    ("timeout_s", "stall_s", "answered_s", "logged"),
    [(2, 5, 1.5, "hook failed"), (10, 5, 5, "hook handled"), (10, 20, 7.5, "hook failed"), (60, 20, 10, "hook failed")],
)
async def test_longer_timeout_of_the_runtime_lets_a_start_outlast_a_stall_within_a_bound(
    attached, dra, virtual_time, timeout_s, stall_s, answered_s, logged
):
    await attached.call("CreateContainer", messages.create())
    dra.hung["RecordStart"] = asyncio.Event()
    asyncio.get_running_loop().call_later(stall_s, dra.hung["RecordStart"].set)

    begun_s = virtual_time.now_s
    with capture_logs() as lines:
        answer = await attached.call("StartContainer", messages.start(), timeout_ns=timeout_s * 10**9)

    assert (virtual_time.since(begun_s), answer.code) == (answered_s, 0 if logged == "hook handled" else 14)
    assert [line["event"] for line in lines if line.get("hook") == "start"] == [logged]


@pytest.mark.parametrize(
    ("fault", "code"),
    [
        (errors.MalformedInput("pod uid is 'x'"), 3),
        (errors.PermissionRefused("no such grant"), 7),
        (errors.PreconditionFailed("request gpu is held by container b"), 9),
        (errors.Superseded("the id was released"), 10),
        (errors.NotReady("waiting for the writer lock"), 14),
        (Bug("disk full"), 13),
    ],
)
async def test_rejection_reaches_the_runtime_with_code_claim_and_container(
    attached: PluginConnection, dra: FakePartitions, fault: errors.VgpuError, code: int
) -> None:
    dra.faults["EnsurePartition"] = fault

    answer = await attached.call("CreateContainer", messages.create())

    assert answer == Response(code=code, message=f"EnsurePartition {_WHO}: {fault}")


@pytest.mark.parametrize(
    ("entry", "reason"),
    [
        ("VGPU_GRANT_0123456789abcdef=", "claim uid is ''"),
        (f"VGPU_GRANT_0123456789abcdef={CLAIM}/gpu", "request name is ''"),
        (f"VGPU_GRANT_0123456789abcdef={CLAIM}/../{NONCE}", "request name is '..'"),
        (f"VGPU_GRANT_0123456789abcdef={CLAIM}/gpu/short", "grant nonce of 5 characters"),
        (f"VGPU_GRANT_x={CLAIM}/gpu/{NONCE}", "grant key is 'x'"),
    ],
)
async def test_malformed_grant_is_rejected_by_name_without_a_call(
    attached: PluginConnection, dra: FakePartitions, entry: str, reason: str
) -> None:
    answer = await attached.call("CreateContainer", messages.create(env=(entry,)))

    assert answer.code == 3
    assert "for container team-a/train-0/train" in answer.message
    assert reason in answer.message
    assert dra.asked("EnsurePartition") == []


async def test_container_with_too_many_mounts_is_rejected_without_a_call(attached: PluginConnection, dra: FakePartitions) -> None:
    """To pass on 50 000 mounts would take half a second, in which no other container of the node could be created."""
    request = messages.create()
    request.container.mounts.extend(nri.Mount(destination=f"/data/{n}", source="/vol") for n in range(50_000))

    answer = await attached.call("CreateContainer", request)

    assert (answer.code, answer.message) == (
        9,
        Mentions("CreateContainer: container team-a/train-0/train has 50001 mounts", "limit", "2048"),
    )
    assert dra.asked("EnsurePartition") == []


async def test_container_with_too_many_mounts_does_not_start(attached: PluginConnection, dra: FakePartitions) -> None:
    """It was created while nri-plugin was unavailable."""
    request = messages.start()
    request.container.mounts.extend(nri.Mount(destination=f"/data/{n}", source="/vol") for n in range(2048))

    answer = await attached.call("StartContainer", request)

    assert answer.message.startswith("StartContainer: container team-a/train-0/train has 2049 mounts; ")
    assert dra.asked("RecordStart") == []


async def test_container_with_too_long_an_environment_is_rejected_only_with_a_grant(
    attached: PluginConnection, dra: FakePartitions
) -> None:
    """Scanning 600 000 variables takes a tenth of a second, in which no other container of the node can be created."""
    variables = tuple(f"{number}=" for number in range(1 << 16))

    foreign = await attached.call("CreateContainer", messages.create(env=variables))
    rejected = await attached.call("CreateContainer", messages.create("b" * 64, env=(*variables, messages.GRANT)))

    assert foreign == Response()
    assert (rejected.code, rejected.message) == (
        9,
        "CreateContainer: container team-a/train-0/train has 65538 environment variables; a container with a share of a GPU may "
        "have 65536; use fewer, or a file",
    )
    assert dra.asked("EnsurePartition") == []


async def test_no_message_or_page_shows_a_nonce(
    attached: PluginConnection, dra: FakePartitions, capsys: pytest.CaptureFixture[str]
) -> None:
    dra.faults["EnsurePartition"] = errors.PermissionRefused("no such grant")

    answer = await attached.call("CreateContainer", messages.create())

    assert NONCE not in answer.message
    assert NONCE not in capsys.readouterr().out


async def test_malformed_request_is_rejected_and_the_connection_stays_open(
    attached: PluginConnection, dra: FakePartitions
) -> None:
    answer = await attached.call("CreateContainer", b"\x12\xff\xff")

    assert answer == Response(code=3, message="CreateContainer: CreateContainerRequest of 3 bytes is malformed")
    assert (await attached.call("CreateContainer", messages.create())).code == 0


async def test_undecodable_envelope_is_rejected_and_the_connection_stays_open(
    attached: PluginConnection, dra: FakePartitions
) -> None:
    attached.send_bytes(b"\0\0\0\x01\0\0\0\x0c" + b"\0\0\0\x02\0\0\x01\x01\x01\x00\x0a\x05")

    answer = await attached.call("CreateContainer", messages.create())

    # Its stream, 257, makes ours an old one: an error, where a dropped connection would let the container in.
    assert answer.code == 3


@pytest.mark.parametrize("service", ["nri.pkg.api.v1alpha1.Plugin", "nri.pkg.api.v1alpha1.Runtime"])
@pytest.mark.parametrize("method", ["UpdatePodSandbox", "ValidateContainerAdjustment", "UpdateContainer", "Nonsense"])
async def test_unknown_methods_are_unimplemented(attached: PluginConnection, service: str, method: str) -> None:
    answer = await attached.call(method, b"", service=service)

    assert answer == Response(code=12, message=f"unknown method {service}/{method}")


@pytest.mark.parametrize(
    "method",
    [
        "RunPodSandbox",
        "PostUpdatePodSandbox",
        "StopPodSandbox",
        "RemovePodSandbox",
        "PostCreateContainer",
        "StartContainer",
        "PostStartContainer",
        "PostUpdateContainer",
        "RemoveContainer",
    ],
)
async def test_each_dedicated_method_of_nri_0_12_is_implemented(attached: PluginConnection, method: str) -> None:
    assert await attached.call(method, messages.start(env=())) == Response()


async def test_start_is_recorded_with_its_pid(attached: PluginConnection, dra: FakePartitions) -> None:
    await attached.call("CreateContainer", messages.create())

    answer = await attached.call("StartContainer", messages.start(pid=4711))

    assert answer == Response()
    assert [(asked.runtime_id, asked.pid) for asked in dra.asked("RecordStart")] == [(ID, 4711)]


async def test_start_sends_the_final_devices_and_only_the_variables_of_the_limits(
    attached: PluginConnection, dra: FakePartitions
) -> None:
    env = (messages.GRANT, "NVIDIA_VISIBLE_DEVICES=all", "PASSWORD=secret", "NVIDIA_VISIBLE_DEVICES=void")
    start = messages.start(env=env)
    start.container.linux.resources.devices.add(allow=True, type="c", major={"value": 195})

    await attached.call("StartContainer", start)

    (asked,) = dra.asked("RecordStart")
    assert asked.final_spec.allowed == [partitions.Device(major=195, minor=-1)]
    assert [(entry.name, entry.value) for entry in asked.final_spec.env] == [("NVIDIA_VISIBLE_DEVICES", "void")]
    assert [device.path for device in asked.final_spec.container.devices] == ["/dev/nvidia0"]


async def test_start_told_by_state_change_is_recorded_too(attached: PluginConnection, dra: FakePartitions) -> None:
    answer = await attached.call("StateChange", messages.state_change(nri.START_CONTAINER, messages.container(pid=4711)))

    assert answer == Response()
    (asked,) = dra.asked("RecordStart")
    assert (asked.runtime_id, asked.pid) == (ID, 4711)


async def test_start_of_a_container_that_was_created_through_us_does_not_request_a_partition(
    attached: PluginConnection, dra: FakePartitions
) -> None:
    await attached.call("CreateContainer", messages.create())

    await attached.call("StartContainer", messages.start(ID))

    (asked,) = dra.asked("RecordStart")
    assert (asked.session, asked.HasField("container")) == (0, False)


async def test_start_of_another_container_tells_dra_plugin_all_of_it(attached: PluginConnection, dra: FakePartitions) -> None:
    """The container may have been created while nri-plugin was unavailable, on a partition that was made at Prepare."""
    await attached.call("StartContainer", messages.start("b" * 64))

    (asked,) = dra.asked("RecordStart")
    assert asked.session > 0
    assert (asked.container.runtime_id, asked.container.name, asked.container.pid) == ("b" * 64, "train", asked.pid)
    assert [g.key for g in asked.container.grants] == ["0123456789abcdef"]


async def test_start_is_stopped_by_what_dra_plugin_finds(attached: PluginConnection, dra: FakePartitions) -> None:
    dra.faults["RecordStart"] = errors.PermissionRefused("a link stands at /tmp/.vgpu_lock")

    answer = await attached.call("StateChange", messages.state_change(nri.START_CONTAINER, messages.container(pid=4711)))

    assert answer == Response(code=7, message=f"RecordStart {_WHO}: a link stands at /tmp/.vgpu_lock")


async def test_start_of_a_container_created_without_us_is_left_to_dra_plugin(
    attached: PluginConnection, dra: FakePartitions
) -> None:
    dra.faults["RecordStart"] = errors.PreconditionFailed("container has no binding")

    answer = await attached.call("StartContainer", messages.start("b" * 64))

    assert answer == Response(code=9, message=f"RecordStart {_WHO}: container has no binding")


async def test_start_is_rejected_while_dra_plugin_is_unavailable(without_dra: PluginConnection) -> None:
    assert (await without_dra.call("StartContainer", messages.start())).code == 14


async def test_stop_and_removal_release_by_runtime_id_without_env(attached: PluginConnection, dra: FakePartitions) -> None:
    await attached.call("CreateContainer", messages.create())

    assert await attached.call("StopContainer", messages.stop()) == Response()
    assert await attached.call("StateChange", messages.state_change(nri.REMOVE_CONTAINER, nri.Container(id=ID))) == Response()

    assert dra.asked("ReleasePartition") == [
        partitions.ReleasePartitionRequest(runtime_id=ID, stage=partitions.ReleasePartitionRequest.STOPPED),
        partitions.ReleasePartitionRequest(runtime_id=ID, stage=partitions.ReleasePartitionRequest.REMOVED),
    ]


async def test_stop_of_a_container_unknown_to_us_is_told_by_its_env(attached: PluginConnection, dra: FakePartitions) -> None:
    await attached.call("StopContainer", nri.StopContainerRequest(container=messages.container("c" * 64)))

    assert dra.asked("ReleasePartition") == [
        partitions.ReleasePartitionRequest(runtime_id="c" * 64, stage=partitions.ReleasePartitionRequest.STOPPED)
    ]


async def test_rollback_of_a_rejected_create_is_forwarded(attached: PluginConnection, dra: FakePartitions) -> None:
    dra.faults["EnsurePartition"] = errors.PreconditionFailed("held")
    await attached.call("CreateContainer", messages.create())

    await attached.call("StopContainer", messages.stop())
    await attached.call("RemoveContainer", messages.remove())
    await attached.call("RemoveContainer", messages.remove())

    assert [request.stage for request in dra.asked("ReleasePartition")] == [1, 2]


async def test_release_is_answered_before_the_next_create_is_requested(attached: PluginConnection, dra: FakePartitions) -> None:
    await attached.call("CreateContainer", messages.create())
    await attached.call("StopContainer", messages.stop())
    await attached.call("CreateContainer", messages.create("b" * 64))

    order = [name for name, _ in dra.calls if name not in ("Synchronize", "RenewSession")]
    assert order == ["EnsurePartition", "ReleasePartition", "EnsurePartition"]


async def test_failed_release_is_no_error_to_the_runtime_and_is_said_again(
    attached: PluginConnection, dra: FakePartitions
) -> None:
    await attached.call("CreateContainer", messages.create())
    dra.faults["ReleasePartition"] = errors.NotReady("draining")

    answer = await attached.call("StopContainer", messages.stop())
    await dra.wait_for("ReleasePartition", 2)
    del dra.faults["ReleasePartition"]
    again = await dra.wait_for("ReleasePartition", len(dra.asked("ReleasePartition")) + 1)

    assert answer == Response()
    assert again[-1] == partitions.ReleasePartitionRequest(runtime_id=ID, stage=partitions.ReleasePartitionRequest.STOPPED)


async def test_hung_release_does_not_hold_the_runtime_beyond_the_deadline(
    attached: PluginConnection, dra: FakePartitions, virtual_time: VirtualTime
) -> None:
    await attached.call("CreateContainer", messages.create())
    dra.hung["ReleasePartition"] = asyncio.Event()

    begun_s = virtual_time.now_s
    answer = await attached.call("StopContainer", messages.stop(), timeout_ns=1_000_000_000)

    assert answer == Response()
    assert virtual_time.since(begun_s) == 0.75


async def test_hung_call_holds_up_no_other_container(attached: PluginConnection, dra: FakePartitions) -> None:
    dra.hung["EnsurePartition"] = asyncio.Event()

    async with asyncio.TaskGroup() as tasks:
        slow = tasks.create_task(attached.call("CreateContainer", messages.create()))
        await dra.wait_for("EnsurePartition")
        assert await attached.call("CreateContainer", messages.create("f" * 64, env=())) == Response()
        assert not slow.done()
        dra.hung["EnsurePartition"].set()

    assert slow.result().code == 0


async def test_long_adjustment_is_split_as_go_needs(attached: PluginConnection, dra: FakePartitions) -> None:
    dra.config_dir = "/host/" + "x" * 8000

    answer = await attached.call("CreateContainer", messages.create())

    (mount,) = nri.CreateContainerResponse.FromString(answer.payload).adjust.mounts
    assert mount.source == dra.config_dir


async def test_hook_before_configure_is_rejected(runtime: RuntimeEnd, dra: FakePartitions) -> None:
    connection = await runtime.accept()
    await connection.requests.get()

    answer = await connection.call("CreateContainer", messages.create())

    assert answer == Response(code=9, message="CreateContainer: a hook in state registered")


async def test_each_hook_has_an_op_id_of_its_own_at_dra_plugin(attached: PluginConnection, dra: FakePartitions) -> None:
    await attached.call("CreateContainer", messages.create())
    await attached.call("CreateContainer", messages.create("b" * 64))

    first, second = dra.op_ids["EnsurePartition"]
    assert len(first) == len(second) == 8
    assert first != second


async def test_privileged_container_is_shown_as_one(attached: PluginConnection, dra: FakePartitions) -> None:
    request = messages.create()
    request.container.linux.resources.devices.add(allow=True, access="rwm")

    await attached.call("CreateContainer", request)

    assert dra.asked("EnsurePartition")[0].container.allows_all_devices


async def test_unreadable_response_of_dra_plugin_rejects_the_container(attached: PluginConnection, dra: FakePartitions) -> None:
    dra.garbled.add("EnsurePartition")

    answer = await attached.call("CreateContainer", messages.create())

    assert answer == Response(code=13, message=f"EnsurePartition {_WHO}: cannot decode dra-plugin's response to EnsurePartition")


def _create_with_whole_gpu() -> nri.CreateContainerRequest:
    request = messages.create(env=())
    request.container.linux.devices.add(path="/dev/nvidia3", type="c", major=195, minor=3)
    return request


@pytest.mark.parametrize(
    ("fault", "message"),
    [(None, ""), (errors.PreconditionFailed("stale"), "CheckAllocation: stale"), (errors.NotReady("no API"), ""), (Bug(), "")],
)
async def test_whole_gpu_is_rejected_only_for_a_stale_allocation(
    attached: PluginConnection, dra: FakePartitions, fault: Exception | None, message: str
) -> None:
    dra.faults = {"CheckAllocation": fault} if fault else {}

    answer = await attached.call("CreateContainer", _create_with_whole_gpu())

    (request,) = dra.asked("CheckAllocation")
    assert (request.container.pod.uid, [device.path for device in request.container.devices]) == (POD_UID, ["/dev/nvidia3"])
    assert (answer.code != 0, answer.message) == (bool(message), message)


async def test_whole_gpu_starts_without_dra_plugin(without_dra: PluginConnection) -> None:
    assert (await without_dra.call("CreateContainer", _create_with_whole_gpu())).code == 0
