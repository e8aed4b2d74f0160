"""Runs the real Helm: the one on PATH, or the one that `make helm` has installed."""

import functools
import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import yaml

CHART = Path(__file__).parents[3] / "deploy/helm/vgpu"
EXTERNAL_LIBRARY = "ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest"
MAJORS = (3, 4)
HOLD_TOLERATION = {"key": "status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption", "operator": "Exists"}
"""Every pod of the product has it."""
DRAIN_TOLERATIONS = [{"key": key, "operator": "Exists"} for key in ("karpenter.sh/disrupted", "ToBeDeletedByClusterAutoscaler")]
"""Every DaemonSet has them, after that one."""
_HOOK_HASH = re.compile(r"-[0-9a-f]{8}$")

Object = dict[str, Any]


class HelmFailed(Exception):
    """Raised with Helm's output when it fails."""


def helm(*arguments: str | Path, major: int = 4, kubeconfig: Path = Path(os.devnull), stdin: str = "") -> str:
    """Helm's standard output. It never reads the developer's kubeconfig."""
    return run_helm(*arguments, major=major, kubeconfig=kubeconfig, stdin=stdin).stdout


def run_helm(*arguments: str | Path, major: int, kubeconfig: Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Like `helm`, for callers that also need the warnings on standard error."""
    command, environment = [find_helm(major), *arguments], {**os.environ, "KUBECONFIG": str(kubeconfig)}
    done = subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise HelmFailed(done.stdout + done.stderr)
    return done


def template(
    values: Object, *, namespace: str = "gpus", kubernetes: str = "1.37.2", chart: Path = CHART, major: int = 4
) -> dict[str, Object]:
    """The chart's objects, including its hooks."""
    options = (f"--namespace={namespace}", f"--kube-version={kubernetes}", "--values=-")
    return parse_objects(helm("template", "vgpu", chart, *options, major=major, stdin=json.dumps(values)))


def parse_objects(manifest: str) -> dict[str, Object]:
    """The objects by KIND/NAME, without the hash that `helm template` appends to the name of a hook."""
    objects = (document for document in yaml.load_all(manifest, yaml.CSafeLoader) if document)
    return {f"{document['kind']}/{_HOOK_HASH.sub('', document['metadata']['name'])}": document for document in objects}


def enabled(*components: str) -> Object:
    """The values that enable these components."""
    library = {"librarySet": {"image": EXTERNAL_LIBRARY}} if "library-set" in components else {}
    return {"components": dict.fromkeys(components, True)} | library


@functools.cache
def find_helm(major: int) -> str:
    """The path of that major version of Helm."""
    cache = os.environ.get("XDG_CACHE_HOME") or (Path.home() / ".cache" if os.environ.get("HOME") else "/var/cache")
    for name in ("helm", f"{cache}/vgpu-tools/helm", f"{cache}/vgpu-tools/helm{major}"):
        program = shutil.which(name)
        if program and subprocess.check_output([program, "version", "--short"], text=True).startswith(f"v{major}."):
            return program
    raise FileNotFoundError(f"Helm {major} is not installed: run make helm")
