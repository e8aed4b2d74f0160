"""Measures what a neighbour notices of a hostile pod: how long its containers take to start, and its processes to register.

    python benchmarks/hostile_pod.py [containerd-1.7|containerd-2] [rounds]

Run it as root, after `make containerd`. It prints a Markdown table: medians with the attack, divided by medians without it.
Lives with and without the attack take turns. The attacker also uses up CPU time that the neighbour needs, so the last row is a
pod that only calculates.
"""

from __future__ import annotations

import statistics
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import on_containerd

from vgpu_simulator.containerd.daemon import Containerd, find_containerds
from vgpu_simulator.node.daemons import StackPaths, make_stack
from vgpu_simulator.node.folders import build_node
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_testkit.containerd import hostile_pod, vgpu_node
from vgpu_testkit.containerd.hostile_pod import ATTACKS, Attack, Life
from vgpu_testkit.containerd.vgpu_node import VgpuNode

LIVES = 5  # in each round, with the attack and without it
NATIVE = Path(__file__).parents[1] / "build" / "native"


def ratio(attacked: Sequence[float], quiet: Sequence[float]) -> str:
    return f"{statistics.median(attacked) / statistics.median(quiet):.1f}"


async def measure(node: VgpuNode, attack: Attack, hostile: Manifest, claim: Manifest, rounds: int) -> str:
    """How much longer a container takes to start, and its registration."""
    quiet: list[Life] = []
    attacked: list[Life] = []
    for _ in range(rounds):
        quiet += [await hostile_pod.live(node, claim) for _ in range(LIVES)]
        async with attack(node, hostile):
            attacked += [await hostile_pod.live(node, claim) for _ in range(LIVES)]
        await node.cri.wipe()
    start = ratio([life.start_ms for life in attacked], [life.start_ms for life in quiet])
    registration = ratio([life.registration_ms for life in attacked], [life.registration_ms for life in quiet])
    return f"{start} | {registration}"


async def run(version: str, rounds: int, root: Path) -> None:
    containerd = Containerd(find_containerds()[version], root / "ctd")
    node = replace(build_node(root / "n", native=NATIVE), cdi_dir=containerd.cdi_dir)
    (root / "claims").mkdir()
    stack = make_stack(node, StackPaths(claims=root / "claims", nri_socket=containerd.nri_socket))
    containerd.start()
    try:
        vgpu_node.import_demo_image(containerd, NATIVE, root / "demo.tar")
        hostile_pod.import_image(containerd, NATIVE, root / "hostile.tar")
        async with vgpu_node.open_node(stack, containerd, root / "claims") as opened:
            hostile, claim = [
                await opened.prepare(Share(request="gpu", device="vgpu-5"), name=name) for name in ("hostile", "neighbour")
            ]
            print("| one pod with | start of a container | registration |\n|---|---|---|")
            for name, attack in {**ATTACKS, "no attack, but a busy core": hostile_pod.calculation}.items():
                print(f"| {name} | {await measure(opened, attack, hostile, claim, rounds)} |", flush=True)
    finally:
        stack.stop()
        containerd.stop()


if __name__ == "__main__":
    on_containerd.main(run, rounds=4)
