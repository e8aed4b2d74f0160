"""Runs the manual's commands in a real shell, which continues after a failure as a reader's does."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import PLAYGROUND
from vgpu_testkit import helm
from vgpu_testkit.cluster.vgpu.releases import NAMESPACE, REGISTRY, VALUES
from vgpu_testkit.manual import Step

# The commands stay as printed. These functions give them this cluster's node and namespace, and the checkout's chart.
_FUNCTIONS = """
adapted() {{
  local word words=()
  for word in "$@"; do
    case $word in
      vgpu-manager) words+=({namespace}) ;;
      oci://{registry}/vgpu | CHART) words+=({chart}) ;;
      *) words+=("${{word//node-a/{node}}}") ;;
    esac
  done
  "${{words[@]}}"
}}
kubectl() {{ adapted {kubectl} "$@"; }}
helm() {{ if [ "$1" = install ]; then adapted {helm} "$@" {values}; else adapted {helm} "$@"; fi; }}
make() {{ [ "$*" = "release REGISTRY={registry}" ]; }}  # the nodes already have the images
"""


class CommandFailed(Exception):
    """Raised with all that the shell printed, if its last command failed."""


def paste(cluster: Cluster, step: Step) -> str:
    """Runs a block as printed, and returns its standard output."""
    return _run(cluster, step.script)


def type_commands(cluster: Cluster, *commands: str) -> str:
    """Runs single commands until one fails, and returns their standard output."""
    return _run(cluster, " &&\n".join(commands))


def _run(cluster: Cluster, script: str) -> str:
    functions = _FUNCTIONS.format(
        namespace=NAMESPACE,
        registry=REGISTRY,
        node=cluster.node_name,
        chart=shlex.quote(str(helm.CHART)),
        kubectl=shlex.quote(str(cluster.kubectl)),
        helm=shlex.quote(helm.find_helm(4)),
        values=shlex.join(VALUES),
    )
    path = f"{cluster.kubectl.parent}:{os.environ['PATH']}:{Path(sys.executable).parent}"  # the last has kubectl-vgpu
    environment = {**os.environ, "PATH": path, "KUBECONFIG": str(cluster.admin_kubeconfig)}
    command = ["bash", "-c", functions + script]
    done = subprocess.run(command, cwd=PLAYGROUND.parent, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CommandFailed(f"{script}\n{done.stdout}{done.stderr}")
    return done.stdout
