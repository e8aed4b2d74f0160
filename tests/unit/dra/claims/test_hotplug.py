"""Attaches and detaches GPUs on a real claims/ tree, also while GPUs are lost."""

from dataclasses import replace

import pytest

from vgpu_dra.claims.policy.extending import ShrinkPending
from vgpu_dra.partitions.policy.assigner import PrepareMode
from vgpu_dra.partitions.policy.create_check import ContainerDeviceNode
from vgpu_dra.partitions.policy.start_check import FinalSpec
from vgpu_gpus.owners import parse_owners
from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_state.claims import EagerReason
from vgpu_state.container_abi import Mount
from vgpu_state.errors import MalformedInput, NotReady, PreconditionFailed
from vgpu_state.ids import ClaimUid
from vgpu_testkit.dra import values
from vgpu_testkit.dra.extension_scene import MORE, NEXT_BOOT, OWN, RIVAL, Scene, after_each_write
from vgpu_testkit.dra.extensions import HOTPLUG, UNPRIVILEGED_STATUS, extension
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import CLAIM_UID, NEXT_RUNTIME_ID, POD, gpu_uuid

OPT_IN = replace(OWN, shares=(HOTPLUG,))


@pytest.fixture
def scene(node: DraTree) -> Scene:
    return Scene(node)


