"""Decides which devices kubelet should choose for a container. An empty preference leaves the choice to kubelet."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

from vgpu_device.preference.groups import best_group
from vgpu_device.preference.replicas import distribute, pack
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import SharedPolicy
from vgpu_gpus.topology import PairScores


@dataclass(frozen=True, slots=True, kw_only=True)
class PreferenceRequest:
    """A GetPreferredAllocation request: `size` of the `available` ids, including all `required` ones."""

    available: Collection[str]
    required: Collection[str] = ()
    size: int


def prefer(
    resource: Resource, question: PreferenceRequest, *, scores: Callable[[], PairScores], policy: SharedPolicy
) -> tuple[str, ...]:
    """Returns the ids that suit the container best, in the order of the resource. Empty if the request cannot be satisfied.

    For whole GPUs, it is the best-connected group. Among equal groups, the one on the fewest NUMA nodes wins, and then the one
    with the lowest indexes. `scores` is called only if it matters. Replicas are chosen by `policy`. MIG devices are chosen from
    as few GPUs as possible, so that the others can be reset or repartitioned.
    """
    offered, demanded = set(question.available), set(question.required)
    available = {device_id: device for device_id, device in resource.device_of.items() if device_id in offered}
    required = [device_id for device_id in available if device_id in demanded]
    if len(required) < len(demanded) or not len(required) <= question.size <= len(available):
        return ()
    if question.size == len(required):
        return tuple(required)
    if question.size == len(available):
        return tuple(available)
    if resource.shared_by is not None:
        choose = distribute if policy is SharedPolicy.DISTRIBUTED else pack
        chosen = choose(
            {device_id: device.uuid for device_id, device in available.items()}, required=required, size=question.size
        )
    elif any(device.mig is not None for device in available.values()):
        chosen = pack(
            {device_id: device.gpu.uuid for device_id, device in available.items()}, required=required, size=question.size
        )
    else:
        chosen = _best_connected(available, required, question.size, scores)
    return tuple(device_id for device_id in available if device_id in chosen)


def _best_connected(
    available: Mapping[str, Device], required: Collection[str], size: int, scores: Callable[[], PairScores]
) -> Collection[str]:
    ids, gpus = list(available), [device.gpu for device in available.values()]
    if size == 1:
        return ids[:1]  # a single GPU has no connections to compare
    pair_scores = scores()
    group = best_group(
        [[pair_scores.of(gpu.uuid, peer.uuid) for peer in gpus] for gpu in gpus],
        size,
        required=[ids.index(device_id) for device_id in required],
        places=[gpu.traits.numa_node for gpu in gpus],
    )
    return [ids[position] for position in group]
