"""What nri-plugin passes on for a runtime that ignores a rejected start: the hook, and errors that need an Event."""

import pytest

from vgpu_proto import nri
from vgpu_state import errors
from vgpu_testkit.nri import messages
from vgpu_testkit.nri.fake_partitions import FakePartitions
from vgpu_testkit.nri.runtime_end import PluginConnection, RuntimeEnd

pytestmark = pytest.mark.usefixtures("virtual_time", "plugin")


@pytest.fixture
async def attached(runtime: RuntimeEnd, dra: FakePartitions) -> PluginConnection:
    connection = await runtime.accept()
    await connection.attach()
    return connection


async def test_hook_of_dra_plugin_reaches_the_runtime(attached: PluginConnection, dra: FakePartitions) -> None:
    dra.start_hook = "/.hook"

    answer = await attached.call("CreateContainer", messages.create())

    assert [(asked.runtime_name, asked.runtime_version) for asked in dra.asked("EnsurePartition")] == [("containerd", "v2.1.9")]
    hooks = nri.CreateContainerResponse.FromString(answer.payload).adjust.hooks
    assert hooks == nri.Hooks(start_container=[nri.Hook(path="/.hook", args=["/.hook"])])


@pytest.mark.parametrize(
    ("fault", "env", "reported"),
    [
        (errors.NotReady("too busy"), (messages.GRANT,), "too busy"),
        (None, (), f"the environment of container {messages.ID} no longer contains a grant"),
        (errors.PreconditionFailed("dra-plugin has written an Event for this"), (messages.GRANT,), ""),
    ],
)
async def test_start_error_without_an_event_is_reported_once(
    attached: PluginConnection, dra: FakePartitions, fault: Exception | None, env: tuple[str, ...], reported: str
) -> None:
    await attached.call("CreateContainer", messages.create())
    dra.faults |= {"RecordStart": fault} if fault else {}
    await attached.call("StartContainer", messages.start(env=env))

    await attached.call("StopContainer", messages.stop())
    await attached.call("RemoveContainer", messages.remove())

    assert [asked.start_error for asked in dra.asked("ReleasePartition")] == [reported, ""]


async def test_start_error_waits_for_dra_plugin(attached: PluginConnection, dra: FakePartitions) -> None:
    await attached.call("CreateContainer", messages.create())
    dra.faults = dict.fromkeys(("RecordStart", "ReleasePartition"), errors.NotReady("recovering"))
    await attached.call("StartContainer", messages.start())
    await attached.call("StopContainer", messages.stop())

    dra.faults.clear()

    late = await dra.wait_for("ReleasePartition", len(dra.asked("ReleasePartition")) + 1)
    assert late[-1].start_error == "recovering"
