"""Which GPUs of this node no new pod can get, according to dra-plugin and kubelet. Pure.

DeviceTaintRules and a cordon exist only at the API server, so they are not known here.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from vgpu_kubectl.cluster import Cluster, Gpu, Object
from vgpu_kubectl.documents import read_slices
from vgpu_state import driver


@dataclass(frozen=True, slots=True, kw_only=True)
class DraState:
    """`owners` has the owner of each GPU by UUID, and `taints` those of each published GPU by number, or None if unknown.

    `whole_only` has the numbers of the GPUs that accept no new shares.
    """

    owners: Mapping[str, str]
    taints: Mapping[int, tuple[str, ...]] | None
    whole_only: frozenset[int] = frozenset()


def read_dra_state(document: Object) -> DraState:
    """The value of dra-plugin's /debug/state. An earlier release has no `published_devices`."""
    owners, published = document.get("owners") or {}, document.get("published_devices")
    if published is None:
        return DraState(owners=owners, taints=None)
    devices = [{"name": name, "taints": taints} for name, taints in published.items()]
    gpus = read_slices([{"spec": {"driver": driver.NAME, "devices": devices}}])
    return DraState(
        owners=owners,
        taints={number: gpu.taints for (_, number), gpu in gpus.items()},
        whole_only=frozenset(number for (_, number), gpu in gpus.items() if gpu.is_whole_only),
    )


def with_unavailable(cluster: Cluster, dra: DraState | None, advertised: Mapping[str, int | None]) -> Cluster:
    """Taints each GPU that neither plugin offers. The monitor's reason for an unhealthy GPU takes precedence.

    `dra` is None if dra-plugin does not respond. `advertised` has the healthy devices of device plugins, by the GPU's UUID.
    """
    whole_only = dra.whole_only if dra else frozenset()
    gpus = (
        replace(gpu, taints=gpu.taints or _reasons(gpu, dra, advertised.get(gpu.uuid)), is_whole_only=gpu.number in whole_only)
        for gpu in cluster.gpus
    )
    return replace(cluster, gpus=tuple(gpus))


def _reasons(gpu: Gpu, dra: DraState | None, advertised: int | None) -> tuple[str, ...]:
    if dra is None:
        return ("no running plugin advertises it",) if advertised == 0 else ()
    # Source: vgpu_gpus.owners.Owner.
    match dra.owners.get(gpu.uuid):
        case "device-plugin":
            return ("device-plugin does not advertise it as healthy",) if advertised == 0 else ()
        case "another GPU stack":
            return () if advertised else ("excluded by dra-plugin's --gpus",)
        case _:
            return () if dra.taints is None else dra.taints.get(gpu.number, ("dra-plugin does not publish it",))
