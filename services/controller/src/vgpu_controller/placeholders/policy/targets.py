"""Decides which instance types Karpenter may launch for a pod. Pure.

A placeholder requests only nvidia.com/gpu, so Karpenter launches the cheapest type. Its node affinity therefore excludes each
type on whose GPUs the pod does not fit. Only a node shows a type's GPUs, so where several GPU models remain, just one placeholder
may get an unknown one.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from vgpu_controller.placeholders.policy import denials, packing
from vgpu_controller.placeholders.policy.demand import Demand
from vgpu_controller.placeholders.policy.node_pools import NodePool
from vgpu_controller.placeholders.policy.node_types import POOL_LABEL, TYPE_LABEL, NodeType, TypeName
from vgpu_controller.placeholders.policy.placements import with_terms
from vgpu_kube.documents import Document
from vgpu_kube.pods.short_form import GPU
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_state.driver import STARTUP_TAINT

MAX_TYPES_IN_VAIN = 5  # for one pod

# The API server may give a placeholder the first, although its pod lacks it. The controller adds the second.
_OF_PLACEHOLDERS = [{"key": GPU, "operator": "Exists"}, {"key": STARTUP_TAINT, "operator": "Exists"}]


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The nodes that a pod may get: none of the `closed_pools` or of the `excluded` types.

    `proven` are the types whose GPU model is known to serve it. It is None if only one model remains.
    """

    closed_pools: frozenset[str]
    excluded: frozenset[TypeName]
    proven: frozenset[TypeName] | None

    def plan_placeholders(self, hosts: Sequence[packing.Host], placement: Document) -> Iterator[Document]:
        """Yields the hosts' placeholders, restricted to the nodes of this target.

        If several GPU models remain, the smallest host tries an unknown one, and the others get only proven types.
        """
        if self.proven is None:
            yield from packing.plan_placeholders(hosts, self._allow_unknown(placement))
            return
        smallest, *others = sorted(hosts, key=lambda host: (len(host.free), min(pod.cpus for pod in host.pods)))
        yield from packing.plan_placeholders([smallest], self._allow_unknown(placement))
        if self.proven:
            yield from packing.plan_placeholders(others, with_terms(placement, list(_terms_by_pool(self.proven, "In"))))

    def _allow_unknown(self, placement: Document) -> Document:
        """Returns the placement for all types that are not ruled out."""
        # Karpenter tries the terms in order. It has preferred the pools that have had a node, so they come first.
        terms = list(_terms_by_pool(self.excluded, "NotIn"))
        if pools := sorted(self.closed_pools | {name.pool for name in self.excluded}):
            terms.append([{"key": POOL_LABEL, "operator": "NotIn", "values": pools}])
        return with_terms(placement, terms)


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """What is known about new nodes for a pod. `target` is None if it should get none.

    `fitting` are the known types that can serve it, unlike the `misfits`. Without one, `cause` may say why.
    """

    target: Target | None
    fitting: Sequence[NodeType]
    misfits: Collection[TypeName]
    cause: str | None


