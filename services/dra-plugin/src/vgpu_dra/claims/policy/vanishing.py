"""Uses kubelet's list of devices to find prepared claims that may have been deleted without an Unprepare. Pure."""

from collections import Counter
from collections.abc import Iterable, Sequence

from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_state import driver
from vgpu_state.claims import ClaimRef


def unknown_to_kubelet(claims: Sequence[ClaimRef], containers: Iterable[ContainerDevices]) -> list[ClaimRef]:
    """The claims for which kubelet may never call Unprepare.

    kubelet lists a claim's devices from the same cache that triggers Unprepare. The list has no UIDs, so it is inconclusive if
    two prepared claims have the same name.

    Source: kubelet pkg/kubelet/cm/dra/manager.go (GetContainerClaimInfos).
    """
    listed = {
        (device.claim_namespace, device.claim_name)
        for container in containers
        for device in container.claimed
        if device.driver == driver.NAME
    }
    names = Counter((claim.namespace, claim.name) for claim in claims)
    known = {name for name in listed if names[name] == 1}
    return [claim for claim in claims if (claim.namespace, claim.name) not in known]
