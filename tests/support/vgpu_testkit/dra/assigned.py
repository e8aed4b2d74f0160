"""A claim prepared with NRI (lazy) or without it (eager), and containers that have its devices, as values of dra-plugin."""

from dataclasses import replace

from vgpu_dra.partitions.policy import share_edits
from vgpu_dra.partitions.policy.assigner import THROUGH_NRI, PrepareMode
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_kube.pods.claims import ConsumerContainer, ConsumerPod
from vgpu_state.claims import ClaimRecord, ContainerKind, EagerReason, PodRef
from vgpu_state.container_abi import Library, Mount
from vgpu_state.grants import PresentedGrant
from vgpu_state.ids import ContainerName, RequestName, RuntimeId
from vgpu_testkit.dra.values import CONTROL_NODES, FACTS, POD, SETTINGS, gpu_node

LAZY, EAGER = "lazy", "eager"
WAYS = (LAZY, EAGER)


def consumer(
    name: str,
    *references: str | None,
    kind: ContainerKind = ContainerKind.APP,
    position: int = 0,
    claims: tuple[str, ...] = (),
) -> ConsumerContainer:
    """A container of the pod that refers to the claim; None: to all of it."""
    return ConsumerContainer(
        name=ContainerName(name),
        kind=kind,
        position=position,
        references=tuple(None if r is None else RequestName(r) for r in references),
        claims=claims,
        mounts=(),
        is_privileged=False,
        adds_sys_admin=False,
    )


def assigned(way: str, *containers: ConsumerContainer, pod: PodRef = POD) -> PrepareMode:
    """What Prepare is told of a node with NRI, or of one that has lost it, where the claim's pod has these containers."""
    if way == LAZY:
        return THROUGH_NRI
    return PrepareMode(reason=EagerReason.NRI_LOST, pods=(ConsumerPod(pod=pod, containers=containers),))


def shown(
    *records: ClaimRecord,
    name: str,
    runtime_id: RuntimeId,
    requests: tuple[str, ...] = (),
    pod: PodRef = POD,
    library: Library = Library.BUILTIN,
) -> ContainerFacts:
    """A container that was given the devices of these requests (none: all), as the runtime shows it after the CDI edits."""
    given = [(record, r) for record in records for r in record.vgpus if not requests or r.request in requests]
    edits = [share_edits.device_edits(record, r, settings=replace(SETTINGS, library=library)) for record, r in given]
    mounts: dict[str, Mount] = {m.destination: m for e in edits for m in e.mounts}
    return replace(
        FACTS,
        runtime_id=runtime_id,
        name=ContainerName(name),
        pod=pod,
        grants=tuple(
            PresentedGrant(key=r.grant.key, claim_uid=record.claim.uid, request=r.request, nonce=r.grant.nonce)
            for record, r in given
        ),
        mounts=tuple(mounts.values()),
        devices=(*(gpu_node(int(r.device.removeprefix("vgpu-"))) for _, r in given), *CONTROL_NODES),
    )
