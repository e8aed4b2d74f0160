"""Tolerations and node affinity, evaluated as by the scheduler."""

import pytest

from vgpu_kube.scheduling.nodes import obstacle
from vgpu_testkit.kubectl.documents import (
    Object,
)
from vgpu_testkit.messages import Mentions

NODE = {"metadata": {"name": "node-a", "labels": {"rank": "5"}}}


def allows(**term: list[Object]) -> bool:
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    return obstacle({"spec": {"affinity": {"nodeAffinity": required}}}, NODE) is None


@pytest.mark.parametrize(
    ("operator", "matching", "other"), [("In", "5", "6"), ("NotIn", "4", "5"), ("Gt", "-1", "5"), ("Lt", "6", "5")]
)
def test_affinity_compares_the_value_of_a_label(operator: str, matching: str, other: str) -> None:
    assert allows(matchExpressions=[{"key": "rank", "operator": operator, "values": [matching]}])
    assert not allows(matchExpressions=[{"key": "rank", "operator": operator, "values": [other]}])


@pytest.mark.parametrize(("operator", "matching", "other"), [("Exists", "rank", "zone"), ("DoesNotExist", "zone", "rank")])
def test_affinity_tests_the_presence_of_a_label(operator: str, matching: str, other: str) -> None:
    assert [allows(matchExpressions=[{"key": key, "operator": operator}]) for key in (matching, other)] == [True, False]


def test_affinity_can_name_the_node() -> None:
    assert allows(matchFields=[{"key": "metadata.name", "operator": "In", "values": ["node-a"]}])
    assert not allows(matchFields=[{"key": "metadata.name", "operator": "In", "values": ["node-b"]}])


@pytest.mark.parametrize(
    ("toleration", "expected"),
    [
        ({"key": "gpu"}, None),
        ({"key": "", "effect": "", "operator": "Exists"}, None),
        ({"key": "other", "operator": "Exists"}, Mentions("taint gpu")),
        ({"key": "gpu", "effect": "NoExecute"}, Mentions("taint gpu")),
    ],
)
def test_toleration_must_match_the_key_and_the_effect(toleration: Object, expected: str | None) -> None:
    tainted = {**NODE, "spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}}

    assert obstacle({"spec": {"tolerations": [toleration]}}, tainted) == expected
