"""Decides which container may hold a request. One live container holds a request at a time. Pure.

A container is identified by its runtime ID. The caller determines which holders are alive.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from vgpu_dra.partitions.policy.assigner import GrantedShares, PartitionLocation
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_kube.pods.shared_partitions import held_by_another, held_in_pod
from vgpu_state.claims import Binding, HolderState
from vgpu_state.errors import NotReady, PreconditionFailed, Superseded
from vgpu_state.ids import ClaimUid, PartitionName, RequestName

NEVER_STARTED_GRACE_S = 120.0  # a container that was created and not started has no processes to look for


@dataclass(frozen=True, slots=True, kw_only=True)
class KeepBinding:
    """The plan for a container that already holds the partition: nothing is written."""

    binding: Binding


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateBinding:
    """The plan for a new holder: the bindings to write.

    `binding` goes beside the partition, in the container's home claim. `references` go into its other claims and point to the
    home. `evicted` are bindings of dead containers, now marked as stopped.
    """

    binding: Binding
    references: Mapping[ClaimUid, Binding]
    evicted: Sequence[tuple[ClaimUid, PartitionName, Binding]]


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimHolders:
    """One of the container's claims: the shares that the container was given, and the holders of the claim's partitions.

    `live` are the partitions whose holder is alive.
    """

    granted: GrantedShares
    bindings: Mapping[PartitionName, Binding]
    live: frozenset[PartitionName]


def plan_ensure(
    facts: ContainerFacts, *, placement: PartitionLocation, claims: Sequence[ClaimHolders], session: int, may_evict: bool
) -> KeepBinding | CreateBinding:
    """What EnsurePartition must do for this container. Its partition is in the first of `claims`.

    A restarted container takes over the partition of its previous instance. The container is rejected if another live container
    holds its partition or one of its requests. A holder that exited without a StopContainer call is evicted, but only after the
    runtime has listed its live containers (`may_evict`).

    Raises:
        Superseded: this runtime container was stopped already.
        PreconditionFailed: a live container holds one of the requests. The message names both containers.
        NotReady: a holder seems to be dead, but the runtime has not listed its live containers yet.
    """
    name = placement.name
    held = claims[0].bindings.get(name)
    if held is not None and held.runtime_id == facts.runtime_id:
        if held.state is HolderState.STOPPED:
            raise Superseded(f"{facts} ({facts.runtime_id[:12]}) was stopped; a new container is needed")
        return KeepBinding(binding=held)
    evicted: list[tuple[ClaimUid, PartitionName, Binding]] = []
    for claim in claims:
        uid = claim.granted.record.claim.uid
        dead = _dead_holders(facts, claim, own=name, may_evict=may_evict)
        # Its own is overwritten.
        evicted += [(uid, dead_name, stopped(claim.bindings[dead_name])) for dead_name in dead if dead_name != name]
    binding = Binding(
        pod=facts.pod,
        container=facts.name,
        runtime_id=facts.runtime_id,
        session=session,
        cgroup="",
        state=HolderState.CREATED,
        grants=tuple(result.grant.key for claim in claims for result in claim.granted.results),
    )
    references = {
        claim.granted.record.claim.uid: replace(
            binding, home=placement.claim_uid, grants=tuple(result.grant.key for result in claim.granted.results)
        )
        for claim in claims[1:]
    }
    return CreateBinding(binding=binding, references=references, evicted=evicted)


def is_held_by(binding: Binding, facts: ContainerFacts) -> bool:
    """Returns whether the holder is the same container of the same pod, possibly an instance from before a restart."""
    return (binding.pod.uid, binding.container) == (facts.pod.uid, facts.name)


def stopped(binding: Binding) -> Binding:
    return replace(binding, state=HolderState.STOPPED)


def is_holder_live(binding: Binding, *, still_runs: Callable[[], bool], age_s: float) -> bool:
    """Whether the holder is alive: it has processes, or was created a short time ago and has not started yet.

    `still_runs` is called only when it decides the answer: it may read many cgroups.
    """
    if binding.state is HolderState.STOPPED:
        return False
    return (not binding.is_started and age_s < NEVER_STARTED_GRACE_S) or still_runs()


def _dead_holders(facts: ContainerFacts, claim: ClaimHolders, *, own: PartitionName, may_evict: bool) -> list[PartitionName]:
    """The dead holders of the container's requests, or of its partition.

    Raises:
        PreconditionFailed: a holder is alive.
        NotReady: a holder seems to be dead, but the runtime has not confirmed it.
    """
    dead: list[PartitionName] = []
    for name, binding in claim.bindings.items():
        shared = _shared_requests(binding, claim.granted)
        if binding.state is HolderState.STOPPED or is_held_by(binding, facts) or not (shared or name == own):
            continue
        request = (shared or [result.request for result in claim.granted.results])[0]
        if name in claim.live:
            of_claim = claim.granted.record.claim
            explain = held_in_pod if binding.pod.uid == facts.pod.uid else held_by_another
            raise PreconditionFailed(explain(facts, request, claim=of_claim, holder=binding))
        if not may_evict:
            raise NotReady(
                f"{facts}: the runtime has not yet reported which containers are running; request {request} may still be held"
            )
        dead.append(name)
    return dead


def _shared_requests(binding: Binding, granted: GrantedShares) -> list[RequestName]:
    by_key = granted.record.vgpu_by_key()
    held = {by_key[key].request for key in binding.grants if key in by_key}
    return sorted(held & {result.request for result in granted.results})
