"""Decides whether a new pod stays in its controller. Pure.

A pod is denied only if enough pods wait that will start before it in any case: those that rank higher and are no larger. So its
controller has time to create it before its turn, and a denial does not change the order.

* A workload that is larger than the budget keeps its further pods once its own waiting pods would fill the budget. If it states
  no size, they must exceed the budget. Otherwise it would look like a gang that needs all of it.
* A Job without a pod keeps all of them while a long queue is ahead of it. That costs it no place, because its first pods are as
  old as the Job.

A workload that fits into the budget is therefore never denied a part of its pods.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from operator import attrgetter

from vgpu_kube.budgets import Amount
from vgpu_kube.pods.workloads import Workload
from vgpu_webhook.budgets.policy.queue import Need, Queue, Room, WaitingPod

# A Job needs some seconds from its retry to its pods. This many pods ahead of it keep the budget busy meanwhile.
_LONG_QUEUE = 32


def select_admitted(pods: Iterable[WaitingPod], queue: Queue, room: Room, unseen: Iterable[WaitingPod]) -> list[WaitingPod]:
    """Returns those of the pods that may be created now, by rank. `unseen` are admitted pods that the queue does not have yet.

    A member of a PodGroup is never denied, because the size of its group is not known.
    """
    admitted, added, long_lines = [], list(unseen), set[Need]()
    for pod in sorted(pods, key=attrgetter("rank")):
        amount = room.amount_of(pod.need)
        if pod.workload and amount and amount != Amount() and not pod.need.group:
            own = [*queue.pods_of(pod.workload), *(other for other in added if other.workload == pod.workload)]
            if own or not _is_unstarted_job(pod.workload, room):
                if _has_enough_siblings(pod, amount, own, queue, room):
                    continue
            elif pod.need in long_lines or _is_behind_long_queue(pod, amount, queue, room, added):
                long_lines.add(pod.need)
                continue
        admitted.append(pod)
        added.append(pod)
    return admitted


def _is_unstarted_job(workload: Workload, room: Room) -> bool:
    job = room.job_of(workload)
    return job is not None and not job.has_succeeded_pods and workload not in room.holders


def _has_enough_siblings(pod: WaitingPod, amount: Amount, own: Sequence[WaitingPod], queue: Queue, room: Room) -> bool:
    """Whether the pod's workload is larger than the budget, and its `own` waiting pods can use all its turns.

    A Job needs only one while nothing else waits, because no other pod can take its turns. That matters: a pod that waits costs
    the cluster's claim controller several times the requests of one that starts at once.
    """
    ahead = sum(_no_larger((other for other in own if other.rank[0] <= pod.rank[0]), amount, room), Amount())
    job = room.job_of(pod.workload)
    if room.fits(ahead) or (job and room.budget.allows(amount.times(job.pods))):
        return False
    if not (pod.member and pod.member.number) and pod.workload and pod.workload.can_be_gang:
        return not room.budget.allows(ahead)
    return not room.budget.allows(ahead + amount) or (job is not None and queue.has_only(pod.workload))


def _is_behind_long_queue(pod: WaitingPod, amount: Amount, queue: Queue, room: Room, unseen: Sequence[WaitingPod]) -> bool:
    total = Amount()
    earlier = chain(queue.find_ahead(pod), (other for other in unseen if other.is_ahead_of(pod)))
    for number, other_amount in enumerate(_no_larger(earlier, amount, room), 1):
        total += other_amount
        if number >= _LONG_QUEUE and not room.budget.allows(total):
            # The pods ahead can all wait for a split gang, and leave the room to later ones.
            return not (room.fits(amount) and queue.is_blocked(room))
    return False


def _no_larger(pods: Iterable[WaitingPod], most: Amount, room: Room) -> Iterator[Amount]:
    """Yields the amounts of those pods that need room, and fit wherever `most` does."""
    for pod in pods:
        amount = room.amount_of(pod.need)
        if amount is not None and amount != Amount() and amount.or_more(most) == most and not room.has_claims(pod):
            yield amount
