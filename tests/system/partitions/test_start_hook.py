"""On CRI-O a container can run its start hook only after dra-plugin has validated its start."""

import subprocess

import pytest
from grpclib.exceptions import GRPCError

from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu
from vgpu_testkit.dra.calls import STOPPED
from vgpu_testkit.nri.companion import NriCompanion

CLAIM = half_a_gpu()
TRAIN = Container()
HOOK = "/.vgpu-start-approval-000000000b9c2a3e"


@pytest.fixture
async def node(bench: DraBench) -> DraBench:
    bench.nri = NriCompanion(bench.node.run_dir, runtime_name="cri-o", runtime_version="1.36.3")
    CLAIM.write(bench.claims)
    await bench.start()
    await bench.prepare(CLAIM)
    return bench


def passes(node: DraBench, container: Container = TRAIN) -> bool:
    """Runs the hook as the runtime does."""
    (hook,) = (source for destination, source in node.mounts_of(container).items() if destination.startswith("/.vgpu"))
    try:
        return subprocess.run([hook], env={}, check=False).returncode == 0
    except PermissionError, FileNotFoundError:
        return False


async def test_hook_passes_only_after_the_start_is_recorded(node: DraBench) -> None:
    answer = await node.ensure(CLAIM, TRAIN)
    assert answer.start_hook == HOOK
    assert not passes(node)

    node.run(TRAIN)
    await node.record_start(TRAIN)

    assert passes(node)


async def test_repeated_call_keeps_the_mounted_file(node: DraBench) -> None:
    first = await node.ensure(CLAIM, TRAIN)
    before = node.picture()

    assert await node.ensure(CLAIM, TRAIN) == first
    assert node.picture() == before


async def test_container_that_was_created_before_a_restart_of_dra_plugin_starts(node: DraBench) -> None:
    await node.ensure(CLAIM, TRAIN)
    node.run(TRAIN)
    node.dra.kill()
    await node.start()

    await node.record_start(TRAIN)

    assert passes(node)


async def test_rejected_container_does_not_pass(node: DraBench) -> None:
    await node.ensure(CLAIM, TRAIN)
    node.run(TRAIN)
    node.host.show_process(TRAIN.pid, cgroup=TRAIN.cgroup, mounts={**node.mounts_of(TRAIN), "/etc/ld.so.preload": "tmpfs"})

    with pytest.raises(GRPCError, match=r"/etc/ld\.so\.preload is not the expected vGPU mount"):
        await node.record_start(TRAIN)

    assert not passes(node)


async def test_list_of_containers_approves_nothing(node: DraBench) -> None:
    """CRI-O lists a created container with its PID. The list lacks the env, which another plugin may have changed."""
    await node.ensure(CLAIM, TRAIN)
    node.run(TRAIN)
    listed = node.shown(CLAIM, TRAIN)
    listed.pid = TRAIN.pid

    report = await node.calls.synchronize([listed], session=9)

    assert (list(report.drifted_runtime_ids), passes(node)) == ([], False)


async def test_next_attempt_needs_its_own_approval(node: DraBench) -> None:
    await node.ensure(CLAIM, TRAIN)
    node.run(TRAIN)
    await node.record_start(TRAIN)
    node.end(TRAIN)

    await node.ensure(CLAIM, TRAIN.again())

    assert not passes(node, TRAIN.again())


async def test_containerd_gets_no_hook(bench: DraBench) -> None:
    CLAIM.write(bench.claims)
    await bench.start()
    await bench.prepare(CLAIM)

    answer = await bench.ensure(CLAIM, TRAIN)

    assert answer.start_hook == ""
    assert sorted(path.name for path in (bench.claim_dir(CLAIM) / TRAIN.partition).iterdir()) == [
        "binding.json",
        "config",
        "registry",
    ]


async def test_start_that_failed_in_nri_plugin_gets_an_event(bench: DraBench, server: ApiServer) -> None:
    bench.nri = NriCompanion(bench.node.run_dir, runtime_name="cri-o", runtime_version="1.36.3")
    server.claims.put(CLAIM.document())
    await bench.start()
    await bench.prepare(CLAIM)
    await bench.ensure(CLAIM, TRAIN)

    await bench.calls.release(TRAIN.runtime_id, STOPPED, start_error="dra-plugin did not respond within 1.5 s")

    await server.until(lambda: server.events.of("Pod") != [])
    assert [(event["reason"], event["message"]) for event in server.events.of("Pod")] == [
        (
            "VgpuStartRefused",
            "the start of container train of pod research/two-workers-0 was not validated: dra-plugin did not respond "
            "within 1.5 s",
        )
    ]
