"""The decisions about an extension, without files. `test_extending` has their effects on a running container."""

from dataclasses import replace

import pytest

from vgpu_dra.claims.policy.extending import TerminatedTarget, plan_extension, why_in_use
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_gpus.use import ProcessUsage
from vgpu_state.claims import ComputePolicy, Consumed, Enforcement
from vgpu_state.errors import PreconditionFailed
from vgpu_state.files.vgpu_config import Slot
from vgpu_state.objects.extensions import ExtensionState, Target
from vgpu_testkit.dra.planning import node_now
from vgpu_testkit.dra.values import EAGER_RECORD, GIB, POD, RECORD, TRAINER
from vgpu_testkit.messages import Mentions

TARGET = Target(pod=POD, container="train")


def granted(**fields):
    return GrantedShares(record=replace(RECORD, **fields), results=(TRAINER,))


def extend(*own, cores=1, target=TARGET, others=()):
    share = replace(TRAINER, consumed=Consumed(cores_percent=cores, memory_bytes=GIB))
    return plan_extension(replace(RECORD, results=(share,)), target, own, others=others, node=node_now())


def test_extension_of_a_terminated_pod_is_prepared_as_an_orphan():
    extension = extend(target=TerminatedTarget(pod=POD, container="train")).extension

    assert (extension.target, extension.state) == (TARGET, ExtensionState.ORPHANED)


def test_eager_claim_of_the_pod_is_named_only_if_the_target_has_no_lazy_claim():
    assert extend(granted(), others=[EAGER_RECORD]).extension.state is ExtensionState.ACTIVE
    with pytest.raises(PreconditionFailed, match="its claim is eager"):
        extend(others=[RECORD, EAGER_RECORD])


def test_driver_limits_an_extension_if_it_limits_any_claim_of_the_target():
    assert extend(granted(), granted(enforcement=Enforcement.BOTH)).enforcement is Enforcement.BOTH


def test_extension_of_a_balanced_share_may_have_only_one_core():
    balanced = granted(policy=ComputePolicy.BALANCE)

    assert extend(balanced, cores=1).policy is ComputePolicy.BALANCE
    with pytest.raises(PreconditionFailed, match="request 1 core"):
        extend(balanced, cores=2)


def test_processes_must_fit_the_lowered_limit_together():
    slot = Slot(uuid=TRAINER.gpu_uuid, memory_bytes=8 * GIB, real_memory_bytes=8 * GIB, cores_percent=10, ceiling_percent=10)
    processes = [ProcessUsage(pid=pid, memory_bytes=gib * GIB, compute_percent=0) for pid, gib in enumerate((0, 3, 5, 1))]

    assert why_in_use(slot, processes[:3]) is None
    assert why_in_use(slot, processes) == Mentions("uses 9216Mi", "new limit of 8192Mi")
