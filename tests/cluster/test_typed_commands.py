"""Each command that the manual tells a reader to type works, and prints what it shows.

Commands are in blocks marked `sh`. A block marked `text` after one shows some lines of the output. The blocks run one after the
other, as a reader types them. Commands that cannot run here are listed in `vgpu_testkit.manual`.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path

import pytest

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu import rollout
from vgpu_state import __version__
from vgpu_testkit.cluster.vgpu import deployment
from vgpu_testkit.manual import NOT_RUN, REGISTRY, steps_in_order

_ROOT = Path(__file__).parents[2]

# What a reader puts in place of these words. The container is a new one: the log of the services begins with their last update.
_PLACEHOLDERS = {
    "CONTAINER_ID": "kubectl replace --force -f examples/one-slice.yaml >&2; "
    "kubectl wait pod/notebook --for=condition=Ready >&2; "
    "kubectl get pod notebook -o jsonpath='{.status.containerStatuses[0].containerID}' | cut -d/ -f3",
    "POD_UID": "kubectl get pod notebook -o jsonpath='{.metadata.uid}'",
}


def pattern(line: str) -> str:
    """Matches the line whatever its spaces, the ages in it and the random ends of names are."""
    words = [re.escape(word) for word in line.split()]
    words = [
        r"\w+" if re.fullmatch(r"\d+[smh]", word) else re.sub(r"(?<=\\-)[a-z0-9]{5}$", "[a-z0-9]{5}", word) for word in words
    ]
    return r"\s+".join(words)


@pytest.fixture
def reader(cluster: Cluster, native: Path, tmp_path: Path) -> Iterator[Callable[[str], str]]:
    """Types commands as root on a GPU node on which nothing is installed, and returns what is printed.

    The folder is a clone with a release in `dist`, and an overlay with the next version.
    """
    shutil.copytree(_ROOT / "examples", tmp_path / "examples")
    shutil.copytree(_ROOT / "deploy", tmp_path / "deploy")
    names = [f"vgpu-{service}" for service in ("dra-plugin", "monitor", "nri-plugin", "registry", "webhook")]
    for folder, tag in {"release": __version__, "my-overlay": "next"}.items():
        images = [{"name": name, "newName": f"{REGISTRY}{name}", "newTag": tag} for name in names]
        deployment.overlay(tmp_path / folder, components=["extended-resource"], images=images)
    (tmp_path / "dist").mkdir()
    installed = rollout.kubectl(cluster, "kustomize", str(tmp_path / "release"))
    (tmp_path / "dist/install-shares-generic.yaml").write_text(installed)
    environment = {
        **os.environ,
        "PATH": f"{cluster.kubectl.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}",  # the latter has kubectl-vgpu
        "KUBECONFIG": str(cluster.inner_kubeconfig),
    }

    def type_commands(commands: str) -> str:
        commands = commands.replace("node-a", cluster.node_name)
        for word, found_by in _PLACEHOLDERS.items():
            if word in commands:
                commands = f"{word}=$({found_by})\n{commands.replace(word, f'${word}')}"
        script = ["bash", "-c", f"cd {tmp_path}\n{commands}"]
        done = subprocess.run([*cluster.command_prefix, *script], env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{commands}\n{done.stdout}{done.stderr}"
        return done.stdout.replace(cluster.node_name, "node-a")

    with deployment.gpu_node(cluster, native):
        for name, tag in product(names, (__version__, "next")):
            cluster.containerd.tag_image(f"docker.io/library/{name}:{__version__}", f"{REGISTRY}{name}:{tag}")
        type_commands("kubectl delete --ignore-not-found -f dist")  # what other tests have installed
        type_commands("kubectl create namespace team-a")
        yield type_commands
        for folder in ("examples", "dist"):
            type_commands(f"kubectl delete --ignore-not-found --timeout=60s -f {folder}")
        type_commands("kubectl label node node-a manager.nvidia.com/vgpu-")
        type_commands("kubectl delete namespace team-a")


def test_commands_of_the_documents_work_and_print_what_is_shown(reader: Callable[[str], str]) -> None:
    for step in steps_in_order():
        commands = [command for command in step.commands if command not in NOT_RUN]
        output = reader(step.script if len(commands) == len(step.commands) else " &&\n".join(commands))

        missing = [line for line in step.shown if commands and re.search(pattern(line), output) is None]
        assert missing == [], f"{step.commands} printed\n{output}"