class Offer:
    """The NodePools and known types that one placement selects. `driver_labels` are those of dra-plugin's nodeSelector."""

    def __init__(
        self, placement: Document, pools: Sequence[NodePool], types: Mapping[TypeName, NodeType], driver_labels: Collection[str]
    ) -> None:
        self._placement = placement
        self._custom_labels = {*driver_labels, *(key for pool in pools for key in pool.labels)} if pools else set()
        tolerations = [*placement["tolerations"], *_OF_PLACEHOLDERS]
        selected = [pool for pool in pools if self._may_select(pool) and not untolerated(pool.taints, tolerations)]
        own = [*placement["tolerations"], _OF_PLACEHOLDERS[1]]
        self._closed_pools = frozenset(pool.name for pool in selected if untolerated(pool.taints, own))
        self._pools = {pool.name: pool for pool in selected if pool.name not in self._closed_pools}
        self._has_pools = bool(selected)
        self._listed = {name: list(self._list_types(pool)) for name, pool in self._pools.items()}
        # While the NodePools cannot be read, each type may be offered.
        by_name = self._pools if pools else {name.pool: NodePool(name=name.pool) for name in types}
        self._types = {name: known for name, known in types.items() if self._offers(by_name.get(name.pool), name.instance_type)}

    @property
    def pools(self) -> Collection[NodePool]:
        """The NodePools whose nodes admit the placement."""
        return self._pools.values()

    def validate(self, demand: Demand) -> Verdict:
        """Returns the verdict for a pod with this placement."""
        types = {name: known for name, known in self._types.items() if known.is_valid_at(demand.pod.created)}
        causes = {name: demand.claims.explain_misfit(known.devices) for name, known in types.items()}
        misfits = {name: cause for name, cause in causes.items() if cause}
        fitting = {name: known for name, known in types.items() if name not in misfits}
        models = set(self._list_models(misfits))
        in_vain = sum(types[name].learned >= demand.pod.created for name in misfits)
        is_all_ruled_out = self._has_pools and not models and bool(misfits or self._closed_pools)
        is_exhausted = not fitting and (is_all_ruled_out or in_vain >= MAX_TYPES_IN_VAIN)
        proven = frozenset(self._list_proven(fitting, misfits)) if len(models) > 1 or None in models else None
        target = Target(closed_pools=self._closed_pools, excluded=frozenset(misfits), proven=proven)
        cause = None if fitting else self._explain(misfits, types, is_exhausted=is_exhausted)
        return Verdict(target=None if is_exhausted else target, fitting=list(fitting.values()), misfits=misfits, cause=cause)

    def _may_select(self, pool: NodePool, instance_type: str | None = None) -> bool:
        return pool.may_select(self._placement, self._custom_labels, instance_type)

    def _offers(self, pool: NodePool | None, instance_type: str) -> bool:
        if pool is None or (pool.instance_types and instance_type not in pool.instance_types):
            return False
        return self._may_select(pool, instance_type)

    def _list_types(self, pool: NodePool) -> Iterator[TypeName]:
        return (TypeName(pool.name, name) for name in pool.instance_types if self._may_select(pool, name))

    def _list_models(self, excluded: Collection[TypeName]) -> Iterator[str | None]:
        """Yields the GPU models that the pod may still get. None stands for any."""
        selected_type = self._placement["nodeSelector"].get(TYPE_LABEL)
        for pool in self._pools.values():
            if pool.instance_types:
                yield from (pool.model_of(name.instance_type) for name in self._listed[pool.name] if name not in excluded)
            else:
                yield pool.gpu_model or selected_type

    def _list_proven(self, fitting: Collection[TypeName], excluded: Collection[TypeName]) -> Iterator[TypeName]:
        for name in fitting:
            yield name
            pool = self._pools[name.pool]
            model = pool.model_of(name.instance_type)
            related = (other for other in self._listed[name.pool] if pool.model_of(other.instance_type) == model)
            yield from (other for other in related if other not in excluded)

    def _explain(self, misfits: Mapping[TypeName, str], types: Mapping[TypeName, NodeType], *, is_exhausted: bool) -> str | None:
        """Returns the cause for the type with the most GPU memory, which comes closest."""
        if misfits:
            closest = max(misfits, key=lambda name: (types[name].gpu_size.memory_bytes, types[name].gpu_count, name))
            names = ", ".join(sorted({name.instance_type for name in misfits}))
            cause = f"it does not fit on {names}; on {closest.instance_type}, {misfits[closest]}"
            return denials.explain_types(cause, is_exhausted=is_exhausted)
        return denials.explain_taint(self._closed_pools) if is_exhausted else None


def _terms_by_pool(names: Collection[TypeName], operator: str) -> Iterator[list[Document]]:
    for pool in sorted({name.pool for name in names}):
        instance_types = sorted(name.instance_type for name in names if name.pool == pool)
        yield [
            {"key": POOL_LABEL, "operator": "In", "values": [pool]},
            {"key": TYPE_LABEL, "operator": operator, "values": instance_types},
        ]
