"""Builds the CDI file of a claim, which the runtime reads. Pure: `files` writes it.

Device nodes belong to single devices of the file, so that a container gets only the devices that it was given, not all of its
claim. So do the edits of a share, from `partitions.policy.share_edits`. The driver's files and hooks are edits of the file where
all devices need the same: the runtime then applies them once to a container that has any of the devices.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from vgpu_gpus.claim_file import VENDOR
from vgpu_gpus.edits import CDI_VERSION, DeviceNode, Edits, NodeFiles, encode_edits
from vgpu_state.claims import ClaimRecord, PreparedMig, PreparedResult, PreparedVgpu
from vgpu_state.ids import ClaimUid, DeviceName, GrantKey, RequestName, ShareId

KIND = f"{VENDOR}/claim"


def device_name(*, claim_uid: ClaimUid, request: RequestName, device: DeviceName, share_id: ShareId) -> str:
    """The device's name in the CDI file, unique in the claim. A slash in the request's name, which CDI forbids, becomes "_"."""
    parts = [claim_uid, request.replace("/", "_"), device, share_id]
    return "-".join(part for part in parts if part)


def device_id(name: str) -> str:
    """The qualified name that kubelet passes to the runtime."""
    return f"{KIND}={name}"


def encode_spec(
    record: ClaimRecord, *, files: NodeFiles, edits: Mapping[GrantKey, Edits], share_files: NodeFiles | None = None
) -> bytes:
    """The content of the CDI file. Equal arguments give equal bytes.

    Shares get `share_files` instead of `files`, if given. `edits` has the additional edits of each share.
    """
    given = [(result, (share_files or files) if isinstance(result, PreparedVgpu) else files) for result in record.results]
    drivers = {found.driver_edits() for _, found in given}
    common = drivers - {Edits()} if len(drivers) == 1 else set()
    devices = [
        {
            "name": result.cdi_device,
            "containerEdits": encode_edits(
                (_own_edits(result, edits), Edits() if common else found.driver_edits()), nodes=_nodes(result, found)
            ),
        }
        for result, found in given
    ]
    of_file = {"containerEdits": encode_edits(common, nodes=())} if common else {}
    return json.dumps({"cdiVersion": CDI_VERSION, "kind": KIND, "devices": devices, **of_file}, indent=2).encode()


def _own_edits(result: PreparedResult, edits: Mapping[GrantKey, Edits]) -> Edits:
    return edits[result.grant.key] if isinstance(result, PreparedVgpu) else Edits()


def _nodes(result: PreparedResult, files: NodeFiles) -> tuple[DeviceNode, ...]:
    mig = result.mig_uuid if isinstance(result, PreparedMig) else None
    return (*files.nodes_of(result.gpu_uuid, mig), *files.control_nodes)
