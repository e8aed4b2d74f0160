"""The content of the CDI specs that claims share. Pure: `spec_files` writes them.

The runtime parses the whole CDI directory after every change, so the driver's mounts and hooks must not be repeated per claim.
They are spec-level edits, which the runtime applies once to a container that has any device of the spec. A separate CDI device
for the driver would need a second ID. kubelet keeps a claim's IDs, and after a rollback nothing would define that one.

Source: container-device-interface, pkg/cdi/cache.go.
"""

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from vgpu_dra.tree import cdi_file
from vgpu_gpus import claim_file
from vgpu_gpus.edits import DeviceNode, Edits, NodeFiles, encode_document, encode_edits
from vgpu_state.claims import ClaimRecord, Enforcement, PreparedHotplug, PreparedResult, PreparedVgpu
from vgpu_state.container_abi import Mount
from vgpu_state.ids import GpuUuid, GrantKey


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedSpec:
    """A spec in encoded parts. `head` is a JSON object with everything but the devices. `devices` has them by claim UID."""

    head: bytes = b""
    devices: Mapping[str, bytes] = field(default_factory=dict)

    def updated(self, newer: SharedSpec) -> SharedSpec:
        """Returns this spec with the devices of `newer` added, and with the spec-level edits of `newer`."""
        return SharedSpec(head=newer.head, devices={**self.devices, **newer.devices})

    def without(self, uids: Collection[str]) -> SharedSpec:
        return replace(self, devices={uid: devices for uid, devices in self.devices.items() if uid not in uids})

    def encode(self) -> bytes:
        devices = b",".join(self.devices[uid] for uid in sorted(self.devices))
        return b'%s,"devices":[%s]}' % (self.head.removesuffix(b"}"), devices)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimSpec:
    """What the containers of a claim get through CDI.

    Shares get `share_files` instead of `files`. `edits` has the additional edits of each share. `common` is the part of them that
    is equal for all shares in the same spec, and `repeated` has those of its mounts that stay in each device too. `mps` has the
    edits of each whole GPU that has an MPS control daemon.
    """

    record: ClaimRecord
    files: NodeFiles
    share_files: NodeFiles
    edits: Mapping[GrantKey, Edits]
    common: Edits
    repeated: tuple[Mount, ...] = ()
    mps: Mapping[GpuUuid, Edits] = field(default_factory=dict)

    @property
    def is_memory_only(self) -> bool:
        return self.record.enforcement is Enforcement.DRIVER

    def encode_alone(self) -> bytes:
        """Returns a complete spec for this claim alone."""
        return cdi_file.encode_spec(self.record, files=self.files, edits=self.edits, share_files=self.share_files, mps=self.mps)

    def parts(self) -> dict[str, SharedSpec]:
        """The claim's part of each shared spec that has devices of it, by the spec's name."""
        shares = claim_file.SHARED_MEMORY_ONLY if self.is_memory_only else claim_file.SHARED_VGPU
        whole = [result for result in self.record.results if not isinstance(result, PreparedVgpu)]
        groups = (
            (shares, self.record.vgpus, self.share_files, self.common),
            (claim_file.SHARED_WHOLE, whole, self.files, Edits()),
        )
        return {name: self._part(results, files, common) for name, results, files, common in groups if results}

    def _part(self, results: Collection[PreparedResult], files: NodeFiles, common: Edits) -> SharedSpec:
        spec_level = encode_edits((files.driver_edits(), common), nodes=files.control_nodes)
        # The devices are keyed by name, because a duplicate would invalidate the spec for all claims.
        own = {result.cdi_device: encode_edits([self._own_edits(result)], nodes=_gpu_nodes(result, files)) for result in results}
        return SharedSpec(
            head=encode_document({"kind": cdi_file.KIND, "containerEdits": spec_level}),
            devices={self.record.claim.uid: b",".join(_encode({"name": name, "containerEdits": own[name]}) for name in own)},
        )

    def _own_edits(self, result: PreparedResult) -> Edits:
        if not isinstance(result, PreparedVgpu):
            return self.mps.get(result.gpu_uuid, Edits()) if result.occupies else Edits()
        edits = self.edits[result.grant.key]
        return replace(
            edits,
            mounts=tuple(mount for mount in edits.mounts if mount not in self.common.mounts or mount in self.repeated),
            env=tuple(pair for pair in edits.env if pair not in self.common.env),
        )


def decode_shared_spec(raw: bytes) -> SharedSpec:
    """The parts of an encoded spec. It has no devices if the content is corrupt."""
    by_claim: dict[str, list[bytes]] = {}
    try:
        document = json.loads(raw)
        for device in document.pop("devices"):
            by_claim.setdefault(claim_file.claim_of_device(device["name"]), []).append(_encode(device))
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return SharedSpec()
    return SharedSpec(head=_encode(document), devices={uid: b",".join(devices) for uid, devices in by_claim.items()})


def _gpu_nodes(result: PreparedResult, files: NodeFiles) -> Collection[DeviceNode]:
    if isinstance(result, PreparedHotplug):
        return [node for gpu, node in files.node_by_gpu.items() if gpu in result.gpus]
    return cdi_file.device_nodes(result, files)


def _encode(document: Mapping[str, Any]) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()
