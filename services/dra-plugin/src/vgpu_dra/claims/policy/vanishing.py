"""Decides which prepared claims may have vanished without an Unprepare, from what kubelet lists. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_state import driver
from vgpu_state.claims import ClaimRef


def unknown_to_kubelet(claims: Sequence[ClaimRef], containers: Iterable[ContainerDevices]) -> list[ClaimRef]:
    """The claims for which kubelet may never call Unprepare.

    kubelet lists a claim's devices from the same cache that makes it call Unprepare. It lists no UIDs, so its listing says
    nothing about a name that two prepared claims have.

    Source: kubelet pkg/kubelet/cm/dra/manager.go (GetContainerClaimInfos).
    """
    listed = {(one.claim_namespace, one.claim_name) for each in containers for one in each.claimed if one.driver == driver.NAME}
    names = Counter((claim.namespace, claim.name) for claim in claims)
    known = {name for name in listed if names[name] == 1}
    return [claim for claim in claims if (claim.namespace, claim.name) not in known]
