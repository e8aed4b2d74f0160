"""Makes Prepare's decision for the example claim, without any files."""

from typing import Any

from vgpu_dra.claims.policy.prepare import NodeSnapshot, plan_prepare
from vgpu_dra.settings import Ratios
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_state.claims import ClaimRecord
from vgpu_state.ids import Nonce
from vgpu_testkit.dra.values import BOOT_ID, CLAIM, INVENTORY


def node_now(**fields: Any) -> NodeSnapshot:
    """Returns the example node. `fields` replace its defaults."""
    return NodeSnapshot(**{"inventory": INVENTORY, "ratios": Ratios(), "boot_id": BOOT_ID, **fields})


def plan(*results: AllocatedResult, existing: ClaimRecord | None = None, **node: Any) -> ClaimRecord:
    """Returns the record for these results. `node` are fields of `NodeSnapshot`."""
    allocation = Allocation(claim=CLAIM, results=results)
    return plan_prepare(allocation, existing=existing, node=node_now(**node), mint=lambda: Nonce("0" * 32))