def test_gate_is_open_only_between_the_slot_writes_of_attach_and_detach(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    scene.start(OPT_IN)
    assert (scene.limits(), scene.open_gates()) == ({}, {})
    seen = after_each_write(monkeypatch, scene.open_gates)

    scene.prepare(MORE)
    assert (scene.limits(), scene.open_gates(), scene.has_drifted()) == ({5: (4, 10)}, {"nvidia5": 0o666}, False)
    scene.release()

    assert (scene.limits(), scene.open_gates(), scene.has_drifted()) == ({5: (0, 1)}, {}, False)
    assert seen == [{}] * 6


def test_detach_waits_for_processes_that_hold_no_memory(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    scene.use({41: 0})

    with pytest.raises(ShrinkPending, match="still has processes on the detached GPU"):
        scene.release()
    assert scene.open_gates() == {}


def test_gates_cover_the_shareable_gpus_except_the_containers_own(scene: Scene) -> None:
    scene.configure(hotplug=parse_owners(gpus="2,3,4,5,6", device_plugin_gpus="4"))
    scene.node.enter_mig_mode()
    opt_in = replace(OPT_IN, name="opt-in", uid="ffffffff-8f0a-4f57-9d0e-6a6d1b2c7e10")
    scene.start(OWN, opt_in)

    scene.prepare(extension(device="vgpu-6"))

    assert [m.destination for m in scene.mounts if m.destination.startswith("/dev")] == ["/dev/nvidia2", "/dev/nvidia6"]
    assert scene.limits() == {5: (8, 50), 6: (4, 10)}
    assert scene.node.tree.spec_gpus(ClaimUid(opt_in.uid)) == frozenset()  # in quarantine it would block no GPU
    with pytest.raises(PreconditionFailed, match="could not be shared when the pod started"):
        scene.prepare(extension(device="vgpu-0"))


def test_attached_gpu_survives_a_reboot(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    scene.restart(boot_id=NEXT_BOOT)

    scene.start(OPT_IN, runtime_id=NEXT_RUNTIME_ID)

    assert (scene.limits(), scene.open_gates()) == ({5: (4, 10)}, {"nvidia5": 0o666})


def lose_gpu(node: DraTree, minor: int) -> None:
    node.inventory = replace(node.inventory, lost=node.inventory.lost | {gpu_uuid(minor)})
    (node.dev_root / f"nvidia{minor}").unlink()


def bring_back(node: DraTree, minor: int) -> None:
    node.inventory = values.INVENTORY
    (node.dev_root / f"nvidia{minor}").touch()


def gated(scene: Scene) -> str:
    """The minor numbers of the container's gates."""
    return "".join(m.destination[-1] for m in scene.mounts if m.destination.startswith("/dev"))


def test_hotplug_container_starts_without_a_lost_gpu_and_can_attach_another(scene: Scene) -> None:
    lose_gpu(scene.node, 2)

    scene.start(OPT_IN)
    scene.prepare(MORE)

    assert (gated(scene), scene.open_gates()) == ("0134567", {"nvidia5": 0o666})


def test_hotplug_container_restarts_without_an_attached_gpu_that_was_lost(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    lose_gpu(scene.node, 5)

    scene.node.claims.restore_spec(CLAIM_UID)

    assert '"/dev/nvidia5"' not in scene.spec(OPT_IN)
    scene.start(OPT_IN, runtime_id=NEXT_RUNTIME_ID)
    assert (gated(scene), scene.open_gates()) == ("0123467", {})


def test_gpu_that_returns_can_be_attached_after_a_container_restart(scene: Scene) -> None:
    lose_gpu(scene.node, 5)
    scene.start(OPT_IN)
    bring_back(scene.node, 5)
    with pytest.raises(PreconditionFailed, match="was missing when the container started; restart it"):
        scene.prepare(MORE)

    scene.start(OPT_IN, runtime_id=NEXT_RUNTIME_ID)
    scene.prepare(MORE)

    assert (gated(scene), scene.open_gates()) == ("01234567", {"nvidia5": 0o666})


def test_gpu_that_returns_while_the_container_is_created_gets_no_gate_and_must_not_be_added(scene: Scene) -> None:
    lose_gpu(scene.node, 5)
    scene.start(OPT_IN)
    bring_back(scene.node, 5)
    facts = replace(scene.facts, runtime_id=NEXT_RUNTIME_ID)  # from the CDI spec without the GPU

    scene.mounts = scene.node.partitions.ensure(facts, session=1).mounts

    assert gated(scene) == "0123467"
    scene.node.run_container(NEXT_RUNTIME_ID, POD, [41], mounts=scene.node.container_mounts(scene.mounts))
    (scene.node.proc / "41/status").write_text(UNPRIVILEGED_STATUS)
    added = FinalSpec(facts=facts, env={"NVIDIA_VISIBLE_DEVICES": "void", "CUDA_SM_SHARED_BUCKET": "TRUE"}, allowed=((195, 5),))
    with pytest.raises(PreconditionFailed, match="/dev/nvidia5, for which it has no grant"):
        scene.node.partitions.record_start(NEXT_RUNTIME_ID, 41, added)
    scene.node.partitions.record_start(NEXT_RUNTIME_ID, 41, replace(added, allowed=()))


def test_host_directory_in_which_a_lost_gpu_may_return_is_rejected(scene: Scene) -> None:
    for minor in range(8):
        lose_gpu(scene.node, minor)

    with pytest.raises(PreconditionFailed, match="exposes the host's GPU device nodes"):
        scene.start(OPT_IN, volumes=(Mount(destination="/host", source=str(scene.node.dev_root)),))


def test_admin_access_skips_lost_gpus_while_one_of_its_gpus_remains(scene: Scene) -> None:
    admin = replace(OWN, shares=tuple(whole("all", f"gpu-{minor}", has_admin_access=True) for minor in (2, 5)))
    lose_gpu(scene.node, 2)

    scene.prepare(admin)

    assert [f'"/dev/nvidia{minor}"' in scene.spec(admin) for minor in (2, 5)] == [False, True]
    lose_gpu(scene.node, 5)
    with pytest.raises(NotReady, match="is lost"):
        scene.prepare(replace(admin, name="other", uid=RIVAL.uid))


def test_gpu_that_was_missing_when_the_container_started_cannot_be_attached(scene: Scene) -> None:
    scene.prepare(OPT_IN)
    scene.node.inventory = replace(values.INVENTORY, gpus=values.INVENTORY.gpus[:5])
    scene.start(OPT_IN)
    scene.node.inventory = values.INVENTORY

    with pytest.raises(PreconditionFailed, match="was missing when the container started; restart it"):
        scene.prepare(MORE)

    assert scene.limits() == {}


def test_attach_never_overwrites_the_slot_of_another_gpu(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    scene.node.inventory = replace(values.INVENTORY, gpus=tuple(replace(g, index=7 - g.index) for g in values.INVENTORY.gpus))
    before = scene.node.snapshot()

    with pytest.raises(PreconditionFailed, match="renumbered"):
        scene.prepare(extension("second", device="vgpu-2"))

    assert scene.node.snapshot() == before


@pytest.mark.parametrize(("safe", "unsafe"), [("1000", "0"), ("0000000000000000", "2"), ("Privs:\t1", "Privs:\t0")])
def test_container_that_could_open_a_closed_gate_does_not_start(scene: Scene, safe: str, unsafe: str) -> None:
    with pytest.raises(PreconditionFailed, match="could open GPUs that are not attached"):
        scene.start(OPT_IN, status=UNPRIVILEGED_STATUS.replace(safe, unsafe))


@pytest.mark.parametrize("name", ["", "nvidia2"])
def test_hotplug_container_with_the_hosts_nodes_does_not_start(scene: Scene, name: str) -> None:
    with pytest.raises(PreconditionFailed, match="exposes the host's GPU device nodes"):
        scene.start(OPT_IN, volumes=(Mount(destination="/host", source=str(scene.node.dev_root / name)),))


def test_second_node_of_a_gated_gpu_is_rejected(scene: Scene) -> None:
    scene.start(OPT_IN)
    alias = ContainerDeviceNode(path="/dev/other", major=195, minor=2)

    with pytest.raises(PreconditionFailed, match="/dev/nvidia2"):
        scene.node.partitions.ensure(replace(scene.facts, runtime_id=NEXT_RUNTIME_ID, devices=(alias,)), session=1)


def test_disabled_hotplug_rejects_new_claims_but_still_detaches(scene: Scene) -> None:
    scene.start(OPT_IN)
    scene.prepare(MORE)
    scene.configure(hotplug=None)

    for claim in (extension(device="vgpu-2"), Manifest(name="other", shares=(HOTPLUG,))):
        with pytest.raises(PreconditionFailed, match="is disabled on this node"):
            scene.prepare(claim)
    scene.release()

    assert scene.open_gates() == {}


def test_hotplug_claim_needs_nri_and_no_other_device(scene: Scene) -> None:
    with pytest.raises(PreconditionFailed, match="requires NRI"):
        scene.prepare(OPT_IN, assignment=PrepareMode(reason=EagerReason.NRI_LOST))
    with pytest.raises(MalformedInput, match="use two claims"):
        scene.prepare(replace(OWN, shares=(*OWN.shares, HOTPLUG)))

    assert scene.node.files() == []
