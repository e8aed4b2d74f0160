"""The rules for advice that changes a user's object. Pure.

1. An object that a tool manages gets no command. The advice names that tool.
2. Advice that releases a running pod's GPU states the risk before the command, and names the pending pods that compete.
"""

from collections.abc import Iterable, Sequence

from vgpu_kube.documents import Document
from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.installed.managers import find_manager
from vgpu_kubectl.model.messages.explanation import Because, Clause, Explanation, Step
from vgpu_kubectl.model.objects.workloads import owner_of

_TAKEN = "if a pending pod of any namespace takes"
OUTAGE = f"a running pod stops first, and {_TAKEN} its GPU, that replica is down until a GPU has room again"
DELETION = f"the pod loses its files outside persistent volumes, and {_TAKEN} its GPU, it cannot start until a GPU has room again"
SHRINKING = f"{_TAKEN} the released capacity, the share cannot grow back"
# It precedes the command that labels a node for vgpu-manager.
SECOND_STACK = markup("two stacks would allocate the same GPUs (docs/migrate/node-by-node.md), so if no other serves that node")
_MAX_NAMED = 3


class Competitors:
    """The pending pods that wait for a GPU. It does not check whether one would fit into the released capacity."""

    def __init__(self, pods: Iterable[Document]) -> None:
        waiting = sorted(pods, key=_queue_order)
        self._pods = [(pod["metadata"]["namespace"], pod["metadata"]["name"], owner_of(pod)) for pod in waiting]

    def of(self, namespace: str, workload: str) -> list[str]:
        """Returns "namespace/name" of each, in the scheduler's order. Omits the pods of `workload`, such as "deployment/web"."""
        return [f"{within}/{name}" for within, name, owner in self._pods if not owner or (within, owner) != (namespace, workload)]


def manager_notes(document: Document | None) -> tuple[Clause, ...]:
    """Returns a clause if a tool manages this object. Its change must then have no command."""
    manager = find_manager(document or {})
    justification = "a direct one is undone or makes its next update fail"
    return (Because(f"make this change through {manager}", justification),) if manager else ()


def name_competitors(risks: Sequence[str], competitors: Sequence[str], *, sees_all: bool) -> tuple[str, ...]:
    """Adds the names of the pending pods to the last risk, which is the general one, and says if there can be others."""
    more = f" and {len(competitors) - _MAX_NAMED} more" if competitors[_MAX_NAMED:] else ""
    facts = [f"pending now: {', '.join(competitors[:_MAX_NAMED])}{more}"] if competitors else []
    facts += [] if sees_all else ["you cannot see the pending pods of other namespaces"]
    return (*risks[:-1], markup(t"{risks[-1]} ({join('; ', facts)})")) if risks and facts else tuple(risks)


def explain_with_risks(edit: str, risks: Sequence[str], command: str, notes: Sequence[Clause] = ()) -> Explanation:
    """Returns the edit, its notes, its risks and its command, in this order. Only the edit is required."""
    if not risks:
        return Explanation(Step(edit, (command,)) if command else edit, *notes)
    return Explanation(edit, *notes, markup(t"risk: {risks[0]}"), *risks[1:], command and Step("if you accept that", (command,)))


def _queue_order(pod: Document) -> tuple[int, str]:
    return -(pod["spec"].get("priority") or 0), pod["metadata"].get("creationTimestamp") or ""
