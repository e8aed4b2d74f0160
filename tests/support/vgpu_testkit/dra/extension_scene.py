"""A running container on a real claims/ tree, for tests that extend its share."""

import json
import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from vgpu_dra.partitions.values import ListedContainer
from vgpu_gpus.owners import Owners
from vgpu_gpus.use import ProcessUsage
from vgpu_kube.allocation import parse_allocation
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_state.claims import ClaimRecord
from vgpu_state.container_abi import Mount
from vgpu_state.files import vgpu_config
from vgpu_state.grants import PresentedGrant
from vgpu_state.ids import ClaimUid, RuntimeId
from vgpu_testkit.dra.bench import half_a_gpu
from vgpu_testkit.dra.extensions import UNPRIVILEGED_STATUS, extension
from vgpu_testkit.dra.tree import DraTree
from vgpu_testkit.dra.values import CLAIM_UID, FACTS, GIB, PARTITION, POD, RUNTIME_ID, SESSION, gpu_node
from vgpu_testkit.node import cdi_specs

OWN = half_a_gpu()  # 8Gi and 50 cores of GPU 5
MORE = extension()  # 4Gi and 10 cores of GPU 5
MORE_UID = ClaimUid(MORE.uid)
RIVAL = Manifest(name="rival", shares=(Share(request="gpu", device="vgpu-5", memory="70Gi", cores="1"),))
NEXT_BOOT = "22222222-2222-4222-8222-222222222222"


class Scene:
    """The container `train`, as process 41, on a node with hotplug."""

    def __init__(self, node: DraTree) -> None:
        self.node = node
        self.file = Path(node.agent.limits(CLAIM_UID, PARTITION))
        self.marker = Path(node.agent.companion(MORE_UID)) / "active"
        self.configure(hotplug=Owners())
        self.use({})

    def configure(self, **settings: Any) -> None:
        self.node.node.settings = replace(self.node.node.settings, **settings)

    def use(self, bytes_by_pid: dict[int, int | None]) -> None:
        found = [ProcessUsage(pid=pid, memory_bytes=used, compute_percent=0) for pid, used in bytes_by_pid.items()]
        self.node.node.gpu_processes = lambda _: found

    def prepare(self, claim: Manifest, **how: Any) -> ClaimRecord:
        self.node.now_s += 1
        allocation = parse_allocation(claim.document(), expected_uid=ClaimUid(claim.uid))
        return self.node.claims.prepare(allocation, requested_at_s=self.node.now_s, **how)

    def start(
        self,
        *claims: Manifest,
        runtime_id: RuntimeId = RUNTIME_ID,
        status: str = UNPRIVILEGED_STATUS,
        volumes: tuple[Mount, ...] = (),
    ) -> None:
        records = [self.prepare(claim) for claim in claims]
        shares = [(record.claim.uid, share) for record in records for share in record.vgpus]
        grants = tuple(
            PresentedGrant(key=s.grant.key, claim_uid=uid, request=s.request, nonce=s.grant.nonce) for uid, s in shares
        )
        minors = [minor for minor in range(8) if any(f'"/dev/nvidia{minor}"' in self.spec(claim) for claim in claims)]
        self.facts = replace(FACTS, runtime_id=runtime_id, grants=grants, devices=tuple(map(gpu_node, minors)))
        self.mounts = self.node.partitions.ensure(self.facts, session=1).mounts
        self.node.run_container(runtime_id, POD, [41], mounts=self.node.container_mounts((*self.mounts, *volumes)))
        (self.node.proc / "41/status").write_text(status)
        self.node.partitions.record_start(runtime_id, 41)

    def release(self) -> None:
        self.node.claims.unprepare(MORE_UID)

    def restart(self, **how: str) -> None:
        self.node.restart(**how)
        for uid in self.node.ledger.records:
            self.node.claims.restore_spec(uid)

    def spec(self, claim: Manifest) -> str:
        return json.dumps(cdi_specs.devices(self.node.cdi_dir, claim.uid))

    def limits(self) -> dict[int, tuple[float, int]]:
        slots = vgpu_config.decode_limits(self.file.read_bytes()).slots
        return {index: (slot.memory_bytes / GIB, slot.cores_percent) for index, slot in slots.items()}

    def open_gates(self) -> dict[str, int]:
        return {gate.name: mode for gate in (self.file.parents[1] / "gates").iterdir() if (mode := gate.stat().st_mode & 0o777)}

    def has_drifted(self) -> bool:
        listed = ListedContainer(runtime_id=self.facts.runtime_id, pid=0, facts=self.facts)
        result = self.node.synchronization.synchronize(SESSION, [listed])
        assert not result.unchecked
        assert self.node.ledger.find(listed.runtime_id)
        return bool(result.drifted)


def after_each_write(monkeypatch: pytest.MonkeyPatch, observe: Callable[[], object]) -> list[object]:
    seen, pwrite = [], os.pwrite

    def observed(fd: int, content: bytes, offset: int) -> int:
        written = pwrite(fd, content, offset)
        seen.append(observe())
        return written

    monkeypatch.setattr(os, "pwrite", observed)
    return seen
