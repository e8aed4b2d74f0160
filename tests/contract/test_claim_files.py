"""The files in claim/ are what this code writes for the claim in vgpu_demo/claims/two-workers.yaml.

The CDI spec is that of a claim which has one of its own: docs/dev/state.md#cdi-specs.
"""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from vgpu_dra.claims.manifests import ManifestClaims
from vgpu_dra.claims.policy import prepare
from vgpu_dra.claims.policy.prepare import NodeSnapshot
from vgpu_dra.partitions.policy import share_edits
from vgpu_dra.settings import Ratios
from vgpu_dra.tree import cdi_file
from vgpu_gpus import claim_file
from vgpu_gpus.edits import DeviceNode, NodeFiles
from vgpu_kube.allocation import parse_allocation
from vgpu_state.claims import ClaimRecord
from vgpu_state.container_abi import Library
from vgpu_state.files import bindings, records
from vgpu_state.ids import Nonce
from vgpu_testkit.dra.values import BINDING, BOOT_ID, CLAIM, CLAIM_UID, INVENTORY, RECORD, SETTINGS

WRITTEN = Path(__file__).parent / "claim"
MANIFESTS = Path(__file__).parents[2] / "simulator/src/vgpu_demo/claims"
CDI_FILE = "k8s.manager.nvidia.com-claim_3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10.json"


def prepared_from_the_manifest() -> ClaimRecord:
    """The record that Prepare ends with, drawing the nonces of the example."""
    nonces: Iterator[Nonce] = iter([Nonce("c0ffee00c0ffee00c0ffee00c0ffee05"), Nonce("c0ffee00c0ffee00c0ffee00c0ffee01")])
    allocation = parse_allocation(ManifestClaims(MANIFESTS).fetch(CLAIM), expected_uid=CLAIM_UID)
    node = NodeSnapshot(inventory=INVENTORY, ratios=Ratios(), boot_id=BOOT_ID)
    started = prepare.plan_prepare(allocation, existing=None, node=node, mint=lambda: next(nonces))
    return prepare.completed(started)


def test_record_of_the_example_manifest_is_claim_json() -> None:
    assert records.encode_record(prepared_from_the_manifest()) == (WRITTEN / "claim.json").read_bytes()


def test_claim_json_is_read_as_the_record_of_the_manifest() -> None:
    assert records.decode_record((WRITTEN / "claim.json").read_bytes()) == prepared_from_the_manifest() == RECORD


def test_binding_of_the_first_container_is_binding_json() -> None:
    assert bindings.encode_binding(BINDING) == (WRITTEN / "binding.json").read_bytes()
    assert bindings.decode_binding((WRITTEN / "binding.json").read_bytes()) == BINDING


def test_cdi_file_of_the_example_manifest_is_the_example_cdi_file_with_the_external_library() -> None:
    nodes = {gpu.uuid: node(f"nvidia{gpu.minor}") for gpu in INVENTORY.gpus}
    control = tuple(node(name) for name in ("nvidiactl", "nvidia-uvm", "nvidia-uvm-tools"))

    record = prepared_from_the_manifest()
    edits = {
        r.grant.key: share_edits.device_edits(record, r, settings=replace(SETTINGS, library=Library.EXTERNAL))
        for r in record.vgpus
    }
    files = NodeFiles(control_nodes=control, node_by_gpu=nodes)
    spec = cdi_file.encode_spec(record, files=files, edits=edits, share_files=files, mps={})

    assert claim_file.file_name(CLAIM_UID) == CDI_FILE
    # The example is indented for its readers.
    assert spec == json.dumps(json.loads((WRITTEN / CDI_FILE).read_bytes()), separators=(",", ":")).encode()


def node(name: str) -> DeviceNode:
    return DeviceNode(path=f"/dev/{name}", host_path=f"/dev/{name}")
