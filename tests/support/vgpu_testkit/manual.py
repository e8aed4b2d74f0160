"""The shell commands in the manual, in the order in which the cluster test runs them."""

import re
import textwrap
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

_ROOT = Path(__file__).parents[3]
REGISTRY = "registry.example.com/"
_BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.M | re.S)
_BLOCK_OR_HEADING = re.compile(rf"{_BLOCK.pattern}|^#+ ", _BLOCK.flags)
_HELM_COMMAND = re.compile(r"(?<![\w./`-])helm [^&|;)\n]+")
# Each page finds the cluster as the previous one left it.
_PAGES = (
    "docs/operate/install.md",
    "docs/operate/enforcement-library.md",
    "docs/operate/failure-modes.md",
    "docs/operate/webhook.md",
    "docs/operate/budgets.md",
    "docs/operate/gpu-health.md",
    "docs/operate/troubleshooting.md",
    "docs/operate/monitoring.md",
    "docs/operate/uninstall.md",
)

ONE_NODE_PAGES = ("docs/operate/one-node.md", "docs/migrate/one-node.md", "docs/operate/one-node-maintenance.md")
"""tests/cluster/test_one_node.py names each of their blocks by its position."""

_LIBRARY = "ghcr.io/coldzerofear/vgpu-manager-dra-driver"
_HELM = "test_helm.py runs it, with the chart of the checkout"
_SWITCH = "test_switching.py runs it"
_BYSTANDERS = "test_bystanders.py runs it"
# By the command, why it does not run.
NOT_RUN = {
    **dict.fromkeys(
        (
            "pip install .",
            "vgpu-demo --hardware",
        ),
        "needs no cluster: tests/pip installs, and tests/unit/demo runs the check",
    ),
    **dict.fromkeys(
        (
            f"crane export {_LIBRARY}:latest - | tar -xO --wildcards 'installed/*libvgpu-control.so.*' > libvgpu-control.so",
            "kubectl krew install --manifest=vgpu.yaml --archive=kubectl-vgpu.tar.gz",
        ),
        "tests/images/test_clients.py runs it",
    ),
    **dict.fromkeys(
        (
            'kubectl patch daemonset nvidia-device-plugin-daemonset --namespace kube-system --patch "spec: {template: {spec: '
            "{affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: "
            "[{matchExpressions: [{key: manager.nvidia.com/vgpu, operator: NotIn, values: ['true']}]}]}}}}}}\"",
            "kubectl drain node-a --ignore-daemonsets --delete-emptydir-data --timeout=15m",
            r"kubectl wait node/node-a --for=jsonpath='{.status.capacity.nvidia\.com/gpu}'=0 --timeout=10m",
            "kubectl uncordon node-a",
            "kubectl label node node-a manager.nvidia.com/vgpu-",
            "kubectl wait resourceslices --field-selector spec.nodeName=node-a,spec.driver=manager.nvidia.com --for=delete "
            "--timeout=5m",
        ),
        _SWITCH,
    ),
    "kubectl label namespace team-c manager.nvidia.com/gpu-memory-budget=0": _HELM,
    "kubectl vgpu doctor": _BYSTANDERS,
    **dict.fromkeys(
        (
            "kubectl wait pod/first --for=condition=Ready --timeout=5m",
            "kubectl exec first -- nvidia-smi --query-gpu=memory.total --format=csv",
            "kubectl delete pod first --timeout=5m",
        ),
        _BYSTANDERS,
    ),
    "talosctl patch machineconfig --nodes 192.0.2.10 --patch @vgpu.yaml": "needs Talos",
    f"docker buildx imagetools inspect {_LIBRARY}:latest": "needs upstream's registry",
    "kubectl vgpu selftest node-a --compute --cuda-image nvidia/cuda:12.4.1-base-ubuntu22.04": (
        "needs NVIDIA's image and an idle machine: tests/unit/kubectl/selftest runs its trials"
    ),
    "make demo": ".ci/run runs it",
    "make test": ".ci/run runs it",
    **dict.fromkeys(
        ("make playground", "kubectl apply -f first.yaml", "kubectl vgpu why first", "kubectl vgpu selftest"),
        "test_playground.py runs it",
    ),
    "kubectl set resources deployment/web --limits=manager.nvidia.com/memory=0,manager.nvidia.com/max-memory=0": _BYSTANDERS,
    "kubectl apply -f examples/short-form/pod.yaml": _HELM,
    "make release REGISTRY=registry.example.com/gpu": "tests/images runs it with a registry on loopback",
    f"helm install vgpu oci://{REGISTRY}gpu/vgpu --namespace vgpu-manager --create-namespace --wait "
    "--set platform=generic": _HELM,
    f"helm install vgpu oci://{REGISTRY}gpu/vgpu --namespace vgpu-manager --create-namespace --wait "
    "--set platform=generic,sharesOnly=true": _BYSTANDERS,
    "kubectl set resources deployment/inference --containers=main "
    "--limits=nvidia.com/gpu=1,manager.nvidia.com/memory=0,manager.nvidia.com/memory-percent=0,"
    "manager.nvidia.com/max-memory=0,manager.nvidia.com/cores=0,manager.nvidia.com/count=0": _BYSTANDERS,
    **dict.fromkeys(
        (
            "kubectl get pods --namespace vgpu-manager --selector app.kubernetes.io/name=vgpu-placeholder",
            """kubectl patch configmap vgpu-placeholders --namespace vgpu-manager --patch '{"data": {"types": null}}'""",
            "kubectl rollout restart deployment vgpu-controller --namespace vgpu-manager",
        ),
        "needs the controller and an autoscaler",
    ),
    "helm upgrade vgpu CHART --namespace vgpu-manager --reset-then-reuse-values "
    "--set components.prometheus=true,components.grafana=true,prometheus.labels.release=kube-prometheus-stack": _HELM,
    "kubectl label namespace team-a manager.nvidia.com/gpu-memory-budget=200Gi": _HELM,
    "kubectl label namespace team-b manager.nvidia.com/gpu-memory-budget=80Gi": _HELM,
    f"helm upgrade vgpu oci://{REGISTRY}gpu/vgpu --namespace vgpu-manager --reset-then-reuse-values --wait": _BYSTANDERS,
    "helm test vgpu --namespace vgpu-manager --logs": _HELM,
    "kubectl vgpu selftest --skip-if-full": _HELM,
    "helm rollback vgpu --namespace vgpu-manager --wait": _BYSTANDERS,
    "helm uninstall vgpu --namespace vgpu-manager --wait": _BYSTANDERS,
    'for c in $(crictl ps -q); do echo "$(crictl inspect $c | wc -c) $c"; done | sort -n | tail': "crictl is not installed here",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """A block as printed, its commands, and the lines that are shown of their output."""

    script: str
    commands: tuple[str, ...]
    shown: tuple[str, ...]


def steps_of(document: str) -> list[Step]:
    return _steps((_ROOT / document).read_text())


def step_with(document: str, text: str) -> Step:
    """The one block of the page that has this text."""
    (step,) = (step for step in steps_of(document) if text in step.script)
    return step


def steps_in_order() -> list[Step]:
    """The steps that the cluster test runs. A page's final section "Uninstall" comes after all pages."""
    pages = [(_ROOT / page).read_text().partition("\n## Uninstall\n") for page in _PAGES]
    return [step for text in [*(page[0] for page in pages), *(page[2] for page in pages)] for step in _steps(text)]


def command_blocks(markdown: str) -> list[list[str]]:
    """The lines of each block that a reader may paste, with continuation lines joined. Transcripts with output are omitted."""
    blocks = []
    for language, text in re.findall(_BLOCK, markdown):
        lines = textwrap.dedent(text).replace("\\\n", "").splitlines()
        has_output = any(not line.startswith("$ ") and not before.endswith("&&") for before, line in pairwise(["", *lines]))
        if language == "sh" or (language == "console" and not has_output):
            blocks.append(lines)
    return blocks


def helm_commands() -> list[str]:
    """Returns each Helm command that the manual, the READMEs or the changelog print, once.

    In a sentence, it is a command if it names the namespace or the chart. Anything else there is only the name of one.
    """
    pages = [_ROOT / "README.md", _ROOT / "CHANGELOG.md", *_ROOT.glob("docs/**/*.md"), *_ROOT.glob("deploy/**/*.md")]
    commands: set[str] = set()
    for markdown in (page.read_text() for page in pages):
        blocks = (text.replace("\\\n", "") for language, text in _BLOCK.findall(markdown) if language in ("sh", "console"))
        commands.update(command for block in blocks for command in _HELM_COMMAND.findall(block))
        quoted = re.findall(r"`(helm\s[^`]*)`", _BLOCK.sub("", markdown))
        commands.update(command for command in quoted if re.search(r"--namespace|\s-n\s|CHART", command))
    return sorted({" ".join(command.split()) for command in commands})


def _steps(markdown: str) -> list[Step]:
    """Returns the `sh` blocks. The next block is the output of one if it is marked `text`, and is in the same section."""
    blocks = re.findall(_BLOCK_OR_HEADING, markdown)
    return [
        Step(
            script=text,
            commands=tuple(" ".join(line.removesuffix("&&").split()) for line in text.replace("\\\n", "").splitlines()),
            shown=tuple(output.splitlines()) if following == "text" else (),
        )
        for (language, text), (following, output) in pairwise([*blocks, ("", "")])
        if language == "sh"
    ]
