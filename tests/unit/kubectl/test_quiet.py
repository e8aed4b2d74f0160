"""`kubectl vgpu quiet` waits until no container of a node is being stopped."""

import signal
from argparse import Namespace
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from vgpu_kubectl.commands import quiet
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_testkit.kubectl.in_process import opened_api
from vgpu_testkit.kubectl.terminal import Terminal


def _ending(name: str, *, node: str, state: str) -> dict[str, Any]:
    return {
        "metadata": {"namespace": "default", "name": name, "deletionTimestamp": "2026-12-22T22:10:00Z"},
        "spec": {"nodeName": node, "containers": []},
        "status": {"phase": "Running", "containerStatuses": [{"name": "main", "state": {state: {}}}]},
    }


@pytest.fixture
def nodes(terminal: Terminal) -> Terminal:
    terminal.objects["nodes"] = [{"metadata": {"name": name}} for name in ("node-a", "node-b")]
    return terminal


def test_a_node_is_quiet_if_only_pods_of_others_end_or_those_whose_containers_have_ended(nodes: Terminal) -> None:
    nodes.objects["pods"] = [_ending("slow", node="node-b", state="running"), _ending("done", node="node-a", state="terminated")]

    shown = nodes.type("quiet", "node-a")

    assert (shown.returncode, shown.stdout, shown.stderr) == (0, "No pod on node-a is terminating.\n", "")


def test_it_waits_for_a_container_that_is_being_stopped_and_names_its_pod(nodes: Terminal) -> None:
    nodes.objects["pods"] = [_ending("slow", node="node-a", state="running")]

    with nodes.start("quiet", "node-a") as process:
        assert process.stderr
        assert process.stderr.readline() == "waiting for default/slow, which terminates by 2026-12-22T22:10:00Z at the latest\n"
        process.send_signal(signal.SIGINT)
        output, errors = process.communicate()

    assert (process.returncode, output, errors) == (130, "", "")


@pytest.mark.parametrize(("began", "minutes"), [("2026-12-22T21:10:00Z", 70), ("2026-12-22T23:00:00Z", 10)])
def test_it_gives_up_ten_minutes_after_the_grace_period(
    nodes: Terminal, monkeypatch: pytest.MonkeyPatch, began: str, minutes: int
) -> None:
    nodes.objects["pods"], polls = [_ending("stuck", node="node-a", state="running")], []
    monkeypatch.setattr(quiet, "time", SimpleNamespace(sleep=polls.append))

    with opened_api(nodes) as api:
        monkeypatch.setattr(api, "now", lambda: datetime.fromisoformat(began) + timedelta(minutes=len(polls)))
        with pytest.raises(ApiFailed, match="pods on node-a are still terminating: default/stuck; check the node's kubelet"):
            quiet.quiet(Namespace(node="node-a"), api)

    assert len(polls) == minutes


def test_a_node_that_does_not_exist_is_not_called_quiet(nodes: Terminal) -> None:
    shown = nodes.type("quiet", "nod-a")

    assert (shown.returncode, shown.stdout) == (1, "")
    assert "nod-a" in shown.stderr
