"""The owner of a full card follows the commands that `why` and `recommend` print, and keeps all services."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.advice.view import commands_in
from vgpu_testkit.cluster.one_node.installed import used_cluster
from vgpu_testkit.cluster.one_node.node import OneNode
from vgpu_testkit.messages import Mentions
from vgpu_testkit.used_machine.scene import LLM, MEDIA, PHOTOS, UsedMachine

_CAPACITIES = "kubectl get resourceclaims -o jsonpath='{..capacity_bytes}'"


@pytest.fixture
def node(containerd_program: Path, native: Path, tmp_path: Path) -> Iterator[OneNode]:
    with used_cluster(containerd_program, native, tmp_path, UsedMachine()) as started:
        yield started


def _follow(node: OneNode, text: str) -> list[str]:
    """Runs the printed commands, and returns them. The simulated services never compute, but they are still needed."""
    commands = [command for command, before in commands_in(text) if "If it is no longer needed" not in before]
    for command in commands:
        node.shell(f"{command} && kubectl rollout status deployments --timeout=3m")
    return commands


def test_share_at_its_limit_grows_once_its_neighbor_has_shrunk(node: OneNode) -> None:
    why = partial(node.shell, f"kubectl vgpu why deployment/{PHOTOS.name}")
    recommend = partial(node.shell, "kubectl vgpu recommend --min-observation 1s")
    bystanders = {name: node.pods()[name]["metadata"]["uid"] for name in (MEDIA.name, "database")}
    with node.holding({LLM.name: 1536, PHOTOS.name: 2048, MEDIA.name: 512}):
        wait_until(
            lambda: "reached its GPU memory limit" in why() and "too large" in recommend(), "the peaks are known", timeout_s=120
        )
    wait_until(lambda: node.shell(_CAPACITIES).split() == [str(7786 << 20)] * 3, "tenants know the capacity", timeout_s=120)

    on_a_full_card = why()
    assert on_a_full_card == Mentions("at most 2154Mi fits", "holds 4Gi", "holds 1536Mi")
    assert _follow(node, on_a_full_card) == []
    assert _follow(node, recommend()) == [Mentions(f"deployment/{LLM.name}", "memory=3Gi")]
    assert _follow(node, why()) == [Mentions("kubectl vgpu resize", "3Gi"), Mentions(f"deployment/{PHOTOS.name}", "memory=3Gi")]

    node.wait_ready(LLM.name, PHOTOS.name, *bystanders)
    assert {name: node.pods()[name]["metadata"]["uid"] for name in bystanders} == bystanders
    with node.holding({LLM.name: 1536, PHOTOS.name: 3072, MEDIA.name: 512}) as held_mib:
        assert list(held_mib.values()) == [1536, 3072, 512]
