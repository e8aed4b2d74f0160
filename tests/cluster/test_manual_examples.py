"""The API server accepts every manifest in the manual. test_documented_manifests.py runs some of their pods."""

from __future__ import annotations

from pathlib import Path

import yaml

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import KubectlFailed, kubectl
from vgpu_testkit.examples import Kind, examples

_ADMIN_ACCESS = "resource.kubernetes.io/admin-access"


def test_every_manifest_of_the_manual_passes_a_server_side_dry_run(cluster: Cluster, tmp_path: Path, request) -> None:
    kubectl(cluster, "label", "namespace", "default", f"{_ADMIN_ACCESS}=true", "--overwrite")
    request.addfinalizer(lambda: kubectl(cluster, "label", "namespace", "default", f"{_ADMIN_ACCESS}-"))
    misspelt = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "example"}, "date": {}}
    blocks, rejected = examples(Kind.MANIFESTS) | {"misspelt": [misspelt]}, {}

    for place, documents in blocks.items():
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
