"""No command in the manual or in a message waits without end.

Source: `kubectl COMMAND --help`. `drain`, `rollout status` and `delete` have no default timeout; `wait`, `replace --force` and
Helm have one.
"""

import re

import pytest

from vgpu_testkit.examples import PAGES, ROOT
from vgpu_testkit.surface import advice

# A command without arguments is only mentioned. A command ends with its code span, its clause or its line.
_WAITING = re.compile(r"kubectl (?:-\S+ (?:[\w…-]+ )?)*(?:drain|rollout status|delete) (?!-[kf]`)[^`&|;\n]+")
_LIMITED = re.compile(r"--timeout[= ][1-9]|--wait=false")
# These kinds have no finalizer, and their dependents are deleted in the background.
_DELETED_AT_ONCE = re.compile(
    r"delete (?:--?\S+ (?:vgpu-manager )?)*(?:\w+webhookconfiguration|clusterrole|devicetaintrule|resourceslice|"
    r"resourceclaimtemplate|poddisruptionbudget|deployment|job|-f \S+/rbac\.yaml)(?!.*foreground)"
)


def _endless(text: str) -> list[str]:
    commands = _WAITING.findall(text.replace("\\\n", ""))
    return [command.strip() for command in commands if not (_LIMITED.search(command) or _DELETED_AT_ONCE.search(command))]


def test_no_command_of_the_manual_waits_without_end() -> None:
    texts = {str(page.relative_to(ROOT)): page.read_text() for page in [*PAGES, *ROOT.glob("examples/**/*.md")]}

    assert sum(len(_WAITING.findall(text)) for text in texts.values()) > 20
    assert [(page, command) for page, text in texts.items() for command in _endless(text)] == []


def test_no_command_of_a_message_waits_without_end() -> None:
    messages = advice.messages()

    assert sum(len(_WAITING.findall(message.text)) for message in messages) > 5
    assert [(message.origin, command) for message in messages for command in _endless(message.text)] == []


@pytest.mark.parametrize(
    ("text", "is_endless"),
    [
        ("kubectl drain node-a --ignore-daemonsets && kubectl wait node/node-a --timeout=5m", True),
        ("kubectl drain node-a --timeout=0s", True),
        ("kubectl -n gpus rollout status daemonset", True),
        ("run `kubectl delete pod/web`, or set --timeout=1s", True),
        ("kubectl delete -k my-overlay", True),
        ("kubectl delete deployment web --cascade=foreground", True),
        ("kubectl drain node-a \\\n  --timeout=10m", False),
        ("kubectl delete --ignore-not-found -n vgpu-manager deployment/vgpu-webhook", False),
        ("as in `kubectl drain`, and `kubectl delete -k` deletes it", False),
    ],
)
def test_endless_command_is_recognized(text: str, is_endless: bool) -> None:
    assert bool(_endless(text)) == is_endless
