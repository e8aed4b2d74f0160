"""dra-plugin is killed before each of its file-system calls in turn. A restart and a retry then end as a clean run does."""

import asyncio
from contextlib import suppress

import pytest

from vgpu_simulator.kubelet.values import KubeletRefusal
from vgpu_simulator.node.manifests import Manifest
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.dra.calls import ConnectionBroke
from vgpu_testkit.dra.eager_operations import EAGER_OPERATIONS
from vgpu_testkit.dra.operations import OPERATIONS, Operation, Scene
from vgpu_testkit.dra.resize_operations import RESIZE_OPERATIONS
from vgpu_testkit.faults import trees
from vgpu_testkit.faults.crash_control import CrashControl


@pytest.mark.parametrize("operation", [*OPERATIONS, *EAGER_OPERATIONS, *RESIZE_OPERATIONS], ids=lambda o: o.name)
async def test_killed_before_any_call_the_retry_ends_as_the_clean_run(
    bench: DraBench, control: CrashControl, capsys: pytest.CaptureFixture[str], operation: Operation[Scene]
) -> None:
    scene = operation.scene(bench)
    await bench.start()

    await operation.arrange(scene)
    control.count()
    await operation.act(scene)
    await bench.until_trash_is_empty()
    calls = control.disarm()
    clean, devices = bench.picture(), scene.devices

    assert operation.missing(calls) == []
    for number, call in enumerate(calls, start=1):
        where = f"{operation.name}, before call {number} of {len(calls)}: {call.name} {call.path}"
        print(where)  # for failures in the steps of the scene
        await operation.arrange(scene)
        control.kill_before(number)
        await _crash(scene, operation, where)
        control.disarm()
        assert trees.halves(*bench.roots) == [], where
        scene.check_interrupted()
        await bench.start()
        await scene.check_recovered()
        await (operation.retry or operation.act)(scene)
        await bench.until_trash_is_empty()
        assert scene.devices == devices, where
        assert bench.picture() == clean, where
        assert all(_cdi_and_record_agree(bench, manifest) for manifest in scene.manifests), where
    with capsys.disabled():
        print(f"\n{operation.name}: {len(calls)} points, {len(calls)} ok")


async def _crash(scene: Scene, operation: Operation[Scene], where: str) -> None:
    """Begins the operation, and waits until dra-plugin has died of SIGKILL."""
    # The answer may have been given before the call: deleting what is in the trash comes after it.
    with suppress(KubeletRefusal, ConnectionBroke):
        await operation.act(scene)
    process = scene.bench.dra.process
    assert process is not None
    assert await asyncio.to_thread(process.wait, PATIENCE_S) == -9, where


def _cdi_and_record_agree(bench: DraBench, manifest: Manifest) -> bool:
    """Whether the CDI file has the nonces of the claim's record, or neither the CDI file nor the claim exists."""
    if not bench.cdi_devices(manifest):
        return not bench.claim_dir(manifest).exists()
    record = (bench.claim_dir(manifest) / "claim.json").read_text()
    nonces = trees.nonces_by_key(bench.cdi_devices(manifest))
    is_known = all(f'"key": "{key}"' in record and nonce in record for key, nonce in nonces.items())
    return len(nonces) == len(manifest.shares) and is_known
