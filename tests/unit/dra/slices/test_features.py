"""Which fields an API server keeps, as inferred from its release and from its response to a dry run."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_dra.slices.policy.features import Features, derive_features, dry_run_slice
from vgpu_state.ids import NodeName
from vgpu_testkit.api import slice_rules
from vgpu_testkit.api.slice_gates import Gates

NOTHING = Features(has_counters=False, has_taints=False, has_informing_taints=False)


@pytest.mark.parametrize(
    ("gates", "expected"),
    [
        (Gates(), Features(has_counters=True, has_taints=True, has_informing_taints=True)),
        (Gates(release=(1, 36, 2)), Features(has_counters=True, has_taints=True, has_informing_taints=True)),
        (Gates(release=(1, 36, 1)), Features(has_counters=False, has_taints=True, has_informing_taints=True)),
        (Gates(release=(1, 36, 0)), Features(has_counters=False, has_taints=True, has_informing_taints=True)),
        (Gates(release=(1, 35, 12)), Features(has_counters=False, has_taints=True, has_informing_taints=False)),
        (Gates(release=(1, 34, 0)), replace(NOTHING, has_taints=True, confuses_slice_devices=True)),
        (Gates(partitionable_devices=False), Features(has_counters=False, has_taints=True, has_informing_taints=True)),
        (Gates(device_taints=False), Features(has_counters=True, has_taints=False, has_informing_taints=False)),
        (
            Gates(release=(1, 34, 0), device_taints=False, partitionable_devices=False),
            replace(NOTHING, confuses_slice_devices=True),
        ),
    ],
)
def test_features_are_what_is_left_of_the_rehearsal(gates: Gates, expected: Features) -> None:
    asked: dict[str, Any] = dict(dry_run_slice(NodeName("node-a"), version=gates.release))

    assert slice_rules.rejections(gates.kept(asked, None), release=gates.release) == []
    assert derive_features(gates.release, gates.kept(asked, None)["spec"]) == expected


def test_an_answer_without_devices_keeps_nothing() -> None:
    assert derive_features((1, 37, 0), {"pool": {}}) == NOTHING
