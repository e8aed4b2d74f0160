"""`vgpuctl` on a node whose processes are down: it reads the records of the claims."""

import shutil
from pathlib import Path

import pytest

from vgpu_testkit.kubectl.terminal import Terminal

_FILES = Path(__file__).parents[2] / "contract/claim"
_CLAIM = "3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10"
_PARTITION = "0b9c2a3e-54f1-4c86-9b57-2f1d2b8f4c11_train"


@pytest.fixture
def node(tmp_path: Path) -> list[str]:
    """The options that name a node's directories. They have one claim of two requests, and a container that holds one of them."""
    partition = tmp_path / "manager/claims" / _CLAIM / _PARTITION
    partition.mkdir(parents=True)
    shutil.copy(_FILES / "claim.json", partition.parent)
    shutil.copy(_FILES / "binding.json", partition)
    return [f"--manager-dir={tmp_path}/manager", f"--run-dir={tmp_path}/run"]


def test_top_shows_who_has_something_of_the_gpus(terminal: Terminal, node: list[str]) -> None:
    lines = terminal.type("top", *node, program="vgpuctl").stdout.splitlines()

    assert [line.split() for line in lines[1:3]] == [
        [*("node-a", "5", "?", "?", "40.0", "?", "▒▒▒···", "?", "50", "%"), "research/two-workers-0"],
        [*("node-a", "1", "?", "?", "8.0", "?", "▒·····", "?", "20", "%"), "research/two-workers", "(claim)"],
    ]
    assert "Based on the claim records" in lines[-1]
    assert "No such file or directory" in lines[-1]


def test_top_does_not_call_capacity_free_because_a_node_cannot_see_a_drain(terminal: Terminal, node: list[str]) -> None:
    lines = terminal.type("top", *node, program="vgpuctl").stdout.splitlines()

    assert lines[3:5] == [
        "█ used  ▒ allocated but unused  · unallocated",
        "An unallocated GPU may be drained: vgpuctl cannot see DeviceTaintRules or a cordon. `kubectl vgpu top` shows the rules.",
    ]


def test_who_and_describe_know_the_pods_share(terminal: Terminal, node: list[str]) -> None:
    shown = terminal.type("describe", "two-workers-0", *node, program="vgpuctl").stdout

    assert "Container train: GPU 5 of node-a, as vgpu-5 by claim two-workers\n" in shown
    assert "allocated  40.0 GiB  50 %" in shown
    assert "research/two-workers-0" in terminal.type("who", "node-a/5", *node, program="vgpuctl").stdout


def test_a_pod_without_a_share_and_a_record_that_is_damaged_are_told(terminal: Terminal, node: list[str], tmp_path: Path) -> None:
    shown = terminal.type("describe", "nobody", *node, program="vgpuctl")
    assert (shown.returncode, shown.stderr) == (1, "vgpuctl: no pod nobody has a share of a GPU here\n")

    (tmp_path / "manager/claims" / _CLAIM / "claim.json").write_text("{}")

    assert f"Claim {_CLAIM} cannot be read" in terminal.type("top", *node, program="vgpuctl").stdout
