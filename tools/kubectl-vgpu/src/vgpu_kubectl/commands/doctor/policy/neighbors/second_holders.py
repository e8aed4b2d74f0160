"""Finds the GPUs that a claim holds while another GPU stack can allocate them too. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, wrong
from vgpu_kubectl.commands.doctor.policy.neighbors.gpu_stacks import plugin_resources
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.documents import read_slices
from vgpu_kubectl.model.snapshot import full_name
from vgpu_kubectl.model.usability import GpuLocation, allocated_gpus

_OTHER_STACK = "other-gpu-stack "


class SecondHolderFinder:
    """Finds the claims whose GPUs another stack advertises. Pass it one claim at a time.

    A Node does not show which GPUs its device plugin has. Where dra-plugin runs, it has assigned the node's GPUs, and taints or
    withdraws those that both have. `served` has those nodes, or is None if the user cannot see that.
    """

    def __init__(self, nodes: Iterable[Document], slices: Iterable[Document], served: Collection[str] | None) -> None:
        self._plugins = {node["metadata"]["name"]: names[0] for node in nodes if (names := list(plugin_resources(node)))}
        self._published: dict[GpuLocation, str] = {
            place: next((taint.removeprefix(_OTHER_STACK) for taint in gpu.taints if taint.startswith(_OTHER_STACK)), "")
            for place, gpu in read_slices(slices).items()
            if served is None or place[0] in served
        }
        self._claims: defaultdict[tuple[str, str], list[str]] = defaultdict(list)

    def has_conflicts(self, node: str) -> bool:
        """Returns whether a claim on this node could be found."""
        stacks = [self._other_stack(place) for place in self._published if place[0] == node]
        return any(stacks) or (not stacks and node in self._plugins)

    def conflicts_of(self, claim: Document) -> set[tuple[str, str]]:
        """Returns the other GPU stacks that also hold one of the claim's GPUs, each as a node and the stack's name."""
        if all(result.get("adminAccess") for result in fields.allocation_results(claim)):
            return set()
        return {(place[0], stack) for place in allocated_gpus(claim) if (stack := self._other_stack(place))}

    def add(self, claim: Document) -> None:
        pods = [f" (pod {user['name']})" for user in fields.reserved_for(claim) if user["resource"] == "pods"]
        for conflict in self.conflicts_of(claim):
            self._claims[conflict].append(full_name(claim) + "".join(pods[:1]))

    def findings(self) -> Iterator[Finding]:
        for (node, stack), claims in sorted(self._claims.items()):
            yield wrong(
                f"GPUs of {node} can have two holders, because {stack} while these claims hold them: {join_names(claims)}",
                markup(
                    t"first run `kubectl cordon {node}`; then drain it while vgpu-manager runs there, without which these pods "
                    t"cannot terminate; then leave only one GPU stack on it: docs/migrate/node-by-node.md"
                ),
            )

    def _other_stack(self, place: GpuLocation) -> str:
        """Returns a clause about the other stack that advertises this GPU, or "" if there is none."""
        named = self._published.get(place)
        if named == "":
            return ""
        if named and "_" not in named:  # the taint's value is a driver's name, or a resource with an underscore for its slash
            return f"the DRA driver {named} publishes them"
        return f"a device plugin advertises {self._plugins[place[0]]} there" if place[0] in self._plugins else ""
