"""Kubernetes accepts every manifest, scheduler setting and kubectl flag in the manual.

test_documented_manifests.py runs some of the pods.
"""

import re
import subprocess
from functools import cache, partial
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_testkit.examples import PAGES, Kind, examples

_PRIORITY_CLASSES = "/apis/scheduling.k8s.io/v1/priorityclasses"
_ADMIN_ACCESS = "resource.kubernetes.io/admin-access"
# The subcommand, and the arguments up to the end of the code span or the shell command. Plugins have their own flags.
_COMMAND = re.compile(r"kubectl (?!vgpu|krew)((?:create|rollout|set) [a-z]+|[a-z]+)([^`&|;\n]*)")


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


def test_every_manifest_of_the_manual_passes_a_server_side_dry_run(cluster: Cluster, tmp_path: Path, request) -> None:
    kubectl(cluster, "label", "namespace", "default", f"{_ADMIN_ACCESS}=true", "--overwrite")
    request.addfinalizer(lambda: kubectl(cluster, "label", "namespace", "default", f"{_ADMIN_ACCESS}-"))
    misspelt = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "example"}, "date": {}}
    blocks, rejected = examples(Kind.MANIFESTS) | {"misspelt": [misspelt]}, {}
    for documents in blocks.values():
        for document in [document for document in documents if document["kind"] == "PriorityClass"]:  # a pod needs its class
            documents.remove(document)
            cluster.api.create(_PRIORITY_CLASSES, document)
            request.addfinalizer(partial(cluster.api.delete, f"{_PRIORITY_CLASSES}/{document['metadata']['name']}"))

    for place, documents in blocks.items():
        if not documents:  # it had only a class, which was created above
            continue
        for document in documents:
            document["metadata"].pop("namespace", None)
        (tmp_path / "example.yaml").write_text(yaml.safe_dump_all(documents))
        try:
            kubectl(cluster, "create", "--dry-run=server", "--validate=strict", f"--filename={tmp_path / 'example.yaml'}")
        except KubectlFailed as error:
            rejected[place] = str(error)

    assert len(blocks) > 20
    assert 'unknown field "date"' in rejected.pop("misspelt")
    assert rejected == {}


def test_kube_scheduler_reads_the_settings_of_the_manual(cluster: Cluster, tmp_path: Path) -> None:
    ((settings,),) = examples(Kind.SCHEDULER_SETTINGS).values()
    given, effective = tmp_path / "given.yaml", tmp_path / "effective.yaml"
    given.write_text(yaml.safe_dump(settings | {"clientConnection": {"kubeconfig": str(cluster.admin_kubeconfig)}}))
    scheduler = cluster.kubectl.with_name("kube-scheduler")

    subprocess.run([scheduler, f"--config={given}", f"--write-config-to={effective}", "--secure-port=0"], check=True)

    read = yaml.safe_load(effective.read_text())
    arguments = {plugin["name"]: plugin["args"] for plugin in read["profiles"][0]["pluginConfig"]}
    assert read["percentageOfNodesToScore"] == 1
    assert arguments["InterPodAffinity"]["ignorePreferredTermsOfExistingPods"] is True


def test_each_kubectl_command_of_the_manual_has_only_flags_that_it_accepts(cluster: Cluster) -> None:
    @cache
    def listed(*command: str) -> set[str]:
        return set(re.findall(r"(--[a-z-]+)=", kubectl(cluster, *command)))

    def unknown(text: str) -> list[tuple[str, str]]:
        return [
            (command, flag)
            for command, arguments in _COMMAND.findall(text.replace("\\\n", ""))
            for flag in re.findall(r" (--[a-z-]+)", arguments.partition(" -- ")[0])
            if flag not in listed(*command.split(), "--help") | listed("options")
        ]

    assert unknown("`kubectl rollout restart daemonset --namespace a --timeout=10m`") == [("rollout restart", "--timeout")]
    assert {page.name: flags for page in PAGES if (flags := unknown(page.read_text()))} == {}
