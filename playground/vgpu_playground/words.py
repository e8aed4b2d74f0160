"""What the playground tells its user. Pure text."""

import shlex
from pathlib import Path

# What to type, and what it shows.
FIRST_COMMANDS = (
    ("kubectl get pods", "the examples. Each pod has GPUs, or a share of one"),
    ("kubectl exec notebook -- nvidia-smi", "a container sees its own share as the whole GPU"),
    ("kubectl vgpu top", "GPU allocation and usage"),
    ("kubectl vgpu selftest", "checks through CUDA that the memory limit of a share is enforced"),
    ("kubectl get resourceslices", "what the nodes publish: one line for each GPU, and one for their sizes"),
    ("kubectl get pods -n vgpu-manager", "two pods of the product and the simulator on each node, and the webhook"),
)


def environment(kubectl: Path, plugins: Path, kubeconfig: Path) -> str:
    """A file for `source`: puts kubectl and its plug-ins on the PATH, and connects it to the playground."""
    path = f"{shlex.quote(str(kubectl.parent))}:$PATH:{shlex.quote(str(plugins))}"
    return f"export PATH={path} KUBECONFIG={shlex.quote(str(kubeconfig))}\n"


def commands(file: Path, *, version: str, nodes: int) -> str:
    """The welcome. `file` is where the `environment` is."""
    width = max(len(command) for command, _ in FIRST_COMMANDS)
    lines = "\n".join(f"  {command:{width}}  # {what}" for command, what in FIRST_COMMANDS)
    counted = "one node with eight" if nodes == 1 else f"{nodes} nodes, each with eight"
    return f"""
The playground is ready: Kubernetes {version.removeprefix("v")}, {counted} simulated H100 GPUs.

Open a second terminal in this folder and type:

  source {file}

{lines}

To try MIG instances that are created on demand, see "Dynamic MIG" in docs/use/simulated-gpus.md.

Ctrl-C in this terminal stops the playground. Nothing of it stays on this machine.
"""
