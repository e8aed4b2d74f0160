"""Edits of another NRI plugin that the containerd releases of tests/containerd ignore."""

from dataclasses import replace

import pytest

from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.policy.start_check import FinalSpec, check_final_spec
from vgpu_gpus.inventory import Inventory
from vgpu_state.container_abi import Library
from vgpu_state.errors import PreconditionFailed
from vgpu_testkit.dra.values import FACTS, INVENTORY, RECORD, SETTINGS, TRAINER, gpu_node, h100

VOID = {"NVIDIA_VISIBLE_DEVICES": "void"}
SPEC = FinalSpec(facts=replace(FACTS, mounts=()), env={**VOID, "CUDA_SM_SHARED_BUCKET": "TRUE"})


def rejection(spec: FinalSpec, inventory: Inventory = INVENTORY) -> str:
    try:
        check_final_spec(
            spec,
            [GrantedShares(record=RECORD, results=(TRAINER,))],
            settings=replace(SETTINGS, library=Library.EXTERNAL),
            inventory=inventory,
        )
    except PreconditionFailed as exc:
        return str(exc)
    return ""


@pytest.mark.parametrize("spec", [SPEC, replace(SPEC, allowed=((195, 5), (195, 255), (136, -1)))])
def test_container_with_harmless_rules_starts(spec: FinalSpec) -> None:
    assert rejection(spec) == ""


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        (replace(SPEC, allowed=((195, 3),)), "also sees /dev/nvidia3"),
        (replace(SPEC, allowed=((195, -1),)), "also sees /dev/nvidia0"),
        (replace(SPEC, env={}), "NVIDIA_VISIBLE_DEVICES is '', but its limits need 'void'"),
        (replace(SPEC, env=VOID), "CUDA_SM_SHARED_BUCKET is '', but its limits need 'TRUE'"),
    ],
)
def test_added_device_rule_or_removed_variable_is_rejected(spec: FinalSpec, reason: str) -> None:
    assert reason in rejection(spec)


def test_container_on_gpu_0_may_have_the_rule_for_its_own_device() -> None:
    inventory = replace(INVENTORY, gpus=(h100(5, minor=0), h100(1)))
    spec = replace(SPEC, facts=replace(SPEC.facts, devices=(gpu_node(0),)), allowed=((195, 0),))

    assert rejection(spec, inventory) == ""
