"""`kubectl vgpu selftest` until it creates its Job. tests/cluster/test_playground.py has the rest."""

import json

import pytest

from vgpu_testkit.kubectl.terminal import Terminal


def test_an_unknown_node_fails_with_one_line_for_each_check(terminal: Terminal) -> None:
    shown = terminal.type("selftest", "nod-a")

    assert (shown.returncode, shown.stderr) == (1, "")
    assert shown.stdout.splitlines() == [
        "FAIL  pod             node nod-a does not exist",
        "SKIP  cuda            not run",
        "SKIP  memory-shown    not run",
        "SKIP  below-limit     not run",
        "SKIP  above-limit     not run",
        "SKIP  second-process  not run",
        "SKIP  monitor         not run",
        "PASS  cleanup         nothing was created",
        "→ name a node from `kubectl get nodes -l manager.nvidia.com/vgpu=true`",
    ]


@pytest.mark.parametrize(
    ("hidden", "message", "page"),
    [([], "no vgpu-manager pod runs on any node", "setup.md"), (["pods"], "cannot list resource", "doctor.md#permissions")],
)
def test_an_installation_that_is_not_found_is_reported_as_json(
    terminal: Terminal, hidden: list[str], message: str, page: str
) -> None:
    shown = terminal.type("selftest", "-o", "json", hidden=hidden)

    report = json.loads(shown.stdout)
    assert (shown.returncode, report["node"], report["passed"]) == (1, None, False)
    assert message in report["checks"][0]["message"]
    assert report["checks"][0]["remedy"].endswith(page)


@pytest.mark.parametrize(
    ("argument", "error"),
    [
        ("a,spec.nodeName=b", "argument node"),
        ("--namespace=a/b", "'a/b' is not a valid namespace"),
        ("--memory=2048", "use at least 1Gi"),
        ("--memory=1023Mi", "at least 1Gi"),
        ("--kind=vgpu", "use share, memory-only, gpu, mig, or a resource"),
        ("--timeout=0", "use 1s to 1h"),
        ("--timeout=61m", "use 1s to 1h"),
    ],
)
def test_an_invalid_argument_is_rejected(terminal: Terminal, argument: str, error: str) -> None:
    shown = terminal.type("selftest", argument)

    assert shown.returncode == 2
    assert error in shown.stderr


def test_completion_offers_the_gpu_nodes(terminal: Terminal) -> None:
    labels = {"manager.nvidia.com/vgpu": "true"}
    terminal.objects["nodes"] = [{"metadata": {"name": "gpu-1", "labels": labels}}, {"metadata": {"name": "cpu-1"}}]

    assert terminal.type("selftest", "", program="kubectl_complete-vgpu").stdout == "gpu-1\n:4\n"
