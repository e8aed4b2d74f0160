"""A printed command can be pasted: it is on one line, and selects the cluster that the user has selected."""

import io
import json
import re
from argparse import Namespace

import pytest
from rich.console import Console
from rich.text import Text

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.markup import Command, markup
from vgpu_kubectl.output.commands import add_flags
from vgpu_kubectl.output.terminal.printing import print_all
from vgpu_testkit.kubectl.documents import our_pod, share_device, slice_of
from vgpu_testkit.kubectl.in_process import opened_api

DELETE = "kubectl delete resourceslices --field-selector spec.driver=manager.nvidia.com,spec.nodeName="
LONG_NAME = "gone-" + "x" * 200


@pytest.fixture
def broken(terminal):
    """A node is gone, and another has no pod."""
    terminal.objects["pods"] = [our_pod("dra-plugin", node="node-a", port=9401)]
    labels = {"manager.nvidia.com/vgpu": "true"}
    terminal.objects["nodes"] = [{"metadata": {"name": name, "labels": labels}} for name in ("node-a", "node-b")]
    terminal.objects["resourceslices"].append(slice_of(LONG_NAME, share_device(0)))
    return terminal


def _on_terminal(shown, width):
    screen = io.StringIO()
    print_all(Console(file=screen, width=width, force_terminal=True, color_system=None, markup=False), shown)
    return screen.getvalue().splitlines()


@pytest.mark.parametrize("width", [40, 80, 90, 100, 132])
def test_doctor_wraps_its_text_but_no_command(broken, width):
    with opened_api(broken) as api:
        lines = _on_terminal(doctor(Namespace(node=""), api).shown, width)

    assert f"       `{DELETE}{LONG_NAME}`;" in lines
    assert [line for line in lines if line.count("`") % 2] == []
    assert [line for line in lines if len(line) > width and " " in re.sub("`.*`", "", line).strip()] == []


def test_doctor_gives_each_command_the_context_in_a_pipe_and_in_json(broken):
    expected = [
        "kubectl vgpu doctor NODE --context=staging",
        "kubectl describe daemonset -n vgpu-manager --context=staging",
        f"{DELETE}{LONG_NAME} --context=staging",
    ]

    text = broken.type("doctor", "--context=staging").stdout
    findings = json.loads(broken.type("doctor", "--context=staging", "-o", "json").stdout)["findings"]

    assert re.findall(r"`(kubectl [^`\n]*)`", text) == expected
    assert [command for finding in findings for command in re.findall(r"`(kubectl [^`]*)`", finding["advice"])] == expected


def test_note_of_any_command_keeps_its_command_whole():
    note = markup("Some GPUs are idle, see `kubectl vgpu recommend -n research --context=staging` for more.\n  Indented\t`a b`.")

    assert _on_terminal([note, "end"], 30) == [
        "Some GPUs are idle, see",
        "`kubectl vgpu recommend -n research --context=staging`",
        "for more.",
        "  Indented\t`a b`.",
        "end",
    ]


def test_line_that_must_not_wrap_is_not_cropped():
    line = "  kubectl scale deployment/web -n research --replicas=0"

    assert _on_terminal([Text(line, no_wrap=True, overflow="ignore")], 30) == [line]


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("kubectl cordon a", "kubectl cordon a --context=b '--as=c d'"),
        ("kubectl cordon a --context=b '--as=c d'", "kubectl cordon a --context=b '--as=c d'"),
        (
            "kubectl cordon a && kubectl get pods | sort -k 2",
            "kubectl cordon a --context=b '--as=c d' && kubectl get pods --context=b '--as=c d' | sort -k 2",
        ),
        ("kubectl exec a -- nvidia-smi", "kubectl exec a --context=b '--as=c d' -- nvidia-smi"),
        ("helm upgrade vgpu CHART", "helm upgrade vgpu CHART --kube-context=b '--kube-as-user=c d'"),
        ("kubectl apply", "kubectl apply"),
        ("nvidia-smi mig -lgi", "nvidia-smi mig -lgi"),
    ],
)
def test_each_program_gets_the_flags_once(command, expected):
    assert add_flags(markup(t"run {Command(command)}, or wait"), ["--context=b", "--as=c d"]) == f"run `{expected}`, or wait"
