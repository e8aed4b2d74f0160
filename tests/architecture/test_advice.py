"""What a message recommends exists. tests/cluster/test_advice.py checks the commands of kubectl and Helm."""

import ast
import re

import pytest

from vgpu_kubectl.parser import cluster_parser
from vgpu_testkit.advice.shapes import find_shape
from vgpu_testkit.surface import advice
from vgpu_testkit.surface.advice import Message

_PAGE = "docs/use/why.md"


def test_every_name_in_a_message_exists() -> None:
    assert [(message.origin, error) for message in advice.messages() for error in advice.errors(message)] == []


def test_commands_of_the_plugin_with_flags_have_their_required_arguments() -> None:
    """A command without flags may be only mentioned. One with a computed part cannot be checked here."""
    pattern = re.compile(r"`kubectl vgpu ([\w ]+ -[\w =/-]+)`")
    commands = {command for message in advice.messages() for command in pattern.findall(message.text)}

    parsed = [cluster_parser().parse_args(re.sub("[A-Z]{2,}", "name", command).split()) for command in commands]

    assert {"top", "why"} <= {options.command for options in parsed}


def test_each_command_in_a_message_has_a_shape() -> None:
    """A command without arguments is only mentioned. `Card.advise` checks those that are built from parts."""
    texts = (message.text for message in advice.messages() if message.origin.startswith("vgpu_kubectl"))
    commands = {command for text in texts for command in re.findall(r"`(kubectl (?:vgpu \w+|(?!vgpu)\w+) [^`]+)`", text)}

    assert len(commands) > 20
    assert [command for command in commands if not find_shape(command.replace("delete … ", "delete job/selftest "))] == []


def test_whole_gpu_is_advised_only_where_the_pool_is_known_to_have_one() -> None:
    """A pool with `sharesOnly` has none, and the webhook's rules and dra-plugin's checks do not know the pool."""
    advises = re.compile(
        r"(?:[Uu]se|[Rr]equest|allocate only) (?:an? |the )?(?:whole GPU|(?:claim of the )?(?:device )?class gpu-manager)"
        r"|for (?:a )?whole GPUs?\b|^a whole GPU$"
    )

    assert {message.origin for message in advice.messages() if advises.search(message.text)} == {
        # These have seen that the GPUs are published whole, or have unified memory and so always are.
        "vgpu_dra.slices.policy.devices",
        "vgpu_kube.requests.other_kind",
        "vgpu_kubectl.explain.unscheduled.resources",
        "vgpu_kubectl.explain.unscheduled.shares",
        "vgpu_webhook.conversion.converter",
        "vgpu_webhook.conversion.policy.short_form",
        # These apply where no share can run: on an old CRI-O, or after the uninstallation.
        "vgpu_dra.preconditions.runtime",
        "vgpu_kubectl.explain.unscheduled.pool.device_plugins",
        # These only name what the user has requested, or what a value means.
        "vgpu_daemon.options",
        "vgpu_kube.requests.asked",
        "vgpu_kubectl.commands.selftest.policy.kinds",
        "vgpu_webhook.claims.extensions",
    }


@pytest.mark.parametrize(
    ("origin", "words"),
    [
        ("vgpu_dra.", "--manager-dir"),
        ("vgpu_kube.", "components/gpu-hotplug"),
        ("vgpu_kubectl.model.installed.", "add components/talos (Helm: components.talos=true)"),
        ("vgpu_kubectl.commands.selftest.", "run `kubectl vgpu doctor`"),
        ("vgpu_kubectl.commands.ui.page", "kubectl vgpu why POD"),
        ("vgpu_kubectl.commands.ui.page", "kubectl vgpu ui has exited"),
        ("deploy/kustomize/base/requests.yaml", "device class vgpu-manager"),
        ("deploy/kustomize/components/prometheus/alerts.yaml", "cannot enforce GPU limits"),
        ("deploy/helm/vgpu/templates/_validate.tpl", "set components.mps=true"),
        ("deploy/helm/vgpu/templates/NOTES.txt", "helm test … --namespace … --logs"),
    ],
)
def test_messages_of_every_kind_are_extracted(origin: str, words: str) -> None:
    assert any(message.origin.startswith(origin) and words in message.text for message in advice.messages())


def test_constants_are_filled_in_and_docstrings_are_omitted() -> None:
    tree = ast.parse('"""A docstring."""\nraise Failed(f"set {VARIABLE} to {name}")')

    assert list(advice.strings("vgpu_kubectl.model.installed.location", tree)) == ["set KUBECTL_VGPU_NAMESPACE to …"]


@pytest.mark.parametrize(
    ("origin", "text", "error"),
    [
        ("vgpu_dra.app", "raise --memory-ratio", "no flag --memory-ratio of vgpu-dra-plugin"),
        ("vgpu_webhook.app", "raise --device-memory-ratio", "no flag --device-memory-ratio of vgpu-webhook"),
        ("vgpu_webhook.app", "set monitor's --device-memory-ratio", "no flag --device-memory-ratio of vgpu-monitor"),
        ("vgpu_kubectl.commands.selftest.run", "retry with --cores 10", "no flag --cores of kubectl vgpu selftest"),
        ("vgpu_dra.app", "run `kubectl vgpu detach … --reset`", "no flag --reset of kubectl vgpu detach"),
        ("vgpu_dra.app", "run `kubectl vgpu explain`", "no command kubectl vgpu explain"),
        ("vgpu_dra.app", "run `vgpuctl doctor`", "no command vgpuctl doctor"),
        ("vgpu_dra.app", "set VGPU_KUBELET_ROOT to it", "no variable VGPU_KUBELET_ROOT"),
        ("vgpu_dra.app", "enable the feature gate Hotplug", "no feature gate Hotplug"),
        ("vgpu_dra.app", "it needs components/hotplug", "no component components/hotplug"),
        (
            "vgpu_dra.app",
            "add components/kubelet-dir (Helm: components.kubelet-dir=true)",
            "no Helm value components.kubelet-dir",
        ),
        ("vgpu_dra.app", "add components/mps", "components/mps lacks its Helm value: append (Helm: VALUE=...)"),
        ("deploy/helm/vgpu/templates/x.tpl", "set webhook.replica=1", "no Helm value webhook.replica"),
        ("vgpu_dra.app", f"see {_PAGE}#budget", f"no page {_PAGE}#budget"),
        ("vgpu_dra.app", "(Helm: featureGates.Hotplug=true)", "no Helm value featureGates.Hotplug"),
        ("vgpu_dra.app", "use the device class gpu-share", "no device class gpu-share"),
    ],
)
def test_wrong_advice_is_found(origin: str, text: str, error: str) -> None:
    assert advice.errors(Message(origin, text)) == [error]
