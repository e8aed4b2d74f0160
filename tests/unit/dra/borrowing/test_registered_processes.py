"""A share is in use while a process that has registered in it runs."""

import pytest


@pytest.mark.usefixtures("busy")
@pytest.mark.parametrize(("has_exited", "stopped"), [(False, ["llm"]), (True, [])])
async def test_share_is_in_use_while_its_process_runs_without_a_context(scene, media, has_exited, stopped):
    assert not await scene.start_process(media)
    for _ in range(20):  # more than are remembered after their exit
        await scene.start_process(media, 1)
    scene.exit_process(media.pid + 1)
    scene.tree.now_s += 36000
    await scene.restart()
    if has_exited:
        scene.exit_process(media.pid)

    scene.hold(2000)
    await scene.poll()

    assert scene.stopped_pods() == stopped


@pytest.mark.usefixtures("busy")
async def test_later_process_with_the_pid_of_a_registered_one_uses_no_share(scene, llm, media):
    await scene.start_process(media)
    scene.tree.run_container(media.runtime_id, media.pod, [media.pid])

    scene.hold(2000)
    await scene.poll()

    assert (scene.stopped, scene.limit(llm)) == ([], 3866)


@pytest.mark.usefixtures("busy")
@pytest.mark.parametrize(
    "content", [b"", b"[]", b'{"schema": 2, "containers": {}}', b'{"schema": 1, "containers": {"x": [{"pid": -1}]}}']
)
async def test_damaged_registrations_are_replaced(scene, media, content):
    (scene.tree.root / "manager/registered-processes.json").write_bytes(content)

    await scene.restart()
    await scene.start_process(media)
    await scene.restart()

    assert scene.registered.is_running_in(media.runtime_id)
